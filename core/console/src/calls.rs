//! Helpers for the calls below `/console/`, which the console answers itself instead of passing them to the store.
//!
//! They read a request's JSON within limits, and move costly work off the threads that serve connections.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use cfgstore_gateway::response;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::{Response, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;

pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// This is enough for three versions of a value of the usual maximum size.
const MAX_REQUEST_BYTES: usize = 8 << 20;

/// Serves a call that computes its response from the request alone.
pub(crate) async fn handle_json<T: DeserializeOwned + Send + 'static>(
    body: &mut Body,
    handler: fn(T) -> Result<Value, Status>,
) -> Result<Response<Body>, Status> {
    /// Limits the requests that run at once. Further ones wait, with their bodies unread.
    static CONCURRENCY_LIMIT: Semaphore = Semaphore::const_new(4);
    let permit = CONCURRENCY_LIMIT.acquire().await;
    let request = read_request(body).await?;
    let text = run_blocking(move || {
        // The work goes on if the browser disconnects, so it holds the permit.
        let _permit = permit;
        handler(request).map(|value| value.to_string())
    });
    Ok(response::json(StatusCode::OK, text.await??))
}

pub(crate) async fn read_request<T: DeserializeOwned>(body: &mut Body) -> Result<T, Status> {
    serde_json::from_value(read_json(body, MAX_REQUEST_BYTES).await?).map_err(invalid_argument)
}

pub(crate) fn decode_base64(text: String) -> Result<Bytes, Status> {
    let bytes = BASE64_STANDARD.decode(text).map(Bytes::from);
    bytes.map_err(|_| invalid_argument("keys and values must be in base64"))
}

pub(crate) fn invalid_argument(reason: impl ToString) -> Status {
    Status::invalid_argument(reason.to_string())
}

/// Reads the body of a call, within limits on its size and time.
pub async fn read_json(body: &mut Body, max_bytes: usize) -> Result<Value, Status> {
    let bytes = read_bytes(body, max_bytes).await;
    let value = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    value.ok_or_else(|| {
        Status::invalid_argument(format!(
            "the request must be JSON of at most {max_bytes} bytes, and arrive within {READ_TIMEOUT:?}"
        ))
    })
}

/// Reads a whole body. Returns `None` if it is too large, too slow or cut off.
pub(crate) async fn read_bytes(body: &mut Body, max_bytes: usize) -> Option<Bytes> {
    let reading: BoxFuture<'_, _> = Box::pin(Limited::new(body, max_bytes).collect());
    let Ok(Ok(collected)) = timeout(READ_TIMEOUT, reading).await else {
        return None;
    };
    Some(collected.to_bytes())
}

/// Runs blocking or costly work on a thread for such work. It continues even if the future is dropped.
pub(crate) async fn run_blocking<T: Send + 'static>(
    task: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let result = tokio::task::spawn_blocking(task).await;
    result.map_err(|error| Status::internal(error.to_string()))
}
