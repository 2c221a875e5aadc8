//! Refuses remote clients while a server that was started with `--secure` has no authentication.
//!
//! Such a member of the cluster is *closed*: it serves only the host's unix socket and health checks, until
//! authentication is enabled.

use std::sync::Arc;
use std::task::Poll;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, poll_fn};
use tokio_stream::wrappers::WatchStream;
use tonic::Status;

use crate::context::Context;
use crate::errors;
use crate::net::caller::Peer;
use crate::rpc::Rpc;

/// Returns whether this call is of a kind that the member refuses while it is closed. [`check_open`] says whether it is
/// closed.
pub(crate) fn is_refused_while_closed(ctx: &Context, rpc: &Rpc, peer: &Peer) -> bool {
    // The clients of the ports for Consul's API and DNS also get a `peer.local`, so that alone does not prove that a
    // call has come through the socket.
    let is_on_host_socket = peer.is_unix && peer.local.is_some();
    ctx.config.secure && !is_on_host_socket && !rpc.path.starts_with("/grpc.health.")
}

/// Fails if the member is closed now.
pub(crate) fn check_open(ctx: &Context) -> Result<(), Status> {
    if ctx.is_closed() {
        return Err(errors::closed());
    }
    Ok(())
}

/// Like [`check_open`], after catching up with the cluster. A member that has just joined, or has missed `auth init`,
/// must send its clients to another member instead of refusing them for good.
pub(crate) async fn check_open_after_catch_up(ctx: &Context) -> Result<(), Status> {
    if !ctx.member.has_leader() || ctx.linearizable().await.is_err() {
        return Err(errors::no_leader());
    }
    check_open(ctx)
}

/// Waits until the member becomes closed, and returns the error for the call. Each poll reads the state itself, because
/// a change of authentication is announced only after other tasks can see it.
pub(crate) fn wait_until_closed(ctx: Arc<Context>) -> BoxFuture<'static, Status> {
    let mut changes = WatchStream::from_changes(ctx.member.auth_changes());
    Box::pin(poll_fn(move |cx| {
        // Draining the announcements makes the next one wake this task.
        while let Poll::Ready(Some(_)) = changes.poll_next_unpin(cx) {}
        match check_open(&ctx) {
            Ok(()) => Poll::Pending,
            Err(refusal) => Poll::Ready(refusal),
        }
    }))
}
