//! The messages of `cfgctl backup restore` and `verify`.

use std::fmt::{self, Display};
use std::path::Path;

use cfgstore_common::join_abbreviated;
use cfgstore_os::Machine;

use crate::output::Output;
use crate::print::restore::how_to_recover_newer_values;

/// The variables, environments and hosts that the present store has and the backup lacks.
pub struct RestoreLosses {
    /// The variables whose present values are lost, although their environment stays.
    pub variables: Vec<String>,
    pub environments: Vec<String>,
    pub hosts: Vec<String>,
}

impl RestoreLosses {
    pub fn warn(self, output: &mut Output) {
        let loses_values = !self.variables.is_empty() || !self.environments.is_empty();

        for (what, names) in [
            (
                "variables' present values, so export them first (with --host-copy if the store is \
                 down), and set them again afterwards",
                self.variables,
            ),
            (
                "environments, whose linked applications fail without them",
                self.environments,
            ),
            ("hosts, which serve old values until they join again", self.hosts),
        ] {
            if !names.is_empty() {
                output.warn(&format!(
                    "warning: the backup lacks these {what}: {}",
                    join_abbreviated(names)
                ));
            }
        }
        if loses_values {
            output.warn(&format!(
                "warning: the sites get the backup's variables within seconds. {}",
                how_to_recover_newer_values()
            ));
        }
    }
}

/// Reports a finished restore. `member` is set if this host has become the first member of a cluster.
pub fn restore_summary(
    backup: &str,
    data_dir: &Path,
    is_serving: bool,
    member: Option<impl Display>,
) -> String {
    let dir = data_dir.display();
    let mut text = format!("Restored {backup}. The previous store is kept in {dir}/set-aside.");
    if !is_serving {
        text.push_str(&format!(
            "\nThis takes effect when the server starts: {}.",
            Machine::detect().start_server_hint()
        ));
    }
    if let Some(member) = member {
        text.push_str(&format!("\nThis host is the cluster's only member, {member}. Add the others with `cfgctl token create member` and \
             `cfgctl join`.\nApplication hosts that joined after the backup serve old values until they join again, with a \
             new token."));
    }
    text
}

/// A reason why `backup verify` proves less than it could.
pub enum VerifyWarning {
    NoRecoveryKey,
    NoKeyring,
    EmptyBackup,
}

impl fmt::Display for VerifyWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            VerifyWarning::NoRecoveryKey => f.write_str(
                "only this machine's keys were tried, which are lost with it; add --recovery-key FILE",
            ),
            VerifyWarning::NoKeyring => {
                f.write_str("the sealed values were not decrypted; add --keyring FILE")
            }
            VerifyWarning::EmptyBackup => {
                f.write_str("the backup has no keys; check that it is of the right store")
            }
        }
    }
}

/// The result of `backup verify`.
pub enum Verdict<'a> {
    Empty,
    Undecryptable { keys: &'a [String] },
    SecretsUnproven,
    Verified,
}

impl fmt::Display for Verdict<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Empty => f.write_str("It restores, but is empty."),
            Verdict::Undecryptable { keys } => {
                write!(f, "Failed: cannot decrypt {}", join_abbreviated(keys.to_vec()))
            }
            Verdict::SecretsUnproven => {
                f.write_str("The data restores, but its secrets may not on a new machine.")
            }
            Verdict::Verified => {
                f.write_str("Verified: it restores, and every secret in it can be decrypted.")
            }
        }
    }
}
