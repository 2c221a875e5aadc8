//! Shell completion of the id in commands such as `cfgctl change approve ID`. It asks the store for the change sets
//! (proposed writes) that are in a state to which the command applies.

use std::ffi::OsStr;

use cfgstore_client::ChangeSetState::{self, Discarded, Open, Published, Rejected, Releasing, Withdrawn};
use cfgstore_client::{ChangeSet, Client};
use cfgstore_common::printable;
use clap::Command;
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};

use super::store;
use crate::print::change_set::text::title;

/// The size of one page of the listing, which begins with the newest.
const MAX_IDS: usize = 100;

/// Attaches the completion to the subcommands of `change` and `release`. `words` is the whole command line.
pub fn add_id_completers(program: Command, words: &[String]) -> Command {
    let attach_ids = |group: &str, command: Command| {
        let words = words.to_vec();
        let states = applicable_states(group, command.get_name());
        let ids = ArgValueCompleter::new(move |_: &OsStr| complete(&words, states));
        command.mut_args(|argument| {
            if argument.get_id() == "id" {
                argument.add(ids.clone())
            } else {
                argument
            }
        })
    };
    program.mut_subcommands(|group| match group.get_name().to_owned().as_str() {
        name @ ("change" | "release") => group.mut_subcommands(|command| attach_ids(name, command)),
        _ => group,
    })
}

/// Returns the states of the change sets that `cfgctl GROUP COMMAND` is usually given.
fn applicable_states(group: &str, command: &str) -> &'static [ChangeSetState] {
    match (group, command) {
        ("change", "show") => &[Open, Releasing],
        ("change", "revert" | "amend" | "extend") => &[Published],
        ("change", "erase") => &[Published, Rejected, Discarded, Withdrawn],
        ("change", _) | (_, "start") => &[Open],
        _ => &[Releasing],
    }
}

fn complete(words: &[String], states: &'static [ChangeSetState]) -> Vec<CompletionCandidate> {
    let list = async move |client: &Client| client.change_sets(states, MAX_IDS).await;
    let candidate = |set: &ChangeSet| {
        CompletionCandidate::new(set.id.to_string()).help(Some(printable(&title(set)).into_owned().into()))
    };
    store::call_with_timeout(words, list)
        .iter()
        .flatten()
        .map(candidate)
        .collect()
}
