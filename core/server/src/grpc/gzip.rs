//! Inflates the messages of a request. Responses are never compressed, which every client accepts.
//!
//! The work grows with the output, and also with the input, which may consist of empty blocks. The limit on
//! the size of a request applies to the inflated message, and large messages are inflated one at a time.

use std::io::Read;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, coop};
use tonic::Status;

/// A larger message is inflated on another thread.
const MAX_INLINE_BYTES: usize = 2 << 10;
/// Tokio lets a task do 128 operations before others get their turn. This much input or output counts as one of them.
const INPUT_BYTES_PER_OPERATION: usize = 32;
const OUTPUT_BYTES_PER_OPERATION: usize = 8 << 10;

/// Limits the large messages to one thread.
static THREAD: Semaphore = Semaphore::const_new(1);

/// Inflates one message at a time.
#[derive(Default)]
pub(super) struct Inflater(Option<JoinHandle<Result<Bytes, Status>>>);

impl Inflater {
    /// Inflates a message to at most `limit` bytes. It must get the same message until it is ready.
    pub fn poll(
        &mut self,
        cx: &mut Context<'_>,
        message: &Bytes,
        limit: usize,
    ) -> Poll<Result<Bytes, Status>> {
        if message.len() <= MAX_INLINE_BYTES {
            return poll_inline(cx, message, limit);
        }
        // The work is a task of its own, so that it does not keep the thread from others while its stream is not read.
        let task = self
            .0
            .get_or_insert_with(|| tokio::spawn(on_thread(message.clone(), limit)));
        let inflated = ready!(Pin::new(task).poll(cx));
        self.0 = None;
        Poll::Ready(inflated.unwrap_or_else(|_| Err(crate::errors::stopped())))
    }
}

impl Drop for Inflater {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

async fn on_thread(message: Bytes, limit: usize) -> Result<Bytes, Status> {
    let turn = THREAD.acquire().await;
    let inflating = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        inflate(&message, limit)
    });
    inflating.await.unwrap_or_else(|_| Err(crate::errors::stopped()))
}

/// Counts the work towards the task's turn, so that the next message waits until other tasks have run.
fn poll_inline(cx: &mut Context<'_>, message: &[u8], limit: usize) -> Poll<Result<Bytes, Status>> {
    ready!(coop::poll_proceed(cx)).made_progress();
    let inflated = inflate(message, limit);
    let output_bytes = inflated.as_ref().map_or(limit, Bytes::len);
    let operations = message.len() / INPUT_BYTES_PER_OPERATION + output_bytes / OUTPUT_BYTES_PER_OPERATION;
    for _ in 0..operations {
        let Poll::Ready(operation) = coop::poll_proceed(cx) else {
            break;
        };
        operation.made_progress();
    }
    Poll::Ready(inflated)
}

fn inflate(message: &[u8], limit: usize) -> Result<Bytes, Status> {
    let mut inflated = Vec::new();
    let read = MultiGzDecoder::new(message)
        .take(limit as u64 + 1)
        .read_to_end(&mut inflated);
    match read {
        Ok(length) if length <= limit => Ok(inflated.into_boxed_slice().into()),
        Ok(_) => Err(Status::resource_exhausted(format!(
            "grpc: received message larger than max after decompression (more than {limit} bytes)"
        ))),
        Err(error) => Err(Status::internal(format!(
            "cfgstore: a compressed message is not valid gzip: {error}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_large_message_is_inflated_outside_the_calling_task() {
        let plain = vec![7; 2 * MAX_INLINE_BYTES];
        let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
        encoder.write_all(&plain).unwrap();
        let message = Bytes::from(encoder.finish().unwrap());
        let mut inflater = Inflater::default();
        assert!(
            poll_fn(|cx| inflater.poll(cx, &message, plain.len()))
                .now_or_never()
                .is_none()
        );
        assert_eq!(
            poll_fn(|cx| inflater.poll(cx, &message, plain.len()))
                .await
                .unwrap(),
            plain
        );
        let refused = poll_fn(|cx| inflater.poll(cx, &message, plain.len() - 1)).await;
        assert_eq!(refused.unwrap_err().code(), tonic::Code::ResourceExhausted);
    }
}
