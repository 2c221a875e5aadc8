//! Classifies failed calls: maps a gRPC status to an error kind and to its effect on a write.

use std::error::Error as _;

use Effect::{NotDone, Refused, Unknown};
use cfgstore_proto::ErrorCode;
use tonic::{Code, Status};

use crate::error::ErrorKind;
use crate::message::Message;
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
#[derive(Debug, Clone, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Failure {
    pub kind: ErrorKind,
    pub code: Option<ErrorCode>,
    pub effect: Effect,
    /// The server's message or the transport error.
    pub text: String,
    /// The end of `text` that says what to do, or nothing.
    pub hint: String,
    /// Whether the connection is unusable.
    pub broken: bool,
    /// Details of a schema violation.
    pub violations: Violations,
}

/// etcd's error for an anonymous call while authentication is enabled.
pub(crate) const NO_USER: &str = "etcdserver: user name is empty";

/// etcd's error for a login while authentication is disabled.
pub(crate) const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

/// etcd's error for a write during the alarm `NOSPACE`.
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

/// etcd's error for a call that a shutdown has ended.
pub(crate) const STOPPED: &str = "etcdserver: server stopped";

/// All steps that end the alarm `NOSPACE`.
pub(crate) const NO_SPACE_ADVICE: &str = "if a disk is full, free space there; if the quota is, delete keys or raise \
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
    (STOPPED, ErrorKind::Unavailable, Unknown),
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

/// How the message size errors of grpc-go and tonic begin.
const SIZE_ERRORS: [&str; 5] = [
    "grpc: received message larger than max",
    "grpc: trying to send message larger than max",
    "trying to send message larger than max",
    "Error, decoded message length too large",
    "Error, encoded message length too large",
];

/// Classifies an error of etcd or of a gRPC library, which only its text identifies.
fn of_text(text: &str) -> Option<(ErrorKind, Effect)> {
    if SIZE_ERRORS.iter().any(|start| text.starts_with(start)) {
        return Some((ErrorKind::TooLarge, Refused));
    }
    let (_, kind, effect) = TEXTS.iter().find(|(known, ..)| *known == text)?;
    Some((*kind, *effect))
}

fn of_error_code(code: ErrorCode, grpc_code: Code) -> (ErrorKind, Effect) {
    use ErrorCode as E;
    match code {
        E::MemberStalled => (of_grpc_code(grpc_code).0, NotDone),
        E::NotSent => (ErrorKind::Unavailable, NotDone),
        // Callers take `Unsupported` for etcd, and go on without the call.
        E::VersionTooOld => (ErrorKind::Unavailable, Refused),
        E::AuthDisabled if grpc_code == Code::Unavailable => (ErrorKind::Unavailable, NotDone),
        E::TlsFailed | E::CertificateExpired => (ErrorKind::Tls, Refused),
        E::Contention | E::KeyChanged => (ErrorKind::Conflict, Refused),
        E::Protected | E::ReleaseRequired | E::KeyFrozen(_) => (ErrorKind::Protected, Refused),
        E::LockLost => (ErrorKind::LockLost, Refused),
        E::HistoryPruned => (ErrorKind::Compacted, Refused),
        E::RequestTooLarge => (ErrorKind::TooLarge, Refused),
        E::ValueSealed => (ErrorKind::Sealed, Refused),
        E::SchemaViolation => (ErrorKind::SchemaViolation, Refused),
        _ => of_grpc_code(grpc_code),
    }
}

fn of_grpc_code(code: Code) -> (ErrorKind, Effect) {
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
    /// Returns advice to append to the server's message.
    pub fn advice(&self) -> &'static str {
        match self.kind {
            _ if self.needs_login() => "",
            _ if self.text == NO_SPACE => NO_SPACE_ADVICE,
            _ if self.code == Some(ErrorCode::MemberStalled) => "a member is stalled: run `cfgctl doctor`",
            // Unlike etcd's messages, ours name the permission or the limit, and general advice could mislead.
            ErrorKind::Denied | ErrorKind::Exhausted if of_text(&self.text).is_none() => "",
            kind => advice(kind),
        }
    }

    fn of_server(status: &Status) -> Failure {
        let violations = Violations::of_status(status);
        let code = ErrorCode::from_metadata(status.metadata())
            .or(violations.is_some().then_some(ErrorCode::SchemaViolation));
        let (kind, effect) = match code {
            Some(code) => of_error_code(code, status.code()),
            None => of_text(status.message()).unwrap_or(of_grpc_code(status.code())),
        };
        Failure {
            kind,
            code: code.or((status.message() == STOPPED).then_some(ErrorCode::Disconnected)),
            effect,
            hint: match code {
                // This text is a list of keys, fields and quotations from schemas.
                Some(ErrorCode::SchemaViolation) => String::new(),
                _ => Message::of_status(status).hint,
            },
            text: status.message().to_owned(),
            broken: false,
            violations: violations.unwrap_or_default(),
        }
    }

    pub fn of(status: &Status) -> Failure {
        // Only local transport errors have a source. A status from the server does not.
        let Some(source) = status.source() else {
            return Failure::of_server(status);
        };
        if let Some(error) = source.downcast_ref::<TransportError>() {
            return Failure::of_transport(error);
        }
        Failure::of_transport(&TransportError {
            sent: true,
            cause: root_cause(source),
        })
    }

    pub fn of_transport(error: &TransportError) -> Failure {
        Failure {
            kind: ErrorKind::Unavailable,
            code: error.sent.then_some(ErrorCode::Disconnected),
            hint: String::new(),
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
        let wrapped = reason
            .strip_prefix("rpc error: ")
            .and_then(|rest| rest.split_once("desc = "));
        Failure::of_server(&Status::invalid_argument(
            wrapped.map_or(reason, |(_, text)| text),
        ))
    }
}

