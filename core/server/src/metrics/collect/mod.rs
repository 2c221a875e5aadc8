//! Collects all metrics, using etcd's names where they exist.

mod auth;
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

/// Renders all metrics in Prometheus' text format.
pub(crate) fn page(ctx: &Context) -> String {
    let (status, stats) = (ctx.member.status(), ctx.member.stats());
    let mut page = Page::default();
    member::server(&mut page, ctx, &status, &stats);
    grpc::requests(&mut page, ctx);
    store::store(&mut page, ctx, &ctx.member.state(), &status);
    store::watches(&mut page, ctx);
    member::disk(&mut page, ctx, &status, &stats);
    network::network(&mut page, ctx, &status, &stats);
    auth::auth(&mut page, ctx);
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
        "Number of successful /health checks.",
        health.successes.load(Relaxed),
    );
    page.counter(
        "etcd_server_health_failures",
        "Number of failed /health checks.",
        health.failures.load(Relaxed),
    );
    let checks = || {
        Kind::ALL
            .into_iter()
            .flat_map(|kind| kind.checks().iter().map(move |check| (kind, *check)))
    };
    let counts = |kind: Kind, check: Check| &health.checks[kind as usize][check as usize];
    let name = "etcd_server_healthcheck";
    page.family(name, "gauge", "Whether the last run of a health check succeeded.");
    for (kind, check) in checks() {
        let last = counts(kind, check).last.load(Relaxed);
        page.sample(name, &[("type", kind.name()), ("name", check.name())], last);
    }
    let name = "etcd_server_healthchecks_total";
    page.family(name, "counter", "Number of health checks, by result.");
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
        // No process has requested the mirror. Reporting revision 0 would look like lag.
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
        "Time taken to publish the latest mirror generation.",
        secs,
    );
}

fn process(page: &mut Page) {
    let process = Process::now();
    page.counter(
        "process_cpu_seconds_total",
        "User and system CPU time in seconds.",
        process.cpu_secs,
    );
    page.gauge(
        "process_open_fds",
        "Number of open file descriptors.",
        process.open_fds,
    );
    page.gauge(
        "process_max_fds",
        "Maximum number of open file descriptors.",
        process.max_fds,
    );
    page.gauge(
        "process_resident_memory_bytes",
        "Resident memory size in bytes.",
        process.resident_bytes,
    );
    page.gauge(
        "process_virtual_memory_bytes",
        "Virtual memory size in bytes.",
        process.virtual_bytes,
    );
    page.gauge(
        "process_start_time_seconds",
        "Start time of the process in seconds since the Unix epoch.",
        process.start_unix_secs,
    );
    page.gauge("os_fd_used", "Number of open file descriptors.", process.open_fds);
    page.gauge(
        "os_fd_limit",
        "Maximum number of open file descriptors.",
        process.max_fds,
    );
}

fn durations(ctx: &Context, service: &str, method: &str, success: bool) -> Histogram {
    let counts = ctx.metrics.calls.of(&format!("{service}{method}"));
    counts.map(|counts| counts.durations(success)).unwrap_or_default()
}
