//! The messages and remedies of `doctor/plain_history.rs`.

use cfgstore_client::environment::Name;
use cfgstore_common::join_abbreviated;

use super::command_for_same_store;
use crate::commands::doctor::finding::{Check, Level, Report};

pub enum PlainHistoryFinding {
    Exposed { environment: Name, names: Vec<String> },
    Unfinished,
}

impl PlainHistoryFinding {
    pub fn add_to(self, report: &mut Report) {
        match self {
            PlainHistoryFinding::Exposed { environment, names } => {
                let redact = |name: &String| command_for_same_store(&["redact", &environment.key(name)]);
                let commands = names.iter().map(redact).collect();
                let message = format!(
                    "whoever may read {environment} finds these secrets unencrypted in its history: {}",
                    join_abbreviated(names)
                );
                let remedy = "remove those versions; the present values stay";
                report.add_with_commands(Level::Problem, Check::Store, message, remedy, commands);
            }
            PlainHistoryFinding::Unfinished => report.unexamined(
                Check::Store,
                "the search for unencrypted versions of secrets did not finish".to_owned(),
                "repeat this with a longer --timeout",
            ),
        }
    }
}
