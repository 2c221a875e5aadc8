//! The leader's service for requests that other members forward on behalf of their clients.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use cfgstore_common::IgnorePoison;
use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::leader_server;
use cfgstore_proto::cfgstore::peer::v1::refusal::Reason;
use futures_util::{Stream, StreamExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::barrier::claim::Claim;
use crate::error::ReadError;
use crate::leadership::Leader;
use crate::lease::requests::LeaseOperation;
use crate::membership::wire;
use crate::peer::convert;
use crate::peer::handshake::caller;
use crate::peer::server::Services;
use crate::proposal::append::Appended;
use crate::raft::codec;

/// Maximum number of leases in one call.
const MAX_LEASES: usize = 1 << 20;

pub(crate) struct LeaderService {
    services: Arc<Services>,
    streams: Streams,
}

/// The number of each member's newest proposal stream. Messages on older streams are dropped, so a proposal
/// from an old stream is never appended after a proposal from a new one.
#[derive(Clone, Default)]
struct Streams(Arc<Mutex<BTreeMap<u64, u64>>>);

impl Streams {
    fn begin(&self, member: u64) -> u64 {
        let mut streams = self.0.lock().ignore_poison();
        let newest = streams.entry(member).or_default();
        *newest += 1;
        *newest
    }

    fn is_newest(&self, member: u64, stream: u64) -> bool {
        let streams = self.0.lock().ignore_poison();
        streams.get(&member) == Some(&stream)
    }
}

impl LeaderService {
    pub(crate) fn new(services: Services) -> Self {
        Self {
            services: Arc::new(services),
            streams: Streams::default(),
        }
    }
}

fn unavailable(error: &ReadError) -> Status {
    Status::unavailable(error.to_string())
}

type Refusals = mpsc::UnboundedSender<Result<pb::ProposeResponse, Status>>;

/// Refuses a proposal. The sender's in-flight limit bounds the channel.
fn refuse(refusals: &Refusals, sequence: u64, reason: Reason, leader: u64) {
    let refusal = pb::Refusal {
        reason: reason.into(),
        leader,
    };
    // The sender may be gone.
    let _ = refusals.send(Ok(pb::ProposeResponse {
        sequence,
        refusal: Some(refusal),
    }));
}

impl Services {
    async fn read_index(
        &self,
        from: u64,
        request: pb::ReadIndexRequest,
    ) -> Result<pb::ReadIndexResponse, Status> {
        let confirmed = async {
            match Claim::make(&self.raft).await? {
                Some(claim) if claim.holds_with(from, request.term) => Ok(claim.committed),
                Some(_) | None => {
                    let round = self.lease_service.barrier.read_index()?;
                    round.await.map_err(|_| ReadError::ShuttingDown)?
                }
            }
        };
        match confirmed.await {
            Ok(log_id) => {
                self.peers.note_awaited(from, log_id.index);
                Ok(pb::ReadIndexResponse {
                    index: Some(convert::from_log_id(&log_id)),
                    leader: self.identity.owner.member_id,
                })
            }
            Err(ReadError::NoLeader { leader_id }) => Ok(pb::ReadIndexResponse {
                index: None,
                leader: leader_id.unwrap_or(0),
            }),
            Err(error) => Err(unavailable(&error)),
        }
    }

    /// Validates a member's proposal and offers it to the appender.
    fn propose(&self, from: u64, request: pb::ProposeRequest, refusals: &Refusals) {
        let sequence = request.sequence;
        if self.proposer.is_closed() {
            refuse(refusals, sequence, Reason::ShuttingDown, 0);
            return;
        }
        let batch = match codec::decode_proposal(request.batch, self.proposer.clock.unix_ms()) {
            Ok(batch) if batch.0.origin.member == from => batch,
            Ok(_) => {
                refuse(refusals, sequence, Reason::Unreadable, 0);
                return;
            }
            Err(error) => {
                tracing::error!(%error, member = from, "a member's proposal cannot be read");
                refuse(refusals, sequence, Reason::Unreadable, 0);
                return;
            }
        };
        if batch.0.summary.commands > 0 && self.space.is_short(batch.0.summary.grows) {
            refuse(refusals, sequence, Reason::NoSpace, 0);
            return;
        }
        let leader = Leader {
            term: request.term,
            id: self.identity.owner.member_id,
        };
        let (refusals, leadership) = (refusals.clone(), self.leadership.clone());
        self.appender.offer(leader, batch, move |appended| {
            if appended == Appended::Refused {
                let leader = leadership.newest().map_or(0, |leader| leader.id);
                refuse(&refusals, sequence, Reason::NotLeader, leader);
            }
        });
    }
}

#[tonic::async_trait]
impl leader_server::Leader for LeaderService {
    type ProposeStream = Pin<Box<dyn Stream<Item = Result<pb::ProposeResponse, Status>> + Send>>;

    async fn propose(
        &self,
        request: Request<Streaming<pb::ProposeRequest>>,
    ) -> Result<Response<Self::ProposeStream>, Status> {
        let from = caller(&request)?;
        let mut requests = request.into_inner();
        let (services, streams) = (self.services.clone(), self.streams.clone());
        let (refusals, responses) = mpsc::unbounded_channel();
        let stream = streams.begin(from);
        tokio::spawn(async move {
            // An error closes the stream. The sender determines the outcome of its proposals from the log.
            while let Ok(Some(request)) = requests.message().await {
                // There must be no await between this check and the offer.
                if !streams.is_newest(from, stream) {
                    return;
                }
                services.propose(from, request, &refusals);
            }
        });
        Ok(Response::new(Box::pin(UnboundedReceiverStream::new(responses))))
    }

    async fn read_index(
        &self,
        request: Request<pb::ReadIndexRequest>,
    ) -> Result<Response<pb::ReadIndexResponse>, Status> {
        let response = self.services.read_index(caller(&request)?, request.into_inner());
        response.await.map(Response::new)
    }

    type ReadIndexesStream = Pin<Box<dyn Stream<Item = Result<pb::ReadIndexResponse, Status>> + Send>>;

    async fn read_indexes(
        &self,
        request: Request<Streaming<pb::ReadIndexRequest>>,
    ) -> Result<Response<Self::ReadIndexesStream>, Status> {
        let (from, services) = (caller(&request)?, self.services.clone());
        let responses = request.into_inner().then(move |request| {
            let services = services.clone();
            async move { services.read_index(from, request?).await }
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn renew_leases(
        &self,
        request: Request<pb::RenewLeasesRequest>,
    ) -> Result<Response<pb::RenewLeasesResponse>, Status> {
        let ttl_secs = self
            .leases(LeaseOperation::Renew, &request.into_inner().ids)
            .await?;
        Ok(Response::new(pb::RenewLeasesResponse { ttl_secs }))
    }

    async fn lease_times(
        &self,
        request: Request<pb::LeaseTimesRequest>,
    ) -> Result<Response<pb::LeaseTimesResponse>, Status> {
        let remaining_secs = self
            .leases(LeaseOperation::Times, &request.into_inner().ids)
            .await?;
        Ok(Response::new(pb::LeaseTimesResponse { remaining_secs }))
    }

    async fn change_membership(
        &self,
        request: Request<pb::ChangeMembershipRequest>,
    ) -> Result<Response<pb::ChangeMembershipResponse>, Status> {
        let change = wire::to_change(request.into_inner()).ok_or_else(|| {
            Status::unimplemented("this membership change requires a newer version of cfgstore on the leader")
        })?;
        let made = self.services.lead.execute(&change).await;
        Ok(Response::new(wire::from_result(&made)))
    }
}

impl LeaderService {
    async fn leases(&self, operation: LeaseOperation, ids: &[i64]) -> Result<Vec<i64>, Status> {
        if ids.len() > MAX_LEASES {
            return Err(Status::invalid_argument(format!(
                "more than {MAX_LEASES} leases in one call"
            )));
        }
        let response = self.services.lease_service.respond(operation, ids).await;
        response.map_err(|error| unavailable(&error))
    }
}
