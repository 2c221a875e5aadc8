//! Inflates the messages of a request. Responses are never compressed, which every client accepts.

use std::io::Read;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use tokio::task::coop;
use tonic::Status;

/// Inflating this much counts as one of the 128 operations of a task's turn.
const BYTES_PER_OPERATION: usize = 8 << 10;

/// Inflates a message to at most `limit` bytes. A few bytes can cause much work, so the work counts towards the
/// task's turn, and the next message waits until other tasks have run.
pub(super) fn poll_inflate(
    cx: &mut Context<'_>,
    message: &[u8],
    limit: usize,
) -> Poll<Result<Bytes, Status>> {
    ready!(coop::poll_proceed(cx)).made_progress();
    let mut inflated = Vec::new();
    let read = MultiGzDecoder::new(message)
        .take(limit as u64 + 1)
        .read_to_end(&mut inflated);
    for _ in 0..inflated.len() / BYTES_PER_OPERATION {
        let Poll::Ready(operation) = coop::poll_proceed(cx) else {
            break;
        };
        operation.made_progress();
    }
    Poll::Ready(match read {
        Ok(length) if length <= limit => Ok(inflated.into_boxed_slice().into()),
        Ok(_) => Err(Status::resource_exhausted(format!(
            "grpc: received message larger than max after decompression (more than {limit} bytes)"
        ))),
        Err(error) => Err(Status::internal(format!(
            "cfgstore: a compressed message is not valid gzip: {error}"
        ))),
    })
}
