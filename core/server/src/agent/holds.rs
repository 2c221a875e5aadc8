//! The `cfgstore.v1.Agent` service of an agent: its status, and locks at remote members that are bound to a
//! stream.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::{Client, Error, ErrorKind, Lock, LockOptions, Range};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::agent_server;
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use super::lock_keys::LockKeys;
use super::remote_source::SyncState;
use crate::errors;
use crate::host::hold::{self, HoldEnd, HoldResponses, HoldStream, Holder};
use crate::host::mirror::Mirror;
use crate::service::session;
use crate::stop::Stop;

#[derive(Clone)]
pub(super) struct Holds {
    pub client: Client,
    pub keys: Arc<LockKeys>,
    pub stop: Arc<Stop>,
    pub data_dir: PathBuf,
    pub mirror: Mirror,
    pub sync_state: watch::Receiver<SyncState>,
}

#[tonic::async_trait]
impl agent_server::Agent for Holds {
    async fn status(&self, _: Request<pb::StatusRequest>) -> Result<Response<pb::StatusResponse>, Status> {
        let mut status = self.mirror.status(&self.data_dir);
        match &*self.sync_state.borrow() {
            SyncState::Following => {}
            SyncState::Starting => {
                status.last_error = "the first copy of the members' store is being made".to_owned()
            }
            SyncState::Failed(reason) => status.last_error = reason.clone(),
        }
        Ok(Response::new(status))
    }

    type HoldStream = HoldResponses;

    async fn hold(
        &self,
        request: Request<Streaming<pb::HoldRequest>>,
    ) -> Result<Response<Self::HoldStream>, Status> {
        let holder = RemoteHolder {
            holds: self.clone(),
            lock: None,
        };
        Ok(hold::serve(request.into_inner(), holder))
    }
}

/// Holds a lock at the remote members.
struct RemoteHolder {
    holds: Holds,
    lock: Option<Lock>,
}

impl Holder for RemoteHolder {
    async fn hold(&mut self, acquire: pb::Acquire, stream: &mut HoldStream) -> HoldEnd {
        let options = LockOptions {
            ttl: Duration::from_millis(acquire.ttl_ms.max(1)),
            wait: Duration::from_millis(acquire.wait_ms),
        };
        let Holds { client, stop, .. } = &self.holds;
        // Cancelling the lock future withdraws its queue entry.
        let taken = tokio::select! {
            taken = client.lock_as_is(acquire.name, &options) => taken,
            end = stream.released_or_closed() => return end,
            () = stop.stopped() => return HoldEnd::Failed(errors::stopped()),
        };
        let lock = match taken {
            Ok(Some(lock)) => self.lock.insert(lock),
            Ok(None) => return HoldEnd::TimedOut,
            Err(error) => return refused(&error),
        };
        tokio::select! {
            // Check the lease first, so that a lock whose lease may have expired is never reported as
            // acquired.
            biased;
            reason = lock.lease_lost() => HoldEnd::Lost(reason),
            end = self.holds.keep(lock, stream) => end,
        }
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
        session::retry_until_stopped(stop, || async {
            let revoked = client.lease_revoke(lease).await;
            revoked.map_err(|error| Status::unavailable(error.message))
        })
        .await
    }
}

impl Holds {
    async fn keep(&self, lock: &Lock, stream: &mut HoldStream) -> HoldEnd {
        let key = bytes::Bytes::copy_from_slice(lock.key());
        let deleted = self.keys.deletion(key.clone(), lock.token());
        // The key may have been deleted before the subscription.
        match self.client.range(&Range::key(&key).keys_only()).await {
            Ok(found) if found.kvs.is_empty() => return HoldEnd::deleted(),
            Ok(_) => {}
            Err(error) => return refused(&error),
        }
        let acquired = pb::Acquired {
            key,
            token: lock.token(),
            lease: lock.lease(),
        };
        stream.acquired(acquired).await;
        tokio::select! {
            () = deleted => HoldEnd::deleted(),
            end = stream.released_or_closed() => end,
            () = self.stop.stopped() => HoldEnd::Failed(errors::stopped()),
        }
    }
}

/// Converts the error of a call to the members. A timeout becomes `Unavailable`, because it does not imply
/// that another client holds the lock.
fn refused(error: &Error) -> HoldEnd {
    let text = error.message.clone();
    match error.kind {
        ErrorKind::LockLost => HoldEnd::Lost(text),
        ErrorKind::InvalidArgument => HoldEnd::Failed(Status::invalid_argument(text)),
        ErrorKind::TooLarge => HoldEnd::Failed(errors::too_large()),
        ErrorKind::Denied => HoldEnd::Failed(Status::permission_denied(text)),
        ErrorKind::Exhausted => HoldEnd::Failed(Status::resource_exhausted(text)),
        _ => HoldEnd::Failed(Status::unavailable(text)),
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_client::{Address, Options};
    use tonic::Code;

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
