//! Classifies failed calls: maps a gRPC status to an error kind and to its effect on a write.

use std::error::Error as _;

use Effect::{NotDone, Refused, Unknown};
use tonic::{Code, Status};

use crate::error::ErrorKind;
use crate::violations::Violations;

/// The effect that a failed write had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Not applied, and a retry would be rejected too.
    Refused,
    /// Not applied. A retry, possibly on another member, may succeed.
    NotDone,
    /// The write may have been applied, or may be applied later.
    Unknown,
}

/// A failed attempt.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    pub kind: ErrorKind,
    pub effect: Effect,
    /// The server's message or the transport error.
    pub text: String,
    /// Whether the connection is unusable.
    pub broken: bool,
    /// Details of a schema violation.
    pub violations: Violations,
}

/// etcd's error for an anonymous call while authentication is enabled.
pub(crate) const NO_USER: &str = "etcdserver: user name is empty";

/// etcd's error for a write during the alarm `NOSPACE`.
pub(crate) const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

/// All steps that end the alarm `NOSPACE`, after a semicolon.
pub(crate) const NO_SPACE_ADVICE: &str = "; if a disk is full, free space there; if the quota is, delete keys or raise \
    --quota-backend-bytes, run `cfgctl compaction REVISION` with the revision that `cfgctl status` shows, and then \
    `cfgctl alarm disarm`";

/// etcd's exact error messages. They are part of its API, and clients match on them.
const TEXTS: &[(&str, ErrorKind, Effect)] = &[
    (
        "auth: authentication failed, password was given for no password user",
        ErrorKind::Unauthenticated,
        Refused,
    ),
    (
        "auth: revision in header is old",
        ErrorKind::Unauthenticated,
        NotDone,
    ),
    (
        "etcdserver: authentication failed, invalid user ID or password",
        ErrorKind::Unauthenticated,
        Refused,
    ),
    (
        "etcdserver: context deadline exceeded",
        ErrorKind::Timeout,
        Unknown,
    ),
    ("etcdserver: corrupt cluster", ErrorKind::Corrupt, Refused),
    (
        "etcdserver: invalid auth token",
        ErrorKind::Unauthenticated,
        NotDone,
    ),
    ("etcdserver: key not found", ErrorKind::NotFound, Refused),
    ("etcdserver: leader changed", ErrorKind::Unavailable, Unknown),
    ("etcdserver: lease already exists", ErrorKind::Conflict, Refused),
    (NO_SPACE, ErrorKind::Exhausted, Refused),
    (
        "etcdserver: mvcc: required revision has been compacted",
        ErrorKind::Compacted,
        Refused,
    ),
    ("etcdserver: no leader", ErrorKind::Unavailable, NotDone),
    ("etcdserver: not capable", ErrorKind::Unavailable, NotDone),
    ("etcdserver: not leader", ErrorKind::Unavailable, NotDone),
    ("etcdserver: permission denied", ErrorKind::Denied, Refused),
    ("etcdserver: request canceled", ErrorKind::Canceled, Unknown),
    ("etcdserver: request is too large", ErrorKind::TooLarge, Refused),
    ("etcdserver: request timed out", ErrorKind::Unavailable, Unknown),
    (
        "etcdserver: request timed out, possibly due to connection lost",
        ErrorKind::Unavailable,
        Unknown,
    ),
    (
        "etcdserver: request timed out, possibly due to previous leader failure",
        ErrorKind::Unavailable,
        Unknown,
    ),
    (
        "etcdserver: request timed out, waiting for the applied index took too long",
        ErrorKind::Unavailable,
        Unknown,
    ),
    (
        "etcdserver: requested lease not found",
        ErrorKind::NotFound,
        Refused,
    ),
    (
        "etcdserver: revision of auth store is old",
        ErrorKind::Unauthenticated,
        NotDone,
    ),
    (
        "etcdserver: role name already exists",
        ErrorKind::Conflict,
        Refused,
    ),
    ("etcdserver: role name not found", ErrorKind::NotFound, Refused),
    (
        "etcdserver: rpc not supported for learner",
        ErrorKind::Unavailable,
        NotDone,
    ),
    ("etcdserver: server stopped", ErrorKind::Unavailable, Unknown),
    (
        "etcdserver: too many operations in txn request",
        ErrorKind::TooLarge,
        Refused,
    ),
    ("etcdserver: too many requests", ErrorKind::Exhausted, NotDone),
    ("etcdserver: unhealthy cluster", ErrorKind::Unavailable, NotDone),
    (
        "etcdserver: user name already exists",
        ErrorKind::Conflict,
        Refused,
    ),
    (NO_USER, ErrorKind::Unauthenticated, Refused),
    ("etcdserver: user name not found", ErrorKind::NotFound, Refused),
];

