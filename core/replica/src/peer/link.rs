//! Connections to other members.
//!
//! Small, urgent messages have their own connections, so they never wait behind bulk data. One large value
//! needs more than a second on a 10 Mbit/s link. Bulk transfers have no deadline and continue as long as
//! keep-alive pings succeed, so a slow link only delays a member. The receiver allows at most
//! [`WINDOW_BYTES`] in flight, which bounds the delay of a ping.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_tls::ServerTls;
use tokio::sync::{Semaphore, mpsc};
use tonic::transport::Endpoint;
use tonic::{Request, Status};

use crate::MemberConfig;
use crate::identity::Identity;
use crate::peer::handshake::{self, LoggedOnce, Refused};
use crate::peer::traffic::PeerChannel;
use crate::peer::versions::Versions;
use crate::platform;
use crate::raft::commit_notice::Awaited;
use crate::raft::state_machine::Published;
use crate::raft::types::MemberNode;
use crate::stats::{Counters, PeerCounters};

/// Maximum size of a peer message: the largest configurable command (1 GiB) plus overhead.
pub(crate) const MAX_MESSAGE_BYTES: usize = (1 << 30) + (64 << 20);

/// Flow-control window of a connection. It still allows 20 Mbit/s at a round-trip time of 200 ms.
pub(crate) const WINDOW_BYTES: u32 = 512 << 10;

/// The other members, and the connections to them. Clones share them. Connections are made on the Raft thread
/// only.
#[derive(Clone)]
pub(crate) struct Peers(Arc<Shared>);

struct Shared {
    identity: Identity,
    published: Published,
    counters: Arc<Counters>,
    tls: Option<ServerTls>,
    connect_timeout: Duration,
    /// Idle time after which a connection is pinged.
    ping_interval: Duration,
    /// Ping timeout on connections for small messages.
    ping_timeout: Duration,
    /// Ping timeout on connections for bulk data.
    bulk_ping_timeout: Duration,
    peers: Mutex<BTreeMap<u64, Arc<Peer>>>,
    refused: mpsc::UnboundedSender<Refused>,
    /// Refusals of this member's calls.
    logged: LoggedOnce,
    versions: Versions,
    #[cfg(test)]
    reach: BTreeMap<String, String>,
}

/// One other member.
pub(crate) struct Peer {
    pub(crate) id: u64,
    pub(crate) awaited: Arc<Awaited>,
    /// Whether the last heartbeat or vote request failed to reach the peer.
    unreachable: AtomicBool,
    /// Whether entries or a snapshot failed to arrive while heartbeats did, and none has arrived since.
    pub(crate) loses_data: AtomicBool,
    pub(crate) counters: Arc<PeerCounters>,
    /// URLs from Raft's membership, which may be newer than the applied membership.
    urls: Mutex<Vec<String>>,
    /// Heartbeats, votes and confirmations of leadership.
    pub(crate) raft: Link,
    /// Log entries.
    pub(crate) log: Link,
    /// Snapshots.
    pub(crate) snapshots: Link,
    /// Read index, lease and membership requests to the leader.
    pub(crate) leader: Link,
    /// Proposals to the leader.
    pub(crate) proposals: Link,
    /// Notices, each of which needs a permit.
    pub(crate) notices: Link,
    pub(crate) notice_permits: Semaphore,
}

impl Peer {
    /// Records a response, and logs the end of an outage.
    pub(crate) fn mark_reachable(&self) {
        if self.unreachable.swap(false, Relaxed) {
            tracing::info!("member {:016x} is reachable again", self.id);
        }
    }

    /// Records a missing response, and logs the start of an outage.
    pub(crate) fn mark_unreachable(&self, status: &Status) {
        if !self.unreachable.swap(true, Relaxed) {
            tracing::warn!("member {:016x} is unreachable: {}", self.id, status.message());
        }
    }

    /// Records whether entries or a snapshot arrived.
    pub(crate) fn note_delivery(&self, has_arrived: bool) {
        self.loses_data
            .store(!has_arrived && !self.is_unreachable(), Relaxed);
    }

    pub(crate) fn is_unreachable(&self) -> bool {
        self.unreachable.load(Relaxed)
    }
}

/// A connection that is reopened after a failure.
pub(crate) struct Link {
    is_bulk: bool,
    state: Mutex<LinkState>,
}

