//! Finds out when the other members first reach this one, for the probe `/readyz?reachable=true`.
//!
//! A new pod reaches the others at once, and so serves reads. But they have its old address until their caches of DNS
//! expire, and until then it is missing from every majority.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use futures_util::future::join_all;

use super::probe;
use crate::context::Context;

const INTERVAL: Duration = Duration::from_millis(250);
/// An old or half-broken member never answers, and must not keep this one out of service.
const MAX_WAIT_FOR_FOLLOWERS: Duration = Duration::from_secs(120);

/// Sends nothing before the first such probe. Never returns.
pub(super) async fn confirm(ctx: Arc<Context>) {
    ctx.reachability_wanted.notified().await;
    let began = Instant::now();
    while !(ctx.member.is_current() && (began.elapsed() > MAX_WAIT_FOR_FOLLOWERS || all_answer(&ctx).await)) {
        tokio::time::sleep(INTERVAL).await;
    }
    ctx.was_reached.store(true, Relaxed);
    std::future::pending().await
}

/// An answer comes over the other member's own connection. One that is down does not count.
async fn all_answer(ctx: &Context) -> bool {
    let members = ctx.member.members();
    let others = members.iter().filter(|it| it.id != ctx.member_id);
    let reports = join_all(others.map(|it| probe::ask_other(ctx, it.id))).await;
    reports.iter().flatten().all(|it| !it.version.is_empty())
}
