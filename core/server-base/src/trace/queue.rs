//! Passes finished spans to a thread that sends them in batches.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::messages::{SpanKind, SpanMessage};
use super::span::Record;
use crate::otlp::{self, Collector, Exporter, Signal};

/// Further spans are dropped while this many are waiting.
const MAX_QUEUED_SPANS: usize = 16_384;

/// A request with this many of the largest spans stays below gRPC's default limit of 4 MiB.
const BATCH_SPANS: usize = 2_048;

const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The sending side. The thread ends when this is dropped.
#[derive(Debug)]
pub(super) struct Queue {
    /// The thread never waits on this channel, because waking it for each span would cost a system call.
    spans: mpsc::Sender<Record>,
    /// Asks the thread to send now. It drops the message when it has done so.
    send_now: mpsc::Sender<Option<oneshot::Sender<()>>>,
}

impl Queue {
    /// Starts the thread. If that fails, the process serves without sending spans.
    pub fn start(collector: Collector, kind: SpanKind) -> Queue {
        let (spans, queued) = mpsc::channel(MAX_QUEUED_SPANS);
        let (send_now, requests) = mpsc::channel(1);
        let warn =
            |error: std::io::Error| tracing::warn!(%error, "cannot start the export; all spans are dropped");
        let run = move || match crate::runtime::runtime() {
            Ok(runtime) => runtime.block_on(export(collector, kind, queued, requests)),
            Err(error) => warn(error),
        };
        if let Err(error) = std::thread::Builder::new()
            .name("cfgstore-spans".to_owned())
            .spawn(run)
        {
            warn(error);
        }
        Queue { spans, send_now }
    }

    /// Queues a span or drops it, but never waits.
    pub fn push(&self, record: Record) {
        if self.spans.try_send(record).is_err() {
            otlp::count_dropped(1);
        } else if MAX_QUEUED_SPANS - self.spans.capacity() >= BATCH_SPANS {
            // This fails if the thread was asked already.
            let _ = self.send_now.try_send(None);
        }
    }

    pub async fn flush(&self) {
        let (request, done) = oneshot::channel();
        let flushed =
            futures_util::future::join(async { self.send_now.send(Some(request)).await.is_ok() }, done);
        // The exporter logs its own failures.
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, flushed).await;
    }
}

async fn export(
    collector: Collector,
    kind: SpanKind,
    mut queued: mpsc::Receiver<Record>,
    mut requests: mpsc::Receiver<Option<oneshot::Sender<()>>>,
) {
    let interval = collector.interval;
    let mut exporter = Exporter::new(collector, Signal::Traces);
    loop {
        let request = tokio::time::timeout(interval, requests.recv()).await;
        for _ in 0..queued.len().div_ceil(BATCH_SPANS) {
            let batch = std::iter::from_fn(|| queued.try_recv().ok()).take(BATCH_SPANS);
            exporter
                .export(batch.map(|record| SpanMessage::new(&record, kind)))
                .await;
        }
        if matches!(request, Ok(None)) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::trace::{Method, Span};

    #[tokio::test(start_paused = true)]
    async fn a_stuck_export_neither_blocks_calls_nor_the_shutdown() {
        let ((spans, queued), (send_now, requests)) = (mpsc::channel(MAX_QUEUED_SPANS), mpsc::channel(1));
        let queue = Arc::new(Queue { spans, send_now });
        let method = Method::by_path()["/etcdserverpb.KV/Put"].clone();
        let dropped = otlp::dropped();
        for count in 1..=MAX_QUEUED_SPANS + 10 {
            drop(Span::start(method.clone(), None, queue.clone()));
            assert_eq!(requests.is_empty(), count < BATCH_SPANS);
        }
        assert_eq!(queued.len(), MAX_QUEUED_SPANS);
        assert!(otlp::dropped() >= dropped + 10);
        queue.flush().await;
    }
}
