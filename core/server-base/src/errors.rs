//! Maps internal errors to etcd's status codes and messages. Clients compare the messages, so they must match
//! exactly.

use std::time::Duration;

use cfgstore_client::{Message, cause};
use cfgstore_proto::ErrorCode;
use cfgstore_replica::{MembershipError, ProposeError, ReadError};
use cfgstore_store::{AuthError, CommandError, Outcome, ProtectionError};
use cfgstore_vocabulary::etcd::{self, EtcdError};
use tonic::{Code, Status};

use crate::violations;

const HOW_TO_WRITE_VARIABLES: &str = "change them on a member, or join this host again with a token from \
    `cfgctl token create host --write-variables` and its other options";

/// Converts the store's rejection of a command or a read.
pub fn of_command(error: CommandError) -> Status {
    use CommandError as E;
    let (code, text) = match error {
        E::EmptyKey => (Code::InvalidArgument, "etcdserver: key is not provided"),
        E::KeyTooLarge { .. } => (Code::InvalidArgument, EtcdError::TooLarge.text()),
        E::KeyNotFound => (Code::InvalidArgument, EtcdError::KeyNotFound.text()),
        E::ValueProvided => (Code::InvalidArgument, "etcdserver: value is provided"),
        E::LeaseProvided => (Code::InvalidArgument, "etcdserver: lease is provided"),
        E::LeaseNotFound { .. } => (Code::NotFound, EtcdError::LeaseNotFound.text()),
        E::LeaseExists { .. } => (Code::FailedPrecondition, EtcdError::LeaseExists.text()),
        E::LeaseTtlTooLarge { .. } => (Code::OutOfRange, "etcdserver: too large lease TTL"),
        E::TooManyOps { .. } | E::TxnTooDeep { .. } => {
            (Code::InvalidArgument, EtcdError::TooManyOperations.text())
        }
        E::DuplicateKey => (
            Code::InvalidArgument,
            "etcdserver: duplicate key given in txn request",
        ),
        E::Compacted { .. } => (Code::OutOfRange, EtcdError::Compacted.text()),
        E::FutureRevision { .. } => (
            Code::OutOfRange,
            "etcdserver: mvcc: required revision is a future revision",
        ),
        // These errors have no equivalent in etcd.
        E::TooManyKeys { .. } => return with_hint(Code::ResourceExhausted, &error),
        E::NotKept { .. } => {
            return ErrorCode::HistoryPruned.attach(cfgstore_error(Code::OutOfRange, &error));
        }
        E::Redacted { .. } => return with_hint(Code::FailedPrecondition, &error),
        E::SchemaViolation { report } => return violations::status_from_report(report),
        E::SchemasChanged { .. } | E::ValuesChanged => {
            return contention(Message::ending_in(&error, error.hint()));
        }
        E::RuleNotFound { .. } => return cfgstore_error(Code::NotFound, &error),
        E::TooManyRules { .. } => return with_hint(Code::ResourceExhausted, &error),
        E::NothingToValidate => return cfgstore_error(Code::Internal, &error),
        E::Protected(ref cause) => {
            let code = match cause {
                ProtectionError::NotPublished(_) | ProtectionError::NotApproved { .. } => {
                    ErrorCode::Protected
                }
                ProtectionError::NotReleased(_) => ErrorCode::ReleaseRequired,
                ProtectionError::Frozen { release, .. } => ErrorCode::KeyFrozen(*release),
            };
            return code.attach(with_hint(Code::FailedPrecondition, &error));
        }
        E::CannotProtect { .. } | E::CannotFreeze { .. } => {
            return ErrorCode::KeyExpires.attach(with_hint(Code::FailedPrecondition, &error));
        }
        E::Tree(_) | E::Import { .. } | E::ServerKeys { .. } => {
            return with_hint(Code::FailedPrecondition, &error);
        }
        E::Variable(_) => return with_hint(Code::InvalidArgument, &error),
        E::Auth(error) => return of_auth(error),
        E::NoSpace => return no_space(),
        E::Corrupt => (Code::DataLoss, EtcdError::Corrupt.text()),
        E::TooManyAlarms { .. } => return too_many_requests(),
        E::InvalidSortOption { .. } => (Code::InvalidArgument, "etcdserver: invalid sort option"),
        // This indicates a bug in the server, not a client error.
        E::NotReadOnly => (Code::Internal, "etcdserver: a transaction with writes was read"),
    };
    Status::new(code, text)
}

