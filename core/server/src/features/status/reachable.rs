//! Finds out when the other members first reach this one, for the readiness probe `/readyz?reachable=true`.
//!
//! A new pod in Kubernetes reaches the others at once, and so serves reads. But they have its old address until their
//! caches of DNS expire, and until then it is missing from every majority.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use futures_util::future::join_all;

use super::probe;
use crate::context::Context;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// An old or half-broken member never answers, and must not keep this one out of service.
const MAX_WAIT_FOR_FOLLOWERS: Duration = Duration::from_secs(120);

/// Sets `was_reached` once the others reach this member. It starts only at the first such readiness probe, and never
/// returns.
pub(super) async fn detect_reachability(ctx: Arc<Context>) {
    ctx.reachability_wanted.notified().await;
    let began = Instant::now();
    loop {
        if ctx.member.is_current()
            && (began.elapsed() > MAX_WAIT_FOR_FOLLOWERS || do_all_members_respond(&ctx).await)
        {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    ctx.was_reached.store(true, Relaxed);
    std::future::pending().await
}

/// Returns whether each other member that is up answers a question. The answer comes over that member's own connection,
/// and so proves that it reaches this one.
async fn do_all_members_respond(ctx: &Context) -> bool {
    let members = ctx.member.members();
    let others = members.iter().filter(|member| member.id != ctx.member_id);
    let reports = join_all(others.map(|member| probe::fetch_remote_report(ctx, member.id))).await;
    // A member that is down has no report, and one whose answer did not arrive has an empty one.
    reports.iter().flatten().all(|report| !report.version.is_empty())
}
