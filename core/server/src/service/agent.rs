//! The `cfgstore.v1.Agent` service of a member: its status, and locks that are bound to a stream.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_client::{ErrorCode, LockRefusal};
use cfgstore_common::IgnorePoison;
use cfgstore_host::grpc::{Call, Reply, Request, Streaming};
use cfgstore_host::host::hold::{self, Abandoned, Claim, HoldEnd, HoldResponses, HoldStream, Holder};
use cfgstore_host::host::mirror::Mirror;
use cfgstore_host::host::rules::LocalAccess;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_replica::ReadError;
use cfgstore_server_base::errors;
use cfgstore_store::{LeaseGrant, State};
use tokio::time::Instant;
use tonic::{Code, Response, Status};

use crate::auth;
use crate::context::Context;
use crate::secrets::grants::group_may_read;
use crate::service::lock_queue::{self, QueueEntry};
use crate::service::{lock_holders, session};

pub(super) struct AgentService {
    pub ctx: Arc<Context>,
    pub mirror: Mirror,
    /// Whether this instance serves local processes.
    pub local: bool,
    pub abandoned: Abandoned,
}

/// The gRPC methods.
impl AgentService {
    pub async fn status(&self, request: Request<pb::StatusRequest>) -> Reply<pb::StatusResponse> {
        if request.get_ref().only_version {
            return Ok(Response::new(pb::StatusResponse {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                ..Default::default()
            }));
        }
        let access = match request.peer.local.clone().unwrap_or(LocalAccess::Group) {
            LocalAccess::Group
                if !group_may_read(
                    self.ctx.member.state().auth(),
                    self.ctx.config.node.as_ref().map(|it| it.host_user()).as_deref(),
                ) =>
            {
                LocalAccess::Refused
            }
            access => access,
        };
        let data_dir = &self.ctx.config.data_dir;
        if access == LocalAccess::Refused {
            return Ok(Response::new(self.mirror.status(data_dir, &access)));
        }
        if let Some(no_data) = self.ctx.no_data {
            return Ok(Response::new(pb::StatusResponse {
                last_error: no_data.message().to_string(),
                last_error_code: ErrorCode::NoData.name().to_owned(),
                member_id: self.ctx.member_id,
                ..self.mirror.status(data_dir, &access)
            }));
        }
        // A local process that requests the status is about to read the mirror.
        let opened = if self.local {
            self.mirror.ensure_open().await
        } else {
            Ok(())
        };
        let mut status = self.mirror.status(data_dir, &access);
        status.revision = self.ctx.member.state().revision();
        status.member_id = self.ctx.member_id;
        if let Err(error) = opened {
            status.publish_failed = true;
            status.last_error = error;
        }
        Ok(Response::new(status))
    }

    pub async fn hold(&self, request: Request<Streaming<pb::HoldRequest>>) -> Reply<HoldResponses> {
        let holder = MemberHolder {
            ctx: self.ctx.clone(),
            call: request.call(),
            mirror: self.mirror.clone(),
            ends_with_server: request.peer.is_own_process,
            lease: None,
        };
        let has_token = holder.call.caller.user.is_some();
        let origin = request.peer.as_holder(&self.ctx.handover, has_token);
        Ok(hold::serve(
            request.into_inner(),
            holder,
            self.mirror.metrics().clone(),
            self.abandoned.clone(),
            origin,
        ))
    }
}

/// Holds a lock at this member.
struct MemberHolder {
    ctx: Arc<Context>,
    call: Arc<Call>,
    mirror: Mirror,
    /// A holder in the server's own process cannot resume its lock, so a stop releases it.
    ends_with_server: bool,
    /// Revoking this lease also removes the queue entry.
    lease: Option<i64>,
}

/// Where a lease stands in the queue of its lock.
enum Place {
    Queued {
        entry: QueueEntry,
        wait: Duration,
    },
    /// It holds the lock with this token.
    Held(i64),
}

