//! Writes the metrics about keys, compactions and watches that have etcd's names, for its dashboards.
//!
//! A `Page` is the response to one scrape by Prometheus. In `table!`, each entry has the form `TYPE "NAME" = VALUE,
//! "HELP";`.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_replica::{Counters, Histogram, MemberStatus};
use cfgstore_server_base::metrics::calls::{BOUNDS_MILLIS, Counts};
use cfgstore_server_base::metrics::page::{Page, table};
use cfgstore_store::State;
use tonic::Code;

use super::{KV, MAINTENANCE, call_counts, call_latencies};
use crate::context::Context;

/// Writes the counts of operations, the size and the revisions of the store, and the latencies of hashing and
/// compaction.
pub(super) fn write_store_metrics(
    page: &mut Page,
    ctx: &Context,
    state: &State,
    status: &MemberStatus,
    stats: &Counters,
) {
    let successful_calls = |method| {
        call_counts(ctx, KV, method)
            .map(|counts| counts.handled(Code::Ok))
            .sum::<u64>()
    };
    let written = state.written();
    table! { page:
        counter "etcd_mvcc_put_total" = written.puts,
            "Number of puts applied since this member started.";
        counter "etcd_mvcc_delete_total" = written.deletes,
            "Number of keys deleted since this member started.";
        counter "etcd_mvcc_range_total" = successful_calls("Range"),
            "Number of successful range requests served by this member.";
        counter "etcd_mvcc_txn_total" = successful_calls("Txn"),
            "Number of successful transaction requests served by this member.";
        counter "etcd_debugging_mvcc_db_compaction_keys_total" = written.compacted_records,
            "Number of records removed by compaction since this member started.";
        gauge "etcd_mvcc_db_total_size_in_bytes" = status.data_bytes,
            "Data size in bytes that counts towards the quota.";
        gauge "etcd_mvcc_db_total_size_in_use_in_bytes" = status.data_bytes,
            "Data size in bytes in use. Equals the total size, because there is no fragmentation.";
        gauge "etcd_mvcc_db_open_read_transactions" = 0,
            "Always 0, because reads do not use transactions.";
        gauge "etcd_debugging_mvcc_keys_total" = state.key_count(),
            "Number of live keys.";
        gauge "etcd_debugging_mvcc_total_put_size_in_bytes" = written.put_bytes,
            "Size of the keys and values put since this member started.";
        gauge "etcd_debugging_mvcc_current_revision" = state.revision(),
            "Current revision of the store.";
        gauge "etcd_debugging_mvcc_compact_revision" = state.compact_revision(),
            "Revision of the last compaction, or -1 before the first.";
        gauge "etcd_debugging_auth_revision" = state.auth().revision(),
            "Revision of the users and roles.";
        gauge "etcd_debugging_mvcc_db_compaction_last" = stats.last_compaction_unix_ms.load(Relaxed) / 1000,
            "Unix time of the last compaction since this member started, or 0.";
    }

    // The latencies are those of the successful calls.
    let successful = true;
    for (name, method) in [
        ("etcd_mvcc_hash_duration_seconds", "Hash"),
        ("etcd_mvcc_hash_rev_duration_seconds", "HashKV"),
    ] {
        page.histogram(
            name,
            "Latency of hashing the data.",
            &call_latencies(ctx, MAINTENANCE, method, successful),
        );
    }

    let compaction = in_milliseconds(call_latencies(ctx, KV, "Compact", successful));
    let name = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds";
    page.histogram(name, "Duration of compactions requested by clients.", &compaction);
    let name = "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds";
    page.histogram(
        name,
        "Always empty; exported for compatibility with etcd.",
        &in_milliseconds(Histogram::default()),
    );
}

/// Writes the counts of watches, which `ctx.hub` keeps, and of their streams.
pub(super) fn write_watch_metrics(page: &mut Page, ctx: &Context) {
    let counts = ctx.hub.counts();
    let streams = ctx
        .metrics
        .calls
        .of("/etcdserverpb.Watch/Watch")
        .map_or(0, Counts::open);
    table! { page:
        counter "etcd_debugging_mvcc_events_total" = counts.events,
            "Number of events dispatched to synced watches.";
        gauge "etcd_debugging_mvcc_watcher_total" = counts.watches,
            "Number of active watches.";
        gauge "etcd_debugging_mvcc_slow_watcher_total" = counts.behind,
            "Number of watches that are catching up from history.";
        gauge "etcd_debugging_mvcc_watch_stream_total" = streams,
            "Number of open watch streams.";
        gauge "etcd_debugging_mvcc_pending_events_total" = 0,
            "Always 0, because events are read directly from the store.";
    }
}

/// Converts a histogram of call latencies from seconds to milliseconds. The counts stay, because `BOUNDS_MILLIS` are
/// the same bucket bounds in the other unit.
fn in_milliseconds(histogram: Histogram) -> Histogram {
    Histogram {
        bounds: &BOUNDS_MILLIS,
        sum: histogram.sum * 1_000.0,
        ..histogram
    }
}