/// Converts the refusal of a caller, or of a change of users or roles.
pub fn of_auth(error: AuthError) -> Status {
    use AuthError as E;
    let (code, text) = match error {
        E::PermissionDenied => (Code::PermissionDenied, EtcdError::PermissionDenied.text()),
        E::ReadOnlyVariables => {
            return refusal(
                Code::PermissionDenied,
                cause!("{error}").hint(HOW_TO_WRITE_VARIABLES),
            );
        }
        E::UserEmpty => (Code::InvalidArgument, EtcdError::NoUser.text()),
        E::RoleEmpty => (Code::InvalidArgument, "etcdserver: role name is empty"),
        E::OldRevision => (Code::InvalidArgument, EtcdError::OldAuthRevision.text()),
        E::RootRequired | E::InvalidRange => (Code::InvalidArgument, "etcdserver: invalid auth management"),
        E::UserNotFound => (Code::FailedPrecondition, EtcdError::UserNotFound.text()),
        E::UserExists => (Code::FailedPrecondition, EtcdError::UserExists.text()),
        E::RoleNotFound => (Code::FailedPrecondition, EtcdError::RoleNotFound.text()),
        E::RoleExists => (Code::FailedPrecondition, EtcdError::RoleExists.text()),
        E::RoleNotGranted => (
            Code::FailedPrecondition,
            "etcdserver: role is not granted to the user",
        ),
        E::PermissionNotGranted => (
            Code::FailedPrecondition,
            "etcdserver: permission is not granted to the role",
        ),
        E::RootUserMissing => (Code::FailedPrecondition, "etcdserver: root user does not exist"),
        E::RootRoleMissing => (
            Code::FailedPrecondition,
            "etcdserver: root user does not have root role",
        ),
        E::NotEnabled => return auth_not_enabled(),
        E::Limit { .. } => return cfgstore_error(Code::ResourceExhausted, &error),
    };
    Status::new(code, text)
}

fn cfgstore_error(code: Code, error: &dyn std::fmt::Display) -> Status {
    Status::new(code, format!("cfgstore: {error}"))
}

/// Returns an error that etcd does not have, with its hint.
pub fn refusal(code: Code, message: impl Into<Message>) -> Status {
    cause!("cfgstore").because(message).into_status(code)
}

/// Returns the refusal of an invalid request, which etcd does not have.
pub fn invalid(message: impl Into<Message>) -> Status {
    refusal(Code::InvalidArgument, message)
}

fn with_hint(code: Code, error: &CommandError) -> Status {
    refusal(code, Message::ending_in(error, error.hint()))
}

/// Returns the error for a request that had no effect because of concurrent writes.
pub fn contention(reason: impl Into<Message>) -> Status {
    ErrorCode::Contention.attach(refusal(Code::Aborted, reason))
}

/// Returns the refusal of a write whose keys have changed after `revision`.
pub fn changed_since(revision: i64, details: Message) -> Status {
    let message = cause!("changed since revision {revision}").because(details);
    ErrorCode::KeyChanged.attach(refusal(Code::FailedPrecondition, message))
}

