//! Notices that this member's machine has lost the address at which the others know it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_join::{Address, Folder, dial};

use crate::context::Context;
use crate::features::hosts::Hosts;

/// A leader must make way well within the TTL of a lock.
const INTERVAL: Duration = Duration::from_secs(1);
/// The check of a name asks DNS.
const NAME_INTERVAL: Duration = Duration::from_secs(10);

/// Never returns.
pub(super) async fn watch(ctx: Arc<Context>, hosts: Arc<Hosts>, address: Address) {
    loop {
        let folder = Folder::of_host(&ctx.config.data_dir);
        let own = address.clone();
        let is_lost = tokio::task::spawn_blocking(move || own.track_absence(&folder.0));
        // The address may be forwarded here by now. A follower knows that from its leader's calls.
        let has_moved = is_lost.await.unwrap_or(false)
            && (ctx.member.status().is_leader || !ctx.member.is_current())
            && dial(&address.endpoint()).await.is_err();
        if !hosts.own.has_moved.swap(has_moved, Relaxed) && has_moved {
            let host = &address.host;
            tracing::warn!("this member no longer has its address {host}; see `cfgctl cluster status`");
        }
        // Its heartbeats still arrive, and the followers ask for another leader only if they are a majority.
        for other in ctx
            .member
            .members()
            .iter()
            .filter(|it| !it.is_learner && it.id != ctx.member_id)
        {
            if has_moved && ctx.member.status().is_leader {
                let _ = tokio::time::timeout(2 * INTERVAL, ctx.member.move_leader(other.id)).await;
            }
        }
        tokio::time::sleep(if address.is_name() {
            NAME_INTERVAL
        } else {
            INTERVAL
        })
        .await;
    }
}
