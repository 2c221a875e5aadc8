//! Retries that let a long copy outlast an election or the restart of a member.

use std::time::Duration;

use cfgstore_client::Result;

const ATTEMPTS: u32 = 10;

/// Repeats a call after a temporary failure, even if it may have taken effect.
pub async fn idempotent<T>(call: impl AsyncFn() -> Result<T>) -> Result<T> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        match call().await {
            Err(error) if attempt < ATTEMPTS && (error.maybe_committed || error.retryable()) => {}
            result => return result,
        }
        tokio::time::sleep(Duration::from_millis(100) * attempt).await;
    }
}
