//! Publishes this member's attributes in the membership, and detects its removal.

use std::time::Duration;

use tokio::sync::watch;

use super::forward::Changes;
use super::{Change, MemberAttributes};
use crate::MemberConfig;
use crate::cluster::MembershipError;
use crate::identity::Identity;
use crate::raft::state_machine::Published;

/// Delay before a retry.
const RETRY: Duration = Duration::from_millis(300);

/// This member's status in the membership.
#[derive(Clone, Debug, Default)]
pub(crate) struct MembershipStatus {
    /// Becomes true once the membership has this member's current attributes.
    pub(crate) published: watch::Sender<bool>,
    /// Becomes true when this member learns that it was removed.
    pub(crate) removed: watch::Sender<bool>,
}

/// Publishes this member's name, addresses and incarnation whenever the membership differs from them. Sets
/// `removed` when the membership no longer lists this member, even if the removal happened before this start.
/// Runs as a task.
pub(crate) async fn run(
    config: MemberConfig,
    identity: Identity,
    state: Published,
    changes: Changes,
    membership_status: MembershipStatus,
) {
    let own = MemberAttributes {
        id: identity.owner.member_id,
        name: config.name,
        client_urls: config.client_urls,
        incarnation: identity.incarnation,
        peer_urls: config.peer_urls,
    };
    let mut membership_changes = state.membership_changes();
    let mut seen = None;
    let mut was_member = false;
    loop {
        let position = state.position();
        let applied_index = position.index();
        let membership = position.membership;
        // This task must not keep an old state alive while it waits.
        drop(position.state);
        if seen == Some(*membership.log_id()) {
            if membership_changes.changed().await.is_err() {
                return;
            }
            continue;
        }
        match membership.membership().get_node(&own.id) {
            None if was_member
                || (membership.log_id().is_some() && identity.was_member_by(applied_index)) =>
            {
                if !membership_status.removed.send_replace(true) {
                    tracing::warn!("this member was removed from the cluster");
                }
                return;
            }
            // A member that lost its data directory must not overwrite its recorded incarnation. The other
            // members refuse it.
            Some(node) if node.incarnation != 0 && node.incarnation != own.incarnation => was_member = true,
            Some(node) if own.merged(node) != *node => {
                was_member = true;
                match changes.change(Change::Publish(own.clone())).await {
                    Ok(()) => {}
                    Err(MembershipError::ShuttingDown) => return,
                    Err(error) => {
                        tracing::debug!(%error, "cannot publish this member's attributes; retrying");
                        tokio::time::sleep(RETRY).await;
                        continue;
                    }
                }
                continue;
            }
            Some(_) => {
                was_member = true;
                membership_status.published.send_replace(true);
            }
            None => {}
        }
        seen = Some(*membership.log_id());
    }
}
