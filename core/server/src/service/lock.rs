//! etcd's Lock service.

use std::sync::Arc;

use cfgstore_proto::v3lockpb as pb;
use cfgstore_store::{Command, DeleteRange};
use tonic::Response;

use crate::context::{Context, Done};
use crate::errors;
use crate::grpc::{Reply, Request};
use crate::service::lock_queue;
use crate::service::session;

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
}
