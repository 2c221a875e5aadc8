//! Notices that this member's machine has lost the address at which the other members know it.
//!
//! Such a member can still call the others, but they cannot call it. So it says that in its reports, and if it is the
//! leader, it hands the leadership to another member.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_join::{Address, IdentityFolder, dial};

use crate::context::Context;
use crate::features::hosts::Hosts;

/// The time between two checks. A leader must make way well within the TTL of a lock.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An address that is a name is checked less often, because that asks DNS.
const DNS_NAME_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Checks the address at intervals. It never returns.
pub(super) async fn monitor_address(ctx: Arc<Context>, hosts: Arc<Hosts>, address: Address) {
    loop {
        let has_moved = has_lost_address(&ctx, &address).await;
        let had_moved = hosts.own.has_moved.swap(has_moved, Relaxed);
        if has_moved && !had_moved {
            let host = &address.host;
            tracing::warn!("this member no longer has its address {host}; see `cfgctl cluster status`");
        }
        if has_moved {
            transfer_leadership(&ctx).await;
        }

        let interval = if address.is_dns_name() {
            DNS_NAME_CHECK_INTERVAL
        } else {
            CHECK_INTERVAL
        };
        tokio::time::sleep(interval).await;
    }
}

/// Returns whether the machine once had the address, has it no longer, and is not reachable there either.
async fn has_lost_address(ctx: &Context, address: &Address) -> bool {
    let folder = IdentityFolder::of_host(&ctx.config.data_dir);
    let tracked = address.clone();
    let is_absent = tokio::task::spawn_blocking(move || tracked.check_if_address_lost(&folder.0));
    if !is_absent.await.unwrap_or(false) {
        return false;
    }

    // An address that the machine lacks may be forwarded to it. A follower knows that from its leader's calls, and any
    // other member tries the address.
    let is_called_by_leader = !ctx.member.status().is_leader && ctx.member.is_current();
    !is_called_by_leader && dial(&address.endpoint()).await.is_err()
}

/// If this member leads, offers the leadership to each other voter until one takes it.
///
/// A leader without its address must step down by itself. Its heartbeats still arrive, and the followers ask for
/// another leader only if they are a majority.
async fn transfer_leadership(ctx: &Context) {
    for other in ctx.member.members() {
        let is_other_voter = !other.is_learner && other.id != ctx.member_id;
        if is_other_voter && ctx.member.status().is_leader {
            let _ = tokio::time::timeout(2 * CHECK_INTERVAL, ctx.member.move_leader(other.id)).await;
        }
    }
}
