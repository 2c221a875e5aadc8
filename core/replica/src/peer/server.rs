//! The gRPC server for other members.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::join_server::{Join, JoinServer};
use cfgstore_proto::cfgstore::peer::v1::leader_server::LeaderServer;
use cfgstore_proto::cfgstore::peer::v1::notices_server::NoticesServer;
use cfgstore_proto::cfgstore::peer::v1::raft_server::{self, RaftServer};
use cfgstore_proto::cfgstore::peer::v1::snapshots_server::SnapshotsServer;
use cfgstore_store::FeatureLevel;
use cfgstore_tls::ServerTls;
use futures_util::{Stream, StreamExt};
use openraft::errors::RaftError;
use openraft::raft::{AppendError, VoteResponse};
use tokio::task::JoinHandle;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use crate::MemberConfig;
use crate::error::OpenError;
use crate::failover::Failover;
use crate::identity::Identity;
use crate::leadership::{Contact, Leadership};
use crate::lease::requests::LeaseService;
use crate::membership;
use crate::membership::lead::Coordinator;
use crate::peer::convert;
use crate::peer::handshake::{self, Gate};
use crate::peer::leader_service::LeaderService;
use crate::peer::link::{MAX_MESSAGE_BYTES, Peers, WINDOW_BYTES};
use crate::peer::notices::{MAX_NOTICE_BYTES, Notices};
use crate::peer::removal;
use crate::peer::routes::Routes;
use crate::peer::traffic::Counting;
use crate::platform::Listener;
use crate::proposal::append::Appender;
use crate::proposal::queue::Proposer;
use crate::raft::state_machine::Published;
use crate::raft::types::Raft;
use crate::repair::Repair;
use crate::snapshot::SnapshotDir;
use crate::snapshot::transfer::SnapshotService;
use crate::space::LogSpace;
use crate::stats::Counters;

/// After a pause, a member finds the calls that have timed out meanwhile. More than this many end their connection,
/// and with it the other calls. The library's default is 20.
const MAX_CANCELLED_CALLS: usize = 1_024;

/// The sockets of the peer server, each with its TLS settings.
pub(crate) struct Listeners(Vec<(Listener, Option<ServerTls>)>);

impl Listeners {
    /// Binds all configured peer addresses.
    pub(crate) fn bind(config: &MemberConfig) -> Result<Listeners, OpenError> {
        let error = |address| |source| OpenError::Listen { address, source };
        let bind = |address| Listener::bind(address, config.listens_ahead);
        let tcp = config.listen_peers.iter();
        let tcp = tcp.map(|address| bind(*address).map_err(error(address.to_string())));
        let unix = config.listen_peer_sockets.iter();
        let unix = unix.map(|path| Listener::bind_unix(path).map_err(error(path.display().to_string())));
        let plain = tcp.chain(unix).map(|listener| Ok((listener?, None)));
        let bind_tls = |address| match &config.peer_tls {
            Some(tls) => Ok((bind(address)?, Some(tls.clone()))),
            None => Err(std::io::Error::other("TLS needs a peer certificate")),
        };
        let tls = config.listen_peers_tls.iter();
        let tls = tls.map(|address| bind_tls(*address).map_err(error(address.to_string())));
        plain.chain(tls).collect::<Result<_, _>>().map(Listeners)
    }

    /// Returns the bound TCP addresses, with port 0 replaced by the actual port.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.0
            .iter()
            .filter_map(|(listener, _)| listener.address())
            .collect()
    }
}

/// Dependencies of the peer services.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) identity: Identity,
    pub(crate) raft: Raft,
    pub(crate) published: Published,
    pub(crate) contact: Contact,
    pub(crate) leadership: Leadership,
    pub(crate) failover: Failover,
    pub(crate) repair: Repair,
    pub(crate) proposer: Proposer,
    pub(crate) appender: Appender,
    pub(crate) lease_service: LeaseService,
    pub(crate) space: LogSpace,
    pub(crate) lead: Coordinator,
    pub(crate) peers: Peers,
    pub(crate) notices: Notices,
    pub(crate) snapshots: SnapshotDir,
    pub(crate) counters: Arc<Counters>,
    /// Keep-alive interval and timeout of incoming connections.
    pub(crate) keep_alive: Duration,
}