impl Holder for MemberHolder {
    async fn hold(&mut self, claim: Claim, stream: &mut HoldStream) -> HoldEnd {
        let (name, lease) = match &claim {
            Claim::Acquire(acquire) => (&acquire.name, 0),
            Claim::Resume(resume) => (&resume.name, resume.lease),
        };
        let guard = match lock_queue::guard(&self.ctx, self.call.clone(), name, lease).await {
            Ok(guard) => guard,
            Err(status) => {
                self.call.audit(&self.ctx.audit, Some(&status));
                return HoldEnd::Failed(status);
            }
        };
        let asked_at = Instant::now();
        let leased = match &claim {
            Claim::Acquire(acquire) => self.take(acquire).await,
            Claim::Resume(resume) => match self.take_over(resume).await {
                Ok(Some((lease, ttl))) => Ok((lease, ttl, Place::Held(resume.token))),
                Ok(None) => Err(HoldEnd::ended_while_detached()),
                Err(status) => Err(HoldEnd::Failed(status)),
            },
        };
        let (lease, ttl, place) = match leased {
            Ok(leased) => leased,
            Err(end) => return end,
        };
        self.lease = Some(lease);
        let renew = || self.ctx.member.lease_keep_alive(lease);
        let alive_until = Mutex::new(asked_at + ttl);
        let held = async {
            let acquired = match place {
                Place::Queued { entry, wait } => self.wait(&entry, wait, stream).await,
                Place::Held(token) => Ok(token),
            };
            match acquired {
                Ok(token) => self.keep(name, token, lease, &alive_until, stream).await,
                Err(end) => end,
            }
        };
        tokio::select! {
            // Check the lease first, so that a lock whose lease may have expired is never reported as
            // acquired.
            biased;
            reason = keep_alive(ttl, &alive_until, renew) => HoldEnd::Lost(reason),
            status = guard.withdrawn() => {
                self.call.audit(&self.ctx.audit, Some(&status));
                HoldEnd::Lost(status.message().to_owned())
            }
            end = held => end,
        }
    }

    async fn leave(self) -> Option<Instant> {
        let asked_at = Instant::now();
        let ttl_secs = self.ctx.member.lease_keep_alive(self.lease?).await.ok()?;
        Some(asked_at + Duration::from_secs(ttl_secs.unsigned_abs()))
    }

    async fn release(self) -> Result<(), Status> {
        match self.lease {
            Some(lease) => session::revoke(&self.ctx, self.call.caller.clone(), lease).await,
            None => Ok(()),
        }
    }
}

impl MemberHolder {
    /// Joins the queue with a new lease, and returns the lease's id and TTL.
    async fn take(&self, acquire: &pb::Acquire) -> Result<(i64, Duration, Place), HoldEnd> {
        let (ctx, caller) = (&self.ctx, &self.call.caller);
        let ttl_secs = i64::try_from(acquire.ttl_ms.div_ceil(1_000)).unwrap_or(i64::MAX);
        let (id, ttl_secs) = (
            session::random_id(),
            ttl_secs.max(ctx.config.min_lease_ttl_secs()),
        );
        let (grant, wait) = (
            LeaseGrant { id, ttl_secs },
            Duration::from_millis(acquire.wait_ms),
        );
        match lock_queue::take(
            ctx,
            caller,
            &acquire.name,
            grant,
            &acquire.holder,
            !wait.is_zero(),
        )
        .await
        {
            Ok(Some(entry)) => Ok((
                id,
                Duration::from_secs(ttl_secs.unsigned_abs()),
                Place::Queued { entry, wait },
            )),
            Ok(None) => Err(self.refusal(&ctx.member.state(), &acquire.name)),
            Err(status) => {
                if status.code() == Code::Unavailable {
                    // The entry may have been written.
                    session::revoke_later(ctx, caller, id);
                }
                Err(HoldEnd::Failed(status))
            }
        }
    }

    /// Renews the lease of a lock that an earlier server held, and returns its id and TTL. Returns `None` if
    /// the lock has ended.
    async fn take_over(&self, resume: &pb::Resume) -> Result<Option<(i64, Duration)>, Status> {
        let ctx = &self.ctx;
        ctx.linearizable().await?;
        {
            let (state, key) = (ctx.member.state(), lock_queue::key_of(&resume.name, resume.lease));
            let lease = state.lease(resume.lease);
            let is_holder = lock_queue::is_live(&state, &key, resume.token)
                && state.next_before_in_queue(&resume.name, resume.token).is_none();
            let Some(lease) = lease.filter(|_| is_holder) else {
                return Ok(None);
            };
            // The stream will revoke the lease, which deletes all its keys.
            auth::check(&state, &self.call.caller, |access| {
                access.check_lease_write(lease)
            })
            .inspect_err(|status| self.call.audit(&ctx.audit, Some(status)))?;
        }
        let renewed = ctx.member.lease_keep_alive(resume.lease).await;
        let ttl = Duration::from_secs(renewed.map_err(errors::of_read)?.unsigned_abs());
        Ok((!ttl.is_zero()).then_some((resume.lease, ttl)))
    }

