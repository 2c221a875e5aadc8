//! The list of everything in a process that reports metrics.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};

use cfgstore_common::IgnorePoison;
use tonic::Status;

use super::metric::{Family, Samples};
use super::page::Page;
use super::{catalog, combine, process};
use crate::workers::Workers;

/// Reports current values. The methods run on a worker thread, one collection at a time, and may block
/// briefly. Any client can cause a collection, so they must not reset anything.
pub trait Collector: Send + Sync + 'static {
    /// Adds metrics of the [`catalog`].
    fn collect(&self, samples: &mut Samples);

    /// Adds metrics with etcd's names, which appear only on the page.
    fn collect_etcd(&self, _: &mut Page) {}
}

/// The metrics of one member or agent. Clones share their content.
#[derive(Clone, Debug)]
pub struct Registry {
    role: &'static str,
    collectors: Arc<Mutex<Vec<Weak<dyn Collector>>>>,
    /// Scrapes need no login, so they share one thread and cannot occupy those of other calls.
    worker: Workers,
    sample_limit: Option<usize>,
    /// The most samples that a page has had. It never falls, so that series do not come and go near the limit.
    peak_samples: Arc<AtomicUsize>,
}

impl Registry {
    /// Creates a registry without collectors. `role` is the label of `build_info`.
    pub fn new(role: &'static str) -> Registry {
        Registry {
            role,
            collectors: Arc::default(),
            worker: Workers::new(1),
            sample_limit: None,
            peak_samples: Arc::default(),
        }
    }

    /// Makes the page [`combine`] pools as far as necessary to stay within a number of samples.
    pub(super) fn with_sample_limit(self, sample_limit: Option<usize>) -> Registry {
        Registry { sample_limit, ..self }
    }

    /// Reports the metrics of `collector` until its last owner drops it.
    pub fn register<C: Collector>(&self, collector: &Arc<C>) {
        let collector: Weak<C> = Arc::downgrade(collector);
        self.collectors.lock().ignore_poison().push(collector);
    }

    /// Runs `work` on the thread for collections. Fails if that thread is overloaded.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Registry) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let registry = self.clone();
        self.worker.run(move || work(&registry)).await
    }

    /// Like [`Registry::run`], but fails only during shutdown.
    pub async fn run_when_free<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Registry) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let registry = self.clone();
        self.worker.run_when_free(move || work(&registry)).await
    }

    /// Collects the metrics of the [`catalog`]. Call this within [`Registry::run`].
    pub fn samples(&self) -> Samples {
        let mut samples = Samples::default();
        samples.add(&catalog::BUILD_INFO, &[env!("CARGO_PKG_VERSION"), self.role], 1.0);
        for collector in self.collectors() {
            collector.collect(&mut samples);
        }
        samples.move_pools_last();
        samples
    }

    /// Renders all metrics in Prometheus' text format. Call this within [`Registry::run`].
    pub fn page(&self) -> String {
        let (mut samples, mut rest) = (self.samples(), Page::default());
        for collector in self.collectors() {
            collector.collect_etcd(&mut rest);
        }
        process::write(&mut rest);
        let rest = rest.into_text();
        if let Some(limit) = self.sample_limit {
            let own: usize = samples.families().iter().map(Family::sample_count).sum();
            let count = own + rest.lines().filter(|line| !line.starts_with('#')).count();
            let peak = self.peak_samples.fetch_max(count, Relaxed).max(count);
            combine::pools(&mut samples, peak.saturating_sub(limit));
        }
        let mut page = Page::default();
        page.samples(&samples);
        page.into_text() + &rest
    }

    fn collectors(&self) -> Vec<Arc<dyn Collector>> {
        let collectors = self.collectors.lock().ignore_poison();
        collectors.iter().filter_map(Weak::upgrade).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Host;

    impl Collector for Host {
        fn collect(&self, samples: &mut Samples) {
            samples.add(&catalog::PHP_PROCESSES, &["www"], 1.0);
            samples.add(&catalog::MIRROR_AGE, &[], 1.0);
        }
    }

    #[test]
    fn pools_follow_the_rest_of_the_catalog() {
        let (registry, host) = (Registry::new("agent"), Arc::new(Host));
        registry.register(&host);
        let last = registry.samples().families().last().unwrap().metric.name;
        assert_eq!(last, catalog::PHP_PROCESSES.name);
    }
}
