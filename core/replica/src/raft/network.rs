//! openraft's network interface.
//!
//! Heartbeats and votes have deadlines. Log entries do not, because they can take long on a slow link.
//! Keep-alive pings close a broken connection.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::raft_client::RaftClient;
use futures_util::{Stream, StreamExt, stream};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{LogIdOptionExt, OptionalSend, RaftNetworkFactory};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::peer::convert;
use crate::peer::link::{MAX_MESSAGE_BYTES, Peer, Peers};
use crate::peer::traffic::PeerChannel;
use crate::raft::commit_notice::DeferNotices;
use crate::raft::types::{self, LogId, MemberNode, TypeConfig};
use crate::repair::Repair;
use crate::snapshot::SnapshotFile;
use crate::snapshot::transfer;

/// Maximum number of append requests in flight to one member.
const IN_FLIGHT_REQUESTS: usize = 64;
/// Maximum size of the entries in flight to one member. A single request may exceed it.
const IN_FLIGHT_BYTES: usize = 16 << 20;

/// Marks the errors of calls to a member whose outage has been logged. openraft logs every failed call, many
/// times per second, so a program should drop log messages that contain this text.
pub const ALREADY_LOGGED: &str = "(outage already logged)";

type Rpc<T> = Result<T, RPCError<TypeConfig>>;
type BoxFuture<'s, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 's>>;
type BoxStream<'s, T> = std::pin::Pin<Box<dyn Stream<Item = T> + Send + 's>>;

/// Creates peer clients for openraft.
pub(crate) struct Network {
    pub(crate) peers: Peers,
    pub(crate) repair: Repair,
    pub(crate) snapshots: transfer::Sender,
    /// First retained log index. A member that needs earlier entries must receive a snapshot.
    pub(crate) kept_from: watch::Receiver<u64>,
    /// How long to wait before a member that cannot be reached is tried again.
    pub(crate) backoff: Duration,
}

