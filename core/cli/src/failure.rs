//! Command failures and their exit codes.

use std::io;
use std::process::ExitCode;

use cfgstore_backup::OpenError;
use cfgstore_client::seal::KeyringError;
use cfgstore_client::{Error, ErrorCode, ErrorKind, Message, cause};
use cfgstore_common::printable_lines;
use cfgstore_etcd_snapshot::SnapshotError;
pub use cfgstore_site::host_server::is_outage;
use serde::Serialize;

use crate::stderr;

/// Why a command failed.
#[derive(Debug)]
pub struct Failure {
    code: u8,
    kind: &'static str,
    error: Box<Error>,
    /// Stdout was closed by its reader. The command then exits successfully without a message.
    silent: bool,
    /// What to do next. It is not a part of the JSON report.
    hint: Option<String>,
}

#[derive(Serialize)]
struct Report<'a> {
    error: &'a str,
    message: &'a str,
    maybe_committed: bool,
}

const LOCK_NOT_HELD: u8 = 7;
const UNCONFIRMED: u8 = 8;
const PROTECTED: u8 = 9;
const OTHER: u8 = 10;
const WITHDRAWN: u8 = 11;

const HOW_TO_PROPOSE: &str = "to propose a change, add --propose --comment TEXT to put, set, unset, del, edit, cp, mv, apply, rollback or env set";

impl Failure {
    pub fn new(message: &str) -> Failure {
        Error::new(ErrorKind::Internal, message).into()
    }

    pub fn internal(message: Message) -> Failure {
        Error::new(ErrorKind::Internal, message).into()
    }

    pub fn invalid(message: impl Into<Message>) -> Failure {
        Error::new(ErrorKind::InvalidArgument, message).into()
    }

    /// Prepends context to the message.
    pub fn explained(self, why: &str) -> Failure {
        Failure {
            error: Box::new(self.error.explained(why)),
            ..self
        }
    }

    pub fn with_hint(self, hint: impl Into<String>) -> Failure {
        Failure {
            hint: Some(hint.into()),
            ..self
        }
    }

    /// The usual advice for something missing is to create it, which would be wrong here.
    pub fn in_wrong_store(mut self, hint: String) -> Failure {
        if self.error.kind == ErrorKind::NotFound {
            *self.error = Error::new(self.error.kind, Message::new(self.error.exact().cause));
        }
        self.with_hint(hint)
    }

    pub fn not_found(key: &str) -> Failure {
        let message = cause!("key {key:?} does not exist");
        Error::new(ErrorKind::NotFound, message).into()
    }

    /// A server is unreachable or unhealthy.
    pub fn unreachable(message: impl Into<Message>) -> Failure {
        Error::new(ErrorKind::Unavailable, message).into()
    }

    /// A write succeeded, but `--wait` could not confirm it on every host, or an import could not confirm
    /// that its copy is current.
    pub fn unconfirmed(message: impl Into<Message>) -> Failure {
        Failure {
            code: UNCONFIRMED,
            kind: "Unconfirmed",
            ..Failure::internal(message.into())
        }
    }

    /// A release that the command has followed was taken back.
    pub fn withdrawn(message: &str) -> Failure {
        Failure {
            code: WITHDRAWN,
            kind: "Withdrawn",
            ..Failure::internal(Message::new(message))
        }
    }

    /// A signal has ended a wait. The exit code is the one that a shell gives to a killed command.
    pub fn interrupted(signal: libc::c_int, message: impl Into<Message>) -> Failure {
        Failure {
            code: u8::try_from(128 + signal).unwrap_or(OTHER),
            kind: ErrorKind::Canceled.name(),
            ..Failure::internal(message.into())
        }
    }

    /// A value failed `schema check`.
    pub fn schema_violation(message: String) -> Failure {
        Error::new(ErrorKind::SchemaViolation, Message::new(message)).into()
    }

    /// Something that the command names does not exist.
    pub fn missing(message: impl Into<Message>) -> Failure {
        Error::new(ErrorKind::NotFound, message).into()
    }

    /// Converts a lock error. A timeout gets the exit code for a lock that was not acquired.
    pub fn of_lock(error: Error) -> Failure {
        let timed_out = error.kind == ErrorKind::Timeout;
        let failure = Failure::from(error);
        if timed_out {
            Failure {
                code: LOCK_NOT_HELD,
                ..failure
            }
        } else {
            failure
        }
    }

