//! Refuses the calls of a client to which a port is *closed*, until authentication is enabled.
//!
//! [`ClosedReason`] lists the cases. `/health` and gRPC's health service are always served.

use std::sync::Arc;
use std::task::Poll;

use cfgstore_host::net::caller::Peer;
use cfgstore_server_base::errors::{self, ClosedReason};
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, poll_fn};
use tokio_stream::wrappers::WatchStream;
use tonic::Status;

use crate::context::Context;
use crate::rpc::Rpc;

/// Returns why this call is refused whenever authentication is off. [`check_open`] says whether it is refused now.
pub(crate) fn reason(ctx: &Context, rpc: &Rpc, peer: &Peer) -> Option<ClosedReason> {
    let reason = peer.closed_reason(&ctx.config)?;
    if rpc.path.starts_with("/grpc.health.") {
        return None;
    }
    Some(reason)
}

/// Fails if there is a `reason`, and authentication is off now.
pub(crate) fn check_open(ctx: &Context, reason: Option<ClosedReason>) -> Result<(), Status> {
    ctx.check_open(reason).map_err(errors::closed)
}

/// Like [`check_open`], after catching up with the cluster. A member that has just joined, or has missed `auth init`,
/// must send its clients to another member instead of refusing them for good.
pub(crate) async fn check_open_after_catch_up(
    ctx: &Context,
    reason: Option<ClosedReason>,
) -> Result<(), Status> {
    if !ctx.member.has_leader() || ctx.linearizable().await.is_err() {
        return Err(errors::no_leader());
    }
    check_open(ctx, reason)
}

/// Waits until the port becomes closed, and returns the error for the call. Each poll reads the state itself, because
/// a change of authentication is announced only after other tasks can see it.
pub(crate) fn wait_until_closed(
    ctx: Arc<Context>,
    reason: Option<ClosedReason>,
) -> BoxFuture<'static, Status> {
    let mut changes = WatchStream::from_changes(ctx.member.auth_changes());
    Box::pin(poll_fn(move |cx| {
        // Draining the announcements makes the next one wake this task.
        while let Poll::Ready(Some(_)) = changes.poll_next_unpin(cx) {}
        match check_open(&ctx, reason) {
            Ok(()) => Poll::Pending,
            Err(refusal) => Poll::Ready(refusal),
        }
    }))
}
