//! A member's answers to `/health`, `/livez` and `/readyz`, compatible with etcd.

use std::collections::HashSet;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_gateway::response::text;
use cfgstore_host::http::health::health_response;
use cfgstore_host::probe::Probe;
use cfgstore_server_base::metrics::health::{HealthCheck, HealthEndpoint};
use cfgstore_store::AlarmKind;
use tonic::body::Body;
use tonic::codegen::http::{Response, StatusCode};

use crate::context::Context;

/// The name of etcd's alarm for diverged members.
const CORRUPT: &str = "CORRUPT";

async fn run(check: HealthCheck, ctx: &Context) -> Result<(), String> {
    match check {
        HealthCheck::DataCorruption if alarms(ctx).contains(&CORRUPT) => {
            Err(format!("alarm activated: {CORRUPT}"))
        }
        HealthCheck::LinearizableRead => match ctx.member.check_progress() {
            Some(stall) => Err(format!("the member is stalled: {stall}")),
            None => ctx
                .linearizable()
                .await
                .map_err(|status| status.message().to_owned()),
        },
        HealthCheck::NonLearner if ctx.is_passive_learner() => Err("not supported for learner".to_owned()),
        HealthCheck::NonLearner => ctx.membership_finding().map_or(Ok(()), |it| Err(it.message)),
        // A running member can always read its local state.
        HealthCheck::SerializableRead | HealthCheck::DataCorruption => Ok(()),
    }
}

/// Runs the probe with the options in `query`.
pub(crate) async fn respond(probe: Probe, ctx: &Context, query: &str) -> Response<Body> {
    let excluded: HashSet<&str> = values(query, "exclude").filter(|name| !name.is_empty()).collect();
    match probe {
        Probe::Health => {
            let serializable = values(query, "serializable").next() == Some("true");
            health(ctx, &excluded, serializable).await
        }
        Probe::Checks(HealthEndpoint::Readyz, _)
            if values(query, "reachable").any(|it| it != "false") && !ctx.was_reached.load(Relaxed) =>
        {
            ctx.reachability_wanted.notify_one();
            text(
                StatusCode::SERVICE_UNAVAILABLE,
                "[-]reachable failed: the other members have not reached this one yet\n\n",
            )
        }
        Probe::Checks(kind, checks) => {
            let verbose = values(query, "verbose").next().is_some();
            run_checks(ctx, kind, checks, &excluded, verbose).await
        }
    }
}

async fn health(ctx: &Context, excluded: &HashSet<&str>, serializable: bool) -> Response<Body> {
    let stall = ctx.member.check_progress();
    let fault = match alarms(ctx).into_iter().find(|alarm| !excluded.contains(alarm)) {
        Some(alarm) => Some(format!("ALARM {alarm}")),
        None if ctx.no_data.is_some() => Some("NO DATA".to_owned()),
        None if serializable => None,
        None if ctx.membership_finding().is_some() => Some("NO CLUSTER".to_owned()),
        None if stall.is_some() => stall.map(|stall| format!("STALLED: {stall}")),
        None if !ctx.member.has_leader() => Some("RAFT NO LEADER".to_owned()),
        None => match ctx.linearizable().await {
            Ok(()) => None,
            Err(status) => Some(format!("RANGE ERROR:{}", status.message())),
        },
    };
    ctx.metrics.health.record_result(fault.is_none());
    if let Some(reason) = &fault {
        tracing::warn!(%reason, "/health reports a failure");
    }
    health_response(fault.as_deref())
}

async fn run_checks(
    ctx: &Context,
    kind: HealthEndpoint,
    checks: &[HealthCheck],
    excluded: &HashSet<&str>,
    verbose: bool,
) -> Response<Body> {
    let mut lines = String::new();
    let mut failed = false;
    for check in checks.iter().filter(|check| !excluded.contains(check.name())) {
        let result = run(*check, ctx).await;
        ctx.metrics.health.record_check(kind, *check, result.is_ok());
        match result {
            Ok(()) => lines.push_str(&format!("[+]{} ok\n", check.name())),
            Err(reason) => {
                failed = true;
                lines.push_str(&format!("[-]{} failed: {reason}\n", check.name()));
            }
        }
    }
    if failed {
        tracing::warn!(kind = kind.name(), checks = lines, "a health check failed");
        return text(StatusCode::SERVICE_UNAVAILABLE, lines + "\n");
    }
    if !verbose {
        lines.clear();
    }
    text(StatusCode::OK, lines + "ok\n")
}

/// Returns the names of the active alarms, plus NOSPACE if this member's disk is full.
fn alarms(ctx: &Context) -> Vec<&'static str> {
    let raised = ctx.member.state();
    let mut alarms: Vec<_> = raised.alarms().iter().map(|alarm| name(alarm.kind)).collect();
    if ctx.member.status().no_space {
        alarms.push(name(AlarmKind::NoSpace));
    }
    alarms
}

fn name(kind: AlarmKind) -> &'static str {
    match kind {
        AlarmKind::NoSpace | AlarmKind::DiskFull => "NOSPACE",
        AlarmKind::Corrupt => CORRUPT,
    }
}

/// Every value of `name` in a query. Names of alarms and checks need no escapes.
fn values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    query.split('&').filter_map(move |pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (key == name).then_some(value)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_parameter_can_be_repeated() {
        let found: Vec<_> = values("exclude=a&verbose&exclude=b", "exclude").collect();
        assert_eq!(found, ["a", "b"]);
        assert_eq!(values("verbose", "verbose").next(), Some(""));
        assert_eq!(values("", "verbose").next(), None);
    }
}