    /// Waits for the lock and returns its token.
    async fn wait(
        &self,
        entry: &QueueEntry,
        wait: Duration,
        stream: &mut HoldStream,
    ) -> Result<i64, HoldEnd> {
        tokio::select! {
            // Check the queue first, so that a free lock is acquired even with a wait time of zero.
            biased;
            turn = lock_queue::wait_for_turn(&self.ctx, entry) => {
                turn.map(|_| entry.create_revision).map_err(HoldEnd::Failed)
            }
            end = stream.released_or_closed() => Err(end),
            () = tokio::time::sleep(wait) => Err(self.refusal_after_wait(entry)),
        }
    }

    fn refusal_after_wait(&self, entry: &QueueEntry) -> HoldEnd {
        let state = self.ctx.member.state();
        if state
            .next_before_in_queue(&entry.name, entry.create_revision)
            .is_none()
        {
            // The caller's turn has come too late to be confirmed, and it must not be told that it holds the lock.
            return HoldEnd::TimedOut(LockRefusal::by_unknown_holder());
        }
        self.refusal(&state, &entry.name)
    }

    fn refusal(&self, state: &State, name: &[u8]) -> HoldEnd {
        let holders = lock_holders::describe_holders(state, &self.call.caller, name);
        HoldEnd::TimedOut(LockRefusal {
            holders: Some(holders),
        })
    }

    async fn keep(
        &self,
        name: &[u8],
        token: i64,
        lease: i64,
        alive_until: &Mutex<Instant>,
        stream: &mut HoldStream,
    ) -> HoldEnd {
        let key = lock_queue::key_of(name, lease);
        let cluster_id = self.ctx.cluster_id();
        let acquired = pb::Acquired {
            key: key.clone(),
            token,
            lease,
            cluster_id,
            revision: self
                .mirror
                .revision_with_keys_of(cluster_id, &self.ctx.member.state()),
            ..Default::default()
        };
        tokio::select! {
            biased;
            // The next server will not know this lease.
            reason = self.ctx.stop.abandoned() => HoldEnd::Lost(reason),
            () = self.ctx.stop.stopped(), if self.ends_with_server => HoldEnd::Lost("its member stopped".to_owned()),
            () = gone(&self.ctx, &key, token) => HoldEnd::deleted(),
            end = stream.keep(acquired, || *alive_until.lock().ignore_poison(), &self.ctx.stop) => end,
        }
    }
}

/// Waits until the key that was created at revision `token` no longer exists.
async fn gone(ctx: &Context, key: &bytes::Bytes, token: i64) {
    loop {
        let deletion = ctx.hub.deletion(key);
        if !lock_queue::is_live(&ctx.member.state(), key, token) {
            return;
        }
        deletion.await;
    }
}

/// Renews a lease until it is lost, and returns the reason. The lease is known to be valid until
/// `alive_until`. Without a renewal by then it counts as lost, because another client may hold the lock.
async fn keep_alive<F>(ttl: Duration, alive_until: &Mutex<Instant>, renew: impl Fn() -> F) -> String
where
    F: Future<Output = Result<i64, ReadError>>,
{
    let mut last_error = "no response".to_owned();
    loop {
        let renewal = async {
            tokio::time::sleep(ttl / 3).await;
            (Instant::now(), renew().await)
        };
        let deadline = *alive_until.lock().ignore_poison();
        match tokio::time::timeout_at(deadline, renewal).await {
            Ok((_, Ok(0))) => return "the lease has expired or was revoked".to_owned(),
            Ok((asked_at, Ok(_))) => *alive_until.lock().ignore_poison() = asked_at + ttl,
            Ok((_, Err(error))) => last_error = error.to_string(),
            Err(_) => return format!("the lease could not be renewed in time: {last_error}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const TTL: Duration = Duration::from_secs(9);

    #[tokio::test(start_paused = true)]
    async fn a_lease_that_is_not_renewed_is_lost_when_it_may_have_ended() {
        let granted = Instant::now();
        tokio::time::advance(Duration::from_secs(1)).await;
        let hangs = keep_alive(TTL, &Mutex::new(granted + TTL), std::future::pending).await;
        assert_eq!(granted.elapsed(), TTL, "{hangs}");

        let (granted, calls) = (Instant::now(), Cell::new(0));
        let once = || {
            calls.set(calls.get() + 1);
            std::future::ready(if calls.get() == 1 {
                Ok(9)
            } else {
                Err(ReadError::TooManyRequests)
            })
        };
        let refused = keep_alive(TTL, &Mutex::new(granted + TTL), once).await;
        assert_eq!(granted.elapsed(), TTL / 3 + TTL, "{refused}");
        assert!(
            refused.contains(&ReadError::TooManyRequests.to_string()),
            "{refused}"
        );
    }
}
