//! Public types for bootstrapping a cluster, listing its members and changing its membership.

use thiserror::Error;

use crate::bootstrap::discovery::Discovery;

/// How a member without data creates or joins a cluster. Ignored if the data directory already contains a
/// member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Bootstrap {
    /// Creates a single-member cluster with random ids. This is the embedded default.
    #[default]
    Alone,
    /// Starts as an initial member of a new cluster. All initial members get the same list and token, from
    /// which they compute the same ids as etcd.
    New {
        /// All initial members, including this one.
        members: Vec<InitialMember>,
        /// Distinguishes clusters that use the same URLs.
        token: String,
    },
    /// Like `New`, but the initial members find each other through discovery.
    Discovered(Discovery),
    /// Joins an existing cluster after [`Member::add_member`](crate::Member::add_member). The member obtains
    /// its ids from the other members.
    Existing {
        /// The current members, including this one.
        members: Vec<InitialMember>,
    },
}

/// A member listed in `--initial-cluster`. The flag repeats the name for each peer URL, while this type
/// collects the URLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    /// Member name.
    pub name: String,
    /// URLs for connections from other members.
    pub peer_urls: Vec<String>,
}

impl InitialMember {
    /// Adds a peer URL to the member with this name. Appends the member if it is not in the list.
    pub(crate) fn add(members: &mut Vec<InitialMember>, name: &str, peer_url: String) {
        match members.iter_mut().find(|member| member.name == name) {
            Some(member) => member.peer_urls.push(peer_url),
            None => members.push(InitialMember {
                name: name.to_owned(),
                peer_urls: vec![peer_url],
            }),
        }
    }
}

/// A member as recorded in the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberInfo {
    /// Member id. Ids are never reused.
    pub id: u64,
    /// Member name. Empty until the member has started.
    pub name: String,
    /// URLs for connections from other members.
    pub peer_urls: Vec<String>,
    /// URLs for connections from clients. Empty until the member has started.
    pub client_urls: Vec<String>,
    /// Whether the member is a learner. A member that was added as a voter is never reported as a learner,
    /// although it counts towards the quorum only after it has caught up.
    pub is_learner: bool,
    /// Whether the member has ever started.
    pub started: bool,
}

/// Error of a membership change or leader transfer.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum MembershipError {
    /// No member has this id.
    #[error("member {id:016x} is not in the cluster; `cfgctl member list` shows the members")]
    NotFound {
        /// The id.
        id: u64,
    },
    /// A member already has one of these peer URLs.
    #[error("peer URL {url} belongs to member {id:016x} already")]
    PeerUrlExists {
        /// The URL.
        url: String,
        /// Id of the member that has the URL.
        id: u64,
    },
    /// The random id for the new member is in use. Retry the request.
    #[error("member id {id:016x} is in use already; try again")]
    IdExists {
        /// The id.
        id: u64,
    },
    /// A peer URL is malformed.
    #[error("peer URL {url:?} is not of the form http://host:port or unix://path")]
    InvalidUrl {
        /// The URL.
        url: String,
    },
    /// The learner has not caught up with the leader yet.
    #[error("learner {id:016x} has not caught up with the leader yet; try again later")]
    LearnerNotReady {
        /// The learner.
        id: u64,
    },
    /// Only a learner can be promoted.
    #[error("member {id:016x} is not a learner")]
    NotLearner {
        /// The member.
        id: u64,
    },
    /// The cluster already has the maximum number of learners.
    #[error("the cluster already has the maximum of {limit} learner(s); promote or remove one first")]
    TooManyLearners {
        /// The limit.
        limit: usize,
    },
    /// The change would leave fewer started members than a majority.
    #[error(
        "the change would leave too few started members for a majority; start or remove unstarted members first"
    )]
    NotEnoughStarted,
    /// So few voters respond to the leader that the change could lose the quorum.
    #[error(
        "some voting members do not respond to the leader, so the change could lose the majority; restart \
         or remove them first"
    )]
    Unhealthy,
    /// The target cannot become the leader because it is unknown, a learner or unreachable.
    #[error("member {id:016x} cannot become the leader")]
    BadTransferee {
        /// The member.
        id: u64,
    },
    /// The cluster has no leader.
    #[error("no leader: the change cannot be made now, try again")]
    NoLeader,
    /// Only the leader can serve this request.
    #[error("not leader: send the request to the leader, which `cfgctl endpoint status` shows")]
    NotLeader,
    /// The member has stopped or is stopping.
    #[error("the member is shutting down")]
    ShuttingDown,
    /// Another change is in progress. Nothing was changed.
    #[error("another membership change is in progress; try again")]
    Busy,
    /// The change timed out but may still be applied.
    #[error("the change was not finished within {timeout_ms} ms; it may still be made")]
    Timeout {
        /// The limit.
        timeout_ms: u64,
    },
}
