//! Limits the time of each step of a delivery. With one limit for all, a slow step would leave the next one no time.

use std::time::Duration;

use crate::failure::Failure;

/// The limit for resolving a name, and for a webhook's connection and its response.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the result of `step`, or fails with "no `awaited` within …".
pub(crate) async fn within<T>(
    limit: Duration,
    host: &str,
    awaited: &str,
    step: impl Future<Output = T>,
) -> Result<T, Failure> {
    let result = tokio::time::timeout(limit, step).await;
    result.map_err(|_| Failure::transient(format!("{host}: no {awaited} within {} s", limit.as_secs())))
}
