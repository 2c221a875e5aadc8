//! Membership changes. The leader executes them one at a time, and other members forward them to the leader.
//!
//! A change of voters takes two entries: a joint membership, then the final one. A new voter starts as a
//! learner with `promote_when_ready` set, and is promoted when it has caught up ([`lead`]). Adding a member
//! therefore never stops the cluster, however long the member takes to start.

pub(crate) mod forward;
pub(crate) mod lead;
mod plan;
pub(crate) mod publish;
pub(crate) mod wire;

use crate::cluster::MemberInfo;
use crate::raft::types::{MemberNode, StoredMembership};

/// A change of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Adds a member with a random id that the requesting member chose.
    Add {
        id: u64,
        peer_urls: Vec<String>,
        learner: bool,
    },
    Remove {
        id: u64,
    },
    Update {
        id: u64,
        peer_urls: Vec<String>,
    },
    Promote {
        id: u64,
    },
    /// Records the attributes of a member that has started.
    Publish(MemberAttributes),
    /// Transfers leadership. If `to` is `None`, the leader chooses the target.
    MoveLeader {
        to: Option<u64>,
    },
}

/// The attributes that a member publishes about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberAttributes {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) client_urls: Vec<String>,
    pub(crate) incarnation: u64,
    /// Used only if the membership has no peer URLs yet, as when a single member grows into a cluster.
    pub(crate) peer_urls: Vec<String>,
}

impl MemberAttributes {
    /// Returns `node` updated with these attributes.
    fn merged(&self, node: &MemberNode) -> MemberNode {
        let peer_urls = if node.peer_urls.is_empty() {
            &self.peer_urls
        } else {
            &node.peer_urls
        };
        MemberNode {
            name: self.name.clone(),
            peer_urls: peer_urls.clone(),
            client_urls: self.client_urls.clone(),
            incarnation: self.incarnation,
            promote_when_ready: node.promote_when_ready,
        }
    }
}

/// Lists the members, ordered by id.
pub(crate) fn members(membership: &StoredMembership) -> Vec<MemberInfo> {
    let membership = membership.membership();
    let voters: std::collections::BTreeSet<u64> = membership.voter_ids().collect();
    let info = |(id, node): (&u64, &MemberNode)| MemberInfo {
        id: *id,
        name: node.name.clone(),
        peer_urls: node.peer_urls.clone(),
        client_urls: node.client_urls.clone(),
        is_learner: !voters.contains(id) && !node.promote_when_ready,
        started: node.incarnation != 0,
    };
    membership.nodes().map(info).collect()
}
