//! The error type shared by all language bindings.

use std::fmt;

use cfgstore_proto::ErrorCode;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::kinds::kinds;
use crate::lock_holder::LockHolder;
use crate::message::Message;
use crate::violations::Violations;

kinds! {
    /// Category of an error, shared by C, PHP and Python. The numbers are part of the C ABI.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    #[repr(u8)]
    pub enum ErrorKind {
        /// The key does not exist.
        NotFound = 1,
        /// A key is not at the expected revision.
        Conflict = 2,
        /// The request is invalid. Retrying will not help.
        InvalidArgument = 3,
        /// A key, value or request is over a limit.
        TooLarge = 4,
        /// No server could be reached, or it cannot serve now.
        Unavailable = 5,
        /// The deadline expired.
        Timeout = 6,
        /// The caller lacks permission.
        Denied = 7,
        /// The requested history is no longer available.
        Compacted = 8,
        /// The lock is no longer held.
        LockLost = 9,
        /// A quota, memory or disk is full.
        Exhausted = 10,
        /// Data is damaged.
        Corrupt = 11,
        /// The host has no copy of the configuration yet.
        NotSynced = 12,
        /// The server or the client's mode does not support the operation.
        Unsupported = 13,
        /// The caller canceled the call.
        Canceled = 14,
        /// A bug in cfgstore.
        Internal = 15,
        /// A value could not be encrypted or decrypted.
        Sealed = 16,
        /// A value violates its schema.
        SchemaViolation = 17,
        /// The store needs a user and the caller named none, or it does not accept the user's password.
        Unauthenticated = 18,
        /// The TLS handshake failed, for example because one side does not trust the other's certificate.
        Tls = 19,
        /// The key changes only through a change set, or a change set lacks approvals. Nothing was written.
        Protected = 20,
    }
}

impl ErrorKind {
    /// Returns whether the same call may succeed later. For a write, check [`Error::maybe_committed`] first.
    pub fn retryable(self) -> bool {
        matches!(
            self,
            ErrorKind::Unavailable | ErrorKind::Timeout | ErrorKind::Exhausted | ErrorKind::NotSynced
        )
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A key that was not at the expected revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RevisionConflict {
    /// The key, without the client's prefix.
    pub key: Vec<u8>,
    /// The expected revision. 0 means that the key must not exist, and -1 that it must exist.
    pub wanted: i64,
    /// Revision of the key's last change, or 0 if it does not exist.
    pub current: i64,
}

/// An error from a client call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The kind of failure.
    pub kind: ErrorKind,
    /// The specific cause, if it has a code. Match on this, never on the message.
    pub code: Option<ErrorCode>,
    /// Describes the failure and what to do next. It never contains a secret or a value. To extend it, use
    /// [`Error::explained`] or [`Error::with_hint`].
    pub message: String,
    /// Only for writes: the write may have happened, or may still happen. Read before sending it again.
    pub maybe_committed: bool,
    /// For [`ErrorKind::Timeout`]: the store responded, but other clients hold the lock or all permits.
    pub is_busy: bool,
    /// For [`ErrorKind::Timeout`]: the store responded, and the call waited for other clients. Unlike `is_busy`, which
    /// selects an exception class, this includes barriers and contended writes.
    pub is_contended: bool,
    /// With `is_busy`: who holds the lock, if that is known. Of several, it is this process, or else the oldest.
    pub holder: Option<Box<LockHolder>>,
    /// For [`ErrorKind::Conflict`]: the keys that were not at the wanted revision.
    pub conflicts: Vec<RevisionConflict>,
    /// For [`ErrorKind::SchemaViolation`]: the violations found.
    pub violations: Violations,
    /// `None` if the message is just a cause, so that a missing key costs no further allocation.
    pub parts: Option<Box<Parts>>,
}

/// What an error's message is made of. See [`Error::for_people`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parts {
    /// The beginning of the message, if that names a call and a server's address.
    call: String,
    for_people: Message,
    /// The client's general advice for such a failure, if the hint has it. Only an earlier attempt's error may follow it.
    advice: &'static str,
}

/// The gRPC metadata with the [`advice_topic`] of an error that a server passes on.
pub(crate) const ADVICE_METADATA: &str = "cfgstore-advice";

/// Names the general advice that a client gives for a failure.
pub(crate) fn advice_topic(kind: ErrorKind, maybe_committed: bool) -> &'static str {
    if maybe_committed {
        "MaybeCommitted"
    } else {
        kind.name()
    }
}

