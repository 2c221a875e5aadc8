//! A cluster-wide lock that serializes proposals of change sets, starts of releases and changes of roles.
//!
//! [`confidential`](super::confidential) checks that none of these steps lets a role read a value that it should not.
//! If two of them overlap, [`role_guard`](super::role_guard) makes one start again. The lock makes that rare, so that
//! no client can keep its rights by proposing without pause. Members of 0.6.0 rely on the lock alone.
//!
//! The lock is a lease with a fixed id: granting it fails while another member holds it. Unlike a key, a lease changes
//! no revision.

use std::time::Duration;

use cfgstore_store::{Caller, Command, CommandError, LeaseGrant, LeaseRevoke};
use tokio::time::{Instant, sleep};

use crate::context::Context;

const LEASE_ID: i64 = i64::from_be_bytes(*b"cfgroles");
const LEASE_TTL_SECS: i64 = 10;
/// After this time, a step goes ahead without the lock. Neither a member that has failed nor a client that has taken
/// the lease's id may block the revocation of a permission for longer.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Runs `step` under the lock, so `step` must read the state itself. The caller should have reached a majority just
/// now. Without one, the waiting callers would fail one after the other, instead of all at once.
pub async fn with_lock<T>(ctx: &Context, step: impl Future<Output = T>) -> T {
    let _local_guard = ctx.role_checks.lock().await;
    // Without authentication there is nothing to expose, and a single member needs only its local lock.
    let needs_lease = ctx.member.state().auth().is_enabled() && ctx.member.members().len() > 1;
    let is_leased = needs_lease && acquire_lease(ctx).await;

    let result = step.await;

    if is_leased {
        let revoke = Command::LeaseRevoke(LeaseRevoke { id: LEASE_ID });
        // If this fails, the lease expires by itself.
        let _ = ctx.try_propose(ctx.limits(), &Caller::internal(), &revoke).await;
    }
    result
}

/// Waits for the lease, and returns whether there is one to revoke afterwards. A full store grants no lease, but its
/// roles must remain changeable, so the step then runs without one.
async fn acquire_lease(ctx: &Context) -> bool {
    let grant = Command::LeaseGrant(LeaseGrant {
        id: LEASE_ID,
        ttl_secs: LEASE_TTL_SECS,
    });
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match ctx.try_propose(ctx.limits(), &Caller::internal(), &grant).await {
            Ok(Ok(_)) => return true,
            // The holder has taken too long. This step goes ahead, and revokes the holder's lease afterwards.
            Ok(Err(CommandError::LeaseExists { .. })) if Instant::now() >= deadline => return true,
            Ok(Err(CommandError::LeaseExists { .. })) => {
                // Each attempt is a log entry, so the next one waits for the lease's end.
                while ctx.member.state().lease(LEASE_ID).is_some() && Instant::now() < deadline {
                    sleep(POLL_INTERVAL).await;
                }
            }
            // The store is full, or the proposal has failed.
            _ => return false,
        }
    }
}
