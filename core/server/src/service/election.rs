//! etcd's Election service. An election is a lock whose holder publishes a value.

use std::sync::Arc;

use cfgstore_host::grpc::{Reply, Request};
use cfgstore_proto::etcdserverpb::ResponseHeader;
use cfgstore_proto::v3electionpb as pb;
use cfgstore_server_base::errors;
use cfgstore_server_base::errors::mismatch;
use cfgstore_store::{
    Access, Caller, Command, Compare, CompareTarget, DeleteRange, KeyRange, Outcome, Put, Txn, TxnOp,
};
use tonic::{Response, Status};

use super::observe::{self, Observed};
use crate::admission::Guard;
use crate::auth;
use crate::context::{Context, Done};
use crate::convert;
use crate::service::{lock_queue, session};

pub(super) struct Elections(pub Arc<Context>);

/// These messages come from etcd's concurrency package, and etcd returns them with the code `Unknown`.
fn not_leader() -> Status {
    Status::unknown("election: not leader")
}

fn no_leader() -> Status {
    Status::unknown("election: no leader")
}

fn missing_leader() -> Status {
    Status::unknown("\"leader\" field must be provided")
}

/// Runs `op` if the caller's leader key still exists with the same create revision. Returns whether it ran.
async fn if_leading(
    ctx: &Context,
    caller: Caller,
    leader: &pb::LeaderKey,
    op: TxnOp,
) -> Result<(bool, ResponseHeader), Status> {
    let txn = Txn {
        compare: vec![Compare::equal(
            leader.key.clone(),
            CompareTarget::Create(leader.rev),
        )],
        success: vec![op],
        failure: Vec::new(),
    };
    let done = ctx.propose(caller, Command::Txn(txn)).await;
    let Done { outcome, header } = done.map_err(errors::without_code)?;
    match outcome {
        Outcome::Txn(txn) => Ok((txn.succeeded, header)),
        other => Err(mismatch(&other)),
    }
}

async fn proclaim(
    ctx: &Context,
    caller: Caller,
    leader: &pb::LeaderKey,
    value: bytes::Bytes,
) -> Result<ResponseHeader, Status> {
    let put = TxnOp::Put(Put {
        key: leader.key.clone(),
        value,
        lease: leader.lease,
        ..Default::default()
    });
    match if_leading(ctx, caller, leader, put).await? {
        (true, header) => Ok(header),
        (false, _) => Err(not_leader()),
    }
}

/// The gRPC methods.
impl Elections {
    pub async fn campaign(&self, request: Request<pb::CampaignRequest>) -> Reply<pb::CampaignResponse> {
        let (call, caller) = (request.call(), request.caller());
        let pb::CampaignRequest { name, lease, value } = request.into_inner();
        let guard = lock_queue::guard(&self.0, call, &name, lease)
            .await
            .map_err(errors::without_code)?;
        let lease = session::lease_or_orphan(&self.0, caller.clone(), lease).await?;
        let respond = move |ctx: &Context, entry: &lock_queue::QueueEntry, turn: Option<i64>| match turn {
            Some(_) => Ok(pb::CampaignResponse {
                header: Some(entry.header),
                leader: Some(pb::LeaderKey {
                    name: entry.name.clone(),
                    key: entry.key.clone(),
                    rev: entry.create_revision,
                    lease,
                }),
            }),
            None if ctx.member.state().lease(lease).is_none() => Err(errors::lease_not_found(lease)),
            None => Err(not_leader()),
        };
        lock_queue::join(self.0.clone(), caller, guard, name, lease, Some(value), respond).await
    }

    pub async fn proclaim(&self, request: Request<pb::ProclaimRequest>) -> Reply<pb::ProclaimResponse> {
        let caller = request.caller();
        let pb::ProclaimRequest { leader, value } = request.into_inner();
        let mut leader = leader.ok_or_else(missing_leader)?;
        let key = KeyRange::Single(&leader.key);
        let check = |access: &Access<'_>| access.check_read(key).and(access.check_write(key));
        let permitted = self.0.permit(|state| auth::check(state, &caller, check)).await;
        permitted.map_err(errors::without_code)?;
        self.0.check_quota(value.len()).await?;
        leader.lease = session::lease_or_orphan(&self.0, caller.clone(), leader.lease).await?;
        let header = proclaim(&self.0, caller, &leader, value).await?;
        Ok(Response::new(pb::ProclaimResponse { header: Some(header) }))
    }

    pub async fn leader(&self, request: Request<pb::LeaderRequest>) -> Reply<pb::LeaderResponse> {
        let (start, end) = lock_queue::range_of(&request.get_ref().name);
        let check = |access: &Access<'_>| access.check_read(KeyRange::new(&start, &end));
        let state = self
            .0
            .read(&request.caller(), check)
            .await
            .map_err(errors::without_code)?;
        let leader = state
            .first_in_queue(&request.get_ref().name)
            .ok_or_else(no_leader)?;
        Ok(Response::new(pb::LeaderResponse {
            header: Some(self.0.header(state.revision())),
            kv: Some(convert::key_value(leader)),
        }))
    }

    pub async fn observe(&self, request: Request<pb::LeaderRequest>) -> Reply<Observed> {
        self.0.linearizable().await?;
        let (start, end) = lock_queue::range_of(&request.get_ref().name);
        let guard = Guard::for_reading(&self.0, request.call(), &start, &end)
            .await
            .map_err(errors::without_code)?;
        let leaders = observe::observe(self.0.clone(), request.into_inner().name)?;
        Ok(Response::new(guard.stream(leaders)))
    }

    pub async fn resign(&self, request: Request<pb::ResignRequest>) -> Reply<pb::ResignResponse> {
        let caller = request.caller();
        let leader = request.into_inner().leader.ok_or_else(missing_leader)?;
        let delete = TxnOp::DeleteRange(DeleteRange::single(leader.key.clone()));
        // Resigning without being the leader is not an error.
        let (_, header) = if_leading(&self.0, caller, &leader, delete).await?;
        Ok(Response::new(pb::ResignResponse { header: Some(header) }))
    }
}
