//! The types openraft is instantiated with.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use cfgstore_store::{CommandError, Outcome};
use openraft::entry::RaftEntry;
use openraft::impls::leader_id_adv;
use openraft::raft::responder::Responder;
use openraft::vote::RaftLeaderId;
use openraft::{EntryPayload, RaftTypeConfig};

use crate::raft::state_machine::StateMachine;
use crate::raft::summary::Summary;
use crate::wal::format;

/// Term and member id of an elected leader, as stored in log ids.
pub(crate) type CommittedLeaderId = leader_id_adv::LeaderId<u64, u64>;

/// The leader or a candidate of a term. Members of the same term are not ordered, so a member votes only once
/// per term. A term therefore has at most one leader, as in the Raft paper and as etcd's clients expect of
/// `raft_term`.
///
/// openraft's `leader_id_std` behaves the same, but omits the leader from log ids, and the file formats
/// include it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderId {
    pub(crate) term: u64,
    pub(crate) member: u64,
}

impl PartialOrd for LeaderId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match self.term.cmp(&other.term) {
            Ordering::Equal => (self.member == other.member).then_some(Ordering::Equal),
            order => Some(order),
        }
    }
}

/// Never equal: within a term, the elected leader ranks above every candidate.
impl PartialEq<CommittedLeaderId> for LeaderId {
    fn eq(&self, _: &CommittedLeaderId) -> bool {
        false
    }
}

impl PartialOrd<CommittedLeaderId> for LeaderId {
    fn partial_cmp(&self, other: &CommittedLeaderId) -> Option<Ordering> {
        Some(self.term.cmp(&other.term).then(Ordering::Less))
    }
}

impl fmt::Display for LeaderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "T{}-N{}", self.term, self.member)
    }
}

impl RaftLeaderId for LeaderId {
    type Term = u64;
    type NodeId = u64;
    type Committed = CommittedLeaderId;

    fn new(term: u64, member: u64) -> Self {
        Self { term, member }
    }

    fn term(&self) -> u64 {
        self.term
    }

    fn node_id(&self) -> &u64 {
        &self.member
    }

    fn to_committed(&self) -> CommittedLeaderId {
        CommittedLeaderId::new(self.term, self.member)
    }
}

/// openraft, instantiated for cfgstore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = Batches;
    type R = ();
    type NodeId = u64;
    type Node = MemberNode;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, MemberNode>;
    type Payload = EntryPayload<Batches, Membership>;
    type Entry = openraft::impls::Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = openraft::impls::TokioRuntime;
    type Responder<T>
        = CallbackResponder<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;
pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type Payload = openraft::alias::PayloadOf<TypeConfig>;
pub(crate) type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, MemberNode>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

/// The attributes of a member in the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberNode {
    /// Human-readable name.
    pub(crate) name: String,
    /// URLs for connections from other members.
    pub(crate) peer_urls: Vec<String>,
    /// URLs for connections from clients.
    pub(crate) client_urls: Vec<String>,
    /// The member's incarnation (see [`crate::identity`]), or 0 until the member has published it.
    pub(crate) incarnation: u64,
    /// Whether this learner is promoted automatically once it has caught up.
    pub(crate) promote_when_ready: bool,
}

/// Identifies a batch, so that the proposing member can respond to its clients when it applies the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchOrigin {
    /// The member that proposed it.
    pub(crate) member: u64,
    /// Random number for each start of the member, which distinguishes batches from earlier runs.
    pub(crate) session: u64,
    /// Increases with each batch that the member sends.
    pub(crate) sequence: u64,
}

/// Commands that one member proposed together. They stay encoded until they are applied, and all of them are
/// known to be decodable. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Batch(pub(crate) Arc<BatchContent>);

/// See [`Batch`].
#[derive(Clone)]
pub(crate) struct BatchContent {
    pub(crate) origin: BatchOrigin,
    /// Time at which the leader received the batch.
    pub(crate) time_unix_ms: i64,
    pub(crate) summary: Summary,
    /// The encoded batch.
    pub(crate) encoded: Bytes,
}

/// The payload of a normal log entry. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Batches(pub(crate) Arc<BatchesContent>);

/// See [`Batches`].
pub(crate) struct BatchesContent {
    /// At least one batch, in the order in which they are applied.
    pub(crate) batches: Vec<Batch>,
    /// The encoded payload, as stored in the log and sent to peers.
    pub(crate) encoded: Bytes,
}

impl PartialEq for Batches {
    fn eq(&self, other: &Self) -> bool {
        self.0.encoded == other.0.encoded
    }
}

impl fmt::Debug for Batches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let commands: usize = self.0.batches.iter().map(|batch| batch.0.summary.commands).sum();
        write!(f, "{commands} commands, {} bytes", self.0.encoded.len())
    }
}

impl fmt::Display for Batches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The results of a batch's commands, in order.
#[derive(Debug, Default)]
pub(crate) struct BatchReply {
    /// The result of each command and the revision after it.
    pub(crate) outcomes: Vec<(Result<Outcome, CommandError>, i64)>,
    /// See [`Applied::applying`](crate::Applied::applying). It is set when the state has been published.
    pub(crate) applying: Option<Range<Instant>>,
}

/// Hands the result of a proposed entry to a function, without a task in between.
pub(crate) struct CallbackResponder<T>(pub(crate) Box<dyn FnOnce(T) + Send>);

impl<T: 'static> Responder<TypeConfig, T> for CallbackResponder<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

pub(crate) fn to_wal_id(log_id: &LogId) -> format::LogId {
    format::LogId {
        term: log_id.leader_id.term,
        leader: log_id.leader_id.node_id,
        index: log_id.index,
    }
}

pub(crate) fn from_wal_id(log_id: format::LogId) -> LogId {
    LogId::new(
        CommittedLeaderId {
            term: log_id.term,
            node_id: log_id.leader,
        },
        log_id.index,
    )
}

pub(crate) fn to_wal_vote(vote: &Vote) -> format::Vote {
    format::Vote {
        term: vote.leader_id.term,
        member: vote.leader_id.member,
        committed: vote.committed,
    }
}

pub(crate) fn from_wal_vote(vote: format::Vote) -> Vote {
    Vote {
        leader_id: LeaderId {
            term: vote.term,
            member: vote.member,
        },
        committed: vote.committed,
    }
}

pub(crate) fn new_entry(log_id: format::LogId, payload: Payload) -> Entry {
    Entry::new(from_wal_id(log_id), payload)
}

/// Returns the bytes of the commands that an entry holds.
pub(crate) fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(batches) => batches.0.encoded.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// Returns the batches of an entry.
pub(crate) fn batches(entry: &Entry) -> &[Batch] {
    match &entry.payload {
        EntryPayload::Normal(batches) => &batches.0.batches,
        EntryPayload::Blank | EntryPayload::Membership(_) => &[],
    }
}
