//! Metrics about keys, compactions and watches.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_replica::{Counters, Histogram, MemberStatus};
use cfgstore_store::State;
use tonic::Code;

use super::{KV, MAINTENANCE, durations};
use crate::context::Context;
use crate::metrics::calls::{BOUNDS_MILLIS, Counts};
use crate::metrics::page::Page;

pub(super) fn store(page: &mut Page, ctx: &Context, state: &State, status: &MemberStatus, stats: &Counters) {
    let ok = |method: &str| {
        let counts = ctx.metrics.calls.of(&format!("{KV}{method}"));
        counts.map_or(0, |counts| counts.handled(Code::Ok))
    };
    let written = state.written();
    let mut counter = |name, help, value: u64| page.counter(name, help, value);
    counter(
        "etcd_mvcc_put_total",
        "Number of puts applied since this member started.",
        written.puts,
    );
    counter(
        "etcd_mvcc_delete_total",
        "Number of keys deleted since this member started.",
        written.deletes,
    );
    counter(
        "etcd_mvcc_range_total",
        "Number of successful range requests served by this member.",
        ok("Range"),
    );
    counter(
        "etcd_mvcc_txn_total",
        "Number of successful transaction requests served by this member.",
        ok("Txn"),
    );
    counter(
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "Number of records removed by compaction since this member started.",
        written.compacted_records,
    );
    let mut gauge = |name, help, value: i64| page.gauge(name, help, value);
    let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    gauge(
        "etcd_mvcc_db_total_size_in_bytes",
        "Data size in bytes that counts towards the quota.",
        number(status.data_bytes),
    );
    gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Data size in bytes in use. Equals the total size, because there is no fragmentation.",
        number(status.data_bytes),
    );
    gauge(
        "etcd_mvcc_db_open_read_transactions",
        "Always 0, because reads do not use transactions.",
        0,
    );
    gauge(
        "etcd_debugging_mvcc_keys_total",
        "Number of live keys.",
        number(state.key_count() as u64),
    );
    gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Size of the keys and values put since this member started.",
        number(written.put_bytes),
    );
    gauge(
        "etcd_debugging_mvcc_current_revision",
        "Current revision of the store.",
        state.revision(),
    );
    gauge(
        "etcd_debugging_mvcc_compact_revision",
        "Revision of the last compaction, or -1 before the first.",
        state.compact_revision(),
    );
    gauge(
        "etcd_debugging_auth_revision",
        "Revision of the users and roles.",
        number(state.auth().revision()),
    );
    gauge(
        "etcd_debugging_mvcc_db_compaction_last",
        "Unix time of the last compaction since this member started, or 0.",
        number(stats.last_compaction_unix_ms.load(Relaxed) / 1000),
    );
    for (name, method) in [
        ("etcd_mvcc_hash_duration_seconds", "Hash"),
        ("etcd_mvcc_hash_rev_duration_seconds", "HashKV"),
    ] {
        page.histogram(
            name,
            "Latency of hashing the data.",
            &durations(ctx, MAINTENANCE, method, true),
        );
    }
    let compaction = in_milliseconds(durations(ctx, KV, "Compact", true));
    let name = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds";
    page.histogram(name, "Duration of compactions requested by clients.", &compaction);
    let name = "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds";
    page.histogram(
        name,
        "Always empty; exported for compatibility with etcd.",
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
        "Number of events dispatched to synced watches.",
        counts.events,
    );
    let mut gauge = |name, help, value: u64| page.gauge(name, help, value);
    gauge(
        "etcd_debugging_mvcc_watcher_total",
        "Number of active watches.",
        counts.watches as u64,
    );
    gauge(
        "etcd_debugging_mvcc_slow_watcher_total",
        "Number of watches that are catching up from history.",
        counts.behind as u64,
    );
    gauge(
        "etcd_debugging_mvcc_watch_stream_total",
        "Number of open watch streams.",
        streams,
    );
    gauge(
        "etcd_debugging_mvcc_pending_events_total",
        "Always 0, because events are read directly from the store.",
        0,
    );
}

/// Converts a histogram of call latencies from seconds to milliseconds.
fn in_milliseconds(histogram: Histogram) -> Histogram {
    Histogram {
        bounds: &BOUNDS_MILLIS,
        sum: histogram.sum * 1_000.0,
        ..histogram
    }
}
