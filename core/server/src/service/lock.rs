//! etcd's Lock service.

use std::sync::Arc;

use cfgstore_proto::v3lockpb as pb;
use cfgstore_store::{Caller, Command, DeleteRange};
use tokio::sync::oneshot;
use tonic::{Response, Status};

use crate::auth::{Call, Guard};
use crate::context::{Context, Done};
use crate::errors;
use crate::grpc::Request;
use crate::net::caller;
use crate::service::lock_queue;
use crate::service::session;
use crate::trace;

pub(super) struct Locks(pub Arc<Context>);

/// The gRPC methods.
impl Locks {
    pub async fn lock(
        &self,
        request: Request<pb::LockRequest>,
    ) -> Result<Response<pb::LockResponse>, Status> {
        let (call, caller) = (Call::of(&request), caller::of(&request));
        let pb::LockRequest { name, lease } = request.into_inner();
        let guard = lock_queue::guard(&self.0, call, &name, lease)
            .await
            .map_err(errors::without_code)?;
        let lease = session::lease_or_orphan(&self.0, caller.clone(), lease)
            .await
            .map_err(errors::without_code)?;
        // Use a separate task: this future is dropped when the client disconnects, but the queue entry must
        // still be withdrawn.
        let (reply, waiting) = oneshot::channel();
        tokio::spawn(trace::inherit(lock(
            self.0.clone(),
            caller,
            guard,
            name,
            lease,
            reply,
        )));
        waiting
            .await
            .unwrap_or_else(|_| Err(errors::stopped()))
            .map(Response::new)
            .map_err(errors::without_code)
    }

    pub async fn unlock(
        &self,
        request: Request<pb::UnlockRequest>,
    ) -> Result<Response<pb::UnlockResponse>, Status> {
        let caller = caller::of(&request);
        let delete = DeleteRange {
            key: request.into_inner().key,
            ..Default::default()
        };
        let deleted = self.0.propose(caller, Command::DeleteRange(delete)).await;
        let Done { header, .. } = deleted.map_err(errors::without_code)?;
        Ok(Response::new(pb::UnlockResponse { header: Some(header) }))
    }
}

async fn lock(
    ctx: Arc<Context>,
    caller: Caller,
    guard: Guard,
    name: bytes::Bytes,
    lease: i64,
    mut reply: oneshot::Sender<Result<pb::LockResponse, Status>>,
) {
    let entry = match lock_queue::enqueue(&ctx, caller.clone(), &name, lease, None).await {
        Ok(entry) => entry,
        Err(status) => return drop(reply.send(Err(status))),
    };
    let turn = tokio::select! {
        turn = guard.run(lock_queue::wait_for_turn(&ctx, &entry)) => turn,
        () = reply.closed() => return lock_queue::withdraw_later(ctx, caller, entry),
    };
    let turn = match turn {
        Ok(turn) => turn,
        Err(refusal) => {
            lock_queue::withdraw_later(ctx, caller, entry);
            return drop(reply.send(Err(refusal)));
        }
    };
    let result = turn.map(|revision| pb::LockResponse {
        header: Some(ctx.header(revision)),
        key: entry.key.clone(),
    });
    if reply.send(result).is_err() {
        lock_queue::withdraw_later(ctx, caller, entry);
    }
}