impl Network {
    fn client(&self, target: u64, node: &MemberNode, heartbeats: bool) -> PeerNetwork {
        PeerNetwork {
            peer: self.peers.peer(target, Some(node)),
            peers: self.peers.clone(),
            repair: self.repair.clone(),
            snapshots: self.snapshots.clone(),
            kept_from: self.kept_from.clone(),
            backoff: self.backoff,
            heartbeats,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, node: &MemberNode) -> PeerNetwork {
        self.client(target, node, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &MemberNode) -> PeerNetwork {
        self.client(target, node, true)
    }
}

/// Calls to one member.
pub(crate) struct PeerNetwork {
    peer: Arc<Peer>,
    peers: Peers,
    repair: Repair,
    snapshots: transfer::Sender,
    kept_from: watch::Receiver<u64>,
    backoff: Duration,
    /// openraft sends each heartbeat as a stream of one; a plain call is cheaper.
    heartbeats: bool,
}

fn client(channel: PeerChannel) -> RaftClient<PeerChannel> {
    RaftClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// Converts an error. Raft must distinguish unreachable members from slow ones, because it backs off from
/// unreachable members.
fn rpc_error(status: &Status) -> RPCError<TypeConfig> {
    match status.code() {
        tonic::Code::Unavailable | tonic::Code::FailedPrecondition | tonic::Code::Unimplemented => {
            Unreachable::from_string(status.message()).into()
        }
        _ => NetworkError::from_string(format!("{:?}: {}", status.code(), status.message())).into(),
    }
}

impl PeerNetwork {
    /// Adds [`ALREADY_LOGGED`] to an error that only repeats that the peer is unreachable.
    fn mark_repeated(&self, status: Status) -> Status {
        if status.code() == tonic::Code::Unavailable && self.peer.is_unreachable() {
            return Status::unavailable(format!("{} {ALREADY_LOGGED}", status.message()));
        }
        status
    }

    /// Makes a call on the connection for heartbeats and votes. A timeout does not mark the connection as
    /// failed.
    async fn call<M, T, F>(
        &self,
        limit: Duration,
        message: M,
        call: impl FnOnce(RaftClient<PeerChannel>, tonic::Request<M>) -> F,
    ) -> Rpc<T>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let PeerNetwork { peers, peer, .. } = self;
        let link = &peer.raft;
        let (channel, generation) = peers.channel(peer, link).map_err(|status| rpc_error(&status))?;
        let status = match timeout(limit, call(client(channel), peers.request(peer, message))).await {
            Ok(Ok(response)) => {
                peer.counters.succeeded();
                peer.mark_reachable();
                return Ok(response.into_inner());
            }
            Ok(Err(status)) => {
                peers.failed(link, generation, &status);
                status
            }
            Err(_) => Status::unavailable(format!("no response within {limit:?}")),
        };
        peer.counters.failed();
        if status.code() == tonic::Code::Unavailable {
            peer.mark_unreachable(&status);
        }
        Err(rpc_error(&self.mark_repeated(status)))
    }

    async fn append_once(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        limit: Duration,
    ) -> Rpc<AppendResult<TypeConfig>> {
        let (previous, last) = range(&request);
        let message = convert::from_append(&request);
        let append =
            |mut client: RaftClient<PeerChannel>, message| async move { client.append_once(message).await };
        let response = self.call(limit, message, append).await?;
        self.peer.counters.no_space.store(response.no_space, Relaxed);
        self.peer
            .counters
            .wants_other_leader
            .store(response.wants_other_leader, Relaxed);
        convert::to_append_result(response, previous, last).map_err(|status| rpc_error(&status))
    }

    async fn request_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
        pre: bool,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        if !self.repair.may_vote_for(request.last_log_id) {
            return Ok(VoteResponse::new(types::Vote::new(0, self.peer.id), None, false));
        }
        let message = convert::from_vote_request(&request, pre);
        let send = |mut client: RaftClient<PeerChannel>, message| async move { client.vote(message).await };
        let response = self.call(option.hard_ttl(), message, send).await?;
        convert::to_vote_response(&response).map_err(|status| rpc_error(&status))
    }

    /// Opens a stream. Its first request does not wait for the response headers, which saves a round trip.
    async fn open_append(&self, first: pb::AppendRequest) -> Result<Call, Status> {
        let PeerNetwork { peers, peer, .. } = self;
        let (channel, generation) = peers.channel(peer, &peer.log)?;
        let (requests, receiver) = mpsc::channel(IN_FLIGHT_REQUESTS);
        let mut client = client(channel);
        let messages = stream::iter([first]).chain(ReceiverStream::new(receiver));
        let call = client.append(peers.request(peer, messages));
        match call.await {
            Ok(response) => Ok(Call {
                requests,
                responses: response.into_inner(),
                generation,
            }),
            Err(status) => {
                peers.failed(&peer.log, generation, &status);
                Err(self.mark_repeated(status))
            }
        }
    }
}

/// Returns the log id before the request's entries and the id of its last entry.
fn range(request: &AppendEntriesRequest<TypeConfig>) -> (Option<LogId>, Option<LogId>) {
    let last = request.entries.last().map(|entry| entry.log_id);
    (request.prev_log_id, last.or(request.prev_log_id))
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<AppendResult<TypeConfig>> {
        self.append_once(request, option.hard_ttl()).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let this = &*self;
        let responses: BoxStream<'s, _> = if self.heartbeats {
            // Time out just before openraft does.
            let limit = option.hard_ttl() * 9 / 10;
            let one = move |mut input: S| async move {
                let request = input.next().await?;
                let response = this.append_once(request, limit).await;
                Some((response, input))
            };
            Box::pin(stream::unfold(input, one))
        } else {
            let pipeline = Pipeline {
                network: this,
                input: Some(DeferNotices::new(input, this.peer.id, this.peer.awaited.clone())),
                kept_from: this.kept_from.clone(),
                held_back: None,
                call: None,
                in_flight: VecDeque::new(),
                in_flight_bytes: 0,
            };
            Box::pin(stream::unfold(Some(pipeline), Pipeline::next))
        };
        Box::pin(async move { Ok(responses) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        self.request_vote(request, option, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        self.request_vote(request, option, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let Some(last) = snapshot.meta.last_log_id else {
            return Err(Unreachable::from_string("there is no snapshot to send").into());
        };
        let sending = self.snapshots.send(&self.peer, &vote, &last, &snapshot.snapshot);
        let sent = tokio::select! {
            sent = sending => sent,
            closed = cancel => return Err(closed.into()),
        };
        self.peer.note_delivery(sent.is_ok());
        // `Unreachable` makes openraft retry after a backoff.
        sent.map(SnapshotResponse::new)
            .map_err(|status| Unreachable::from_string(self.mark_repeated(status).message()).into())
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        let message = convert::from_transfer(&request);
        let transfer = |mut client: RaftClient<PeerChannel>, message| async move {
            client.transfer_leader(message).await
        };
        self.call(option.hard_ttl(), message, transfer).await?;
        Ok(Ok(()))
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(self.backoff)))
    }
}

/// An append request that waits for its response.
struct PendingAppend {
    previous: Option<LogId>,
    last: Option<LogId>,
    bytes: usize,
}

/// An open append stream.
struct Call {
    requests: mpsc::Sender<pb::AppendRequest>,
    responses: Streaming<pb::AppendResponse>,
    generation: u64,
}

/// Keeps several append requests in flight. Responses arrive in request order.
struct Pipeline<'s, S> {
    network: &'s PeerNetwork,
    /// `None` once openraft has no more to send.
    input: Option<S>,
    kept_from: watch::Receiver<u64>,
    /// A request that waits for the in-flight limits.
    held_back: Option<AppendEntriesRequest<TypeConfig>>,
    call: Option<Call>,
    in_flight: VecDeque<PendingAppend>,
    in_flight_bytes: usize,
}

enum Event {
    /// The entries that the peer needs are about to be purged.
    TooFarBehind,
    Request(Option<AppendEntriesRequest<TypeConfig>>),
    Response(Result<Option<pb::AppendResponse>, Status>),
}

/// Why an append stream closes early.
enum End {
    TooFarBehind,
    Failed(Status),
}

impl From<Status> for End {
    fn from(status: Status) -> End {
        End::Failed(status)
    }
}

impl<'s, S> Pipeline<'s, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
{
    /// Returns the next response. An error closes the stream.
    async fn next(state: Option<Self>) -> Option<(Rpc<AppendResult<TypeConfig>>, Option<Self>)> {
        let mut this = state?;
        match this.next_response().await {
            // openraft does not purge entries that a stream is sending. Closing the stream lets it purge them
            // and send a snapshot.
            Err(End::TooFarBehind) => {
                let error = Unreachable::from_string(
                    "the member needs entries that are being purged and will receive a snapshot",
                );
                Some((Err(error.into()), None))
            }
            Ok(None) => None,
            Ok(Some(Ok(acknowledged))) => Some((Ok(Ok(acknowledged)), Some(this))),
            // After a refusal, the remaining responses are irrelevant.
            Ok(Some(Err(refusal))) => Some((Ok(Err(refusal)), None)),
            Err(End::Failed(status)) => {
                this.network.peer.counters.failed();
                this.network.peer.note_delivery(false);
                let generation = this.call.as_ref().map(|call| call.generation);
                if let Some(generation) = generation {
                    this.network
                        .peers
                        .failed(&this.network.peer.log, generation, &status);
                }
                Some((Err(rpc_error(&status)), None))
            }
        }
    }

