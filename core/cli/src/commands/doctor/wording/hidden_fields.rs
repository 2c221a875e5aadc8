//! The messages and remedies of `doctor/hidden_fields.rs`.

use bytes::Bytes;
use cfgstore_client::Error;
use cfgstore_vocabulary::Topic;

use super::command_for_same_store;
use crate::commands::doctor::report::Report;
use crate::value::to_line;

pub enum HiddenFieldFinding {
    /// `obstacle` is the reason why `set --fold` would fail.
    Hides {
        key: Bytes,
        document: Bytes,
        obstacle: Option<Error>,
    },
    Undecryptable {
        key: Bytes,
        document: Bytes,
    },
    More,
}

impl HiddenFieldFinding {
    pub fn add_to(self, report: &mut Report) {
        match self {
            HiddenFieldFinding::Hides {
                key,
                document,
                obstacle,
            } => {
                let message = format!(
                    "the key {} hides a field of {}",
                    to_line(&key),
                    to_line(&document)
                );
                match (obstacle, str::from_utf8(&key)) {
                    (Some(error), _) => {
                        report.add(Topic::Store.warning("hidden_field", message, &error.cause_first()))
                    }
                    (None, Ok(key)) if !key.contains('\0') => {
                        let remedy = "this command moves its value into the document, and deletes the key";
                        report.add(
                            Topic::Store
                                .warning("hidden_field", message, remedy)
                                .with_commands(vec![fold_command(key)]),
                        );
                    }
                    (None, _) => {
                        let remedy =
                            "its name cannot be an argument, so delete it from a program, and set the field";
                        report.add(Topic::Store.warning("hidden_field", message, remedy));
                    }
                }
            }
            HiddenFieldFinding::Undecryptable { key, document } => {
                let [key, document] = [&key, &document].map(|name| to_line(name));
                let message = format!("the key {key} may hide a field of {document}, which is encrypted");
                report.add(Topic::Store.unexamined(
                    "document_encrypted",
                    message,
                    "repeat this with a --keyring file that decrypts it",
                ));
            }
            HiddenFieldFinding::More => {
                let message = "further keys may hide a field".to_owned();
                report.add(Topic::Store.unexamined(
                    "more_hidden_fields",
                    message,
                    "repeat this after you have folded in those above",
                ));
            }
        }
    }
}

fn fold_command(key: &str) -> String {
    if key.starts_with('-') {
        return command_for_same_store(&["set", "--fold", "--", key]);
    }
    command_for_same_store(&["set", "--fold", key])
}
