//! Keeps the sessions of this member's connections alive, and ends the connections that have lost theirs.
//!
//! A session is a lease whose TTL exceeds the session timeout by [`GRACE`]. A response leaves only after the
//! leader has confirmed a renewal that began at most `GRACE` before the request arrived. The session therefore
//! lasts a full timeout after every request that received a response, even if this member stops right after
//! it. A member that is cut off falls silent within `GRACE`, and an election only delays responses.
//!
//! A busy session is renewed ahead of time and never waits. The first request after a pause waits for one
//! call to the leader.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_server::Context;
use cfgstore_server_base::runtime::ticks;
use cfgstore_store::tree::SESSION_GRACE_SECS;
use tokio::sync::Notify;

use super::ITEMS_PER_YIELD;
use super::ZooKeeper;
use super::end::End;
use super::link::Link;

const GRACE: Duration = Duration::from_secs(SESSION_GRACE_SECS as u64);
/// A request causes a renewal if the previous one is older than this. The rest of `GRACE` lets it complete.
const RENEW_AFTER: Duration = Duration::from_millis(300);
/// Renewals that only pings wait for are collected for this long, so idle sessions share calls to the leader.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(100);
const INSPECTION_INTERVAL: Duration = Duration::from_millis(500);

/// The times that decide when a session is renewed.
pub(super) struct Liveness {
    last_activity: Instant,
    /// The start of the newest renewal, or `None` while the next one is queued.
    attempted: Option<Instant>,
    /// The start of the newest renewal that succeeded.
    confirmed: Instant,
}

impl Liveness {
    /// The caller must grant or renew the lease after this call.
    pub fn new() -> Liveness {
        let now = Instant::now();
        Liveness {
            last_activity: now,
            attempted: Some(now),
            confirmed: now,
        }
    }

    /// Returns whether the session certainly lasts for a full timeout after `time`.
    pub fn covers(&self, time: Instant) -> bool {
        time <= self.confirmed + GRACE
    }
}

/// The connections whose sessions wait for a renewal.
#[derive(Default)]
pub(super) struct Renewals {
    queued: Mutex<Vec<Arc<Link>>>,
    urgent: Notify,
}

impl Renewals {
    /// Records a request or another sign that the client is alive, and ensures that a renewal covers it.
    pub fn note_activity(&self, link: &Arc<Link>, is_urgent: bool) {
        let now = Instant::now();
        let (is_due, is_covered) = {
            let liveness = &mut link.lock().liveness;
            liveness.last_activity = now;
            let outdated = liveness.attempted.take_if(|start| *start + RENEW_AFTER < now);
            (outdated.is_some(), liveness.covers(now))
        };
        if is_due {
            self.queued.lock().ignore_poison().push(link.clone());
        }
        if !is_covered && is_urgent {
            self.urgent.notify_one();
        }
    }
}

/// Renews the queued sessions until the task is aborted.
pub(super) async fn renew(zk: &ZooKeeper) {
    let renewals = &zk.hub.renewals;
    let mut ticks = ticks(RENEWAL_INTERVAL);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = renewals.urgent.notified() => {}
        }
        let links = std::mem::take(&mut *renewals.queued.lock().ignore_poison());
        if !links.is_empty() {
            renew_together(&zk.ctx, &links).await;
        }
    }
}

async fn renew_together(ctx: &Context, links: &[Arc<Link>]) {
    for link in links {
        link.lock().liveness.attempted = Some(Instant::now());
    }
    let start = Instant::now();
    let ids = links.iter().map(|link| link.session_id).collect();
    // The barrier stops a member that reaches the leader but does not apply its log, as with a hanging disk.
    let renewed = tokio::try_join!(ctx.member.renew_leases(ids), ctx.member.read_barrier());
    for (index, link) in links.iter().enumerate() {
        let mut link = link.lock();
        match &renewed {
            Ok((ttl_secs, ())) if ttl_secs[index] > 0 => {
                link.liveness.confirmed = start;
                link.wake();
            }
            Ok(_) => link.close(End::SessionLost),
            Err(error) => link.close(End::cluster(error)),
        }
    }
}

/// Ends the connections that can no longer be served, until the task is aborted.
pub(super) async fn inspect(zk: &ZooKeeper) {
    let mut ticks = ticks(INSPECTION_INTERVAL);
    loop {
        ticks.tick().await;
        let is_cut_off = zk.ctx.is_cut_off();
        let links = zk.hub.links();
        for slice in links.chunks(ITEMS_PER_YIELD) {
            // This state is newer than the list, so it contains the handshake of each connection.
            let (state, now) = (zk.ctx.member.state(), Instant::now());
            for link in slice {
                let mut shared = link.lock();
                if is_cut_off {
                    shared.close(End::NotServing);
                } else if let Err(reason) = zk.ctx.check_open(link.closed_reason) {
                    shared.close(reason.into());
                } else if shared.liveness.last_activity + link.timeout < now {
                    shared.close(End::Silent);
                } else if !link.owns_session(&state) {
                    shared.close(End::SessionLost);
                } else if link.wants_wake.swap(false, Relaxed) {
                    shared.wake();
                }
            }
            drop(state);
            tokio::task::yield_now().await;
        }
    }
}
