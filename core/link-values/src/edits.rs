//! The record of the lines that an application's settings page has edited in its dotenv file. Such a line outranks the
//! stored variable, until somebody writes that again.
//!
//! The record is a comment in the same file. So the page can always write it, it lasts as long as the line does, and it
//! concerns only the site that loads this file. It names the state of the stored variable at the time of the edit:
//!
//! ```text
//! # The application has edited this variable, so its line outranks cfgstore: v1 SIGNUP 5f0e1a7c 57
//! ```

use std::collections::BTreeMap;
use std::path::PathBuf;

use cfgstore_client::environment::{Stored, Text};
use cfgstore_common::fnv1a;
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::dotenv::{self, EDIT_RECORD, ReadText, Values};

use crate::values::fold_to_u32;

const UNKNOWN_REVISION: i64 = 0;

/// Identifies one write of a stored variable.
#[derive(Clone, Copy)]
pub struct StoredState {
    hash: u32,
    /// A saved copy has no revisions, so only the hash is compared while it serves.
    revision: i64,
}

/// The stored variables that an edit can outrank.
pub type EditableVariables = BTreeMap<String, StoredState>;

impl StoredState {
    /// Returns `None` for the variables that no edit can outrank: a secret, and `APP_ENV`, which chooses the files and
    /// decides who gets variables.
    pub fn of(name: &str, stored: &Stored, revision: Option<i64>) -> Option<StoredState> {
        if stored.is_secret() || name == APP_ENV {
            return None;
        }
        Some(StoredState {
            hash: hash_of(stored.clone()),
            revision: revision.unwrap_or(UNKNOWN_REVISION),
        })
    }

    /// Returns whether the variable is stored as this very text, and so refers to no secret.
    pub fn is_literal(self, value: &str) -> bool {
        self.hash == hash_of(Stored::Plain(Text::literal(value)))
    }

    /// Returns the record of an edit of this variable, as a line.
    pub fn record(self, name: &str) -> String {
        format!("{EDIT_RECORD}{name} {:08x} {}\n", self.hash, self.revision)
    }

    /// Returns whether a file's `text` has a record that was made in this state.
    pub fn is_recorded(self, name: &str, text: &str) -> bool {
        let is_same = |(recorded_name, recorded): (&str, StoredState)| {
            let revisions = [self.revision, recorded.revision];
            recorded_name == name
                && recorded.hash == self.hash
                && (recorded.revision == self.revision || revisions.contains(&UNKNOWN_REVISION))
        };
        text.lines().filter_map(parse_record).any(is_same)
    }
}

fn hash_of(stored: Stored) -> u32 {
    fold_to_u32(fnv1a(&stored.encode()))
}

fn parse_record(line: &str) -> Option<(&str, StoredState)> {
    let mut words = line.trim_start().strip_prefix(EDIT_RECORD)?.split_whitespace();
    let name = words.next()?;
    let hash = u32::from_str_radix(words.next()?, 16).ok()?;
    let revision = words.next()?.parse().ok()?;
    Some((name, StoredState { hash, revision }))
}

/// Returns the variables that come from each of an application's `files`, and differ from the `stored` values.
pub fn find_applied_edits(
    reader: &dyn ReadText,
    files: &[PathBuf],
    stored: &Values,
    editable: &EditableVariables,
) -> BTreeMap<PathBuf, Values> {
    let texts = BTreeMap::from_iter(files.iter().map(|file| (file, reader.text_of(file))));
    let mut applied = BTreeMap::<PathBuf, Values>::new();
    for (name, line) in dotenv::read_last_assignments(reader, files, stored) {
        if let Some(value) = line.value
            && stored.get(&name).is_some_and(|stored| *stored != value)
            && let Some(state) = editable.get(&name)
            && state.is_recorded(&name, &texts[&line.file])
        {
            applied.entry(line.file).or_default().insert(name, value);
        }
    }
    applied
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sites have such lines in their files, so this fixture never changes.
    const RECORD_V1: &str =
        "# The application has edited this variable, so its line outranks cfgstore: v1 SIGNUP 6a5f2781 57\n";

    fn state(value: &str, revision: Option<i64>) -> StoredState {
        StoredState::of("SIGNUP", &Stored::Plain(Text::literal(value)), revision).unwrap()
    }

    #[test]
    fn a_record_of_version_1_is_read_and_one_of_an_unknown_version_is_ignored() {
        let stored = state("open", Some(57));
        assert!(stored.is_recorded("SIGNUP", RECORD_V1));
        assert_eq!(stored.record("SIGNUP"), RECORD_V1);
        assert!(dotenv::has_edit_record(RECORD_V1, "SIGNUP"));

        let unknown = RECORD_V1.replace(" v1 ", " v10 ");
        assert!(!stored.is_recorded("SIGNUP", &unknown));
        assert!(!dotenv::has_edit_record(&unknown, "SIGNUP"));
    }

    #[test]
    fn a_record_lasts_until_the_variable_is_written() {
        let text = state("open", Some(7)).record("SIGNUP");

        assert!(state("open", Some(7)).is_recorded("SIGNUP", &text));
        assert!(state("open", None).is_recorded("SIGNUP", &text));
        assert!(!state("open", Some(7)).is_recorded("TITLE", &text));
        assert!(!state("open", Some(8)).is_recorded("SIGNUP", &text));
        assert!(!state("closed", None).is_recorded("SIGNUP", &text));
    }
}