/// Serves other members until the returned tasks are aborted.
pub(crate) fn serve(listeners: Listeners, services: &Services) -> Result<Vec<JoinHandle<()>>, OpenError> {
    let gate = Arc::new(Gate::new(
        services.identity,
        services.published.clone(),
        services.peers.versions().clone(),
    ));
    let check = move |request: Request<()>| gate.check(request);
    let raft = RaftServer::new(RaftService(services.clone()))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let leader = LeaderServer::new(LeaderService::new(services.clone()))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let snapshots = SnapshotService::new(
        services.snapshots.clone(),
        services.raft.clone(),
        services.counters.clone(),
    );
    let snapshots = SnapshotsServer::new(snapshots);
    let notices = NoticesServer::new(services.notices.clone()).max_decoding_message_size(MAX_NOTICE_BYTES);
    let counted = &services.counters;
    let server = Server::builder()
        .http2_keepalive_interval(Some(services.keep_alive))
        .http2_keepalive_timeout(Some(services.keep_alive))
        .initial_connection_window_size(WINDOW_BYTES)
        .initial_stream_window_size(WINDOW_BYTES)
        // Each frame costs both members a system call, and the default is smaller than the entry of a busy cluster.
        .max_frame_size(WINDOW_BYTES / 4)
        .http2_max_pending_accept_reset_streams(Some(MAX_CANCELLED_CALLS));
    let routes = Routes::default()
        .with(InterceptedService::new(
            Counting::new(raft, counted.clone()),
            check.clone(),
        ))
        .with(InterceptedService::new(
            Counting::new(leader, counted.clone()),
            check.clone(),
        ))
        .with(InterceptedService::new(
            Counting::new(notices, counted.clone()),
            check.clone(),
        ))
        .with(InterceptedService::new(
            Counting::new(snapshots, counted.clone()),
            check,
        ))
        .with(JoinServer::new(JoinService(services.clone())));
    let serve = |(listener, tls): (Listener, _)| {
        listener
            .serve(server.clone(), routes.clone(), tls)
            .map_err(|error| OpenError::Raft(format!("cannot start the peer server: {error}")))
    };
    listeners.0.into_iter().map(serve).collect()
}

struct RaftService(Services);

fn ended(error: &dyn std::fmt::Display) -> Status {
    Status::unavailable(format!("Raft has stopped: {error}"))
}

type AppendStream = Pin<Box<dyn Stream<Item = Result<pb::AppendResponse, Status>> + Send>>;

/// The responses to a stream of appends, which make the leader suspect if they are dropped before their end.
///
/// When the connection breaks, the server drops the responses, and openraft then stops reading the requests. So it may
/// never see their error.
struct AppendResponses {
    responses: AppendStream,
    leadership: Leadership,
    has_ended: bool,
}

impl Stream for AppendResponses {
    type Item = Result<pb::AppendResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let response = ready!(self.responses.poll_next_unpin(context));
        self.has_ended = response.is_none();
        Poll::Ready(response)
    }
}

impl Drop for AppendResponses {
    fn drop(&mut self) {
        if !self.has_ended {
            self.leadership.suspect();
        }
    }
}

