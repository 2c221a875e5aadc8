//! Grants and revokes leases, for clients and for the locks that the server holds on their behalf.

use std::sync::Arc;

use cfgstore_host::host::retry::retry_until_stopped;
use cfgstore_server_base::errors;
use cfgstore_server_base::errors::mismatch;
use cfgstore_store::{Caller, Command, CommandError, LeaseGrant, LeaseRevoke, Outcome};
use cfgstore_vocabulary::etcd::EtcdError;
use rand::RngExt;
use tonic::Status;

use crate::context::{Context, Done};

/// TTL of the lease that is created when the caller provides no lease. As in etcd, it is never renewed.
const ORPHAN_TTL_SECS: i64 = 60;

/// Returns `lease`, or if it is 0, a new lease that is never renewed.
pub(crate) async fn lease_or_orphan(ctx: &Context, caller: Caller, lease: i64) -> Result<i64, Status> {
    if lease != 0 {
        return Ok(lease);
    }
    match grant(ctx, caller, 0, ORPHAN_TTL_SECS).await?.outcome {
        Outcome::LeaseGrant { id, .. } => Ok(id),
        other => Err(mismatch(&other)),
    }
}

/// Estimated quota cost of a lease (as in etcd).
pub(crate) const LEASE_COST_BYTES: usize = 64;

/// Grants a lease if the quota allows it. If `id` is 0, the server chooses one. `ttl_secs` is raised to the
/// minimum TTL.
pub(crate) async fn grant(ctx: &Context, caller: Caller, id: i64, ttl_secs: i64) -> Result<Done, Status> {
    ctx.check_quota(LEASE_COST_BYTES).await?;
    let ttl_secs = ttl_secs.max(ctx.config.min_lease_ttl_secs());
    if id != 0 {
        return ctx
            .propose(caller, Command::LeaseGrant(LeaseGrant { id, ttl_secs }))
            .await;
    }
    // Retry in the unlikely case that the random id is already in use.
    for _ in 0..4 {
        let grant = Command::LeaseGrant(LeaseGrant {
            id: random_id(),
            ttl_secs,
        });
        match ctx.propose(caller.clone(), grant).await {
            Err(status) if EtcdError::of(status.message()) == Some(EtcdError::LeaseExists) => {}
            response => return response,
        }
    }
    Err(errors::of_command(CommandError::LeaseExists { id: 0 }))
}

/// Returns an id for a new lease.
pub(crate) fn random_id() -> i64 {
    loop {
        let id = rand::rng().random_range(1..=i64::MAX);
        // The leader would end such a lease with its last key.
        if !cfgstore_common::is_key_lease(id) {
            return id;
        }
    }
}

/// Revokes a lease that the server granted for `caller`, which deletes its keys. Retries until it succeeds or
/// the server stops.
pub(crate) async fn revoke(ctx: &Context, caller: Caller, id: i64) -> Result<(), Status> {
    let revoke = || async {
        let revoke = Command::LeaseRevoke(LeaseRevoke { id });
        match ctx.propose_cleanup(caller.clone(), revoke).await {
            // The lease may have expired. A member learns that even while its proposals are rejected.
            Err(status) if ctx.member.state().lease(id).is_some() => Err(status),
            _ => Ok(()),
        }
    };
    retry_until_stopped(&ctx.stop, revoke).await
}

/// Like [`revoke`], in the background. If the server stops first, the lease expires.
pub(crate) fn revoke_later(ctx: &Arc<Context>, caller: &Caller, id: i64) {
    let (ctx, caller) = (ctx.clone(), caller.clone());
    tokio::spawn(async move { revoke(&ctx, caller, id).await });
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cfgstore_store::{Alarm, AlarmChange, AlarmKind};

    use super::*;
    use crate::context::open;

    #[tokio::test]
    async fn a_lease_that_has_ended_needs_no_revocation_though_every_write_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = open(&dir).await;
        let caller = Caller::default();
        let lease = lease_or_orphan(&ctx, caller.clone(), 0).await.unwrap();
        revoke(&ctx, caller.clone(), lease).await.unwrap();
        let alarm = Alarm {
            kind: AlarmKind::Corrupt,
            member_id: 1,
        };
        let raise = Command::Alarm(AlarmChange { alarm, raised: true });
        ctx.propose(caller.clone(), raise).await.unwrap();
        let again = tokio::time::timeout(Duration::from_secs(20), revoke(&ctx, caller, lease)).await;
        again.expect("the revocation returns").unwrap();
        ctx.member.shutdown().await.unwrap();
    }
}
