//! Keeps commands out of the log until all members can apply them.
//!
//! Before a member proposes a command that would raise the store's [`FeatureLevel`], it asks the other members
//! which level they support. The [baseline](crate::baseline) needs a majority, and a higher level needs them all. The
//! raised level is replicated, so later commands need only a majority.
//!
//! The check protects availability, and safety does not depend on it. If an older program joins during or
//! after the check, it cannot decode the entry, so it neither acknowledges nor skips it. The
//! [handshake](crate::peer::handshake) then excludes that program in both directions.

use std::collections::BTreeSet;
use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1::ClusterRequest;
use cfgstore_proto::cfgstore::peer::v1::join_client::JoinClient;
use cfgstore_store::FeatureLevel;
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use tokio::runtime::Handle;
use tonic::Status;

use crate::error::ProposeError;
use crate::peer::link::Peers;
use crate::raft::state_machine::Published;
use crate::raft::types::MemberNode;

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
    /// Checks that all members support `level`. The caller must have passed a read barrier, so that the membership
    /// is current.
    pub(crate) async fn all_support(&self, level: FeatureLevel) -> Result<(), ProposeError> {
        let (this, membership) = (self.clone(), self.published.position().membership);
        let checking = self.runtime.spawn(async move {
            let check = async |(&id, node): (&u64, &MemberNode)| match this.member(id, node, level).await {
                // A member that has never started can still be started with the right version.
                Err(ProposeError::MemberVersionUnknown { .. }) if node.incarnation == 0 => Ok(()),
                checked => checked,
            };
            let checks: Vec<_> = membership.membership().nodes().map(check).collect();
            try_join_all(checks).await.map(drop)
        });
        checking.await.unwrap_or(Err(ProposeError::ShuttingDown))
    }

    /// Checks that a majority of the voters supports `level`, without waiting for the others. It must run on the Raft
    /// thread, after a read barrier.
    pub(crate) async fn majority_supports(&self, level: FeatureLevel) -> Result<(), ProposeError> {
        let membership = self.published.position().membership;
        let membership = membership.membership();
        let mut checks = FuturesUnordered::new();
        for (&id, node) in membership.nodes() {
            checks.push(async move { self.member(id, node, level).await.map(|()| id) });
        }

        let mut supporters = BTreeSet::new();
        let mut failure = ProposeError::NoLeader { leader_id: None };
        while let Some(checked) = checks.next().await {
            match checked {
                Ok(id) => drop(supporters.insert(id)),
                Err(error) => failure = error,
            }
            let has_majority =
                |voters: &BTreeSet<u64>| 2 * voters.intersection(&supporters).count() > voters.len();
            if membership.get_joint_config().iter().all(has_majority) {
                return Ok(());
            }
        }
        Err(failure)
    }

    /// Fails if the member is too old, or does not respond.
    async fn member(
        &self,
        member_id: u64,
        node: &MemberNode,
        level: FeatureLevel,
    ) -> Result<(), ProposeError> {
        if member_id == self.peers.own_id() {
            return Ok(());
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
            Ok(Some(supported)) if supported >= level as u32 => Ok(()),
            Ok(Some(_)) => Err(ProposeError::MemberTooOld { member_id }),
            _ => Err(ProposeError::MemberVersionUnknown { member_id }),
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
