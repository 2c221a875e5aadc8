//! Metrics about gRPC calls.

use cfgstore_replica::Histogram;
use tonic::Code;

use super::{KV, durations};
use crate::context::Context;
use crate::metrics::calls::{CODE_NAMES, Counts};
use crate::metrics::page::Page;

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
            page.histogram_sample(name, &[("type", kind), ("success", label)], &durations);
        }
    }
    let name = "etcd_server_range_duration_seconds";
    page.family(name, "histogram", "Latency of range requests.");
    page.histogram_sample(name, &[("success", "true")], &durations(ctx, KV, "Range", true));
    page.histogram_sample(name, &[("success", "false")], &durations(ctx, KV, "Range", false));
}

/// Writes the call metrics with the names of go-grpc-prometheus.
pub(super) fn calls(page: &mut Page, ctx: &Context) {
    let methods = ctx.metrics.calls.methods();
    let labels = |counts: &Counts| {
        [
            ("grpc_type", counts.kind()),
            ("grpc_service", counts.service()),
            ("grpc_method", counts.method()),
        ]
        .map(|(name, value)| (name, value.to_owned()))
    };
    for (name, help, value) in [
        (
            "grpc_server_started_total",
            "Number of calls started.",
            Counts::started as fn(&Counts) -> u64,
        ),
        (
            "grpc_server_msg_received_total",
            "Number of messages received.",
            Counts::received,
        ),
        (
            "grpc_server_msg_sent_total",
            "Number of messages sent.",
            Counts::sent,
        ),
    ] {
        page.family(name, "counter", help);
        for counts in methods {
            let labels = labels(counts);
            page.sample(
                name,
                &labels.each_ref().map(|(name, value)| (*name, value.as_str())),
                value(counts),
            );
        }
    }
    let name = "grpc_server_handled_total";
    page.family(name, "counter", "Number of calls completed, by status code.");
    for counts in methods {
        let labels = labels(counts);
        for (code, text) in CODE_NAMES.into_iter().enumerate() {
            let handled = counts.handled(Code::from_i32(code as i32));
            // Omit error codes that never occurred, which saves up to sixteen series per method.
            if code != Code::Ok as usize && handled == 0 && !ctx.config.extensive_metrics {
                continue;
            }
            let [kind, service, method] = labels.each_ref().map(|(name, value)| (*name, value.as_str()));
            let labels = [kind, service, method, ("grpc_code", text)];
            page.sample(name, &labels, handled);
        }
    }
    if ctx.config.extensive_metrics {
        let name = "grpc_server_handling_seconds";
        page.family(name, "histogram", "Latency of unary calls.");
        for counts in methods.iter().filter(|counts| counts.is_unary()) {
            let labels = labels(counts);
            let all = sum(counts.durations(true), &counts.durations(false));
            page.histogram_sample(
                name,
                &labels.each_ref().map(|(name, value)| (*name, value.as_str())),
                &all,
            );
        }
    }
}

fn sum(mut histogram: Histogram, other: &Histogram) -> Histogram {
    for (count, more) in histogram.counts.iter_mut().zip(&other.counts) {
        *count += more;
    }
    histogram.sum_secs += other.sum_secs;
    histogram
}
