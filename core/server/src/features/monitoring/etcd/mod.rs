//! Writes the metrics that have etcd's names and meanings, so that dashboards and alerts for etcd work with this
//! server.
//!
//! A [`Page`] is the response to one scrape by Prometheus. `page.family` declares a metric, and `page.sample` adds one
//! of its values.

mod member;
mod network;
mod store;

use cfgstore_replica::Histogram;
use cfgstore_server_base::metrics::calls::Counts;
use cfgstore_server_base::metrics::{self, Page};

use crate::context::Context;

const KV: &str = "/etcdserverpb.KV/";
const MAINTENANCE: &str = "/etcdserverpb.Maintenance/";

/// Writes all these metrics for a member of the cluster.
pub(super) fn write(page: &mut Page, ctx: &Context) {
    let status = ctx.member.status();
    let stats = ctx.member.stats();
    member::write_server_metrics(page, ctx, &status, stats);
    member::write_feature_gates(page);
    member::write_lease_metrics(page, stats);
    write_request_metrics(page, ctx);
    store::write_store_metrics(page, ctx, &ctx.member.state(), &status, stats);
    store::write_watch_metrics(page, ctx);
    member::write_disk_metrics(page, ctx, &status, stats);
    network::network(page, ctx, &status, stats);
    ctx.metrics.health.write(page);
    metrics::write_calls(page, &ctx.metrics.calls, ctx.config.metrics.extensive);
}

/// Derives etcd's request metrics from the call counters.
fn write_request_metrics(page: &mut Page, ctx: &Context) {
    let calls = &ctx.metrics.calls;
    let name = "etcd_server_client_requests_total";
    page.family(name, "counter", "Number of client calls, by type.");
    for (kind, unary) in [("unary", true), ("stream", false)] {
        let started: u64 = calls
            .methods()
            .iter()
            .filter(|counts| counts.is_unary() == unary)
            .map(Counts::started)
            .sum();
        // The API version that a client reports is ignored.
        page.sample(
            name,
            &[("type", kind), ("client_api_version", "unknown")],
            started,
        );
    }

    let name = "etcd_server_request_duration_seconds";
    page.family(name, "histogram", "Latency of key-value requests.");
    for (kind, method) in [
        ("range", "Range"),
        ("put", "Put"),
        ("delete_range", "DeleteRange"),
        ("txn", "Txn"),
    ] {
        for (label, success) in [("true", true), ("false", false)] {
            let durations = call_latencies(ctx, KV, method, success);
            // As in etcd, the series for failures appears with the first failure.
            if success || durations.count() > 0 {
                page.histogram_sample(name, &[("type", kind), ("success", label)], &durations);
            }
        }
    }

    let name = "etcd_server_range_duration_seconds";
    page.family(name, "histogram", "Latency of range requests.");
    for (label, success) in [("true", true), ("false", false)] {
        page.histogram_sample(
            name,
            &[("success", label)],
            &call_latencies(ctx, KV, "Range", success),
        );
    }
}

/// Returns the latencies of a method's successful calls if `success` is true, and else those of its failed calls. It
/// adds up the histograms of all calls that count as that method.
fn call_latencies(ctx: &Context, service: &str, method: &str, success: bool) -> Histogram {
    let all = call_counts(ctx, service, method).map(|counts| counts.durations(success));
    let add = |mut total: Histogram, more: Histogram| {
        for (count, added) in total.counts.iter_mut().zip(more.counts) {
            *count += added;
        }
        total.sum += more.sum;
        total
    };
    all.reduce(add).unwrap_or_default()
}

/// Returns the counters of the calls that count as one of etcd's methods. That is the method itself, and for `Txn` also
/// this server's own calls for writes by name, with a TTL and for increments, which are transactions in etcd's terms.
fn call_counts<'a>(ctx: &'a Context, service: &str, method: &str) -> impl Iterator<Item = &'a Counts> {
    let mut paths = vec![format!("{service}{method}")];
    if method == "Txn" {
        paths.extend(["Write", "Increment"].map(|name| format!("/cfgstore.v1.ExpiringKeys/{name}")));
        paths.push("/cfgstore.v1.Names/Write".into());
    }
    paths.into_iter().filter_map(|path| ctx.metrics.calls.of(&path))
}