/// Result of a call.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Returns the error of a call that would need the plaintext of an environment's secret.
    pub fn managed_secret(key: &[u8]) -> Error {
        let message = cause!(
            "key {} is a secret of an environment",
            cfgstore_common::quoted_key(key)
        )
        .hint("applications get it as a variable, and `cfgctl env` reads and writes it");
        Error::new(ErrorKind::Sealed, message)
    }

    /// Returns the error of a client without a keyring that needs the content of a sealed key.
    #[cold]
    pub fn needs_keyring(key: &[u8]) -> Error {
        let key = cfgstore_common::quoted_key(key);
        cfgstore_seal::SealError::KeyringNotSet { key }.into()
    }

    /// Creates an error for a call that definitely had no effect.
    pub fn new(kind: ErrorKind, message: impl Into<Message>) -> Error {
        let error = Error {
            kind,
            code: None,
            message: String::new(),
            maybe_committed: false,
            is_busy: false,
            is_contended: false,
            holder: None,
            conflicts: Vec::new(),
            violations: Violations::default(),
            parts: None,
        };
        error.with_message(message.into())
    }

    /// Replaces the cause and the hint.
    pub fn with_message(mut self, message: Message) -> Error {
        if message.hint.is_empty() {
            (self.message, self.parts) = (message.cause, None);
            return self;
        }
        self.with_texts(String::new(), message.to_string(), message)
    }

    pub(crate) fn with_texts(mut self, call: String, exact: String, for_people: Message) -> Error {
        self.message = format!("{call}{exact}");
        self.parts = Some(Box::new(Parts {
            call,
            for_people,
            advice: "",
        }));
        self
    }

    /// Puts context and a colon before the cause.
    pub fn explained(self, context: &str) -> Error {
        let exact = format!("{context}: {self}");
        let for_people = Message::new(context).because(self.for_people());
        let advice = self.advice();
        self.with_texts(String::new(), exact, for_people)
            .ending_in_advice(advice)
    }

    /// Records that the hint ends with the client's general advice.
    pub(crate) fn ending_in_advice(mut self, advice: &'static str) -> Error {
        if let Some(parts) = &mut self.parts {
            parts.advice = advice;
        }
        self
    }

    pub(crate) fn advice(&self) -> &'static str {
        self.parts.as_ref().map_or("", |parts| parts.advice)
    }

    /// Returns whether the hint has the client's general advice, such as that for a write with an unknown outcome.
    pub fn has_advice(&self) -> bool {
        !self.advice().is_empty()
    }

    /// Like [`Error::without_call`], with `advice` in the place of the client's general advice.
    pub fn with_other_advice(&self, advice: &str) -> Message {
        let mut message = self.without_call();
        if self.has_advice() {
            message.hint = message.hint.replace(self.advice(), advice);
        }
        message
    }

    /// Returns the status with which a server passes on an error of its own client. The metadata names the topic of any
    /// general advice, so that the next client does not repeat it.
    pub fn to_status(&self, code: Code) -> Status {
        let mut status = self.exact().into_status(code);
        if self.has_advice() {
            let topic = MetadataValue::from_static(advice_topic(self.kind, self.maybe_committed));
            status.metadata_mut().insert(ADVICE_METADATA, topic);
        }
        status
    }

    /// Appends a hint to the message.
    pub fn with_hint(self, hint: &str) -> Error {
        let (exact, for_people) = (format!("{self}; {hint}"), self.for_people().hint(hint));
        self.with_texts(String::new(), exact, for_people)
    }

    /// Returns [`Error::message`] with its hint apart, for passing it on.
    pub fn exact(&self) -> Message {
        Message::ending_in(&self.message, &self.for_people().hint)
    }

    /// Like [`Error::exact`], without the call and the address that precede a server's text.
    pub fn without_call(&self) -> Message {
        let text = self
            .parts
            .as_ref()
            .and_then(|it| self.message.strip_prefix(&it.call));
        Message::ending_in(text.unwrap_or(&self.message), &self.for_people().hint)
    }

    /// Returns the message as `cfgctl` and PHP show it. Unlike [`Error::message`], which agents pass on and which
    /// keeps a server's exact text, it begins with the cause, and names the address only if that matters.
    pub fn for_people(&self) -> Message {
        match &self.parts {
            Some(parts) => parts.for_people.clone(),
            None => Message::new(&self.message),
        }
    }

    /// Returns [`Error::for_people`] as one sentence.
    pub fn cause_first(&self) -> String {
        self.for_people().to_string()
    }

    /// Returns whether the same call may succeed later with nothing changed. A write that may have happened
    /// is never retryable: sending it again could apply it twice.
    pub fn retryable(&self) -> bool {
        self.kind.retryable() && !self.maybe_committed
    }

    /// Sets [`Error::code`].
    pub fn with_code(self, code: Option<ErrorCode>) -> Error {
        Error { code, ..self }
    }

    pub(crate) fn with_unknown_effect(mut self) -> Error {
        self.maybe_committed = true;
        self
    }

    pub(crate) fn without_effect(mut self) -> Error {
        self.maybe_committed = false;
        self
    }

    /// Puts the cause first if it is an outage. The callers of some steps know nothing of their requests.
    pub fn naming_outage(self) -> Error {
        if matches!(self.kind, ErrorKind::Unavailable | ErrorKind::Timeout) {
            return self.explained("the store is unreachable");
        }
        self
    }

    /// Marks the refusal of a lock, and names the holder after its message.
    pub(crate) fn busy(mut self, holder: Option<LockHolder>) -> Error {
        if let Some(holder) = holder {
            let mut message = cause!("{self}; the holder is {holder}");
            if holder.is_this_process {
                message = message.hint("locks are not reentrant, so release the earlier one first");
            }
            self = self.with_message(message);
            self.holder = Some(Box::new(holder));
        }
        self.is_busy = true;
        self.contended()
    }

    pub(crate) fn contended(mut self) -> Error {
        self.is_contended = true;
        self
    }

    pub(crate) fn invalid(message: impl Into<Message>) -> Error {
        Error::new(ErrorKind::InvalidArgument, message)
    }

    pub(crate) fn conflict(conflicts: Vec<RevisionConflict>) -> Error {
        let described: Vec<String> = conflicts.iter().map(describe_conflict).collect();
        let message =
            cause!("not written: {}", described.join("; ")).hint("read the current value and decide again");
        Error {
            conflicts,
            ..Error::new(ErrorKind::Conflict, message)
        }
    }
}

