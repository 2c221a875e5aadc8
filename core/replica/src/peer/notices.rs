//! Messages to all other members that bypass the log.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::notices_client::NoticesClient;
use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio::sync::broadcast;
use tokio::task::JoinHandle;
use tonic::{Request, Response, Status};

use crate::peer::link::Peers;
use crate::raft::state_machine::Published;

pub(super) const MAX_NOTICE_BYTES: usize = 16 << 20;
/// Further notices to a slow member are dropped.
pub(super) const MAX_IN_FLIGHT: usize = 4;
const MAX_UNREAD: usize = 16;
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends and receives notices. They may be lost or reordered, so a sender must repeat what matters.
#[derive(Clone)]
pub struct Notices {
    peers: Peers,
    published: Published,
    runtime: Handle,
    received: broadcast::Sender<Bytes>,
}

impl Notices {
    /// This must run on the Raft thread.
    pub(crate) fn new(peers: Peers, published: Published) -> Notices {
        Notices {
            peers,
            published,
            runtime: Handle::current(),
            received: broadcast::Sender::new(MAX_UNREAD),
        }
    }

    /// Sends `content` to all other members in the background. The task ends with the last attempt.
    pub fn post(&self, content: Bytes) -> JoinHandle<()> {
        let (peers, membership) = (self.peers.clone(), self.published.position().membership);
        let mut others = Vec::from_iter(membership.membership().nodes().map(|(id, _)| *id));
        others.retain(|id| *id != peers.own_id());
        self.runtime.spawn(async move {
            join_all(others.into_iter().map(|id| send(&peers, id, content.clone()))).await;
        })
    }

    /// Sends `content` to one member in the background. The task returns whether it has arrived.
    pub fn post_to(&self, id: u64, content: Bytes) -> JoinHandle<bool> {
        let peers = self.peers.clone();
        self.runtime.spawn(async move { send(&peers, id, content).await })
    }

    /// Returns the notices that arrive from now on.
    pub fn subscribe(&self) -> broadcast::Receiver<Bytes> {
        self.received.subscribe()
    }
}

async fn send(peers: &Peers, id: u64, content: Bytes) -> bool {
    let peer = peers.peer(id, None);
    let Ok(_permit) = peer.notice_permits.try_acquire() else {
        return false;
    };
    let Ok((channel, generation)) = peers.channel(&peer, &peer.notices) else {
        return false;
    };
    let (mut client, request) = (
        NoticesClient::new(channel),
        peers.request(&peer, pb::Notice { content }),
    );
    let sent = tokio::time::timeout(SEND_TIMEOUT, client.post(request)).await;
    if let Ok(Err(status)) = &sent {
        peers.failed(&peer.notices, generation, status);
    }
    matches!(sent, Ok(Ok(_)))
}

#[tonic::async_trait]
impl pb::notices_server::Notices for Notices {
    async fn post(&self, request: Request<pb::Notice>) -> Result<Response<pb::PostResponse>, Status> {
        // There is no subscriber while the server starts.
        let _ = self.received.send(request.into_inner().content);
        Ok(Response::new(pb::PostResponse {}))
    }
}
