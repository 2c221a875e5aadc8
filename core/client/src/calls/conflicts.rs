//! Repeats a write that is based on a read, if another client has written in between.

use std::time::Duration;

use cfgstore_proto::ErrorCode;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::data::keyspace::printable;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::connection::jittered;

/// The pause before the first retry. It doubles with each retry, up to `MAX_BACKOFF`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(1);
const MAX_BACKOFF: Duration = Duration::from_millis(50);

impl Client {
    /// Repeats `attempt` while it returns `None`, for at most the client's timeout. In errors, the call is named as
    /// "`operation` of `about`".
    pub(crate) async fn retry_while_contended<T, F: Future<Output = Result<Option<T>>>>(
        &self,
        operation: &str,
        about: &[u8],
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        let deadline = self.deadline();
        let mut backoff = INITIAL_BACKOFF;
        loop {
            if let Some(outcome) = attempt().await? {
                return Ok(outcome);
            }
            if Instant::now() + backoff >= deadline {
                let message = cause!(
                    "{operation} of {}: other clients kept changing the document until the timeout",
                    printable(about)
                );
                return Err(Error::new(ErrorKind::Timeout, message.hint("try again")).contended());
            }
            sleep(jittered(backoff)).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }
}

/// Turns the failure of an attempt into `None` if it is due to a key that has changed since it was read.
pub(crate) fn none_if_changed<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if error.code == Some(ErrorCode::KeyChanged) || !error.conflicts.is_empty() => Ok(None),
        outcome => outcome.map(Some),
    }
}