/// Prefix of an agent's error for a request that reached no member and therefore had no effect.
pub const NOTHING_SENT: &str = "cfgstore agent: nothing was sent: ";

/// Prefix of an agent's error when its TLS handshake failed with every member.
pub const TLS_FAILED: &str = "cfgstore agent: TLS: ";

/// Prefix of a member's error for a key that changed after the caller's revision, or after a proposal.
pub(crate) const CHANGED_SINCE: &str = "cfgstore: changed since ";

/// Prefix of a member's error for a write that a protected prefix forbids.
const PROTECTED: &str = "cfgstore: protected: ";

/// Prefix of a member's error for a revision that is older than its history.
const NOT_KEPT: &str = "cfgstore: the state at revision ";

/// Classifies a server's status by its message, or by its code if the message is unknown.
fn of_server(code: Code, text: &str) -> (ErrorKind, Effect) {
    if let Some((_, kind, effect)) = TEXTS.iter().find(|(known, ..)| *known == text) {
        return (*kind, *effect);
    }
    if text.starts_with(NOTHING_SENT) {
        return (ErrorKind::Unavailable, NotDone);
    }
    if text.starts_with(TLS_FAILED) {
        return (ErrorKind::Tls, Refused);
    }
    // Our members abort only a request that conflicted with concurrent writes, and then it had no effect.
    if code == Code::Aborted && text.starts_with("cfgstore: ") {
        return (ErrorKind::Conflict, Refused);
    }
    if text.starts_with(CHANGED_SINCE) {
        return (ErrorKind::Conflict, Refused);
    }
    if text.starts_with(PROTECTED) {
        return (ErrorKind::Protected, Refused);
    }
    if text.starts_with(NOT_KEPT) {
        return (ErrorKind::Compacted, Refused);
    }
    // These are the message size errors of grpc-go, tonic and the JSON gateway.
    let sizes = [
        "message larger than max",
        "message length too large",
        "body is larger than",
    ];
    if sizes.iter().any(|size| text.contains(size)) {
        return (ErrorKind::TooLarge, Refused);
    }
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            (ErrorKind::InvalidArgument, Refused)
        }
        Code::NotFound => (ErrorKind::NotFound, Refused),
        Code::AlreadyExists => (ErrorKind::Conflict, Refused),
        Code::PermissionDenied => (ErrorKind::Denied, Refused),
        Code::Unauthenticated => (ErrorKind::Unauthenticated, Refused),
        Code::Unimplemented => (ErrorKind::Unsupported, Refused),
        Code::ResourceExhausted => (ErrorKind::Exhausted, Refused),
        Code::Unavailable | Code::Aborted => (ErrorKind::Unavailable, Unknown),
        Code::DeadlineExceeded => (ErrorKind::Timeout, Unknown),
        Code::Cancelled => (ErrorKind::Canceled, Unknown),
        Code::DataLoss => (ErrorKind::Corrupt, Unknown),
        Code::Ok | Code::Unknown | Code::Internal => (ErrorKind::Internal, Unknown),
    }
}

impl Failure {
    /// Returns whether a member has named the remedy for a missing right or an exhausted limit, where the general
    /// advice would mislead. Our messages put it after a semicolon.
    pub fn has_own_advice(&self) -> bool {
        let own = self.text.split_once("cfgstore: ").map_or("", |(_, own)| own);
        matches!(self.kind, ErrorKind::Denied | ErrorKind::Exhausted) && own.contains("; ")
    }

    pub fn of(status: &Status) -> Failure {
        // Only local transport errors have a source. A status from the server does not.
        let Some(source) = status.source() else {
            if let Some(violations) = Violations::of_status(status) {
                return Failure {
                    kind: ErrorKind::SchemaViolation,
                    effect: Refused,
                    text: status.message().to_owned(),
                    broken: false,
                    violations,
                };
            }
            let (kind, effect) = of_server(status.code(), status.message());
            return Failure {
                kind,
                effect,
                text: status.message().to_owned(),
                broken: false,
                violations: Violations::default(),
            };
        };
        if let Some(error) = source.downcast_ref::<TransportError>() {
            return Failure::of_transport(error);
        }
        let text = format!("the connection broke: {}", root_cause(source));
        Failure {
            kind: ErrorKind::Unavailable,
            effect: Unknown,
            text,
            broken: true,
            violations: Violations::default(),
        }
    }

    pub fn of_transport(error: &TransportError) -> Failure {
        Failure {
            kind: ErrorKind::Unavailable,
            effect: if error.sent { Unknown } else { NotDone },
            text: error.to_string(),
            broken: true,
            violations: Violations::default(),
        }
    }

    /// Returns whether the call can be repeated on the same connection with a new token. The token may be
    /// that of an agent, which replaces it by itself.
    pub fn needs_login(&self) -> bool {
        self.kind == ErrorKind::Unauthenticated && self.effect == NotDone
    }