/// Converts the error of a proposal that was not committed or whose outcome is unknown.
pub fn of_propose(error: ProposeError) -> Status {
    use ProposeError as E;
    match error {
        E::NoLeader { .. } => no_leader(),
        E::TooManyRequests => too_many_requests(),
        E::TooLarge { .. } => too_large(),
        E::NoSpace => no_space(),
        E::FollowerFull => ErrorCode::MemberStalled.attach(no_space()),
        E::Stalled(_) => stalled(),
        E::MemberTooOld { .. } | E::MemberVersionUnknown { .. } | E::KeyNotMoved { .. } => {
            refusal(Code::FailedPrecondition, Message::ending_in(&error, error.hint()))
        }
        E::ShuttingDown => stopped(),
        E::Timeout { .. } => timed_out(),
        E::Unavailable { reason } => {
            tracing::warn!(%reason, "the outcome of a write is unknown");
            Status::unavailable(EtcdError::TimedOutAfterLeaderFailure.text())
        }
        other => unexpected(&other),
    }
}

/// Converts the error of a linearizable read or a lease renewal.
pub fn of_read(error: ReadError) -> Status {
    use ReadError as E;
    match error {
        E::NoLeader { .. } => no_leader(),
        E::TooManyRequests => too_many_requests(),
        E::ShuttingDown => stopped(),
        E::Timeout { .. } => timed_out(),
        E::Lagging => stalled(),
        E::Unavailable { .. } => Status::unavailable(EtcdError::LeaderChanged.text()),
        other => unexpected(&other),
    }
}

/// Converts the error of a membership change or a leadership transfer.
pub fn of_membership(error: MembershipError) -> Status {
    use MembershipError as E;
    let (code, text) = match error {
        E::NotFound { .. } => (Code::NotFound, "etcdserver: member not found"),
        E::PeerUrlExists { .. } => (Code::FailedPrecondition, "etcdserver: Peer URLs already exists"),
        E::IdExists { .. } => (Code::FailedPrecondition, "etcdserver: member ID already exist"),
        E::InvalidUrl { .. } => (Code::InvalidArgument, "etcdserver: given member URLs are invalid"),
        E::LearnerNotReady { .. } => (
            Code::FailedPrecondition,
            "etcdserver: can only promote a learner member which is in sync with leader",
        ),
        E::NotLearner { .. } => (
            Code::FailedPrecondition,
            "etcdserver: can only promote a learner member",
        ),
        E::TooManyLearners { .. } => (
            Code::FailedPrecondition,
            "etcdserver: too many learner members in cluster",
        ),
        E::NotEnoughStarted => (
            Code::FailedPrecondition,
            "etcdserver: re-configuration failed due to not enough started members",
        ),
        // etcd reports a concurrent membership change with the same error.
        E::Unhealthy | E::Busy => (Code::Unavailable, EtcdError::Unhealthy.text()),
        E::BadTransferee { .. } => (Code::FailedPrecondition, "etcdserver: bad leader transferee"),
        E::NoLeader => return no_leader(),
        E::NotLeader => return not_leader(),
        E::ShuttingDown => return stopped(),
        E::Timeout { .. } => return timed_out(),
        other => return unexpected(&other),
    };
    Status::new(code, text)
}

/// Replaces the status code with `Unknown`, like etcd's Lock and Election services, which forward only the
/// message of an underlying error. Retryable errors keep their code, because clients depend on it.
pub fn without_code(status: Status) -> Status {
    let is_refusal = matches!(
        status.code(),
        Code::InvalidArgument
            | Code::NotFound
            | Code::FailedPrecondition
            | Code::PermissionDenied
            | Code::Unauthenticated
    );
    if is_refusal && etcd::without_origin(status.message()).is_some() {
        Status::unknown(status.message())
    } else {
        status
    }
}

/// The reason to cancel a new watch whose id is in use.
pub const DUPLICATE_WATCH_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";
/// The reason to cancel a new watch whose range can hold no key.
pub const EMPTY_WATCH_RANGE: &str = "mvcc: watcher range is empty";

/// Returns etcd's error for a request above the size limit.
pub fn too_large() -> Status {
    Status::invalid_argument(EtcdError::TooLarge.text())
}

/// This text makes etcd's clients try another member too.
fn stalled() -> Status {
    ErrorCode::MemberStalled.attach(Status::unavailable(EtcdError::Unhealthy.text()))
}

