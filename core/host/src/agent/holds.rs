//! The `cfgstore.v1.Agent` service of an agent: its status, and locks at remote members that are bound to a
//! stream.
//!
//! The agent tells the holder how long the lease is valid, and the holder trusts its lock no longer than that.
//! After a clean stop, the next agent takes the lock over. The holder starts one if autostart is on. A member
//! inside a C or Python program instead releases that program's own locks when it stops.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::{Client, Error, ErrorKind, Lock, LockOptions, Range};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_server_base::stop::Stop;
use futures_util::future::Either;
use tokio::time::Instant;
use tonic::codegen::http::HeaderMap;
use tonic::{Code, Status};

use super::callers::{Admission, Callers, TOKEN_HEADERS};
use super::remote_source::{Shared, SyncState};
use super::rights::Standing;
use crate::grpc::Streaming;
use crate::host::handover::Handover;
use crate::host::hold::{self, Abandoned, Claim, HoldEnd, HoldResponses, HoldStream, Holder};
use crate::host::mirror::Mirror;
use crate::host::retry::retry_until_stopped;
use crate::host::rules::LocalAccess;
use crate::net::caller::Peer;

pub(super) const STATUS: &str = "/cfgstore.v1.Agent/Status";
pub(super) const HOLD: &str = "/cfgstore.v1.Agent/Hold";

#[derive(Clone)]
pub(super) struct Holds {
    pub client: Client,
    pub callers: Callers,
    pub stop: Arc<Stop>,
    pub data_dir: PathBuf,
    pub mirror: Mirror,
    pub shared: Shared,
    pub abandoned: Abandoned,
    pub handover: Arc<Handover>,
}

/// The gRPC methods.
impl Holds {
    pub fn status(&self, peer: &Peer) -> pb::StatusResponse {
        self.callers.note_call();
        // A reader asks for the status when it has waited for a revision.
        self.shared.catch_up.notify_one();
        let access = peer.local.clone().unwrap_or(LocalAccess::Refused);
        let mut status = self.mirror.status(&self.data_dir, &access);
        let code = match self.callers.standing.get() {
            Standing::Unreachable(_, Some(code)) => Some(code.name()),
            _ => None,
        };
        match self.shared.sync_state.get() {
            _ if access == LocalAccess::Refused => {}
            SyncState::Following => {}
            SyncState::Starting => {
                status.last_error = "the first copy of the members' store is being made".to_owned()
            }
            SyncState::Failed(reason) | SyncState::Refused(reason) => {
                status.last_error = reason;
                status.last_error_code = code.unwrap_or_default().to_owned();
            }
        }
        status
    }

    pub fn hold(
        &self,
        sent: &HeaderMap,
        requests: Streaming<pb::HoldRequest>,
        peer: &Peer,
    ) -> Result<HoldResponses, Status> {
        let tokens = sent
            .iter()
            .filter(|(name, _)| TOKEN_HEADERS.contains(&name.as_str()));
        let mut identity = tokens
            .map(|(name, token)| (name.clone(), token.clone()))
            .collect();
        let admission = self.callers.admit(HOLD, peer, &mut identity)?;
        self.shared.writes.notify_one();
        let holder = RemoteHolder {
            holds: Holds {
                client: self.client.with_metadata(identity),
                ..self.clone()
            },
            admission,
            lock: None,
        };
        let (metrics, abandoned) = (self.mirror.metrics().clone(), self.abandoned.clone());
        let origin = peer.as_holder(&self.handover, admission == Admission::WhileAuthIsEnabled);
        Ok(hold::serve(requests, holder, metrics, abandoned, origin).into_inner())
    }
}

/// Holds a lock at the remote members.
struct RemoteHolder {
    holds: Holds,
    admission: Admission,
    lock: Option<Lock>,
}

impl Holder for RemoteHolder {
    async fn hold(&mut self, claim: Claim, stream: &mut HoldStream) -> HoldEnd {
        let Holds { client, stop, .. } = &self.holds;
        // Cancelling the lock future withdraws its queue entry.
        let taken = tokio::select! {
            biased;
            status = self.holds.callers.expiry(self.admission) => return HoldEnd::Failed(status),
            taken = take(client, claim) => taken,
            end = stream.released_or_closed() => return end,
            () = stop.stopped() => return HoldEnd::Failed(errors::stopped()),
        };
        let lock = match taken {
            Ok(lock) => self.lock.insert(lock),
            Err(end) => return end,
        };
        tokio::select! {
            // Check the lease first, so that a lock whose lease may have expired is never reported as
            // acquired.
            biased;
            reason = lock.lease_lost() => HoldEnd::Lost(reason),
            end = self.holds.keep(lock, stream) => end,
        }
    }

