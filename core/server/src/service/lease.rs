//! etcd's Lease service.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Call, Reply, Request, Streaming};
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_server_base::errors;
use cfgstore_server_base::errors::mismatch;
use cfgstore_store::{Command, Key, LeaseRevoke, Outcome};
use futures_util::stream::ReadyChunks;
use futures_util::{StreamExt, stream};
use tonic::{Response, Status};

use crate::auth;
use crate::context::{Context, Done};
use crate::service::session;

/// Maximum number of renewals of one stream that share a call to the leader.
const MAX_RENEWALS_PER_CALL: usize = 1_024;

type Renewed = Result<pb::LeaseKeepAliveResponse, Status>;

pub(super) struct Leases(pub Arc<Context>);

/// One stream of renewals.
struct Renewals {
    ctx: Arc<Context>,
    call: Arc<Call>,
}

impl Renewals {
    /// Serves the requests that have arrived, up to the first error. They are renewed together, because each call to
    /// the leader waits for a majority, and a client may have thousands of leases.
    async fn next(
        &self,
        requests: &mut ReadyChunks<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Option<Vec<Renewed>> {
        let requests = tokio::select! {
            requests = requests.next() => requests?,
            () = self.ctx.stop.stopped() => return Some(vec![Err(errors::stopped())]),
        };
        let mut ids = Vec::with_capacity(requests.len());
        let checked = async {
            let mut is_current = false;
            for request in requests {
                let id = request?.id;
                let checked = self.check(id, &mut is_current).await;
                checked.inspect_err(|status| self.call.audit(&self.ctx.audit, Some(status)))?;
                ids.push(id);
            }
            Ok(())
        }
        .await;
        Some(match self.renew(ids).await {
            Ok(responses) => responses
                .into_iter()
                .map(Ok)
                .chain(checked.err().map(Err))
                .collect(),
            Err(status) => vec![Err(status)],
        })
    }

    /// Checks that the caller may write all keys of the lease. `is_current` says that this member has caught up
    /// since the request arrived.
    async fn check(&self, id: i64, is_current: &mut bool) -> Result<(), Status> {
        let (ctx, caller) = (&self.ctx, &self.call.caller);
        if auth::check(&ctx.member.state(), caller, |access| Ok(access.is_root()))? {
            return Ok(());
        }
        if !*is_current && ctx.member.state().lease(id).is_none() {
            // The leader would renew a lease that this member does not know yet.
            ctx.linearizable().await?;
            *is_current = true;
        }
        // A refusal that is due only to this member's lag would cost the client its locks.
        ctx.permit(|state| match state.lease(id) {
            Some(lease) => auth::check(state, caller, |access| access.check_lease_write(lease)),
            None => Ok(()),
        })
        .await
    }

    async fn renew(&self, ids: Vec<i64>) -> Result<Vec<pb::LeaseKeepAliveResponse>, Status> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        // An unknown or expired lease is reported with a TTL of 0, not as an error.
        let ttls_secs = self
            .ctx
            .member
            .renew_leases(ids.clone())
            .await
            .map_err(errors::of_read)?;
        let header = Some(self.ctx.current_header());
        let response = |(id, ttl)| pb::LeaseKeepAliveResponse { header, id, ttl };
        Ok(ids.into_iter().zip(ttls_secs).map(response).collect())
    }
}

/// The gRPC methods.
impl Leases {
    pub async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Reply<pb::LeaseGrantResponse> {
        let caller = request.caller();
        let request = request.into_inner();
        let Done { outcome, header } = session::grant(&self.0, caller, request.id, request.ttl).await?;
        match outcome {
            Outcome::LeaseGrant { id, ttl_secs } => Ok(Response::new(pb::LeaseGrantResponse {
                header: Some(header),
                id,
                ttl: ttl_secs,
                error: String::new(),
            })),
            other => Err(mismatch(&other)),
        }
    }

    pub async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Reply<pb::LeaseRevokeResponse> {
        let caller = request.caller();
        let command = Command::LeaseRevoke(LeaseRevoke {
            id: request.into_inner().id,
        });
        let Done { header, .. } = self.0.propose(caller, command).await?;
        Ok(Response::new(pb::LeaseRevokeResponse { header: Some(header) }))
    }

    pub async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Reply<Streaming<pb::LeaseKeepAliveResponse>> {
        let renewals = Renewals {
            ctx: self.0.clone(),
            call: request.call(),
        };
        let requests = request.into_inner().ready_chunks(MAX_RENEWALS_PER_CALL);
        let responses = stream::unfold(Some((renewals, requests)), |open| async move {
            let (renewals, mut requests) = open?;
            let responses = renewals.next(&mut requests).await?;
            // An error ends the stream.
            let rest = responses
                .iter()
                .all(Result::is_ok)
                .then_some((renewals, requests));
            Some((stream::iter(responses), rest))
        });
        Ok(Response::new(Box::pin(responses.flatten())))
    }

    pub async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Reply<pb::LeaseTimeToLiveResponse> {
        let caller = request.caller();
        let request = request.into_inner();
        self.0.linearizable().await?;
        let state = self.0.member.state();
        let header = Some(self.0.header(state.revision()));
        // Only the leader knows the remaining time. It may have expired the lease in the meantime.
        let times = self.0.member.lease_times(&[request.id]).await;
        let left = times.map_err(errors::of_read)?.first().copied().flatten();
        let (Some(lease), Some(ttl)) = (state.lease(request.id), left) else {
            return Ok(Response::new(pb::LeaseTimeToLiveResponse {
                header,
                id: request.id,
                ttl: -1,
                ..Default::default()
            }));
        };
        let response = pb::LeaseTimeToLiveResponse {
            header,
            id: lease.id,
            ttl,
            granted_ttl: lease.ttl_secs,
            keys: Vec::new(),
        };
        if !request.keys {
            return Ok(Response::new(response));
        }
        // A lease can have any number of keys, so copy them on a worker.
        let lease = lease.clone();
        let copy = |key: &Key| Bytes::copy_from_slice(key.as_bytes());
        let list = move || {
            auth::check(&state, &caller, |access| access.check_lease_read(&lease))?;
            let keys = lease.keys().map(copy).collect();
            bounded(pb::LeaseTimeToLiveResponse { keys, ..response }, true)
        };
        self.0.short_work.run(list).await?
    }

    pub async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Reply<pb::LeaseLeasesResponse> {
        let caller = request.caller();
        self.0.linearizable().await?;
        let state = self.0.member.state();
        let header = Some(self.0.header(state.revision()));
        let list = move || {
            auth::check(&state, &caller, |access| {
                state
                    .leases()
                    .try_for_each(|lease| access.check_lease_read(lease))
            })?;
            let leases = state
                .leases()
                .map(|lease| pb::LeaseStatus { id: lease.id })
                .collect();
            bounded(pb::LeaseLeasesResponse { header, leases }, true)
        };
        self.0.short_work.run(list).await?
    }
}
