//! The `cfgstore_php_*` metrics.

use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use cfgstore_mirror::workers::{DURATION_BOUNDS_US, EXCEPTIONS, MEMORY_BOUNDS_KIB, counter};
use cfgstore_replica::Histogram;
use cfgstore_server_base::metrics::{Samples, catalog};

use super::totals::Pool;
use crate::host::shared::SharedHost;

static DURATION_BOUNDS: LazyLock<Vec<f64>> = LazyLock::new(|| DURATION_BOUNDS_US.map(seconds).into());
static MEMORY_BOUNDS: LazyLock<Vec<f64>> = LazyLock::new(|| MEMORY_BOUNDS_KIB.map(bytes).into());

fn seconds(us: u64) -> f64 {
    us as f64 / 1e6
}

fn bytes(kib: u64) -> f64 {
    kib as f64 * 1024.0
}

/// Reads all pages and adds the metrics of their pools.
pub(crate) fn collect(host: &SharedHost, samples: &mut Samples) {
    super::scan(host, |name, pool| add_pool(name, pool, samples));
}

fn add_pool(name: &str, Pool { counters, usage, .. }: &Pool, samples: &mut Samples) {
    let durations = Histogram {
        bounds: &DURATION_BOUNDS,
        counts: counters[counter::DURATIONS].to_vec(),
        sum: seconds(counters[counter::DURATION_SUM_US]),
    };
    let memory_peaks = Histogram {
        bounds: &MEMORY_BOUNDS,
        counts: counters[counter::MEMORY_PEAKS].to_vec(),
        sum: bytes(counters[counter::MEMORY_SUM_KIB]),
    };
    samples.add(&catalog::PHP_PROCESSES, &[name], f64::from(usage.processes));
    samples.add(&catalog::PHP_REQUESTS, &[name], durations.count());
    samples.add(&catalog::PHP_ERRORS, &[name], counters[counter::ERRORS]);
    samples.add(&catalog::PHP_DURATION, &[name], durations);
    samples.add(&catalog::PHP_MEMORY, &[name], memory_peaks);
    samples.add(&catalog::PHP_READS, &[name, "hit"], counters[counter::HITS]);
    samples.add(&catalog::PHP_READS, &[name, "miss"], counters[counter::MISSES]);
    samples.add(&catalog::PHP_DECODES, &[name], counters[counter::DECODES]);
    samples.add(&catalog::PHP_FLAG_ERRORS, &[name], counters[counter::FLAG_ERRORS]);
    for (kind, &count) in EXCEPTIONS.into_iter().zip(&counters[counter::EXCEPTIONS]) {
        samples.add(&catalog::PHP_EXCEPTIONS, &[name, kind], count);
    }
    if let Some(revision) = usage.revision() {
        let since = |unix_ms| (UNIX_EPOCH + Duration::from_millis(unix_ms)).elapsed().ok();
        let age = usage.replaced_unix_ms.and_then(since).unwrap_or_default();
        samples.add(&catalog::PHP_REVISION, &[name], revision);
        samples.add(&catalog::PHP_VIEW_AGE, &[name], age.as_secs_f64());
    }
}