    async fn leave(self) -> Option<Instant> {
        let (lease, asked_at) = (self.lock?.leave(), Instant::now());
        Some(asked_at + self.holds.client.lease_renew(lease).await.ok()??)
    }

    async fn release(self) -> Result<(), Status> {
        let Some(mut lock) = self.lock else {
            return Ok(());
        };
        let Holds { client, stop, .. } = &self.holds;
        let lease = lock.lease();
        if lock.release().await.is_ok() {
            return Ok(());
        }
        // The lease is no longer renewed, but a leader change would reset its TTL, so keep trying to revoke
        // it.
        retry_until_stopped(stop, || async {
            match client.lease_revoke(lease).await {
                // Another attempt would be refused too. The lease expires by itself.
                Err(error) if matches!(error.kind, ErrorKind::Denied | ErrorKind::Unauthenticated) => Ok(()),
                revoked => revoked.map_err(|error| error.to_status(Code::Unavailable)),
            }
        })
        .await
    }
}

async fn take(client: &Client, claim: Claim) -> Result<Lock, HoldEnd> {
    match claim {
        Claim::Acquire(acquire) => {
            let options = LockOptions {
                ttl: Duration::from_millis(acquire.ttl_ms.max(1)),
                wait: Duration::from_millis(acquire.wait_ms),
            };
            let answer = client
                .lock_on_behalf(acquire.name, acquire.holder, &options)
                .await;
            answer
                .map_err(|error| refused(&error))?
                .map_err(HoldEnd::TimedOut)
        }
        Claim::Resume(resume) => {
            let resumed = client.resume_lock(&resume.name, resume.token, resume.lease).await;
            resumed
                .map_err(|error| refused(&error))?
                .ok_or_else(HoldEnd::ended_while_detached)
        }
    }
}

impl Holds {
    async fn keep(&self, lock: &Lock, stream: &mut HoldStream) -> HoldEnd {
        let key = bytes::Bytes::copy_from_slice(lock.key());
        let deleted = match self.shared.standing.get() {
            Standing::Admitted(rights) if rights.readable.contains(&key) => {
                Either::Left(self.shared.keys.deletion(key.clone(), lock.token()))
            }
            // The mirror's watch does not cover the key.
            _ => Either::Right(lock.key_deleted()),
        };
        let granted_at = lock
            .granted_at()
            .expect("members report the revision of an exclusive lock");
        if self.shared.keys.has_reported_after(granted_at.revision) {
            // The key may have been deleted before the subscription.
            match self.client.range(&Range::key(&key).keys_only()).await {
                Ok(found) if found.kvs.is_empty() => return HoldEnd::deleted(),
                Ok(_) => {}
                Err(error) => return refused(&error),
            }
        }
        // The holder's next read waits for this revision, which may have changed no readable key.
        self.shared.catch_up.notify_one();
        let acquired = pb::Acquired {
            key,
            token: lock.token(),
            lease: lock.lease(),
            cluster_id: granted_at.cluster_id,
            revision: granted_at.revision,
            ..Default::default()
        };
        tokio::select! {
            () = deleted => HoldEnd::deleted(),
            end = stream.keep(acquired, || lock.valid_until(), &self.stop) => end,
        }
    }
}

/// Converts the error of a call to the members. A timeout becomes `Unavailable`, because it does not imply
/// that another client holds the lock.
fn refused(error: &Error) -> HoldEnd {
    let failed = |code| HoldEnd::Failed(error.to_status(code));
    match error.kind {
        // The client adds the lock's name and the advice.
        ErrorKind::LockLost => HoldEnd::Lost("its lease ended during the wait".to_owned()),
        ErrorKind::InvalidArgument => failed(Code::InvalidArgument),
        ErrorKind::TooLarge => HoldEnd::Failed(errors::too_large()),
        ErrorKind::Denied => failed(Code::PermissionDenied),
        ErrorKind::Unauthenticated => failed(Code::Unauthenticated),
        ErrorKind::Exhausted => failed(Code::ResourceExhausted),
        _ => failed(Code::Unavailable),
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_client::{Address, Options};

    use super::*;

    #[tokio::test]
    async fn a_member_that_hangs_is_not_another_holder() {
        // The kernel accepts connections, but nothing responds.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let options = Options {
            address: Address::parse(&format!("http://{}", silent.local_addr().unwrap())).unwrap(),
            call_timeout: Duration::from_millis(100),
            ..Options::default()
        };
        let client = Client::new(options).unwrap();
        let taken = client.lock_as_is("l".into(), &LockOptions::default()).await;
        let error = taken.unwrap_err();
        assert_eq!((error.kind, error.maybe_committed), (ErrorKind::Timeout, false));
        let HoldEnd::Failed(status) = refused(&error) else {
            panic!("the call must be reported as failed");
        };
        assert_eq!(status.code(), Code::Unavailable);
        assert!(status.message().contains("got no response"), "{status}");
    }
}
