//! Every metric: etcd's names, and where each value comes from.

mod grpc;
mod member;
mod network;
mod store;

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_replica::Histogram;

use super::notifications;
use super::page::Page;
use super::process::Process;
use crate::context::Context;
use crate::http::{Check, Kind};

const KV: &str = "/etcdserverpb.KV/";
const MAINTENANCE: &str = "/etcdserverpb.Maintenance/";

/// The page, in Prometheus' text format.
pub(crate) fn page(ctx: &Context) -> String {
    let (status, stats) = (ctx.member.status(), ctx.member.stats());
    let mut page = Page::default();
    member::server(&mut page, ctx, &status, &stats);
    grpc::requests(&mut page, ctx);
    store::store(&mut page, ctx, &ctx.member.state(), &status);
    store::watches(&mut page, ctx);
    member::disk(&mut page, ctx, &status, &stats);
    network::network(&mut page, ctx, &status, &stats);
    health(&mut page, ctx);
    mirror(&mut page, ctx);
    notifications::write(&mut page, ctx);
    grpc::calls(&mut page, ctx);
    process(&mut page);
    page.into_text()
}

fn health(page: &mut Page, ctx: &Context) {
    let health = &ctx.metrics.health;
    page.counter(
        "etcd_server_health_success",
        "Answers of /health that were true.",
        health.successes.load(Relaxed),
    );
    page.counter(
        "etcd_server_health_failures",
        "Answers of /health that were false.",
        health.failures.load(Relaxed),
    );
    let checks = || {
        Kind::ALL
            .into_iter()
            .flat_map(|kind| kind.checks().iter().map(move |check| (kind, *check)))
    };
    let counts = |kind: Kind, check: Check| &health.checks[kind as usize][check as usize];
    let name = "etcd_server_healthcheck";
    page.family(name, "gauge", "Whether a check succeeded when it was last made.");
    for (kind, check) in checks() {
        let last = counts(kind, check).last.load(Relaxed);
        page.sample(name, &[("type", kind.name()), ("name", check.name())], last);
    }
    let name = "etcd_server_healthchecks_total";
    page.family(name, "counter", "Checks made.");
    for (kind, check) in checks() {
        let counts = counts(kind, check);
        for (status, count) in [("success", &counts.successes), ("error", &counts.errors)] {
            let labels = [("type", kind.name()), ("name", check.name()), ("status", status)];
            page.sample(name, &labels, count.load(Relaxed));
        }
    }
}

fn mirror(page: &mut Page, ctx: &Context) {
    let Some(mirror) = ctx.metrics.mirror.get() else {
        return;
    };
    let progress = *mirror.borrow();
    if progress.generation == 0 && !progress.failing {
        // Nobody on this host has asked for one: a revision of 0 would look like a mirror that lags.
        return;
    }
    page.gauge(
        "cfgstore_mirror_generation",
        "Generation of the host's mirror.",
        progress.generation,
    );
    page.gauge(
        "cfgstore_mirror_revision",
        "Revision that the host's mirror holds.",
        progress.revision,
    );
    page.gauge(
        "cfgstore_mirror_failing",
        "Whether the mirror cannot be published.",
        u8::from(progress.failing),
    );
    let secs = progress.last_publish.as_secs_f64();
    page.gauge(
        "cfgstore_mirror_publish_seconds",
        "How long it took to publish the mirror last.",
        secs,
    );
}

fn process(page: &mut Page) {
    let process = Process::now();
    page.counter("process_cpu_seconds_total", "Time on a CPU.", process.cpu_secs);
    page.gauge("process_open_fds", "Files open.", process.open_fds);
    page.gauge("process_max_fds", "Files that may be open.", process.max_fds);
    page.gauge(
        "process_resident_memory_bytes",
        "Memory in use.",
        process.resident_bytes,
    );
    page.gauge(
        "process_virtual_memory_bytes",
        "Memory mapped.",
        process.virtual_bytes,
    );
    page.gauge(
        "process_start_time_seconds",
        "When the process started, in seconds since 1970.",
        process.start_unix_secs,
    );
    page.gauge("os_fd_used", "Files open.", process.open_fds);
    page.gauge("os_fd_limit", "Files that may be open.", process.max_fds);
}

fn durations(ctx: &Context, service: &str, method: &str, success: bool) -> Histogram {
    let counts = ctx.metrics.calls.of(&format!("{service}{method}"));
    counts.map(|counts| counts.durations(success)).unwrap_or_default()
}
