//! Inflates the gzip-compressed messages of a gRPC request. Responses are never compressed, which every client accepts.
//!
//! A small input can have a huge output, so the limit on the size of a request applies to the inflated message. A large
//! input is costly even without output, because it can consist of empty blocks. So large messages are inflated on
//! another thread, one at a time.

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
/// Tokio's cooperative scheduling lets a task do 128 operations before it must yield. This much input or output counts
/// as one of them.
const INPUT_BYTES_PER_OPERATION: usize = 32;
const OUTPUT_BYTES_PER_OPERATION: usize = 8 << 10;

/// Limits the large messages to one thread.
static THREAD_PERMIT: Semaphore = Semaphore::const_new(1);

/// Inflates the messages of one stream, one at a time. It holds the task of a large message while that runs.
#[derive(Default)]
pub(super) struct Inflater(Option<JoinHandle<Result<Bytes, Status>>>);

impl Inflater {
    /// Inflates a message to at most `limit` bytes. After `Pending`, the caller must pass the same message again.
    pub fn poll(
        &mut self,
        cx: &mut Context<'_>,
        message: &Bytes,
        limit: usize,
    ) -> Poll<Result<Bytes, Status>> {
        if message.len() <= MAX_INLINE_BYTES {
            return poll_inline(cx, message, limit);
        }
        // The work is spawned as a task, so that it goes on even if nobody polls this stream. Otherwise an unread
        // stream could hold the only permit of `THREAD_PERMIT`, and block all other large messages.
        let task = self
            .0
            .get_or_insert_with(|| tokio::spawn(inflate_on_thread(message.clone(), limit)));
        let inflated = ready!(Pin::new(task).poll(cx));
        self.0 = None;
        Poll::Ready(inflated.unwrap_or_else(|_| Err(cfgstore_server_base::errors::stopped())))
    }
}

impl Drop for Inflater {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

/// Waits until no other large message is being inflated, and inflates this one on a blocking thread.
async fn inflate_on_thread(message: Bytes, limit: usize) -> Result<Bytes, Status> {
    let permit = THREAD_PERMIT.acquire().await;
    let inflating = tokio::task::spawn_blocking(move || {
        // The thread keeps the permit, because it goes on even if this task is aborted.
        let _permit = permit;
        inflate(&message, limit)
    });
    inflating
        .await
        .unwrap_or_else(|_| Err(cfgstore_server_base::errors::stopped()))
}

/// Inflates a small message in the calling task. It charges the work to the task's cooperative budget, so that a stream
/// of such messages cannot keep other tasks from running.
fn poll_inline(cx: &mut Context<'_>, message: &[u8], limit: usize) -> Poll<Result<Bytes, Status>> {
    ready!(coop::poll_proceed(cx)).made_progress();
    let inflated = inflate(message, limit);
    // A failed message is charged as if it had reached the limit.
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
    // Reading one byte more than the limit shows whether the message exceeds it.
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
