//! Recognises errors and warnings of cfgstore 0.2 by their text, because that version sends no codes.
//!
//! Clients of 0.2 match the same texts, so servers must keep them. A message can quote a key, so only its
//! beginning and its end can be trusted.
//!
//! An agent is a host's local server, which forwards requests to the members of the cluster.

use cfgstore_proto::ErrorCode;
use tonic::Code;

/// Prefix of an agent's error for a request that reached no member.
pub(crate) const NOTHING_SENT_PREFIX: &str = "cfgstore agent: nothing was sent: ";
/// Prefix of an agent's error when its TLS handshake failed with every member.
pub const TLS_FAILED: &str = "cfgstore agent: TLS: ";
const AUTH_INIT_HINT: &str = "run `cfgctl auth init` on a member's host";

/// Returns the code that a newer server would have sent with this error.
pub(crate) fn error_code(code: Code, text: &str) -> Option<ErrorCode> {
    let starts = |start| {
        text.strip_prefix("cfgstore: ")
            .is_some_and(|rest| rest.starts_with(start))
    };
    Some(match code {
        // An agent's connection errors quote no keys.
        Code::Unavailable if text.starts_with(NOTHING_SENT_PREFIX) && text.contains(AUTH_INIT_HINT) => {
            ErrorCode::AuthDisabled
        }
        Code::Unavailable if text.starts_with(NOTHING_SENT_PREFIX) => ErrorCode::NotSent,
        Code::FailedPrecondition if text.starts_with(TLS_FAILED) => return tls_code(text),
        // This message begins with a key, which could imitate the prefixes below.
        Code::FailedPrecondition if text.ends_with("publish the change set instead") => ErrorCode::KeyExpires,
        Code::FailedPrecondition if starts("authentication is off, so this member") => {
            ErrorCode::AuthDisabled
        }
        Code::FailedPrecondition if starts("changed since ") => ErrorCode::KeyChanged,
        Code::FailedPrecondition if starts("protected: ") => {
            release_code(text).unwrap_or(ErrorCode::Protected)
        }
        Code::OutOfRange if starts("the state at revision ") => ErrorCode::HistoryPruned,
        Code::Aborted if text.starts_with("cfgstore: ") => ErrorCode::Contention,
        Code::ResourceExhausted if text.starts_with("the request's body is larger than") => {
            ErrorCode::RequestTooLarge
        }
        Code::InvalidArgument
            if text.ends_with("entries can be applied at once")
                || text.ends_with("propose fewer at a time")
                || text.ends_with("propose fewer keys at a time") =>
        {
            ErrorCode::TooManyChanges
        }
        _ => return None,
    })
}

/// Recognises the refusals of a protected key that are about a release, which is the gradual rollout of a change.
fn release_code(text: &str) -> Option<ErrorCode> {
    if text.ends_with("start one instead of publishing") {
        return Some(ErrorCode::ReleaseRequired);
    }
    let text = text.strip_suffix(" runs; wait for its end, or withdraw it")?;
    let (_, id) = text.rsplit_once(" is frozen while release ")?;
    id.parse().ok().map(ErrorCode::KeyFrozen)
}

/// Recognises an agent's failed TLS handshake.
pub(crate) fn tls_code(text: &str) -> Option<ErrorCode> {
    let cause = text.strip_prefix(TLS_FAILED)?;
    if cause.ends_with("has expired: renew it") {
        Some(ErrorCode::CertificateExpired)
    } else {
        Some(ErrorCode::TlsFailed)
    }
}

/// Returns the code that a newer server would have sent with this warning in its status.
pub(crate) fn warning_code(text: &str) -> Option<ErrorCode> {
    if text.starts_with("backups: ") {
        return Some(ErrorCode::BackupProblem);
    }
    match text.rsplit_once(") ") {
        Some((_, end)) if end.starts_with("expired ") => Some(ErrorCode::CertificateExpired),
        Some((_, end)) if end.starts_with("expires in ") => Some(ErrorCode::CertificateExpiring),
        _ => text.ends_with(AUTH_INIT_HINT).then_some(ErrorCode::AuthDisabled),
    }
}
