//! The messages of `cfgctl edit` and `cfgctl exec`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use cfgstore_client::environment::Name;
use cfgstore_client::variables::Variable;
use cfgstore_client::{Error, ErrorKind, cause};

use crate::failure::Failure;
use crate::value::to_line;

pub const CHANGES_ARE_MERGED: &str = "the changes do not overlap, so your edit now includes that one";

/// Why an edit ends successfully without a write.
pub enum NoWriteReason {
    Unchanged,
    EmptyFile,
    AlreadyStored,
    Discarded,
}

impl fmt::Display for NoWriteReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NoWriteReason::Unchanged => f.write_str("the value is unchanged"),
            NoWriteReason::EmptyFile => f.write_str("the file is empty; `cfgctl del` deletes a key"),
            NoWriteReason::AlreadyStored => f.write_str("the key has this value already"),
            NoWriteReason::Discarded => f.write_str("the edit is discarded"),
        }
    }
}

pub fn key_is_reserved(key: &str) -> String {
    format!("key {key:?} is one of cfgstore's own, and cannot be edited")
}

pub fn draft_has_plaintext(directory: &Path) -> String {
    format!(
        "the sealed value is there in plaintext, also in hidden files; to discard the edit, remove all of {}",
        directory.display()
    )
}

/// `verb` says what somebody else has done to the key: "changed" or "deleted".
pub fn concurrent_change(key: &str, verb: &str, is_merged: bool) -> Error {
    let state = if is_merged {
        "the file now has both changes"
    } else {
        "the changes overlap, so the file now has both versions"
    };
    let message = format!("not written: key {key:?} was {verb} meanwhile; {state}");
    Error::new(ErrorKind::Conflict, message)
}

pub fn needs_keyring(name: &str) -> Error {
    let message = cause!("key {name:?} is sealed").hint("edit it with a --keyring whose patterns cover it");
    Error::new(ErrorKind::Sealed, message)
}

pub fn missing_field(name: &str, document: &str) -> Failure {
    Failure::invalid(
        cause!("{name:?} is unclear, because the document {document:?} has no such field").hint(
            "to add the field, use `cfgctl set`; for a key of its own, write a slash in place of the dot",
        ),
    )
}

pub fn binary_value(name: &str) -> Error {
    let message = cause!("key {name:?} holds binary data").hint("replace it with `cfgctl put KEY @FILE`");
    Error::new(ErrorKind::InvalidArgument, message)
}

pub const KEYRING_CANNOT_BE_PASSED: &str =
    "--pass-keyring needs a --keyring that can be read again, unlike a pipe";

pub fn skipped_environment(name: &Name) -> String {
    format!("skipped the variables of {name}, which `cfgctl env run {name}` passes on")
}

pub fn variables_get_path_prefix(document: &[u8]) -> String {
    format!(
        "warning: the variables in {} arrive with its path before their names; list it after --env, or move to `cfgctl env`",
        to_line(document)
    )
}

/// Continues a refusal that has just named the variable.
pub fn variable_runs_code(name: &str) -> String {
    format!("which lets whoever writes the key run code here; accept that with --allow {name}")
}

/// Explains that the program cannot start with so many or such large variables, and names the three largest.
pub fn variables_too_large(variables: &BTreeMap<String, Variable>) -> Failure {
    let mut by_size: Vec<&Variable> = variables.values().collect();
    by_size.sort_by_key(|variable| std::cmp::Reverse(variable.value.len()));
    let largest: Vec<&str> = by_size
        .iter()
        .take(3)
        .map(|variable| variable.origin.as_str())
        .collect();
    Failure::invalid(
        cause!(
            "the arguments and {} variables exceed the kernel's limit (`getconf ARG_MAX`)",
            variables.len()
        )
        .hint(format!(
            "use a longer prefix; the largest values are {}",
            largest.join(", ")
        )),
    )
}
