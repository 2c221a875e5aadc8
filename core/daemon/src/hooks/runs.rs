//! Counts the runs of hooks. Hooks with the same prefix share their counters.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_server_base::metrics::{Collector, Samples, catalog};

use super::Hook;

pub(super) struct Runs(BTreeMap<String, Results>);

#[derive(Default)]
struct Results {
    successes: AtomicU64,
    failures: AtomicU64,
}

impl Runs {
    pub fn of(hooks: &[Hook]) -> Runs {
        Runs(
            hooks
                .iter()
                .map(|hook| (hook.prefix.clone(), Results::default()))
                .collect(),
        )
    }

    pub fn count(&self, hook: &Hook, succeeded: bool) {
        let Results { successes, failures } = &self.0[&hook.prefix];
        let counter = if succeeded { successes } else { failures };
        counter.fetch_add(1, Relaxed);
    }
}

impl Collector for Runs {
    fn collect(&self, samples: &mut Samples) {
        for (prefix, results) in &self.0 {
            samples.add(
                &catalog::HOOK_RUNS,
                &[prefix, "success"],
                results.successes.load(Relaxed),
            );
            samples.add(
                &catalog::HOOK_RUNS,
                &[prefix, "failure"],
                results.failures.load(Relaxed),
            );
        }
    }
}
