//! Metrics about keys, compactions and watches.

use cfgstore_replica::{Histogram, MemberStatus};
use cfgstore_store::State;
use tonic::Code;

use super::{KV, MAINTENANCE, durations};
use crate::context::Context;
use crate::metrics::calls::{BOUNDS_MILLIS, Counts};
use crate::metrics::page::Page;

pub(super) fn store(page: &mut Page, ctx: &Context, state: &State, status: &MemberStatus) {
    let ok = |method: &str| {
        let counts = ctx.metrics.calls.of(&format!("{KV}{method}"));
        counts.map_or(0, |counts| counts.handled(Code::Ok))
    };
    let written = state.written();
    let mut counter = |name, help, value: u64| page.counter(name, help, value);
    counter(
        "etcd_mvcc_put_total",
        "Puts applied by this member since it started.",
        written.puts,
    );
    counter(
        "etcd_mvcc_delete_total",
        "Keys deleted by this member since it started.",
        written.deletes,
    );
    counter(
        "etcd_mvcc_range_total",
        "Ranges answered by this member.",
        ok("Range"),
    );
    counter(
        "etcd_mvcc_txn_total",
        "Transactions answered by this member.",
        ok("Txn"),
    );
    counter(
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "Records dropped by compactions since this member started.",
        written.compacted_records,
    );
    let mut gauge = |name, help, value: i64| page.gauge(name, help, value);
    let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    gauge(
        "etcd_mvcc_db_total_size_in_bytes",
        "Size of the data, which the quota limits.",
        number(status.data_bytes),
    );
    gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "The same: nothing is fragmented.",
        number(status.data_bytes),
    );
    gauge(
        "etcd_mvcc_db_open_read_transactions",
        "Reads never hold up anything here: always 0.",
        0,
    );
    gauge(
        "etcd_debugging_mvcc_keys_total",
        "Keys there are.",
        number(state.key_count() as u64),
    );
    gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Size of the keys and values put since this member started.",
        number(written.put_bytes),
    );
    gauge(
        "etcd_debugging_mvcc_current_revision",
        "The revision.",
        state.revision(),
    );
    gauge(
        "etcd_debugging_mvcc_compact_revision",
        "The revision compacted to, -1 if none.",
        state.compact_revision(),
    );
    for (name, method) in [
        ("etcd_mvcc_hash_duration_seconds", "Hash"),
        ("etcd_mvcc_hash_rev_duration_seconds", "HashKV"),
    ] {
        page.histogram(
            name,
            "How long it takes to hash the data.",
            &durations(ctx, MAINTENANCE, method, true),
        );
    }
    let compaction = in_milliseconds(durations(ctx, KV, "Compact", true));
    let name = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds";
    page.histogram(
        name,
        "How long compactions took that clients asked for.",
        &compaction,
    );
    let name = "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds";
    page.histogram(
        name,
        "How long compactions hold up others: they do not.",
        &in_milliseconds(Histogram::default()),
    );
}

pub(super) fn watches(page: &mut Page, ctx: &Context) {
    let counts = ctx.hub.counts();
    let streams = ctx
        .metrics
        .calls
        .of("/etcdserverpb.Watch/Watch")
        .map_or(0, Counts::open);
    page.counter(
        "etcd_debugging_mvcc_events_total",
        "Events handed to watches that were up to date.",
        counts.events,
    );
    let mut gauge = |name, help, value: u64| page.gauge(name, help, value);
    gauge(
        "etcd_debugging_mvcc_watcher_total",
        "Watches there are.",
        counts.watches as u64,
    );
    gauge(
        "etcd_debugging_mvcc_slow_watcher_total",
        "Watches that are behind.",
        counts.behind as u64,
    );
    gauge(
        "etcd_debugging_mvcc_watch_stream_total",
        "Streams of watches there are.",
        streams,
    );
    gauge(
        "etcd_debugging_mvcc_pending_events_total",
        "Events that wait between store and watches: none do.",
        0,
    );
}

/// The same times in milliseconds, in buckets of their own.
fn in_milliseconds(histogram: Histogram) -> Histogram {
    Histogram {
        bounds_secs: &BOUNDS_MILLIS,
        sum_secs: histogram.sum_secs * 1_000.0,
        ..histogram
    }
}
