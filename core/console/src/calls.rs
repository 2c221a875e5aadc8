//! What the console's own calls share.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use serde_json::Value;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;

pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads the body of a call, within limits on its size and time.
pub async fn read_json(body: &mut Body, max_bytes: usize) -> Result<Value, Status> {
    let value = (read_bytes(body, max_bytes).await).and_then(|whole| serde_json::from_slice(&whole).ok());
    value.ok_or_else(|| {
        Status::invalid_argument(format!(
            "the request must be JSON of at most {max_bytes} bytes, and arrive within {READ_TIMEOUT:?}"
        ))
    })
}

pub(crate) async fn read_bytes(body: &mut Body, max_bytes: usize) -> Option<Bytes> {
    let reading: BoxFuture<'_, _> = Box::pin(Limited::new(body, max_bytes).collect());
    Some(timeout(READ_TIMEOUT, reading).await.ok()?.ok()?.to_bytes())
}

pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| Status::internal(error.to_string()))
}
