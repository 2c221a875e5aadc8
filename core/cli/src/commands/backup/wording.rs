//! The messages of `cfgctl backup restore` and `verify`.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use cfgstore_backup::first_member::FirstMember;
use cfgstore_common::join_abbreviated;
use cfgstore_os::Machine;

use crate::output::Output;
use crate::print::restore::UNSEALED_BACKUP;

/// What has become of the other members of a restored cluster that was working.
#[derive(Default)]
pub struct OtherMembers {
    pub joined: Vec<String>,
    /// They have agreed to join, and keep trying.
    pub joining: Vec<String>,
    /// They did not run, and know nothing of the restore.
    pub down: Vec<String>,
}

/// Warns of the environments and hosts that the present store has, and the restored one lacks.
pub fn warn_of_losses(environments: Vec<String>, hosts: Vec<String>, output: &mut Output) {
    for (what, names) in [
        (
            "environments, whose linked applications fail without them",
            environments,
        ),
        ("hosts, which serve old values until they join again", hosts),
    ] {
        if !names.is_empty() {
            output.warn(&format!(
                "warning: the backup lacks these {what}: {}",
                join_abbreviated(names)
            ));
        }
    }
}

pub fn warn_of_late_writes(keys: &BTreeSet<String>, output: &mut Output) {
    if !keys.is_empty() {
        output.warn(&format!(
            "warning: these keys were written while the command ran, and the restore has undone that too: {}",
            join_abbreviated(keys.iter().cloned())
        ));
    }
}

/// Reports a finished restore.
pub fn restored(backup: &str, data_dir: &Path, is_serving: bool) -> String {
    let dir = data_dir.display();
    let mut text = format!("Restored {backup}. The previous store is kept in {dir}/set-aside.");
    if !is_serving {
        text.push_str(&format!(
            "\nThis takes effect when the server starts: {}.",
            Machine::detect().start_server_hint()
        ));
    }
    text
}

/// Says which members the restored cluster has, and how to add the others.
pub fn describe_members(first: &FirstMember, others: &OtherMembers, knows_all_hosts: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if !first.takes_members_along {
        lines.push(format!(
            "This host is the cluster's only member, {} at {}. Add the others with `cfgctl token create member` and \
             `cfgctl join`.",
            first.name,
            first.address.endpoint()
        ));
    }
    if !others.joined.is_empty() {
        lines.push(format!(
            "These members have joined the restored cluster: {}.",
            others.joined.join(", ")
        ));
    }
    for (state, names) in [
        (
            "keep trying to join, and their logs say why they fail",
            &others.joining,
        ),
        ("are down", &others.down),
    ] {
        if !names.is_empty() {
            lines.push(format!(
                "These members {state}: {}. To add one, run `cfgctl token create member` here, and `cfgctl join` there.",
                names.join(", ")
            ));
        }
    }
    if !knows_all_hosts {
        lines.push(
            "Application hosts that the restored store does not know serve old values until they join again, with a new token."
                .to_owned(),
        );
    }
    lines
}

/// A reason why `backup verify` proves less than it could.
#[derive(PartialEq)]
pub enum VerifyWarning {
    NoRecoveryKey,
    NoKeyring,
    Unsealed,
    NoCaKey,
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
            VerifyWarning::Unsealed => f.write_str(UNSEALED_BACKUP),
            VerifyWarning::NoCaKey => f.write_str(
                "the key of the cluster's CA was not opened, so after a restore every host would have to join again; add the present --recovery-key FILE",
            ),
            VerifyWarning::EmptyBackup => {
                f.write_str("the backup has no keys; check that it is of the right store")
            }
        }
    }
}

/// Says that `backup verify` has shown the recovery key to this host's store.
pub const SEALING_BEGINS: &str =
    "note: the recovery key is verified, so the store seals its backups from now on";

/// The result of `backup verify`.
pub enum Verdict<'a> {
    /// The backup is sealed, and its key is missing.
    OnlyChecksum,
    Empty,
    Undecryptable {
        keys: &'a [String],
    },
    SecretsUnproven,
    /// Only this machine has opened the backup or its CA.
    KeyUnproven,
    Verified,
}

impl fmt::Display for Verdict<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::OnlyChecksum => f.write_str(
                "Failed: only its checksum was checked, which matches. That shows neither that it restores, nor that nobody has altered it.",
            ),
            Verdict::KeyUnproven => f.write_str("The data restores, but a new machine needs the recovery key."),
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
