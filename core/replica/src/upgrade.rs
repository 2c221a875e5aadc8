//! Keeps commands out of the log until all members can apply them.
//!
//! Before a member proposes a command that would raise the store's [`FeatureLevel`], it asks all other members
//! which level they support. The raised level is replicated, so later commands need only a majority.
//!
//! The check protects availability, and safety does not depend on it. If an older program joins during or
//! after the check, it cannot decode the entry, so it neither acknowledges nor skips it. The
//! [handshake](crate::peer::handshake) then excludes that program in both directions.

use std::collections::BTreeSet;
use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1::ClusterRequest;
use cfgstore_proto::cfgstore::peer::v1::join_client::JoinClient;
use cfgstore_store::FeatureLevel;
use futures_util::future::try_join_all;
use tokio::runtime::Handle;
use tonic::Status;

use crate::error::ProposeError;
use crate::peer::link::Peers;
use crate::raft::state_machine::Published;
use crate::raft::types::MemberNode;

/// The members that must confirm a level.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Asked {
    All,
    /// All that respond, and at least a majority of the voters. An older member that is down is then excluded
    /// from the cluster until it is upgraded.
    Majority,
}

/// Asks the other members for the feature level that they support.
#[derive(Clone)]
pub(crate) struct UpgradeCheck {
    pub(crate) peers: Peers,
    pub(crate) published: Published,
    /// Runtime of the Raft thread, on which all peer calls must run.
    pub(crate) runtime: Handle,
    /// Time within which a member must respond.
    pub(crate) timeout: Duration,
}

impl UpgradeCheck {
    /// Checks that the store is at `level`, or that the members support it. The caller must have passed a
    /// read barrier, so that the membership and the store's level are current.
    pub(crate) async fn allows(&self, level: FeatureLevel, asked: Asked) -> Result<(), ProposeError> {
        let position = self.published.position();
        if position.state.feature_level() >= level {
            return Ok(());
        }
        let (this, membership) = (self.clone(), position.membership);
        let checking = self.runtime.spawn(async move {
            let membership = membership.membership();
            let checks: Vec<_> = membership
                .nodes()
                .map(|(&id, node)| this.member(id, node, level))
                .collect();
            let silent: Vec<u64> = try_join_all(checks).await?.into_iter().flatten().collect();
            let has_majority = |voters: &BTreeSet<u64>| {
                2 * voters.iter().filter(|id| !silent.contains(id)).count() > voters.len()
            };
            match silent.first() {
                Some(_)
                    if asked == Asked::Majority && membership.get_joint_config().iter().all(has_majority) =>
                {
                    Ok(())
                }
                Some(&member_id) => Err(ProposeError::MemberVersionUnknown { member_id }),
                None => Ok(()),
            }
        });
        checking.await.unwrap_or(Err(ProposeError::ShuttingDown))
    }

    /// Fails if the member is too old, and returns its id if it does not respond.
    async fn member(
        &self,
        member_id: u64,
        node: &MemberNode,
        level: FeatureLevel,
    ) -> Result<Option<u64>, ProposeError> {
        if member_id == self.peers.own_id() {
            return Ok(None);
        }
        let asking = async {
            // The first attempt may find a connection to the process that ran before the upgrade.
            for _ in 0..=node.peer_urls.len() {
                match self.supported_by(member_id).await {
                    Ok(supported) => return Some(supported),
                    Err(status) => tracing::debug!(error = %status, "cannot query member {member_id:016x}"),
                }
            }
            None
        };
        match tokio::time::timeout(self.timeout, asking).await {
            Ok(Some(supported)) if supported >= level as u32 => Ok(None),
            Ok(Some(_)) => Err(ProposeError::MemberTooOld { member_id }),
            // A member that has never started can still be started with the right version.
            _ if node.incarnation == 0 => Ok(None),
            _ => Ok(Some(member_id)),
        }
    }

    async fn supported_by(&self, member_id: u64) -> Result<u32, Status> {
        let peer = self.peers.peer(member_id, None);
        let (channel, generation) = self.peers.channel(&peer, &peer.leader)?;
        let response = JoinClient::new(channel).cluster(ClusterRequest {}).await;
        let response = response.inspect_err(|status| self.peers.failed(&peer.leader, generation, status))?;
        if response.get_ref().member_id != member_id {
            return Err(Status::unavailable("another member has this peer URL"));
        }
        Ok(response.get_ref().feature_level)
    }
}
