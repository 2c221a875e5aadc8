//! Pushes the metrics of the catalog to DogStatsD and to an OTLP collector.

mod dogstatsd;
mod otlp;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use cfgstore_notify::Dogstatsd;
use tokio::task::JoinSet;
use tokio::time::{Interval, timeout};

use super::{Collector, MetricsConfig, Registry, Samples, catalog};
use crate::otlp::{Exporter, OtlpConfig, Signal};
use crate::runtime::ticks;
use crate::stop::Stop;

/// Datadog's agent aggregates over this time.
const DOGSTATSD_INTERVAL: Duration = Duration::from_secs(10);
/// The time by which the last push may delay a shutdown.
const LAST_PUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// One task for each configured receiver. Dropping this aborts them.
pub struct Pushing {
    tasks: JoinSet<()>,
    stop: Arc<Stop>,
    _dropped: Arc<Dropped>,
}

impl Pushing {
    /// Starts to push the metrics to the configured receivers.
    pub fn start(registry: &Registry, config: &MetricsConfig, otlp: &OtlpConfig) -> Pushing {
        let (stop, dropped) = (Arc::<Stop>::default(), Arc::<Dropped>::default());
        registry.register(&dropped);
        let schedule = |default| {
            let mut ticks = ticks(config.push_interval.unwrap_or(default));
            // An immediate push would report the state of a process that is still starting.
            ticks.reset();
            Schedule {
                ticks,
                stop: Some(stop.clone()),
            }
        };
        let mut tasks = JoinSet::new();
        if let Some(client) = config.dogstatsd_client() {
            tasks.spawn(to_dogstatsd(
                registry.clone(),
                schedule(DOGSTATSD_INTERVAL),
                client,
                dropped.clone(),
            ));
        }
        if let Some(receiver) = &otlp.metrics {
            let exporter = Exporter::new(receiver.clone(), Signal::Metrics);
            tasks.spawn(to_otlp(registry.clone(), schedule(receiver.interval), exporter));
        }
        Pushing {
            tasks,
            stop,
            _dropped: dropped,
        }
    }

    /// Pushes once more, so that the counts of the last interval are not lost.
    pub async fn finish(mut self) {
        self.stop.stop();
        let ended = async { while self.tasks.join_next().await.is_some() {} };
        if timeout(LAST_PUSH_TIMEOUT, ended).await.is_err() {
            tracing::info!("the last metrics were not delivered in time");
        }
    }
}

struct Schedule {
    ticks: Interval,
    /// `None` after the last push.
    stop: Option<Arc<Stop>>,
}

impl Schedule {
    /// Waits until a push is due. Returns `false` after the last one.
    async fn next(&mut self) -> bool {
        let Some(stop) = &self.stop else { return false };
        tokio::select! {
            biased;
            () = stop.stopped() => self.stop = None,
            _ = self.ticks.tick() => {}
        }
        true
    }
}

async fn to_dogstatsd(registry: Registry, mut schedule: Schedule, client: Dogstatsd, dropped: Arc<Dropped>) {
    let mut encoder = dogstatsd::Encoder::new(client.clone());
    let mut was_failing = false;
    while schedule.next().await {
        let encoded = registry.run_when_free(move |registry| (encoder.lines(&registry.samples()), encoder));
        let Ok((lines, advanced)) = encoded.await else {
            return;
        };
        encoder = advanced;
        let sent = client.send(&lines).await;
        match (&sent, was_failing) {
            (Err(error), false) => {
                tracing::warn!(%error, "dropping metrics until DogStatsD accepts them")
            }
            (Ok(()), true) => tracing::info!("DogStatsD accepts metrics again"),
            _ => {}
        }
        was_failing = sent.is_err();
        if let Err(error) = sent {
            dropped.datagrams.fetch_add(error.datagrams as u64, Relaxed);
        }
    }
}

async fn to_otlp(registry: Registry, mut schedule: Schedule, mut exporter: Exporter) {
    let start = SystemTime::now();
    while schedule.next().await {
        let encoded = registry
            .run_when_free(move |registry| otlp::metrics(&registry.samples(), start..SystemTime::now()));
        let Ok(metrics) = encoded.await else { return };
        exporter.export(metrics).await;
    }
}

#[derive(Default)]
struct Dropped {
    datagrams: AtomicU64,
}

impl Collector for Dropped {
    fn collect(&self, samples: &mut Samples) {
        samples.add(
            &catalog::EXPORT_DROPPED,
            &["dogstatsd"],
            self.datagrams.load(Relaxed),
        );
        samples.add(&catalog::EXPORT_DROPPED, &["otlp"], crate::otlp::dropped());
    }
}
