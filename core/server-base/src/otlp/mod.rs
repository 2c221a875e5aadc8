//! Sends metrics and spans to a collector with the OpenTelemetry protocol (OTLP).
//!
//! The protocol needs a few [`messages`] and one kind of request, so this module replaces the OpenTelemetry
//! SDK. A request that fails is not repeated: its items are dropped and counted.

mod config;
pub(crate) mod messages;
mod transport;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use prost::Message;

pub use config::{Collector, OtlpConfig, Protocol};
use messages::{ExportRequest, ExportResponse};
use transport::Failure;

/// Time limit for one request, including connecting.
const TIMEOUT: Duration = Duration::from_secs(10);

static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Returns the number of metrics and spans that this process could not deliver.
pub(crate) fn dropped() -> u64 {
    DROPPED.load(Relaxed)
}

/// Adds to the number that [`dropped`] returns.
pub(crate) fn count_dropped(items: u64) {
    DROPPED.fetch_add(items, Relaxed);
}

/// A kind of telemetry.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Signal {
    Metrics,
    Traces,
}

/// Sends one signal to one collector.
#[derive(Debug)]
pub(crate) struct Exporter {
    collector: Collector,
    signal: Signal,
    /// Whether the last request failed. Only changes of this state are logged.
    is_failing: bool,
}

impl Exporter {
    pub fn new(collector: Collector, signal: Signal) -> Exporter {
        Exporter {
            collector,
            signal,
            is_failing: false,
        }
    }

    /// Sends `items`, which are OTLP's `Metric` or `Span` messages, in one request.
    pub async fn export(&mut self, items: impl IntoIterator<Item: Message>) {
        let items: Vec<_> = items.into_iter().map(|item| item.encode_to_vec()).collect();
        let count = items.len() as u64;
        let sent = self.send(items).await;
        let (signal, collector) = (self.signal, &self.collector.url);
        match (&sent, self.is_failing) {
            (Err(error), false) => {
                tracing::warn!(?signal, %collector, %error, "dropping telemetry until the collector accepts it");
            }
            (Ok(()), true) => {
                tracing::info!(?signal, %collector, "the collector accepts telemetry again")
            }
            _ => {}
        }
        self.is_failing = sent.is_err();
        match sent {
            Ok(()) => {}
            Err(Failure::Partial { rejected, .. }) => count_dropped(rejected.min(count)),
            Err(_) => count_dropped(count),
        }
    }

    async fn send(&self, items: Vec<Vec<u8>>) -> Result<(), Failure> {
        let request = ExportRequest::new(&self.collector.resource, items).encode_to_vec();
        let response = tokio::time::timeout(TIMEOUT, transport::post(&self.collector, self.signal, request))
            .await
            .map_err(|_| Failure::Timeout(TIMEOUT))??;
        // Some receivers confirm a request with JSON or text.
        match ExportResponse::decode(response)
            .unwrap_or_default()
            .partial_success
        {
            Some(partial) if partial.rejected > 0 => Err(Failure::Partial {
                rejected: partial.rejected,
                reason: partial.error_message,
            }),
            _ => Ok(()),
        }
    }
}
