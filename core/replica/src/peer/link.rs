//! Connections to other members.
//!
//! What is small and urgent has connections of its own, so it never waits behind bulk data: a link of 10 Mbit/s needs more than a
//! second for one large value. A bulk transfer may take as long as it takes: what counts is that the connection lives, which is
//! seen by its pings. The receiver lets no more than [`WINDOW_BYTES`] be on the way, so a ping is never far behind.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use tokio::sync::mpsc;
use tonic::transport::Endpoint;
use tonic::{Request, Status};

use crate::MemberConfig;
use crate::identity::Identity;
use crate::peer::handshake::{self, LoggedOnce, Refused};
use crate::peer::traffic::PeerChannel;
use crate::platform;
use crate::raft::state_machine::Published;
use crate::raft::types::MemberNode;
use crate::stats::{Counters, PeerCounters};

/// Largest message between members: the largest command that can be allowed (1 GiB), and what goes with it.
pub(crate) const MAX_MESSAGE_BYTES: usize = (1 << 30) + (64 << 20);

/// Bytes that may be on the way on one connection: a ping waits behind no more than these, and a link with a round trip of 200 ms
/// still carries 20 Mbit/s.
pub(crate) const WINDOW_BYTES: u32 = 512 << 10;

/// The other members, and the connections to them. Clones share them. Connections are made on the Raft thread only.
#[derive(Clone)]
pub(crate) struct Peers(Arc<Shared>);

struct Shared {
    identity: Identity,
    published: Published,
    counters: Arc<Counters>,
    connect_timeout: Duration,
    /// How long a connection may be silent before it is asked for a sign of life.
    ping_interval: Duration,
    /// How long the answer may take on a connection for small messages.
    ping_timeout: Duration,
    /// And on one for bulk data.
    bulk_ping_timeout: Duration,
    peers: Mutex<BTreeMap<u64, Arc<Peer>>>,
    refused: mpsc::UnboundedSender<Refused>,
    /// Refusals of this member's calls.
    logged: LoggedOnce,
    #[cfg(test)]
    reach: BTreeMap<String, String>,
}

/// One other member.
pub(crate) struct Peer {
    id: u64,
    pub(crate) counters: Arc<PeerCounters>,
    /// From the configuration of Raft, which may be ahead of the membership applied.
    urls: Mutex<Vec<String>>,
    /// Heartbeats and votes.
    pub(crate) raft: Link,
    /// Log entries.
    pub(crate) log: Link,
    /// Snapshots.
    pub(crate) snapshots: Link,
    /// What clients of this member ask of the leader.
    pub(crate) leader: Link,
    /// What clients of this member write.
    pub(crate) proposals: Link,
}

/// One connection, made anew when it fails.
pub(crate) struct Link {
    is_bulk: bool,
    state: Mutex<LinkState>,
}

#[derive(Default)]
struct LinkState {
    channel: Option<PeerChannel>,
    /// Counts connections, so that only the one that failed is given up.
    generation: u64,
}

impl Link {
    fn new(is_bulk: bool) -> Self {
        Self {
            is_bulk,
            state: Mutex::default(),
        }
    }
}

impl Peers {
    /// `refused` is told when other members will have nothing to do with this one any more.
    pub(crate) fn new(
        config: &MemberConfig,
        identity: Identity,
        published: Published,
        counters: Arc<Counters>,
        refused: mpsc::UnboundedSender<Refused>,
    ) -> Self {
        Self(Arc::new(Shared {
            identity,
            published,
            counters,
            // More than a lost packet costs, which is sent again after a second.
            connect_timeout: Duration::from_millis(config.election_timeout_max_ms),
            ping_interval: Duration::from_millis((config.election_timeout_min_ms / 2).max(1)),
            ping_timeout: Duration::from_millis(config.election_timeout_min_ms),
            bulk_ping_timeout: Duration::from_millis(5 * config.election_timeout_min_ms),
            peers: Mutex::default(),
            refused,
            logged: LoggedOnce::default(),
            #[cfg(test)]
            reach: config.reach.clone(),
        }))
    }

    /// This member's own id.
    pub(crate) fn own_id(&self) -> u64 {
        self.0.identity.owner.member_id
    }

