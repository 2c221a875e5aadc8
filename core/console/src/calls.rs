//! Helpers for the calls below `/console/`, which the console answers itself instead of passing them to the store.
//!
//! They read a request's JSON within limits, and move costly work off the threads that serve connections. The request
//! of such a call is named a question, and its response an answer.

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
const MAX_QUESTION_BYTES: usize = 8 << 20;

/// Serves a call that computes its answer from the request alone.
pub(crate) async fn answer_json<Q: DeserializeOwned + Send + 'static>(
    body: &mut Body,
    answer: fn(Q) -> Result<Value, Status>,
) -> Result<Response<Body>, Status> {
    /// Limits the requests that run at once. Further ones wait, with their bodies unread.
    static RUNNING: Semaphore = Semaphore::const_new(4);
    let permit = RUNNING.acquire().await;
    let question = read_question(body).await?;
    let text = off_thread(move || {
        // The work goes on if the browser disconnects, so it holds the permit.
        let _permit = permit;
        answer(question).map(|answer| answer.to_string())
    });
    Ok(response::json(StatusCode::OK, text.await??))
}

pub(crate) async fn read_question<Q: DeserializeOwned>(body: &mut Body) -> Result<Q, Status> {
    serde_json::from_value(read_json(body, MAX_QUESTION_BYTES).await?).map_err(invalid)
}

pub(crate) fn from_base64(text: String) -> Result<Bytes, Status> {
    let bytes = BASE64_STANDARD.decode(text).map(Bytes::from);
    bytes.map_err(|_| invalid("keys and values must be in base64"))
}

pub(crate) fn invalid(why: impl ToString) -> Status {
    Status::invalid_argument(why.to_string())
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
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| Status::internal(error.to_string()))
}