/// Returns etcd's error for a write beyond the quota.
pub fn no_space() -> Status {
    Status::resource_exhausted(EtcdError::NoSpace.text())
}

/// Returns etcd's error for a call that the shutdown has ended.
pub fn stopped() -> Status {
    Status::unavailable(EtcdError::Stopped.text())
}

/// Returns etcd's error for a request without a key.
pub fn empty_key() -> Status {
    of_command(CommandError::EmptyKey)
}

/// Returns the error of etcd's concurrency package for a lease that ended while its client waited for a lock.
pub fn session_expired() -> Status {
    Status::unknown("mutex: session is expired")
}

/// Returns etcd's error for a call that needs a leader while there is none.
pub fn no_leader() -> Status {
    Status::unavailable(EtcdError::NoLeader.text())
}

/// Returns etcd's error for a lease that does not exist.
pub fn lease_not_found(id: i64) -> Status {
    of_command(CommandError::LeaseNotFound { id })
}

/// Returns etcd's error for a call that only the leader serves.
pub fn not_leader() -> Status {
    Status::failed_precondition(EtcdError::NotLeader.text())
}

/// Returns etcd's error for a call that only voters serve.
pub fn not_for_learners() -> Status {
    Status::failed_precondition(EtcdError::NotForLearners.text())
}

pub(crate) fn timed_out() -> Status {
    Status::unavailable(EtcdError::TimedOut.text())
}

/// Returns whether a proposal has ended with any variant of [`timed_out`], and so may still be committed.
pub fn is_timed_out(status: &Status) -> bool {
    use EtcdError::{TimedOut, TimedOutAfterLeaderFailure, TimedOutApplying, TimedOutUnconnected};
    matches!(
        EtcdError::of(status.message()),
        Some(TimedOut | TimedOutAfterLeaderFailure | TimedOutApplying | TimedOutUnconnected)
    )
}

/// Like [`timed_out`], when the required members were unreachable.
pub fn timed_out_unconnected() -> Status {
    Status::unavailable(EtcdError::TimedOutUnconnected.text())
}

/// Returns the error for an exceeded call timeout. The code is `Unavailable`, because a write may have been
/// committed.
pub fn call_timed_out(limit: Duration) -> Status {
    Status::unavailable(format!("cfgstore: the call was not complete within {limit:?}"))
}

/// Returns etcd's error for unusable peer URLs.
pub fn invalid_urls() -> Status {
    of_membership(MembershipError::InvalidUrl { url: String::new() })
}

/// Returns etcd's error for a login while authentication is off.
pub fn auth_not_enabled() -> Status {
    Status::failed_precondition(EtcdError::AuthNotEnabled.text())
}

/// Why a port refuses a client while authentication is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClosedReason {
    /// The member runs with `--secure`.
    #[error(
        "authentication is off, so this member, which runs with --secure, serves only its unix socket: \
         {hint}",
        hint = self.hint()
    )]
    Secure,
    /// A local process could avoid its access rule by using the port.
    #[error(
        "authentication is off and this host has access rules, so its ports serve no anonymous client: \
         {hint}",
        hint = self.hint()
    )]
    AccessRules,
    /// Other machines can reach the port.
    #[error(
        "authentication is off, so the ports that other machines can reach are locked: {hint}",
        hint = self.hint()
    )]
    BeyondLoopback,
}

impl ClosedReason {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Secure => "run `cfgctl auth init` on a member's host",
            Self::AccessRules => "use its unix socket, or run `cfgctl auth init` on a member's host",
            Self::BeyondLoopback => {
                "start cfgstored with --allow-anonymous or ETCD_ALLOW_ANONYMOUS=true to serve everybody \
                 without a login, or run `cfgctl auth init` on a member's host"
            }
        }
    }
}

/// With the code for a missing permission, agents would empty their mirrors, and some would exit.
pub fn closed(reason: ClosedReason) -> Status {
    ErrorCode::AuthDisabled.attach(refusal(
        Code::FailedPrecondition,
        Message::ending_in(&reason, reason.hint()),
    ))
}

