//! The gRPC services of a member.
//!
//! Every call first passes the [`gate`], which finds its function among the [`methods`]. Its service then uses
//! [`convert`] to build a store command, and either reads the member's state or proposes the command through the
//! [`Context`], which runs schema [`validation`]. [`unread`] limits the responses that clients do not read.
//!
//! Each service has one module, and Watch is in [`crate::watch`]. Locks and elections share [`lock_queue`]
//! and [`session`].

mod access;
mod agent;
mod auth;
mod cluster;
pub(crate) mod convert;
mod election;
mod gate;
pub(crate) mod hash_kv;
mod health;
mod history;
mod hosts;
mod import;
mod jobs;
mod kv;
mod lease;
mod lock;
mod lock_queue;
mod maintenance;
mod methods;
mod notifications;
mod observe;
mod range_stream;
mod schemas;
pub(crate) mod session;
mod snapshot;
mod unread;
pub(crate) mod validation;

use prost::Message;
use tonic::{Response, Status};

pub(crate) use gate::Gate;
pub(crate) use hosts::{Hosts, share_roster};
pub(crate) use kv::mismatch;
pub(crate) use maintenance::{ETCD_API_VERSION, ETCD_CLUSTER_VERSION};
use unread::LargeMessage;

use crate::context::Context;

/// Maximum size of a single response message.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// Calls that visit more keys run on a worker thread, so that they do not delay other calls.
const INLINE_KEYS: usize = 4_096;

/// Builds the response to an applied write, on a worker if it covers many keys. Unlike a read, it waits for the
/// worker without a timeout, because a rejection would imply that nothing was written.
async fn build_write_response<T: Send + 'static>(
    ctx: &Context,
    keys: usize,
    build: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    if keys <= INLINE_KEYS {
        return build();
    }
    ctx.short_work.run_when_free(build).await?
}

/// Wraps a message in a response, or fails if it is too large. The gate may still reject a large read; see
/// [`LargeMessage`].
fn bounded<M: Message>(response: M, is_read: bool) -> Result<Response<M>, Status> {
    let bytes = response.encoded_len();
    if bytes > MAX_RESPONSE_BYTES {
        return Err(Status::resource_exhausted(format!(
            "cfgstore: the response has {bytes} bytes, and at most {MAX_RESPONSE_BYTES} are sent in one message: ask for fewer keys at a time, \
             or use RangeStream; writes of the same request were carried out"
        )));
    }
    let mut response = Response::new(response);
    if let Some(large) = LargeMessage::of(bytes, is_read) {
        response.extensions_mut().insert(large);
    }
    Ok(response)
}
