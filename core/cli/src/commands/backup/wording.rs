//! The sentences about the restore of a whole store.

use std::fmt::Display;
use std::path::Path;

use cfgstore_common::listed;
use cfgstore_os::Machine;

use crate::output::Output;
use crate::print::restore::way_back;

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
                "variables' present values, so export them first (with --host-copy if the store is down), and set them again afterwards",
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
                    listed(names)
                ));
            }
        }
        if loses_values {
            output.warn(&format!(
                "warning: the sites get the backup's variables within seconds. {}",
                way_back()
            ));
        }
    }
}

/// Reports a finished restore. `member` is set if this host has become the first member of a cluster.
pub fn restored_store(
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
            Machine::this().start()
        ));
    }
    if let Some(member) = member {
        text.push_str(&format!("\nThis host is the cluster's only member, {member}. Add the others with `cfgctl token create member` and \
             `cfgctl join`.\nApplication hosts that joined after the backup serve old values until they join again, with a \
             new token."));
    }
    text
}