    /// The peer with this id; `node` is what Raft knows of it, when it is Raft that asks.
    pub(crate) fn peer(&self, id: u64, node: Option<&MemberNode>) -> Arc<Peer> {
        let peer = self
            .0
            .peers
            .lock()
            .ignore_poison()
            .entry(id)
            .or_insert_with(|| {
                Arc::new(Peer {
                    id,
                    counters: self.0.counters.peer(id),
                    urls: Mutex::default(),
                    raft: Link::new(false),
                    log: Link::new(true),
                    snapshots: Link::new(true),
                    leader: Link::new(false),
                    proposals: Link::new(true),
                })
            })
            .clone();
        if let Some(node) = node {
            peer.urls.lock().ignore_poison().clone_from(&node.peer_urls);
        }
        peer
    }

    /// A request to `peer` with everything by which it knows this member.
    pub(crate) fn request<T>(&self, peer: &Peer, message: T) -> Request<T> {
        let origin = self.0.published.state().origin();
        handshake::request(&self.0.identity, origin, peer.id, message)
    }

    /// A channel on the connection, and its number for [`Peers::failed`].
    pub(crate) fn channel(&self, peer: &Peer, link: &Link) -> Result<(PeerChannel, u64), Status> {
        let mut state = link.state.lock().ignore_poison();
        if let Some(channel) = &state.channel {
            return Ok((channel.clone(), state.generation));
        }
        let urls = self.urls(peer);
        if urls.is_empty() {
            return Err(Status::unavailable(format!(
                "member {:016x} has no peer URL",
                peer.id
            )));
        }
        let url = &urls[state.generation as usize % urls.len()];
        #[cfg(test)]
        let url = self.0.reach.get(url).unwrap_or(url);
        let endpoint = Endpoint::from_shared(url.clone()).map_err(|error| {
            Status::unavailable(format!("peer URL {url} of member {:016x}: {error}", peer.id))
        })?;
        let ping_timeout = if link.is_bulk {
            self.0.bulk_ping_timeout
        } else {
            self.0.ping_timeout
        };
        // A cut that drops packets shows only in that nothing comes back.
        let endpoint = endpoint
            .connect_timeout(self.0.connect_timeout)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(self.0.ping_interval)
            .keep_alive_timeout(ping_timeout)
            .keep_alive_while_idle(true);
        let channel = PeerChannel::new(platform::channel(&endpoint), peer.counters.clone());
        state.channel = Some(channel.clone());
        Ok((channel, state.generation))
    }

    /// One connection to each member to which there is any: Raft's if possible, which nothing large goes through.
    pub(crate) fn connected(&self) -> Vec<(PeerChannel, Arc<PeerCounters>)> {
        let peers: Vec<_> = self.0.peers.lock().ignore_poison().values().cloned().collect();
        let membership = self.0.published.position().membership;
        let channel = |link: &Link| link.state.lock().ignore_poison().channel.clone();
        peers
            .iter()
            .filter(|peer| membership.membership().get_node(&peer.id).is_some())
            .filter_map(|peer| {
                let channel = channel(&peer.raft).or_else(|| channel(&peer.leader))?;
                Some((channel, peer.counters.clone()))
            })
            .collect()
    }

    /// A call failed: looks whether this member was refused, and has the next call connect anew, to the next URL.
    pub(crate) fn failed(&self, link: &Link, generation: u64, status: &Status) {
        if let Some(reason) = handshake::refusal(status)
            && self.0.logged.is_new(reason)
        {
            tracing::warn!("another member refused a call of this one: {reason}");
        }
        if let Some(refused) = handshake::refused(status, &self.0.identity) {
            // Nobody listens any more when the member has ended.
            let _ = self.0.refused.send(refused);
        }
        let mut state = link.state.lock().ignore_poison();
        if state.generation == generation && state.channel.take().is_some() {
            state.generation += 1;
        }
    }

    /// The peer's URLs: of the membership applied, or as Raft was given them.
    fn urls(&self, peer: &Peer) -> Vec<String> {
        let membership = self.0.published.position().membership;
        match membership.membership().get_node(&peer.id) {
            Some(node) if !node.peer_urls.is_empty() => node.peer_urls.clone(),
            _ => peer.urls.lock().ignore_poison().clone(),
        }
    }
}
