//! Counts the keys, bytes and changes under the prefixes of `--metrics-prefixes`.
//!
//! The counts follow the watch history, so they add no work to a write and need no scan of the keys. Only
//! history that disappears before it was read, by a compaction or the installation of a snapshot, forces a
//! scan. The changes in that history are not counted.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_replica::Member;
use cfgstore_server_base::metrics::{Collector, Samples, catalog};
use cfgstore_server_base::runtime::ticks;
use cfgstore_store::{KeyRange, Record, State, prefix_range_end};

use crate::context::Context;

/// Interval at which the history is read between collections, to stay ahead of compactions.
const INTERVAL: Duration = Duration::from_millis(250);

/// Registers the metrics, and returns the task that keeps them up to date.
pub(crate) fn count(ctx: &Context) -> impl Future<Output = ()> + use<> {
    let registry = ctx.metrics.registry.clone();
    let names = &ctx.config.metrics.prefixes;
    let collector = (!names.is_empty()).then(|| {
        let counts = Mutex::new(Counts::new(names, ctx.member.state().revision()));
        let collector = Arc::new(Prefixes {
            member: ctx.member.clone(),
            counts,
        });
        registry.register(&collector);
        collector
    });
    async move {
        let Some(collector) = collector else { return };
        let mut ticks = ticks(INTERVAL);
        let mut applied = collector.member.applied();
        while applied.changed().await.is_ok() {
            ticks.tick().await;
            let collector = collector.clone();
            // The thread is overloaded only by collections, which also update the counts.
            let _ = registry.run(move |_| collector.update()).await;
        }
    }
}

struct Prefixes {
    member: Member,
    counts: Mutex<Counts>,
}

impl Prefixes {
    fn update(&self) {
        let mut counts = self.counts.lock().ignore_poison();
        counts.update(self.member.cluster_id(), &self.member.state());
    }
}

impl Collector for Prefixes {
    fn collect(&self, samples: &mut Samples) {
        self.update();
        for prefix in &self.counts.lock().ignore_poison().prefixes {
            samples.add(&catalog::PREFIX_KEYS, &[&prefix.name], prefix.keys);
            samples.add(&catalog::PREFIX_BYTES, &[&prefix.name], prefix.bytes);
            samples.add(&catalog::PREFIX_CHANGES, &[&prefix.name], prefix.changes);
        }
    }
}

struct Counts {
    /// The store whose keys were scanned. An empty member can still receive the data of a restored cluster.
    cluster_id: Option<u64>,
    revision: i64,
    prefixes: Vec<Prefix>,
}

#[derive(Default)]
struct Prefix {
    name: String,
    keys: i64,
    bytes: i64,
    changes: u64,
}

impl Counts {
    fn new(names: &[String], revision: i64) -> Counts {
        let prefix = |name: &String| Prefix {
            name: name.clone(),
            ..Prefix::default()
        };
        Counts {
            cluster_id: None,
            revision,
            prefixes: names.iter().map(prefix).collect(),
        }
    }

    fn update(&mut self, cluster_id: u64, state: &State) {
        let first = state.compact_revision().max(self.revision + 1);
        for record in state.changes(first).into_iter().flatten() {
            for prefix in &mut self.prefixes {
                if record.key().starts_with(prefix.name.as_bytes()) {
                    prefix.changes += 1;
                    prefix.add(&record, 1);
                    if let Some(previous) = state.previous(&record) {
                        prefix.add(previous, -1);
                    }
                }
            }
        }
        if self.cluster_id != Some(cluster_id) || state.compact_revision() > self.revision {
            self.prefixes.iter_mut().for_each(|prefix| prefix.scan(state));
        }
        (self.cluster_id, self.revision) = (Some(cluster_id), state.revision());
    }
}

impl Prefix {
    fn add(&mut self, record: &Record, sign: i64) {
        if !record.is_tombstone() {
            self.keys += sign;
            self.bytes += sign * (record.key().len() + record.value().len()) as i64;
        }
    }

    fn scan(&mut self, state: &State) {
        (self.keys, self.bytes) = (0, 0);
        let start = self.name.clone().into_bytes();
        state.each_key(KeyRange::new(&start, &prefix_range_end(&start)), |record| {
            self.add(record, 1);
            ControlFlow::Continue(())
        });
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Caller, Command, Compact, DeleteRange, Put, Store};
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn following_the_history_agrees_with_a_scan() {
        let names = ["1".to_owned(), "12".to_owned()];
        let (mut store, mut counts) = (Store::new(), Counts::new(&names, 1));
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..2_000 {
            let key = random.random_range(8..16).to_string().into();
            let value = "v".repeat(random.random_range(0..9)).into();
            let command = match random.random_range(0..10) {
                0 => Command::Compact(Compact {
                    revision: store.state().revision() - random.random_range(0..4),
                }),
                1..4 => Command::DeleteRange(DeleteRange {
                    key,
                    ..DeleteRange::default()
                }),
                _ => Command::Put(Put {
                    key,
                    value,
                    ..Put::default()
                }),
            };
            // Some compactions are refused.
            let _ = store.apply(0, &Caller::default(), &command);
            if random.random_bool(0.3) {
                counts.update(1, &store.state());
                for prefix in &mut counts.prefixes {
                    let followed = (prefix.keys, prefix.bytes);
                    prefix.scan(&store.state());
                    assert_eq!(followed, (prefix.keys, prefix.bytes));
                }
            }
        }
    }
}
