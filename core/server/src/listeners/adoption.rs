//! Keeps a lock of the previous server until its holder resumes it or gives it up.
//!
//! The server calls its own `Hold` in the holder's place, so members and agents apply their usual checks.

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

/// The time between two looks at a holder's mark, and between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// A host that has just changed its role may be refused for a moment.
const MAX_REFUSALS: usize = 20;

pub(super) async fn run(
    lease: i64,
    lock: HeldLock,
    handover: Arc<Handover>,
    rules: Rules,
    local: Arc<Endpoint>,
) {
    let access = match rules
        .with_sites()
        .iter()
        .find(|rule| Some(&rule.name) == lock.rule.as_ref())
    {
        Some(rule) => LocalAccess::Rule(rule.clone()),
        None if lock.rule.is_none() || rules.is_empty() => LocalAccess::Owner,
        None => LocalAccess::Refused,
    };
    let peer = Peer {
        local: Some(access),
        is_unix: true,
        is_adopter: true,
        ..Peer::default()
    };
    let (server, peer) = (local.grpc.clone(), Arc::new(peer));
    let mut agent = AgentClient::new(Channel { server, peer });
    let adopted = async {
        let mut refusals = 0;
        while let Err(status) = keep(&mut agent, lease, &lock, &handover).await {
            refusals += usize::from(status.code() != Code::Unavailable);
            if refusals == MAX_REFUSALS {
                let (lock, reason) = (lock.name.escape_ascii(), status.message());
                tracing::warn!(%lock, reason, "cannot take over a lock; it ends with its lease");
                break;
            }
            tokio::select! {
                () = sleep(PAUSE) => {}
                () = local.role.stop().stopped() => return,
            }
        }
        handover.forget(lease);
    };
    let mut locks = handover.locks.subscribe();
    tokio::select! {
        () = adopted => {}
        _ = locks.wait_for(|locks| !locks.contains_key(&lease)) => {}
    }
}

/// Returns when the lock has ended, or is not this server's to keep. Closing the stream leaves the lease alone.
async fn keep(
    agent: &mut AgentClient<Channel>,
    lease: i64,
    lock: &HeldLock,
    handover: &Handover,
) -> Result<(), Status> {
    let (requests, sent) = mpsc::unbounded_channel();
    let (name, token) = (lock.name.clone().into(), lock.token);
    let _ = requests.send(Some(Request::Resume(pb::Resume { name, token, lease })));
    let sent = UnboundedReceiverStream::new(sent).map(|request| pb::HoldRequest { request });
    let mut responses = agent.hold(sent).await?.into_inner();
    let mut is_held = false;
    loop {
        tokio::select! {
            message = responses.message() => match message?.and_then(|message| message.response) {
                Some(Response::Acquired(held)) if held.cluster_id == lock.cluster_id => is_held = true,
                Some(Response::Detached(_)) => return Err(crate::errors::stopped()),
                _ => return Ok(()),
            },
            () = sleep(PAUSE), if is_held => if !handover.is_marked(lease) {
                is_held = false;
                let _ = requests.send(Some(Request::Release(pb::Release {})));
            },
        }
    }
}