fn advice(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::Compacted => "that history is gone: read the current state and continue from there",
        ErrorKind::Denied => "ask an administrator for permission",
        ErrorKind::Unauthenticated => "check the user and password, or the client certificate",
        ErrorKind::TooLarge => "store less under one key, or change fewer keys at once",
        ErrorKind::Exhausted => "free space or wait, then try again",
        ErrorKind::Unsupported => {
            "the server does not offer this call: etcd lacks cfgstore's extensions, and an older etcd lacks some of \
             its own calls; run cfgstored on all members, or a newer etcd"
        }
        ErrorKind::Corrupt => "contact the cluster's operator",
        ErrorKind::SchemaViolation => "nothing was written: correct the value, or change the schema first",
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
            of(Code::Aborted, "from another server"),
            (ErrorKind::Unavailable, Unknown)
        );
        let larger = "grpc: received message larger than max (2100000 vs. 2097152)";
        assert_eq!(
            of(Code::ResourceExhausted, larger),
            (ErrorKind::TooLarge, Refused)
        );
    }

    #[test]
    fn an_error_is_recognised_by_its_code_in_any_wording() {
        use Code::{
            Aborted, FailedPrecondition as Failed, InvalidArgument, OutOfRange, ResourceExhausted,
            Unavailable,
        };
        use {ErrorCode as E, ErrorKind as K};
        #[rustfmt::skip]
        let errors = [
            (E::NotSent, K::Unavailable, Unavailable, "cfgstore agent: nothing was sent: x"),
            (E::AuthDisabled, K::Unavailable, Unavailable, "cfgstore agent: nothing was sent: run `cfgctl auth init` on a member's host"),
            (E::AuthDisabled, K::InvalidArgument, Failed, "cfgstore: authentication is off, so this member, which"),
            (E::TlsFailed, K::Tls, Failed, "cfgstore agent: TLS: x"),
            (E::CertificateExpired, K::Tls, Failed, "cfgstore agent: TLS: the certificate has expired: renew it"),
            (E::Contention, K::Conflict, Aborted, "cfgstore: x"),
            (E::KeyChanged, K::Conflict, Failed, "cfgstore: changed since revision 7: a"),
            (E::KeyExpires, K::InvalidArgument, Failed, "cfgstore: protected: a cannot be released; publish the change set instead"),
            (E::Protected, K::Protected, Failed, "cfgstore: protected: a"),
            (E::ReleaseRequired, K::Protected, Failed, "cfgstore: protected: a; start one instead of publishing"),
            (E::KeyFrozen(7), K::Protected, Failed, "cfgstore: protected: a is frozen while release 7 runs; wait for its end, or withdraw it"),
            (E::HistoryPruned, K::Compacted, OutOfRange, "cfgstore: the state at revision 3 is no longer kept"),
            (E::RequestTooLarge, K::TooLarge, ResourceExhausted, "the request's body is larger than 1 bytes"),
            (E::TooManyChanges, K::InvalidArgument, InvalidArgument, "cfgstore: at most 1 entries can be applied at once"),
        ];
        let of = |status: Status| {
            let failure = Failure::of(&status);
            (failure.code, failure.kind, failure.effect)
        };
        for (code, kind, grpc_code, text) in errors {
            let effect = if grpc_code == Unavailable {
                NotDone
            } else {
                Refused
            };
            for wording in errors.iter().map(|error| error.3).chain(["reworded", NO_USER]) {
                assert_eq!(
                    of(code.attach(Status::new(grpc_code, wording))),
                    (Some(code), kind, effect)
                );
            }
            let plain = of(Status::new(grpc_code, "other"));
            assert_eq!(of(Status::new(grpc_code, text)), plain);
            for key in [SIZE_ERRORS[0], NO_SPACE] {
                assert_eq!(of(Status::new(grpc_code, format!("key {key} is bad"))), plain);
            }
            let newer = E::from_name("NEWER").attach(Status::new(grpc_code, text));
            assert_eq!(of(newer), (Some(E::Unknown), plain.1, plain.2));
        }
    }

    #[test]
    fn a_key_cannot_imitate_an_error() {
        let status = cause!("two entries for a; propose fewer at a time").into_status(Code::InvalidArgument);
        let failure = Failure::of(&status);
        assert_eq!((failure.code, &*failure.hint), (None, ""));
    }

    #[test]
    fn only_the_end_of_this_connection_counts_as_a_disconnection() {
        let code = |status| Failure::of(&status).code;
        let broken = Status::from_error(std::io::Error::other("reset").into());
        assert_eq!(code(broken), Some(ErrorCode::Disconnected));
        assert_eq!(code(Status::unavailable(STOPPED)), Some(ErrorCode::Disconnected));
        assert_eq!(code(Status::unavailable("a.sock: the connection broke")), None);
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
