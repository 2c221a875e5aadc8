//! Delivery failures.

use std::time::Duration;

/// A failed delivery attempt. Its text contains no secret and no URL path or query.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Failure {
    /// A one-line description.
    pub reason: String,
    /// Whether the target rejected the message itself, so that a retry is unlikely to succeed.
    pub permanent: bool,
    /// The delay that the target requested before a retry.
    pub retry_after: Option<Duration>,
}

impl Failure {
    /// Creates a failure after which a retry may succeed.
    pub fn transient(reason: impl Into<String>) -> Failure {
        Failure {
            reason: reason.into(),
            permanent: false,
            retry_after: None,
        }
    }

    pub(crate) fn permanent(reason: impl Into<String>) -> Failure {
        Failure {
            permanent: true,
            ..Failure::transient(reason)
        }
    }
}