    /// Returns the exit code for a listing with undecryptable values, which were already reported.
    pub fn code_of_unopened() -> ExitCode {
        ExitCode::from(OTHER)
    }

    pub fn kind(&self) -> ErrorKind {
        self.error.kind
    }

    pub fn is_refused_handshake(&self) -> bool {
        self.kind == ErrorKind::Tls.name() && !self.error.maybe_committed
    }

    pub fn message(&self) -> &str {
        &self.error.message
    }

    /// Prints the failure to stderr and returns its exit code.
    pub fn report(&self, as_json: bool) -> ExitCode {
        if self.silent {
            return ExitCode::SUCCESS;
        }
        let report = Report {
            error: self.kind,
            message: &self.error.message,
            maybe_committed: self.error.maybe_committed,
        };
        match serde_json::to_string(&report) {
            Ok(report) if as_json => eprintln!("{}", printable_lines(&report)),
            _ => {
                let Message { cause, hint, .. } = self.error.for_people();
                eprintln!("cfgctl: {}", printable_lines(&cause));
                // Our own hint for a timeout says more than the client's general advice, unless that is about a write.
                let is_outdone = self.kind() == ErrorKind::Timeout
                    && !self.error.maybe_committed
                    && self.error.has_advice();
                if !hint.is_empty() && !is_outdone {
                    stderr::hint(&hint);
                }
                if let Some(hint) = &self.hint {
                    stderr::hint(hint);
                }
            }
        }
        ExitCode::from(self.code)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let code = match error.kind {
            _ if error.maybe_committed => 6,
            ErrorKind::NotFound => 1,
            ErrorKind::InvalidArgument | ErrorKind::TooLarge | ErrorKind::SchemaViolation => 2,
            ErrorKind::Unavailable | ErrorKind::Timeout | ErrorKind::Exhausted | ErrorKind::NotSynced => 3,
            ErrorKind::Conflict => 4,
            ErrorKind::Denied | ErrorKind::Unauthenticated | ErrorKind::Tls => 5,
            ErrorKind::LockLost => LOCK_NOT_HELD,
            ErrorKind::Protected => PROTECTED,
            _ => OTHER,
        };
        let hint = match error.code {
            Some(ErrorCode::ReleaseRequired) => Some("run `cfgctl release start ID`".to_owned()),
            Some(ErrorCode::KeyFrozen(id)) => Some(format!(
                "`cfgctl release status {id} --follow` waits until it ends, and `cfgctl release withdraw {id}` rolls it back"
            )),
            _ => match error.kind {
                ErrorKind::Protected => Some(HOW_TO_PROPOSE),
                ErrorKind::Timeout if error.is_busy => Some("to wait longer, use --wait DURATION"),
                ErrorKind::Timeout if !error.is_contended => {
                    Some("run `cfgctl doctor` to check the server and its cluster")
                }
                _ => None,
            }
            .map(str::to_owned),
        };
        Failure {
            code,
            kind: error.kind.name(),
            error: Box::new(error),
            silent: false,
            hint,
        }
    }
}

impl From<KeyringError> for Failure {
    fn from(error: KeyringError) -> Failure {
        let kind = if error.is_denied() {
            ErrorKind::Denied
        } else {
            ErrorKind::InvalidArgument
        };
        Error::new(kind, Message::ending_in(&error, &error.hint())).into()
    }
}

impl From<cfgstore_promotion::Error> for Failure {
    fn from(error: cfgstore_promotion::Error) -> Failure {
        match error {
            cfgstore_promotion::Error::Invalid(message) => Failure::invalid(Message::new(message)),
            other => Error::new(ErrorKind::Sealed, cause!("{other}")).into(),
        }
    }
}

impl From<SnapshotError> for Failure {
    fn from(error: SnapshotError) -> Failure {
        use SnapshotError as E;
        let kind = match &error {
            E::Io { .. } | E::Foreign { .. } | E::HashMissing { .. } => ErrorKind::InvalidArgument,
            _ => ErrorKind::Corrupt,
        };
        Error::new(kind, Message::ending_in(&error, error.hint())).into()
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Failure {
        match error {
            OpenError::Snapshot(error) => error.into(),
            OpenError::Altered { .. } => Error::new(ErrorKind::Corrupt, error.message()).into(),
            _ => Failure::invalid(error.message()),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        let silent = error.kind() == io::ErrorKind::BrokenPipe;
        Failure {
            silent,
            ..Failure::new(&format!("cannot write the output: {error}"))
        }
    }
}
