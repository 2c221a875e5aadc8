//! The findings of `cfgctl doctor` as types, each with its level, its message and its remedy. Every module here words
//! the findings of the check with the same name. Short ones are worded where they are found.

pub mod cluster;
pub mod files;
pub mod hidden_fields;
pub mod host_server;
pub mod plain_history;
pub mod probe;
pub mod service;
pub mod sites;
pub mod start;

use crate::command_line::words_without;
use crate::value::quoted;

/// Returns a command with the options of this one, so that it reaches the same store with the same keyring.
fn command_for_same_store(arguments: &[&str]) -> String {
    let mut words = words_without(&[]);
    // The last word of that name is taken for the command, and an earlier one for the value of an option.
    if let Some(position) = words.iter().rposition(|word| word == "doctor") {
        words.remove(position);
    }
    words.retain(|word| word != "--json" && word != "--");
    words.extend(arguments.iter().map(Into::into));
    Vec::from_iter(words.iter().map(quoted)).join(" ")
}