/// Replaces "permission denied" for a caller that has only the anonymous role.
pub fn denied_to_anonymous() -> Status {
    Message::new(
        "cfgstore: permission denied: this store has environments, so an anonymous client of a port may neither use \
         their keys nor administer the store",
    )
    .hint("use the unix socket on a member's host, or run `cfgctl auth init` there and log in")
    .into_status(Code::PermissionDenied)
}

/// Returns etcd's error for an unknown or expired token.
pub fn invalid_token() -> Status {
    Status::unauthenticated(EtcdError::InvalidToken.text())
}

/// Returns etcd's error for a wrong name or password.
pub fn login_failed() -> Status {
    Status::invalid_argument(EtcdError::LoginFailed.text())
}

/// Returns whether a call failed because of its credentials or permissions. The code cannot show that; see
/// [`without_code`].
pub fn is_auth_refusal(status: &Status) -> bool {
    use EtcdError::{InvalidToken, NoUser, OldAuthRevision, PermissionDenied};
    matches!(
        EtcdError::of(status.message()),
        Some(InvalidToken | NoUser | OldAuthRevision | PermissionDenied)
    )
}

/// Returns the message for an exceeded watch limit.
pub fn too_many_watches(limit: usize) -> Message {
    cause!("cfgstore: this member serves {limit} watches, the most allowed").hint("use another member")
}

/// The code is `Unavailable`, so that clients retry the read.
pub fn too_many_large_responses() -> Status {
    cause!("cfgstore: too many large responses are waiting to be read")
        .hint("retry, request fewer keys at a time, or use RangeStream")
        .into_status(Code::Unavailable)
}

/// The code is `Unavailable`, so that etcd clients resume a watch where it stopped.
pub fn read_too_slowly() -> Status {
    cause!("cfgstore: the client read this response too slowly, so it was dropped")
        .hint("retry the request")
        .into_status(Code::Unavailable)
}

/// Returns etcd's error for a call beyond a limit on load.
pub fn too_many_requests() -> Status {
    Status::resource_exhausted(EtcdError::TooManyRequests.text())
}

/// Converts an error variant that has no mapping yet. The code is `Unavailable`, because a write may have
/// been committed.
fn unexpected(error: &dyn std::error::Error) -> Status {
    tracing::error!(%error, "the error has no mapping to an etcd status");
    Status::unavailable(error.to_string())
}