    /// Returns whether another attempt at a read may succeed.
    pub fn read_may_succeed_elsewhere(&self) -> bool {
        self.effect != Refused && self.kind != ErrorKind::Canceled && self.kind != ErrorKind::Internal
    }

    /// Classifies a watch's cancel reason. etcd sometimes wraps it in a gRPC error string.
    pub fn of_watch_reason(reason: &str) -> Failure {
        let text = reason.rsplit_once("desc = ").map_or(reason, |(_, text)| text);
        let (kind, effect) = TEXTS
            .iter()
            .find(|(known, ..)| *known == text)
            .map_or((ErrorKind::InvalidArgument, Refused), |(_, kind, effect)| {
                (*kind, *effect)
            });
        Failure {
            kind,
            effect,
            text: text.to_owned(),
            broken: false,
            violations: Violations::default(),
        }
    }
}

/// Returns advice to append to the server's message.
pub(crate) fn advice(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::Compacted => "; that history is gone: read the current state and continue from there",
        ErrorKind::Denied => "; ask an administrator for permission",
        ErrorKind::Unauthenticated => "; check the user and password, or the client certificate",
        ErrorKind::TooLarge => "; store less under one key, or change fewer keys at once",
        ErrorKind::Exhausted => "; free space or wait, then try again",
        ErrorKind::Unsupported => {
            "; the server does not offer this call: etcd lacks cfgstore's extensions, and older versions of \
             both lack some calls; run a current cfgstored on all members and on this host, or a newer etcd"
        }
        ErrorKind::Corrupt => "; contact the cluster's operator",
        ErrorKind::SchemaViolation => "; nothing was written: correct the value, or change the schema first",
        _ => "",
    }
}

pub(crate) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

/// A connection failure during a request.
#[derive(Debug, thiserror::Error)]
#[error("the connection {}: {cause}", if *.sent { "broke" } else { "was already closed" })]
pub(crate) struct TransportError {
    /// The request may have reached the server.
    pub sent: bool,
    pub cause: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_has_each_text_once() {
        for pair in TEXTS.windows(2) {
            assert!(pair[0].0 < pair[1].0, "{} before {}", pair[0].0, pair[1].0);
        }
    }

    #[test]
    fn a_rejection_has_no_effect_and_a_timeout_has_an_unknown_effect() {
        let of = |code, text: &str| {
            let failure = Failure::of(&Status::new(code, text));
            (failure.kind, failure.effect)
        };
        assert_eq!(
            of(Code::InvalidArgument, "etcdserver: key is not provided"),
            (ErrorKind::InvalidArgument, Refused)
        );
        assert_eq!(
            of(Code::Unavailable, "etcdserver: no leader"),
            (ErrorKind::Unavailable, NotDone)
        );
        assert_eq!(
            of(Code::Unavailable, "etcdserver: request timed out"),
            (ErrorKind::Unavailable, Unknown)
        );
        assert_eq!(
            of(Code::Unavailable, "an unknown message"),
            (ErrorKind::Unavailable, Unknown)
        );
        assert_eq!(
            of(
                Code::FailedPrecondition,
                "cfgstore: changed since revision 7: key \"a\""
            ),
            (ErrorKind::Conflict, Refused)
        );
        assert_eq!(
            of(
                Code::OutOfRange,
                "cfgstore: the state at revision 3 is no longer kept; the history is complete from revision 7 on"
            ),
            (ErrorKind::Compacted, Refused)
        );
        assert_eq!(
            of(Code::Aborted, "cfgstore: any wording"),
            (ErrorKind::Conflict, Refused)
        );
        assert_eq!(
            of(Code::Aborted, "from another server"),
            (ErrorKind::Unavailable, Unknown)
        );
        assert_eq!(
            of(Code::FailedPrecondition, "cfgstore: protected: key \"a\""),
            (ErrorKind::Protected, Refused)
        );
        let larger = "grpc: received message larger than max (2100000 vs. 2097152)";
        assert_eq!(
            of(Code::ResourceExhausted, larger),
            (ErrorKind::TooLarge, Refused)
        );
    }

    #[test]
    fn a_watch_reason_is_extracted_from_a_grpc_error_string() {
        let failure = Failure::of_watch_reason(
            "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
        );
        assert_eq!((failure.kind, failure.effect), (ErrorKind::Denied, Refused));
        assert_eq!(Failure::of_watch_reason("etcdserver: no leader").effect, NotDone);
    }

    #[test]
    fn a_transport_error_reports_whether_the_request_was_sent() {
        let broken = |sent| {
            let error = TransportError {
                sent,
                cause: "x".into(),
            };
            Failure::of(&Status::from_error(Box::new(error))).effect
        };
        assert_eq!(broken(true), Unknown);
        assert_eq!(broken(false), NotDone);
    }
}