    async fn next_response(&mut self) -> Result<Option<AppendResult<TypeConfig>>, End> {
        loop {
            if let Some(request) = self.held_back.take() {
                let bytes = payload_bytes(&request);
                if self.has_capacity(bytes) {
                    self.send(request, bytes).await?;
                } else {
                    self.held_back = Some(request);
                }
            }
            if self.input.is_none() && self.held_back.is_none() && self.in_flight.is_empty() {
                return Ok(None);
            }
            match self.event().await {
                Event::TooFarBehind => return Err(End::TooFarBehind),
                Event::Request(request) => {
                    if request.is_none() {
                        self.input = None;
                    }
                    self.held_back = request;
                }
                Event::Response(response) => {
                    let response = response?
                        .ok_or_else(|| Status::unavailable("the peer ended the stream of appends"))?;
                    let Some(oldest) = self.in_flight.pop_front() else {
                        return Err(Status::internal("the peer sent a response without a request").into());
                    };
                    self.in_flight_bytes -= oldest.bytes;
                    self.network.peer.counters.succeeded();
                    let result = convert::to_append_result(response, oldest.previous, oldest.last)?;
                    if oldest.last != oldest.previous {
                        self.network.peer.note_delivery(true);
                    }
                    return Ok(Some(result));
                }
            }
        }
    }

    fn has_capacity(&self, bytes: usize) -> bool {
        self.in_flight.is_empty()
            || (self.in_flight.len() < IN_FLIGHT_REQUESTS && self.in_flight_bytes + bytes <= IN_FLIGHT_BYTES)
    }

    async fn event(&mut self) -> Event {
        let wants_request = self.held_back.is_none();
        let input = self.input.as_mut().filter(|_| wants_request);
        let request = async {
            match input {
                Some(input) => input.next().await,
                None => std::future::pending().await,
            }
        };
        let responses = self.call.as_mut().map(|call| &mut call.responses);
        let response = async {
            match responses {
                Some(responses) => responses.message().await,
                None => std::future::pending().await,
            }
        };
        // The first entry that the member may still need.
        let needed = self.in_flight.front().map(|oldest| oldest.previous.next_index());
        let kept_from = &mut self.kept_from;
        let too_far_behind = async {
            let is_gone = |kept_from: &u64| needed.is_some_and(|needed| needed < *kept_from);
            if kept_from.wait_for(is_gone).await.is_err() {
                // This member is stopping, so no further purge will happen.
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            response = response => Event::Response(response),
            () = too_far_behind => Event::TooFarBehind,
            request = request => Event::Request(request),
        }
    }

    async fn send(&mut self, request: AppendEntriesRequest<TypeConfig>, bytes: usize) -> Result<(), Status> {
        let (previous, last) = range(&request);
        let message = convert::from_append(&request);
        if let Some(call) = &self.call {
            // This does not block, because the channel's capacity equals the in-flight limit.
            let sent = call.requests.send(message).await;
            sent.map_err(|_| Status::unavailable("the peer ended the stream of appends"))?;
        } else {
            self.call = Some(self.network.open_append(message).await?);
        }
        self.in_flight.push_back(PendingAppend {
            previous,
            last,
            bytes,
        });
        self.in_flight_bytes += bytes;
        Ok(())
    }
}

fn payload_bytes(request: &AppendEntriesRequest<TypeConfig>) -> usize {
    request.entries.iter().map(types::payload_bytes).sum()
}