impl From<cfgstore_environment::Error> for Error {
    fn from(error: cfgstore_environment::Error) -> Error {
        use cfgstore_environment::Problem;
        let kind = match error.problem {
            Problem::NoKey | Problem::Undecryptable => ErrorKind::Sealed,
            _ => ErrorKind::InvalidArgument,
        };
        Error::new(kind, Message::ending_in(&error, error.problem.hint()))
    }
}

impl From<cfgstore_os::data_dir::Error> for Error {
    fn from(error: cfgstore_os::data_dir::Error) -> Error {
        Error::new(ErrorKind::Internal, Message::new(error.to_string()))
    }
}

impl From<cfgstore_seal::SealError> for Error {
    fn from(error: cfgstore_seal::SealError) -> Error {
        Error::new(ErrorKind::Sealed, Message::ending_in(&error, &error.hint()))
    }
}

impl From<cfgstore_paths::LayersError> for Error {
    fn from(error: cfgstore_paths::LayersError) -> Error {
        Error::invalid(Message::ending_in(&error, &error.hint()))
    }
}

impl From<cfgstore_paths::prefix::PrefixError> for Error {
    fn from(error: cfgstore_paths::prefix::PrefixError) -> Error {
        Error::invalid(Message::ending_in(&error, error.hint()))
    }
}

impl From<cfgstore_paths::tree::TooManyParts> for Error {
    fn from(error: cfgstore_paths::tree::TooManyParts) -> Error {
        Error::new(
            ErrorKind::TooLarge,
            Message::ending_in(&error, cfgstore_paths::tree::TooManyParts::HINT),
        )
    }
}

fn describe_conflict(conflict: &RevisionConflict) -> String {
    let key = cfgstore_common::quoted_key(&conflict.key);
    match (conflict.wanted, conflict.current) {
        (0, current) => format!("key {key} already exists (revision {current})"),
        (_, 0) => format!("key {key} does not exist"),
        (wanted, current) => format!("key {key} is at revision {current}, not {wanted}"),
    }
}

/// The reason for the loss of a lock in a restore. A backup can have the lock's lease, but with the keys and tokens that
/// its holder had at that time.
pub const RESTORED: &str = "the store was restored from a backup";
/// The reason for the loss of a lock whose key has been deleted.
pub const KEY_GONE: &str = "its key is gone";

/// Returns the message with which clients and members report the loss of a lock.
pub fn lock_lost_message(name: &str, reason: &str) -> Message {
    cause!("lock {name} is no longer held: {reason}")
        .hint("stop the protected work and acquire the lock again")
}

pub(crate) fn lock_lost(name: &str, reason: &str) -> Error {
    Error::new(ErrorKind::LockLost, lock_lost_message(name, reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_are_numbered_in_order_and_named_once() {
        for (index, kind) in ErrorKind::ALL.iter().enumerate() {
            assert_eq!(*kind as usize, index + 1);
            assert_eq!(kind.name(), format!("{kind:?}"));
        }
    }

    #[test]
    fn only_the_general_advice_is_replaced_and_announced() {
        let message = cause!("it failed").hint("check x").hint("read first");
        let plain = Error::new(ErrorKind::Timeout, message).with_unknown_effect();
        let advised = plain.clone().ending_in_advice("read first").explained("put");
        for (error, hint, topic) in [
            (plain, "check x; read first", None),
            (advised, "check x; repeat", Some("MaybeCommitted")),
        ] {
            assert_eq!(error.with_other_advice("repeat").hint, hint);
            let status = error.to_status(Code::Unavailable);
            let sent = status.metadata().get(ADVICE_METADATA);
            assert_eq!(sent.map(|topic| topic.to_str().unwrap()), topic);
        }
    }

    #[test]
    fn a_write_that_may_have_happened_is_not_retryable() {
        let error = Error::new(ErrorKind::Unavailable, "x");
        assert!(error.retryable());
        assert!(!error.with_unknown_effect().retryable());
    }
}
