//! Keeps the lock of a local process alive across a restart of the server, until its holder resumes it or gives it up.
//!
//! A process, the *holder*, holds a lock of the store through a `Hold` stream on the host's socket. The stream renews
//! the lock's lease, and ends with the server. So the previous server leaves its locks in a [`Handover`], and this
//! server *adopts* each: it calls its own `Hold` in the holder's place, with the usual permission checks.
//!
//! To show that it still wants the lock, the holder keeps a file lock in the handover. The operating system releases
//! that when the holder exits, and this server then releases the store's lock.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_proto::cfgstore::v1 as pb;
use futures_util::StreamExt;
use pb::agent_client::AgentClient;
use pb::hold_request::Request;
use pb::hold_response::Response;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status};

use super::Endpoint;
use crate::grpc::Channel;
use crate::host::handover::{Handover, HeldLock};
use crate::host::rules::{LocalAccess, Rules};
use crate::net::caller::Peer;

/// The time between two checks of a holder's file lock, and between two attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A lock is given up after this many refusals. A host that has just changed its role may be refused for a moment.
const MAX_REFUSALS: usize = 20;

/// Holds one lock of the previous server, until the lock ends or its holder takes it back.
pub(super) async fn adopt_lock(
    lease: i64,
    lock: HeldLock,
    handover: Arc<Handover>,
    rules: Rules,
    local: Arc<Endpoint>,
) {
    let peer = Peer {
        local: Some(access_of_holder(&lock, &rules)),
        is_unix: true,
        is_adopter: true,
        ..Peer::default()
    };
    let mut agent = AgentClient::new(Channel {
        server: local.grpc.clone(),
        peer: Arc::new(peer),
    });

    let adopted = async {
        let mut refusals = 0;
        while let Err(status) = hold_lock(&mut agent, lease, &lock, &handover).await {
            // An outage is no refusal, however long it lasts.
            if status.code() != Code::Unavailable {
                refusals += 1;
            }
            if refusals == MAX_REFUSALS {
                let lock = lock.name.escape_ascii();
                let reason = status.message();
                tracing::warn!(%lock, reason, "cannot take over a lock; it ends with its lease");
                break;
            }
            tokio::select! {
                () = sleep(POLL_INTERVAL) => {}
                () = local.role.stop().stopped() => return,
            }
        }
        handover.remove_adopted_lock(lease);
    };

    // Stop as soon as the holder has resumed the lock itself, which removes it from the handover.
    let mut locks = handover.locks.watch();
    tokio::select! {
        () = adopted => {}
        _ = locks.wait_until(|locks| !locks.contains_key(&lease)) => {}
    }
}

/// Returns the rights that the holder of a lock has under the present access rules.
fn access_of_holder(lock: &HeldLock, rules: &Rules) -> LocalAccess {
    // A holder that no rule has limited had the server's own rights.
    let Some(name) = &lock.rule else {
        return LocalAccess::Owner;
    };
    match rules.with_sites().iter().find(|rule| rule.name == *name) {
        Some(rule) => LocalAccess::Rule(rule.clone()),
        // The holder's rule is gone. That frees it from limits only if the host has no rules left.
        None if rules.is_empty() => LocalAccess::Owner,
        None => LocalAccess::Refused,
    }
}

/// Resumes a lock, and releases it once its holder's file lock is gone. Returns when the lock has ended, or is not this
/// server's to keep. Closing the stream leaves the lease alone.
async fn hold_lock(
    agent: &mut AgentClient<Channel>,
    lease: i64,
    lock: &HeldLock,
    handover: &Handover,
) -> Result<(), Status> {
    let (requests, sent) = mpsc::unbounded_channel();
    let resume = pb::Resume {
        name: lock.name.clone().into(),
        token: lock.token,
        lease,
    };
    // Sending fails only once the call has ended, which the responses show.
    let _ = requests.send(Some(Request::Resume(resume)));
    let sent = UnboundedReceiverStream::new(sent).map(|request| pb::HoldRequest { request });
    let mut responses = agent.hold(sent).await?.into_inner();

    // Once the lock is held, the file lock is checked after each `POLL_INTERVAL`. When it is gone, the release is sent,
    // and its response ends the loop.
    let mut is_held = false;
    loop {
        tokio::select! {
            message = responses.message() => match message?.and_then(|message| message.response) {
                Some(Response::Acquired(held)) if held.cluster_id == lock.cluster_id => is_held = true,
                // The server no longer renews the lease, so `adopt_lock` tries again unless it is stopping.
                Some(Response::Detached(_)) => return Err(cfgstore_server_base::errors::stopped()),
                // The lock was released or lost, or it belongs to another store.
                _ => return Ok(()),
            },
            () = sleep(POLL_INTERVAL), if is_held => if !handover.is_holder_alive(lease) {
                is_held = false;
                let _ = requests.send(Some(Request::Release(pb::Release {})));
            },
        }
    }
}