#[tonic::async_trait]
impl raft_server::Raft for RaftService {
    type AppendStream = AppendStream;

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let leadership = self.0.leadership.clone();
        // An invalid message closes the stream, which the sender detects by the missing responses.
        let requests = tokio_stream::StreamExt::map_while(request.into_inner(), move |message| {
            let request = message
                .inspect_err(|_| leadership.suspect())
                .and_then(convert::to_append);
            request
                .inspect_err(|status| tracing::debug!(error = %status, "a stream of appends ended"))
                .ok()
        });
        let contact = self.0.contact.clone();
        let responses = self.0.raft.stream_append(requests);
        let responses = responses.map(move |response| match response {
            Ok(result) => {
                if !matches!(result, Err(AppendError::HigherVote(_))) {
                    contact.note();
                }
                Ok(convert::from_append_result(result))
            }
            Err(fatal) => Err(ended(&fatal)),
        });
        Ok(Response::new(Box::pin(AppendResponses {
            responses: Box::pin(responses),
            leadership: self.0.leadership.clone(),
            has_ended: false,
        })))
    }

    async fn append_once(
        &self,
        request: Request<pb::AppendRequest>,
    ) -> Result<Response<pb::AppendResponse>, Status> {
        let request = convert::to_append(request.into_inner())?;
        let response = self.0.raft.append_entries(request).await;
        let response = response.map_err(|error| ended(&error))?;
        if !matches!(response, Err(AppendError::HigherVote(_))) {
            self.0.contact.note();
        }
        Ok(Response::new(pb::AppendResponse {
            no_space: self.0.space.is_full(),
            wants_other_leader: self.0.leadership.blocked().is_some_and(|it| it.reaches_majority),
            ..convert::from_append_result(response)
        }))
    }

    async fn vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        let request = request.into_inner();
        let mut vote = convert::to_vote_request(&request)?;
        let response = if !self.0.repair.may_vote_for(vote.last_log_id) {
            let own = self.0.raft.pre_vote(vote).await;
            own.map(|own| VoteResponse::new(own.vote, own.last_log_id, false))
        } else if request.pre && request.leader_transfer {
            self.0.failover.respond(vote).await.map_err(RaftError::Fatal)
        } else if request.pre {
            self.0.raft.pre_vote(vote).await
        } else {
            if request.leader_transfer {
                // The message does not name the leader that hands over, but each term has only one.
                let own = self.0.raft.with_raft_state(|state| *state.vote_ref()).await.ok();
                let term = vote.vote.leader_id.term;
                vote.leadership_transfer_from = own.filter(|own| own.leader_id.term + 1 == term);
            }
            self.0.raft.vote(vote).await
        };
        let response = response.map_err(|error| ended(&error))?;
        Ok(Response::new(convert::from_vote_response(&response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        let request = convert::to_transfer(request.into_inner())?;
        let response = self.0.raft.handle_transfer_leader(request).await;
        match response.map_err(|error| ended(&error))? {
            Ok(()) => Ok(Response::new(pb::TransferLeaderResponse {})),
            Err(refusal) => Err(Status::aborted(refusal.to_string())),
        }
    }

    async fn removed(
        &self,
        request: Request<pb::RemovedRequest>,
    ) -> Result<Response<pb::RemovedResponse>, Status> {
        removal::confirm(&self.0.peers, handshake::caller(&request)?, self.0.keep_alive);
        Ok(Response::new(pb::RemovedResponse {}))
    }
}

struct JoinService(Services);

#[tonic::async_trait]
impl Join for JoinService {
    async fn cluster(
        &self,
        _request: Request<pb::ClusterRequest>,
    ) -> Result<Response<pb::ClusterResponse>, Status> {
        let position = self.0.published.position();
        let membership = position.membership.membership();
        let member = |info: crate::MemberInfo| pb::Member {
            incarnation: membership.get_node(&info.id).map_or(0, |node| node.incarnation),
            id: info.id,
            name: info.name,
            peer_urls: info.peer_urls,
            client_urls: info.client_urls,
            learner: info.is_learner,
        };
        Ok(Response::new(pb::ClusterResponse {
            group_id: self.0.identity.owner.group_id,
            member_id: self.0.identity.owner.member_id,
            members: membership::members(&position.membership)
                .into_iter()
                .map(member)
                .collect(),
            applied_index: position.index(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            feature_level: FeatureLevel::SUPPORTED as u32,
        }))
    }
}
