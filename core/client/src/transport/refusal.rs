//! Classifies failed calls: maps a gRPC status to an error kind and to its effect on a write.

use std::error::Error as _;

use Effect::{NotDone, Refused, Unknown};
use cfgstore_proto::ErrorCode;
use cfgstore_vocabulary::etcd::{self, EtcdError};
use cfgstore_vocabulary::release_0_6;
use tonic::{Code, Status};

use crate::error::{ADVICE_METADATA, ErrorKind};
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
    /// The topic of the general advice in `text`, if the server passes on an error of its own client.
    pub advice_topic: Option<String>,
    /// Whether the connection is unusable.
    pub broken: bool,
    /// Details of a schema violation.
    pub violations: Violations,
}

/// All steps that end the alarm `NOSPACE`.
pub(crate) const NO_SPACE_ADVICE: &str = "if a disk is full, free space there; if the quota is, delete keys or raise \
    --quota-backend-bytes, run `cfgctl compaction REVISION` with the revision that `cfgctl status` shows, and then \
    `cfgctl alarm disarm`";

/// Classifies an error of etcd or of a gRPC library, which only its text identifies.
fn of_text(text: &str) -> Option<(ErrorKind, Effect)> {
    use EtcdError as E;
    if etcd::is_size_error(text) {
        return Some((ErrorKind::TooLarge, Refused));
    }
    Some(match EtcdError::of(text)? {
        E::AuthNotEnabled => return None,
        E::Canceled => (ErrorKind::Canceled, Unknown),
        E::Compacted => (ErrorKind::Compacted, Refused),
        E::LeaseExists | E::RoleExists | E::UserExists => (ErrorKind::Conflict, Refused),
        E::Corrupt => (ErrorKind::Corrupt, Refused),
        E::PermissionDenied => (ErrorKind::Denied, Refused),
        E::TooManyRequests => (ErrorKind::Exhausted, NotDone),
        E::NoSpace => (ErrorKind::Exhausted, Refused),
        E::KeyNotFound | E::LeaseNotFound | E::RoleNotFound | E::UserNotFound => {
            (ErrorKind::NotFound, Refused)
        }
        E::DeadlineExceeded => (ErrorKind::Timeout, Unknown),
        E::TooLarge | E::TooManyOperations => (ErrorKind::TooLarge, Refused),
        E::OldHeaderRevision | E::InvalidToken | E::OldAuthRevision => (ErrorKind::Unauthenticated, NotDone),
        E::PasswordNotAllowed | E::LoginFailed | E::NoUser => (ErrorKind::Unauthenticated, Refused),
        E::NoLeader | E::NotCapable | E::NotLeader | E::NotForLearners | E::Unhealthy => {
            (ErrorKind::Unavailable, NotDone)
        }
        E::LeaderChanged
        | E::TimedOut
        | E::TimedOutUnconnected
        | E::TimedOutAfterLeaderFailure
        | E::TimedOutApplying
        | E::Stopped => (ErrorKind::Unavailable, Unknown),
    })
}

fn of_error_code(code: ErrorCode, grpc_code: Code) -> (ErrorKind, Effect) {
    use ErrorCode as E;
    match code {
        E::MemberStalled => (of_grpc_code(grpc_code).0, NotDone),
        E::NotSent => (ErrorKind::Unavailable, NotDone),
        // Callers take `Unsupported` for etcd, and go on without the call.
        E::VersionTooOld => (ErrorKind::Unavailable, Refused),
        E::NoData => (ErrorKind::Unavailable, Refused),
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
    /// Returns whether the server has sent this error of etcd.
    pub fn is(&self, error: EtcdError) -> bool {
        EtcdError::of(&self.text) == Some(error)
    }

    /// Returns advice to append to the server's message.
    pub fn advice(&self) -> &'static str {
        match self.kind {
            _ if self.needs_login() => "",
            _ if self.is(EtcdError::NoSpace) => NO_SPACE_ADVICE,
            _ if self.code == Some(ErrorCode::MemberStalled) => "a member is stalled: run `cfgctl doctor`",
            _ if self.is(EtcdError::TooLarge) || etcd::is_size_error(&self.text) => {
                "store less under one key, or change fewer keys at once; the limit for a request is the members' \
                 --max-request-bytes, by default 1.5 MiB"
            }
            _ if self.is(EtcdError::TooManyOperations) => {
                "change fewer keys at once; the limit is the members' --max-txn-ops, by default 128"
            }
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
        let implied_code = || match EtcdError::of(status.message()) {
            Some(EtcdError::Stopped) => Some(ErrorCode::Disconnected),
            _ => release_0_6::code_of_error(status),
        };
        let advice_topic = status.metadata().get(ADVICE_METADATA);
        Failure {
            kind,
            code: code.or_else(implied_code),
            effect,
            hint: Message::of_status(status).hint,
            advice_topic: advice_topic
                .and_then(|topic| topic.to_str().ok())
                .map(str::to_owned),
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
            advice_topic: None,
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

    /// Classifies a watch's cancel reason.
    pub fn of_watch_reason(reason: &str) -> Failure {
        Failure::of_server(&Status::invalid_argument(etcd::message_of_watch_reason(reason)))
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
            (E::TokenUnknown, K::Denied, Code::PermissionDenied, "no such token"),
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
            for wording in errors
                .iter()
                .map(|error| error.3)
                .chain(["reworded", EtcdError::NoUser.text()])
            {
                assert_eq!(
                    of(code.attach(Status::new(grpc_code, wording))),
                    (Some(code), kind, effect)
                );
            }
            let plain = of(Status::new(grpc_code, "other"));
            assert_eq!(of(Status::new(grpc_code, text)), plain);
            for key in [
                "grpc: received message larger than max",
                EtcdError::NoSpace.text(),
            ] {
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
        assert_eq!(
            code(Status::unavailable(EtcdError::Stopped.text())),
            Some(ErrorCode::Disconnected)
        );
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