#[derive(Default)]
struct LinkState {
    channel: Option<PeerChannel>,
    /// Counts reconnections, so that a late failure does not close a newer connection.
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
    /// `refused` receives permanent refusals from other members.
    pub(crate) fn new(
        config: &MemberConfig,
        identity: Identity,
        published: Published,
        counters: Arc<Counters>,
        refused: mpsc::UnboundedSender<Refused>,
    ) -> Self {
        Self(Arc::new(Shared {
            versions: Versions::default(),
            identity,
            published,
            counters,
            tls: config.peer_tls.clone(),
            // This allows for one lost SYN packet, which is retransmitted after a second.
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

    /// What this member knows of the others' versions.
    pub(crate) fn versions(&self) -> &Versions {
        &self.0.versions
    }

    /// Returns the peer with this id. Raft passes `node` to update the peer's URLs.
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
                    awaited: Arc::default(),
                    counters: self.0.counters.peer(id),
                    urls: Mutex::default(),
                    unreachable: AtomicBool::new(false),
                    loses_data: AtomicBool::new(false),
                    raft: Link::new(false),
                    log: Link::new(true),
                    snapshots: Link::new(true),
                    leader: Link::new(false),
                    proposals: Link::new(true),
                    notices: Link::new(true),
                    notice_permits: Semaphore::new(super::notices::MAX_IN_FLIGHT),
                })
            })
            .clone();
        if let Some(node) = node {
            peer.urls.lock().ignore_poison().clone_from(&node.peer_urls);
        }
        peer
    }

    /// Records that member `id` waits for the commit of the entry at `index`.
    pub(crate) fn note_awaited(&self, id: u64, index: u64) {
        if let Some(peer) = self.0.peers.lock().ignore_poison().get(&id) {
            peer.awaited.raise(index);
        }
    }

    /// Creates a request to `peer` with the handshake metadata.
    pub(crate) fn request<T>(&self, peer: &Peer, message: T) -> Request<T> {
        handshake::request(&self.0.identity, &self.0.published.state(), peer.id, message)
    }

    /// Returns the channel of a connection, and its generation for [`Peers::failed`].
    pub(crate) fn channel(&self, peer: &Peer, link: &Link) -> Result<(PeerChannel, u64), Status> {
        self.0.versions.check_callee(peer.id)?;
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
        let endpoint = self.endpoint(url).map_err(|error| {
            Status::unavailable(format!("peer URL {url} of member {:016x}: {error}", peer.id))
        })?;
        let ping_timeout = if link.is_bulk {
            self.0.bulk_ping_timeout
        } else {
            self.0.ping_timeout
        };
        // Only a ping timeout can detect a partition that silently drops packets.
        let endpoint = endpoint
            .connect_timeout(self.0.connect_timeout)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(self.0.ping_interval)
            .keep_alive_timeout(ping_timeout)
            .keep_alive_while_idle(true)
            // A late response to a call that timed out counts as an error, for the lifetime of the connection.
            .http2_max_local_error_reset_streams(None);
        let channel = PeerChannel::new(
            platform::channel(&endpoint, self.0.tls.as_ref()),
            peer.counters.clone(),
        );
        state.channel = Some(channel.clone());
        Ok((channel, state.generation))
    }

    fn endpoint(&self, url: &str) -> Result<Endpoint, tonic::transport::Error> {
        #[cfg(test)]
        let url = self.0.reach.get(url).map_or(url, String::as_str);
        Endpoint::from_shared(url.to_owned())
    }

    /// Returns whether all URLs of a member refuse a new connection.
    pub(crate) async fn refuses_connections(&self, id: u64) -> bool {
        let urls = self.urls(&self.peer(id, None));
        for url in &urls {
            let Ok(endpoint) = self.endpoint(url) else {
                return false;
            };
            if !platform::is_refused(&endpoint, self.0.tls.as_ref()).await {
                return false;
            }
        }
        !urls.is_empty()
    }

    /// Returns one channel for each connected member. It prefers the Raft connection, which carries no bulk
    /// data.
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

    /// Handles a failed call: reports a refusal, and makes the next call reconnect to the next URL.
    pub(crate) fn failed(&self, link: &Link, generation: u64, status: &Status) {
        if let Some(reason) = handshake::refusal(status)
            && self.0.logged.is_new(reason)
        {
            tracing::warn!("another member refused a call from this member: {reason}");
        }
        if let Some(refused) = handshake::refused(status, &self.0.identity) {
            // The receiver is gone if the member has stopped.
            let _ = self.0.refused.send(refused);
        }
        let mut state = link.state.lock().ignore_poison();
        if state.generation == generation && state.channel.take().is_some() {
            state.generation += 1;
        }
    }

    /// Returns the peer's URLs from the applied membership, or else from Raft.
    fn urls(&self, peer: &Peer) -> Vec<String> {
        let membership = self.0.published.position().membership;
        match membership.membership().get_node(&peer.id) {
            Some(node) if !node.peer_urls.is_empty() => node.peer_urls.clone(),
            _ => peer.urls.lock().ignore_poison().clone(),
        }
    }
}
