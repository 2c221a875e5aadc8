//! Metrics about gRPC calls.

use cfgstore_replica::Histogram;
use tonic::Code;

use crate::metrics::calls::{CODE_NAMES, Calls, Counts};
use crate::metrics::page::{Label, Page};

/// The services that etcd's dashboards query.
const MAIN_SERVICES: [&str; 3] = ["etcdserverpb.KV", "etcdserverpb.Lease", "etcdserverpb.Watch"];

/// Writes the call metrics with the names of go-grpc-prometheus.
///
/// All series together would be well over a thousand zeros. Unless `extensive` is set, an error code, or a
/// method outside [`MAIN_SERVICES`], therefore appears only once it has occurred.
pub fn calls(page: &mut Page, calls: &Calls, extensive: bool) {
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
