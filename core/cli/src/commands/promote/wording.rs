//! The warnings and errors of `cfgctl compare` and `cfgctl promote`.

use cfgstore_client::{Error, ErrorCode, ErrorKind, cause};

use crate::failure::Failure;
use crate::value::to_line;

pub const SKIPPED_KEYS_COUNT: &str =
    "the skipped keys differ, or are secrets that were not compared; --except leaves one out";

pub fn match_is_temporary(key: &[u8], id: i64) -> String {
    format!(
        "warning: {} has a value of the source only until change set {id} ends; promote it after that",
        to_line(key)
    )
}

/// A sentence that is appended to the change set's description.
pub fn source_had_temporary_values(ids: &str) -> String {
    format!(" The source had temporary values (change set {ids}), and a copy of them has no end.")
}

pub fn key_is_frozen(key: &[u8], release: i64) -> Failure {
    let message = cause!(
        "nothing is proposed: key {} is frozen while release {release} runs",
        to_line(key)
    )
    .hint("wait for its end, or withdraw it");
    let code = Some(ErrorCode::KeyFrozen(release));
    Error::new(ErrorKind::Protected, message).with_code(code).into()
}

/// Adds advice to the error of a proposal that is too large, or whose target has changed.
pub fn explain_failed_proposal(error: Error) -> Failure {
    if error.kind == ErrorKind::TooLarge || error.code == Some(ErrorCode::TooManyChanges) {
        let why = "the differences do not fit into one change set; promote them in parts, with --only";
        return Failure::from(error).explained(&format!("{why}. The server says"));
    }
    if error.kind == ErrorKind::Conflict {
        return Failure::from(error).with_hint("the target has just changed; run the command again");
    }
    error.into()
}
