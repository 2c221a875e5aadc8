//! The messages and remedies of `doctor/plain_history.rs`.

use cfgstore_client::environment::Name;
use cfgstore_common::join_abbreviated;
use cfgstore_vocabulary::Topic;

use super::command_for_same_store;
use crate::commands::doctor::report::Report;

/// The secrets of an environment that have a version in plaintext.
pub struct ExposedSecrets {
    pub environment: Name,
    pub names: Vec<String>,
}

impl ExposedSecrets {
    pub fn add_to(self, report: &mut Report) {
        let ExposedSecrets { environment, names } = self;
        let redact = |name: &String| command_for_same_store(&["redact", &environment.key(name)]);
        let commands = names.iter().map(redact).collect();
        let message = format!(
            "whoever may read {environment} finds these secrets unencrypted in its history: {}",
            join_abbreviated(names)
        );
        let remedy = "remove those versions; the present values stay";
        report.add(
            Topic::Store
                .problem("plain_history", message, remedy)
                .with_commands(commands),
        );
    }
}