/// Returns the error for an outcome that does not match its command, which indicates a bug.
pub fn mismatch(outcome: &Outcome) -> Status {
    tracing::error!(?outcome, "the outcome does not match the command");
    Status::internal("cfgstore: the outcome does not match the command")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_codes() {
        let protected = |cause| of_command(CommandError::Protected(cause));
        let frozen = ProtectionError::Frozen {
            key: "a".into(),
            release: 7,
        };
        let pruned = CommandError::NotKept {
            requested: 1,
            kept_from: 2,
        };
        for (status, code) in [
            (protected(ProtectionError::NotPublished("a".into())), "PROTECTED"),
            (
                protected(ProtectionError::NotReleased("a".into())),
                "RELEASE_REQUIRED",
            ),
            (protected(frozen), "KEY_FROZEN"),
            (of_command(pruned), "HISTORY_PRUNED"),
            (of_command(CommandError::ValuesChanged), "CONTENTION"),
            (changed_since(1, "a".into()), "KEY_CHANGED"),
            (cfgstore_client::upstream::not_sent("", None), "NOT_SENT"),
            (closed(ClosedReason::Secure), "AUTH_DISABLED"),
        ] {
            assert_eq!(status.metadata().get("cfgstore-error-code").unwrap(), code);
        }
    }

    #[test]
    fn the_errors_by_which_the_server_decides_are_recognised() {
        for (status, error) in [
            (invalid_token(), EtcdError::InvalidToken),
            (of_auth(AuthError::UserEmpty), EtcdError::NoUser),
            (of_auth(AuthError::OldRevision), EtcdError::OldAuthRevision),
            (of_auth(AuthError::PermissionDenied), EtcdError::PermissionDenied),
            (
                of_command(CommandError::LeaseExists { id: 1 }),
                EtcdError::LeaseExists,
            ),
            (timed_out(), EtcdError::TimedOut),
            (timed_out_unconnected(), EtcdError::TimedOutUnconnected),
        ] {
            assert_eq!(EtcdError::of(status.message()), Some(error));
        }
    }

    #[test]
    fn texts_and_codes_are_those_of_etcd() {
        for (error, code, text) in [
            (
                CommandError::EmptyKey,
                Code::InvalidArgument,
                "etcdserver: key is not provided",
            ),
            (
                CommandError::LeaseNotFound { id: 1 },
                Code::NotFound,
                "etcdserver: requested lease not found",
            ),
            (
                CommandError::LeaseExists { id: 1 },
                Code::FailedPrecondition,
                "etcdserver: lease already exists",
            ),
            (
                CommandError::NoSpace,
                Code::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            (
                CommandError::Corrupt,
                Code::DataLoss,
                "etcdserver: corrupt cluster",
            ),
            (
                CommandError::TxnTooDeep { limit: 1 },
                Code::InvalidArgument,
                "etcdserver: too many operations in txn request",
            ),
            (
                CommandError::Compacted {
                    requested: 1,
                    compact_revision: 2,
                },
                Code::OutOfRange,
                "etcdserver: mvcc: required revision has been compacted",
            ),
        ] {
            let status = of_command(error);
            assert_eq!((status.code(), status.message()), (code, text));
        }
        for (error, code, text) in [
            (
                MembershipError::NotFound { id: 1 },
                Code::NotFound,
                "etcdserver: member not found",
            ),
            (
                MembershipError::PeerUrlExists {
                    url: String::new(),
                    id: 1,
                },
                Code::FailedPrecondition,
                "etcdserver: Peer URLs already exists",
            ),
            (
                MembershipError::IdExists { id: 1 },
                Code::FailedPrecondition,
                "etcdserver: member ID already exist",
            ),
            (
                MembershipError::InvalidUrl { url: String::new() },
                Code::InvalidArgument,
                "etcdserver: given member URLs are invalid",
            ),
            (
                MembershipError::LearnerNotReady { id: 1 },
                Code::FailedPrecondition,
                "etcdserver: can only promote a learner member which is in sync with leader",
            ),
            (
                MembershipError::NotLearner { id: 1 },
                Code::FailedPrecondition,
                "etcdserver: can only promote a learner member",
            ),
            (
                MembershipError::TooManyLearners { limit: 1 },
                Code::FailedPrecondition,
                "etcdserver: too many learner members in cluster",
            ),
            (
                MembershipError::NotEnoughStarted,
                Code::FailedPrecondition,
                "etcdserver: re-configuration failed due to not enough started members",
            ),
            (
                MembershipError::Unhealthy,
                Code::Unavailable,
                "etcdserver: unhealthy cluster",
            ),
            (
                MembershipError::BadTransferee { id: 1 },
                Code::FailedPrecondition,
                "etcdserver: bad leader transferee",
            ),
            (
                MembershipError::NoLeader,
                Code::Unavailable,
                "etcdserver: no leader",
            ),
            (
                MembershipError::Timeout { timeout_ms: 1 },
                Code::Unavailable,
                "etcdserver: request timed out",
            ),
        ] {
            let status = of_membership(error);
            assert_eq!((status.code(), status.message()), (code, text));
        }
        let status = of_propose(ProposeError::TooManyRequests);
        assert_eq!(
            (status.code(), status.message()),
            (Code::ResourceExhausted, "etcdserver: too many requests")
        );
        let status = of_read(ReadError::NoLeader { leader_id: None });
        assert_eq!(
            (status.code(), status.message()),
            (Code::Unavailable, "etcdserver: no leader")
        );
    }
}
