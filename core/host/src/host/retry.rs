//! Repeats an operation on a lock that must not be lost, such as its release.

use std::time::Duration;

use cfgstore_server_base::stop::Stop;
use tonic::Status;

const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Repeats the attempt until it succeeds or the server stops.
pub async fn retry_until_stopped<F>(stop: &Stop, attempt: impl Fn() -> F) -> Result<(), Status>
where
    F: Future<Output = Result<(), Status>>,
{
    loop {
        let Err(error) = attempt().await else {
            return Ok(());
        };
        tracing::debug!(%error, "a lock operation failed; it will be retried");
        tokio::select! {
            () = tokio::time::sleep(RETRY_DELAY) => {}
            () = stop.stopped() => return Err(error),
        }
    }
}
