//! Calls to the leader on behalf of this member's clients.

use std::future::Future;
use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::leader_client::LeaderClient;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::leadership::Leader;
use crate::peer::exchange::Exchange;
use crate::peer::link::{Link, MAX_MESSAGE_BYTES, Peer, Peers};
use crate::peer::traffic::PeerChannel;

/// Capacity of a proposal stream, enough for the batches in flight and for probes.
const STREAM_CAPACITY: usize = 8;

pub(crate) type Client = LeaderClient<PeerChannel>;

/// Calls member `to` with a timeout. A timeout does not mark the connection as failed.
pub(crate) async fn call<M, T, F>(
    peers: &Peers,
    to: u64,
    limit: Duration,
    message: M,
    call: impl FnOnce(Client, Request<M>) -> F,
) -> Result<T, Status>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let called = call_on(peers, to, |peer| &peer.leader, message, call);
    let late = |_| Err(Status::unavailable(format!("no response within {limit:?}")));
    timeout(limit, called).await.unwrap_or_else(late)
}

/// Requests the read index from member `to`.
pub(crate) async fn read_index(
    peers: &Peers,
    to: u64,
    limit: Duration,
) -> Result<pb::ReadIndexResponse, Status> {
    let send = |mut client: Client, request| async move { client.read_index(request).await };
    call(peers, to, limit, pb::ReadIndexRequest::default(), send).await
}

/// A stream of read index requests to one leader.
pub(crate) struct ReadIndexStream {
    pub(crate) leader: Leader,
    exchange: Exchange<pb::ReadIndexRequest, pb::ReadIndexResponse>,
}

impl ReadIndexStream {
    pub(crate) fn new(leader: Leader) -> Self {
        Self {
            leader,
            exchange: Exchange::new(),
        }
    }

    /// Requests the read index, without a timeout.
    pub(crate) async fn call(
        &mut self,
        peers: &Peers,
        request: pb::ReadIndexRequest,
    ) -> Result<pb::ReadIndexResponse, Status> {
        let peer = peers.peer(self.leader.id, None);
        let open = |channel, requests| async move { Client::new(channel).read_indexes(requests).await };
        self.exchange
            .call(peers, &peer, &peer.leader, request, open)
            .await
    }
}

/// Calls member `to` on the given connection, without a timeout.
async fn call_on<M, T, F>(
    peers: &Peers,
    to: u64,
    link: impl Fn(&Peer) -> &Link,
    message: M,
    call: impl FnOnce(Client, Request<M>) -> F,
) -> Result<T, Status>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let peer = peers.peer(to, None);
    let (channel, generation) = peers.channel(&peer, link(&peer))?;
    let client = LeaderClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    match call(client, peers.request(&peer, message)).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => {
            peers.failed(link(&peer), generation, &status);
            Err(status)
        }
    }
}

/// Event on a proposal stream.
#[derive(Debug)]
pub(crate) enum StreamEvent {
    /// The stream is established. Nothing can reach the leader before this event.
    Open,
    /// A proposal was refused.
    Refused(u64, pb::Refusal),
    /// The stream is closed.
    Closed,
}

/// A stream of proposals to one leader.
pub(crate) struct ProposeStream {
    pub(crate) leader: Leader,
    pub(crate) is_open: bool,
    requests: mpsc::Sender<pb::ProposeRequest>,
    events: mpsc::UnboundedReceiver<StreamEvent>,
    task: JoinHandle<()>,
}

impl ProposeStream {
    /// Opens a stream in the background.
    pub(crate) fn start(peers: &Peers, leader: Leader) -> ProposeStream {
        let (requests, receiver) = mpsc::channel(STREAM_CAPACITY);
        let (events, event_receiver) = mpsc::unbounded_channel();
        let task = tokio::spawn(run(peers.clone(), leader.id, receiver, events));
        ProposeStream {
            leader,
            is_open: false,
            requests,
            events: event_receiver,
            task,
        }
    }

    /// Waits for the next event. The last event is always [`StreamEvent::Closed`].
    pub(crate) async fn event(&mut self) -> StreamEvent {
        self.events.recv().await.unwrap_or(StreamEvent::Closed)
    }

    /// Sends a proposal. It may or may not arrive.
    pub(crate) fn send(&self, request: pb::ProposeRequest) {
        // If the stream is closed or full, the proposal is handled like any other lost proposal.
        let _ = self.requests.try_send(request);
    }
}

impl Drop for ProposeStream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(
    peers: Peers,
    leader: u64,
    requests: mpsc::Receiver<pb::ProposeRequest>,
    events: mpsc::UnboundedSender<StreamEvent>,
) {
    let open = |mut client: Client, request| async move { client.propose(request).await };
    let requests = ReceiverStream::new(requests);
    let opened = call_on(&peers, leader, |peer| &peer.proposals, requests, open).await;
    let mut responses = match opened {
        Ok(responses) => responses,
        Err(status) => return tracing::debug!(error = %status, leader, "cannot send proposals to the leader"),
    };
    if events.send(StreamEvent::Open).is_err() {
        return;
    }
    loop {
        match responses.message().await {
            Ok(Some(response)) => {
                let Some(refusal) = response.refusal else { continue };
                if events
                    .send(StreamEvent::Refused(response.sequence, refusal))
                    .is_err()
                {
                    return;
                }
            }
            Ok(None) => return,
            Err(status) => return tracing::debug!(error = %status, leader, "a stream of proposals ended"),
        }
    }
}
