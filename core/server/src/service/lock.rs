//! etcd's Lock service, and `cfgstore.v1.Locks`, which needs fewer calls for the same locks.

use std::pin::pin;
use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_host::grpc::{Call, Reply, Request, Streaming};
use cfgstore_proto::cfgstore::v1::take_response::State;
use cfgstore_proto::cfgstore::v1::{LockHolders, TakeRequest, TakeResponse};
use cfgstore_proto::v3lockpb as pb;
use cfgstore_server_base::{errors, trace};
use cfgstore_store::{Command, DeleteRange, LeaseGrant};
use futures_util::{FutureExt, StreamExt, stream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Response, Status};

use crate::admission::Guard;
use crate::context::{Context, Done};
use crate::service::{lock_holders, lock_queue, session};

pub(super) struct Locks(pub Arc<Context>);

/// The gRPC methods.
impl Locks {
    pub async fn lock(&self, request: Request<pb::LockRequest>) -> Reply<pb::LockResponse> {
        let (call, caller) = (request.call(), request.caller());
        let pb::LockRequest { name, lease } = request.into_inner();
        let guard = lock_queue::guard(&self.0, call, &name, lease)
            .await
            .map_err(errors::without_code)?;
        let lease = session::lease_or_orphan(&self.0, caller.clone(), lease)
            .await
            .map_err(errors::without_code)?;
        lock_queue::join(
            self.0.clone(),
            caller,
            guard,
            name,
            lease,
            None,
            |ctx, entry, turn| {
                Ok(pb::LockResponse {
                    header: Some(ctx.header(turn.ok_or_else(errors::session_expired)?)),
                    key: entry.key.clone(),
                })
            },
        )
        .await
    }

    pub async fn unlock(&self, request: Request<pb::UnlockRequest>) -> Reply<pb::UnlockResponse> {
        let caller = request.caller();
        let delete = DeleteRange::single(request.into_inner().key);
        let deleted = self.0.propose(caller, Command::DeleteRange(delete)).await;
        let Done { header, .. } = deleted.map_err(errors::without_code)?;
        Ok(Response::new(pb::UnlockResponse { header: Some(header) }))
    }

    pub async fn take(&self, request: Request<TakeRequest>) -> Reply<Streaming<TakeResponse>> {
        let call = request.call();
        let request = request.into_inner();
        let guard = lock_queue::guard(&self.0, call.clone(), &request.name, request.lease).await?;
        if request.name.is_empty() {
            return Err(errors::empty_key());
        }
        if request.lease == 0 {
            return Err(cause!("cfgstore: the lease of a lock needs an id")
                .hint("choose a random one")
                .into_status(Code::InvalidArgument));
        }
        // The task outlives a client that disconnects, to withdraw its entry. It sends at most two responses.
        let (sender, mut responses) = mpsc::channel(2);
        tokio::spawn(trace::inherit(take(self.0.clone(), call, guard, request, sender)));
        let first = responses.recv().await.ok_or_else(errors::stopped)??;
        let responses = stream::iter([Ok(first)]).chain(ReceiverStream::new(responses));
        Ok(Response::new(Box::pin(responses)))
    }
}

async fn take(
    ctx: Arc<Context>,
    call: Arc<Call>,
    guard: Guard,
    request: TakeRequest,
    responses: mpsc::Sender<Result<TakeResponse, Status>>,
) {
    let caller = call.caller.clone();
    let ttl_secs = request.ttl_secs.max(ctx.config.min_lease_ttl_secs());
    let grant = LeaseGrant {
        id: request.lease,
        ttl_secs,
    };
    let entry =
        match lock_queue::take(&ctx, &caller, &request.name, grant, &request.holder, request.wait).await {
            Ok(Some(entry)) => entry,
            Ok(None) => {
                let values = lock_holders::describe_holders(&ctx.member.state(), &caller, &request.name);
                let refused = TakeResponse {
                    header: Some(ctx.current_header()),
                    state: State::Refused.into(),
                    holders: Some(LockHolders { values }),
                    ..Default::default()
                };
                return drop(responses.try_send(Ok(refused)));
            }
            Err(status) => return drop(responses.try_send(Err(status))),
        };
    let response = |state: State, revision| TakeResponse {
        header: Some(ctx.header(revision)),
        state: state.into(),
        key: entry.key.clone(),
        token: entry.create_revision,
        ttl_secs,
        holders: None,
    };
    let turn = {
        let mut turn = pin!(guard.run(lock_queue::wait_for_turn(&ctx, &entry)));
        match (&mut turn).now_or_never() {
            Some(turn) => turn,
            None => {
                let _ = responses.try_send(Ok(response(State::Queued, entry.header.revision)));
                tokio::select! {
                    turn = turn => turn.inspect_err(|status| call.audit(&ctx.audit, Some(status))),
                    () = responses.closed() => Err(Status::cancelled("")),
                }
            }
        }
    };
    let last = turn.and_then(|turn| Ok(response(State::Acquired, turn?)));
    let is_acquired = last.is_ok();
    let is_unclaimed = responses.try_send(last).is_err() || !is_acquired;
    // The caller of a member that stops continues at another one, or revokes its lease.
    if is_unclaimed && ctx.stop.stopped().now_or_never().is_none() {
        lock_queue::withdraw_later(ctx, caller, entry);
    }
}
