//! Metrics about gRPC calls.

use cfgstore_replica::Histogram;
use tonic::Code;

use super::{KV, durations};
use crate::context::Context;
use crate::metrics::calls::{CODE_NAMES, Calls, Counts};
use crate::metrics::page::{Label, Page};

/// The services that etcd's dashboards query.
const MAIN_SERVICES: [&str; 3] = ["etcdserverpb.KV", "etcdserverpb.Lease", "etcdserverpb.Watch"];

/// Derives etcd's request metrics from the call counters.
pub(super) fn requests(page: &mut Page, ctx: &Context) {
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
            let durations = durations(ctx, KV, method, success);
            // As in etcd, the series for failures appears with the first failure.
            if success || durations.count() > 0 {
                page.histogram_sample(name, &[("type", kind), ("success", label)], &durations);
            }
        }
    }
    let name = "etcd_server_range_duration_seconds";
    page.family(name, "histogram", "Latency of range requests.");
    page.histogram_sample(name, &[("success", "true")], &durations(ctx, KV, "Range", true));
    page.histogram_sample(name, &[("success", "false")], &durations(ctx, KV, "Range", false));
}

/// Writes the call metrics with the names of go-grpc-prometheus.
///
/// All series together would be well over a thousand zeros. Unless `extensive` is set, an error code, or a
/// method outside [`MAIN_SERVICES`], therefore appears only once it has occurred.
pub(crate) fn calls(page: &mut Page, calls: &Calls, extensive: bool) {
    let is_detailed = |counts: &Counts| extensive || MAIN_SERVICES.contains(&counts.service());
    let methods = calls.methods().iter();
    let methods: Vec<_> = methods
        .filter(|counts| is_detailed(counts) || counts.started() > 0)
        .collect();
    let name = "grpc_server_started_total";
    page.family(name, "counter", "Number of calls started.");
    for counts in &methods {
        page.sample(name, &labels(counts), counts.started());
    }
    for (name, help, value) in [
        (
            "grpc_server_msg_received_total",
            "Number of messages received.",
            Counts::received as fn(&Counts) -> u64,
        ),
        (
            "grpc_server_msg_sent_total",
            "Number of messages sent.",
            Counts::sent,
        ),
    ] {
        page.family(name, "counter", help);
        // For a unary method, these only repeat the number of calls.
        for counts in methods
            .iter()
            .filter(|counts| is_detailed(counts) || !counts.is_unary())
        {
            page.sample(name, &labels(counts), value(counts));
        }
    }
    let name = "grpc_server_handled_total";
    page.family(name, "counter", "Number of calls completed, by status code.");
    for counts in &methods {
        let [kind, service, method] = labels(counts);
        for (code, text) in (0..).map(Code::from_i32).zip(CODE_NAMES) {
            let handled = counts.handled(code);
            if code == Code::Ok || handled > 0 || extensive {
                page.sample(name, &[kind, service, method, ("grpc_code", text)], handled);
            }
        }
    }
    if extensive {
        let name = "grpc_server_handling_seconds";
        page.family(name, "histogram", "Latency of unary calls.");
        for counts in methods.iter().filter(|counts| counts.is_unary()) {
            let all = sum(counts.durations(true), &counts.durations(false));
            page.histogram_sample(name, &labels(counts), &all);
        }
    }
}

fn labels(counts: &Counts) -> [Label<'_>; 3] {
    [
        ("grpc_type", counts.kind()),
        ("grpc_service", counts.service()),
        ("grpc_method", counts.method()),
    ]
}

fn sum(mut histogram: Histogram, other: &Histogram) -> Histogram {
    for (count, more) in histogram.counts.iter_mut().zip(&other.counts) {
        *count += more;
    }
    histogram.sum += other.sum;
    histogram
}
