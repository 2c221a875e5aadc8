//! The texts that release 0.6.0 sends or stores without a code. Only this file gives a meaning to our own sentences.
//!
//! The programs of that release compare the same texts. So our servers take them from here, and none may be reworded.

use cfgstore_proto::ErrorCode;
use tonic::{Code, Status};

use crate::codes;

/// The advice of a member without a backup command.
pub const BACKUPS_NEVER_LEAVE: &str = "backups never leave the machine that takes them";
/// The reason that a member without space reports for its stall.
pub const DISK_IS_FULL: &str = "its disk is full";
/// The start of the refusal of an unknown join token.
pub const UNKNOWN_TOKEN: &str = "the cluster does not know the token, which was revoked or has expired";
/// The end of the refusal of an import whose variables the store has changed too.
pub const IMPORT_CONFLICT_HINT: &str =
    "keep a stored value with --except NAME, or take the files' with --overwrite";
/// The stored reason of a notification that was given up because its changes had been pruned.
pub const HISTORY_LOST: &str = "the history of these revisions is no longer kept";
/// The start of the message with which an agent exits when the members refuse its password.
pub const LOGIN_REFUSED: &str = "the login of the agent was refused";
/// The start of the message with which an agent exits when it cannot use its TLS files.
pub const TLS_FILES: &str = "--cacert, --cert or --key";

/// Returns the code of a finding, or nothing if no program decides by it.
pub(crate) fn code_of_finding(message: &str) -> &'static str {
    if message.contains(BACKUPS_NEVER_LEAVE) {
        return codes::LOCAL_BACKUPS;
    }
    ""
}

/// Returns the code of a stall, from a text that ends with its reason.
pub fn code_of_stall(reason: &str) -> &'static str {
    if reason.ends_with(DISK_IS_FULL) {
        return codes::DISK_FULL;
    }
    codes::STALLED
}

/// Returns the code of an error that has arrived without one.
pub fn code_of_error(status: &Status) -> Option<ErrorCode> {
    if status.code() == Code::PermissionDenied && status.message().contains(UNKNOWN_TOKEN) {
        return Some(ErrorCode::TokenUnknown);
    }
    None
}

/// Returns whether an error that an agent passes on has a client's general advice already.
pub fn repeats_advice(message: &str, advice: &str) -> bool {
    message.ends_with(advice)
}

pub(crate) fn detail_of_error(status: &Status) -> Option<&'static str> {
    let is_changed = ErrorCode::from_metadata(status.metadata()) == Some(ErrorCode::KeyChanged);
    if is_changed && status.message().ends_with(IMPORT_CONFLICT_HINT) {
        return Some(codes::IMPORT_CONFLICT);
    }
    None
}

pub(crate) fn details_of_warning(code: Option<ErrorCode>, message: &str) -> Vec<String> {
    match code {
        Some(ErrorCode::MemberStalled) => vec![code_of_stall(message).to_owned()],
        Some(ErrorCode::SecretsLocked) => locked_environments(message),
        _ => Vec::new(),
    }
}

/// Returns the environments in a warning of the form `TEXT: shop/prod (APP_KEY, DB_PASSWORD), blog; ADVICE`.
fn locked_environments(warning: &str) -> Vec<String> {
    let list = warning.split_once(": ").map_or("", |(_, rest)| rest);
    let list = list.split_once(';').map_or(list, |(list, _)| list);

    // The parentheses hold the names of variables, and the last item may end with `and 3 more`.
    let outside_parentheses = list
        .split(')')
        .map(|part| part.split_once('(').map_or(part, |(before, _)| before));
    let names = outside_parentheses
        .flat_map(|part| part.split(','))
        .flat_map(|item| item.split_whitespace().next());
    names.map(str::to_owned).collect()
}

/// A fault of an agent's settings that has ended its start.
#[derive(Debug, PartialEq, Eq)]
pub enum StartFailure<'a> {
    /// The members refuse its password. This is the whole message.
    LoginRefused(&'a str),
    /// It cannot use its TLS files. This is the rest of the message, which begins with a colon.
    TlsFiles(&'a str),
}

/// Finds the fault in the log of a server that has exited. The log is all that its starter gets from any version.
pub fn start_failure(log: &str) -> Option<StartFailure<'_>> {
    for message in log.lines().filter_map(|line| line.strip_prefix("cfgstored: ")) {
        if message.starts_with(LOGIN_REFUSED) {
            return Some(StartFailure::LoginRefused(message));
        }
        if let Some(rest) = message.strip_prefix(TLS_FILES) {
            return Some(StartFailure::TlsFiles(rest));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_texts_that_released_clients_match_stay() {
        assert_eq!(LOGIN_REFUSED, "the login of the agent was refused");
        assert_eq!(TLS_FILES, "--cacert, --cert or --key");
        assert_eq!(HISTORY_LOST, "the history of these revisions is no longer kept");
    }

    #[test]
    fn a_warning_names_only_whole_environments() {
        let warning = "these secrets are locked: shop/production (APP_KEY, db), blog, wiki/dev and 3 more; run `unlock`";
        assert_eq!(
            locked_environments(warning),
            ["shop/production", "blog", "wiki/dev"]
        );
    }

    #[test]
    fn only_a_refusal_can_be_that_of_an_unknown_token() {
        let text = "the cluster does not know the token, which was revoked or has expired; get a new one";
        for (status, code) in [
            (Status::permission_denied(text), Some(ErrorCode::TokenUnknown)),
            (Status::permission_denied("the token has expired"), None),
            (Status::invalid_argument(text), None),
        ] {
            assert_eq!(code_of_error(&status), code, "{status}");
        }
    }

    #[test]
    fn only_the_message_of_an_exit_names_its_fault() {
        let refused = "the login of the agent was refused: x";
        for (log, failure) in [
            (
                format!("started\ncfgstored: {refused}"),
                Some(StartFailure::LoginRefused(refused)),
            ),
            (
                format!("cfgstored: {TLS_FILES}: x"),
                Some(StartFailure::TlsFiles(": x")),
            ),
            (format!("WARN {refused}"), None),
            ("cfgstored: the port is in use".to_owned(), None),
        ] {
            assert_eq!(start_failure(&log), failure, "{log}");
        }
    }
}
