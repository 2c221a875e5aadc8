//! The metrics that have etcd's names and meanings, for its dashboards and alerts.

pub(super) mod grpc;
mod member;
mod network;
mod store;

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_replica::Histogram;

use super::page::Page;
use crate::context::Context;
use crate::http::{Check, Kind};

const KV: &str = "/etcdserverpb.KV/";
const MAINTENANCE: &str = "/etcdserverpb.Maintenance/";

/// Writes the metrics of a member.
pub(super) fn write(page: &mut Page, ctx: &Context) {
    let (status, stats) = (ctx.member.status(), ctx.member.stats());
    member::server(page, ctx, &status, &stats);
    member::features(page);
    member::leases(page, &stats);
    grpc::requests(page, ctx);
    store::store(page, ctx, &ctx.member.state(), &status, &stats);
    store::watches(page, ctx);
    member::disk(page, ctx, &status, &stats);
    network::network(page, ctx, &status, &stats);
    health(page, ctx);
    grpc::calls(page, &ctx.metrics.calls, ctx.config.metrics.extensive);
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

fn durations(ctx: &Context, service: &str, method: &str, success: bool) -> Histogram {
    let counts = ctx.metrics.calls.of(&format!("{service}{method}"));
    counts.map(|counts| counts.durations(success)).unwrap_or_default()
}
