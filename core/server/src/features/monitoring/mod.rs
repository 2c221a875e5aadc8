//! The metrics of a member and its store: our own, those with [`etcd`]'s names, and the counts of [`prefixes`].

mod etcd;
mod prefixes;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_replica::Stall;
use cfgstore_server_base::metrics::{Collector, Page, Samples, catalog};
use cfgstore_store::{AlarmKind, ChangeFilter, KeyRange, State};

use crate::context::Context;
use crate::tasks::Tasks;

pub(super) fn start(ctx: &Arc<Context>, tasks: &mut Tasks) {
    ctx.metrics.registry.register(ctx);
    ctx.metrics.registry.register(&ctx.certificates);
    tasks.spawn(prefixes::count(ctx));
}

impl Collector for Context {
    fn collect(&self, samples: &mut Samples) {
        let (state, status, stats) = (self.member.state(), self.member.status(), self.member.stats());
        store(samples, &state);
        let no_space =
            status.no_space || state.has_alarm(AlarmKind::NoSpace) || state.has_alarm(AlarmKind::DiskFull);
        samples.add(&catalog::ALARM, &["nospace"], no_space);
        samples.add(&catalog::ALARM, &["corrupt"], state.has_alarm(AlarmKind::Corrupt));
        let stall = self.member.check_progress();
        for (name, kind) in [
            ("disk", Stall::Disk),
            ("lag", Stall::Lag),
            ("link", Stall::Link),
            ("repair", Stall::Repair),
            ("replication", Stall::Replication),
        ] {
            samples.add(&catalog::STALLED, &[name], stall == Some(kind));
        }
        samples.add(
            &catalog::DISK,
            &["checkpoint"],
            status.disk_usage.checkpoint_bytes,
        );
        samples.add(&catalog::DISK, &["log"], status.disk_usage.log_bytes);
        samples.add(&catalog::DISK, &["snapshot"], status.disk_usage.snapshot_bytes);
        if let Some(bytes) = status.disk_free_bytes {
            samples.add(&catalog::DISK_FREE, &[], bytes);
        }
        samples.add(&catalog::CHECKPOINT, &[], stats.checkpoint.read());
        samples.add(
            &catalog::SNAPSHOTS_INSTALLED,
            &[],
            stats.snapshots_installed.load(Relaxed),
        );
        for (id, entries) in self.member.unreplicated_entries() {
            samples.add(&catalog::PEER_BEHIND, &[&format!("{id:x}")], entries);
        }
        samples.add(
            &catalog::SCHEMA_REFUSALS,
            &[],
            self.metrics.schema_refusals.load(Relaxed),
        );
        samples.add(&catalog::AUTH_ENABLED, &[], state.auth().is_enabled());
        samples.add(&catalog::SECURE, &[], self.config.secure);
        self.audit.collect(samples);
    }

    fn collect_etcd(&self, page: &mut Page) {
        etcd::write(page, self);
    }
}

fn store(samples: &mut Samples, state: &State) {
    samples.add(&catalog::STORE_REVISION, &[], state.revision());
    samples.add(&catalog::STORE_KEYS, &[], state.key_count());
    samples.add(&catalog::STORE_LEASES, &[], state.lease_count());
    samples.add(
        &catalog::STORE_LIVE,
        &[],
        state.size_bytes() - state.history_bytes(),
    );
    samples.add(&catalog::STORE_HISTORY, &[], state.history_bytes());
    let all = ChangeFilter::of(KeyRange::new(b"\0", b"\0"));
    let newest = state.logged_changes(all, true).next();
    let unix_ms = newest.map_or(0, |change| change.commit.time_unix_ms);
    samples.add(&catalog::LAST_CHANGE, &[], unix_ms as f64 / 1e3);
}
