//! ZooKeeper's protocol on the store's tree. The semantics of nodes are in `cfgstore_store::tree`.
//!
//! A client either sends one of the four-letter [`words`] or starts a session with a [`handshake`]. One task then
//! runs its [`connection`]: it takes requests from the [`transport`] and serves [`reads`], [`writes`] and
//! [`watch_requests`] in order, with the rights of its [`identity`].
//!
//! The background work reaches each connection through its [`link`]. The [`hub`] matches the tree's events with
//! the [`watches`], and [`sessions`] renews the leases. These two modules state the rules for order and expiry.

mod charge;
mod connection;
mod convert;
mod end;
mod handshake;
mod hub;
mod identity;
mod link;
mod reads;
mod sessions;
mod transport;
mod watch_requests;
mod watches;
pub(crate) mod words;
mod writes;

use std::sync::Arc;

pub(crate) use connection::serve;
pub(crate) use hub::Hub;
pub(crate) use identity::Identity;

use crate::context::Context;

/// The number of watches, events or connections that a loop handles before it lets other tasks run.
const SLICE: usize = 1_024;

/// Dispatches events and maintains sessions until the task is aborted.
pub(crate) async fn run(ctx: Arc<Context>) {
    tokio::join!(
        ctx.zookeeper.dispatch(&ctx.member),
        sessions::renew(&ctx),
        sessions::inspect(&ctx)
    );
}
