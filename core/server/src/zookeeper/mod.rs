//! ZooKeeper's protocol on the store's tree. The semantics of nodes are in `cfgstore_store::tree`.
//!
//! A client of the [`port`] either sends one of the four-letter [`words`] or starts a session with a [`handshake`]. One task then
//! runs its [`connection`]: it takes requests from the [`transport`] and serves [`reads`], [`writes`] and
//! [`watch_requests`] in order, with the rights of its [`identity`].
//!
//! The background work reaches each connection through its [`link`]. The [`hub`] matches the tree's events with
//! the [`watches`], and [`sessions`] renews the leases. These two modules state the rules for order and expiry.
//!
//! [`enable_tree`], [`reaper`] and the service for an [`import`] also work on members without the listener.

mod charge;
mod connection;
mod convert;
mod enable_tree;
mod end;
mod handshake;
mod hub;
mod identity;
pub(crate) mod import;
mod link;
mod metrics;
mod port;
mod reads;
mod reaper;
mod sessions;
mod transport;
mod watch_requests;
mod watches;
mod words;
mod writes;

use std::sync::Arc;

pub(crate) use enable_tree::check_prefix;
pub(crate) use port::ZooKeeperListener;

use crate::context::Context;
use crate::net::budget::MemoryBudget;
use crate::tasks::Tasks;

/// The number of watches, events or connections that a loop handles before it lets other tasks run.
const SLICE: usize = 1_024;

/// What the connections of one member share.
struct ZooKeeper {
    ctx: Arc<Context>,
    hub: hub::Hub,
    traffic: metrics::ZooKeeperTraffic,
    /// These clients have their own budget, because they send requests before they log in.
    requests: MemoryBudget,
}

/// Starts the tasks that maintain the tree, and prepares the listener if it has addresses.
pub(crate) fn start(ctx: &Arc<Context>, listener: &ZooKeeperListener, tasks: &mut Tasks) {
    tasks.spawn(reaper::run(ctx.clone()));
    if !ctx.config.zookeeper.is_enabled() {
        if ctx.member.state().tree_prefix().is_some() {
            tracing::warn!(
                "this store has served ZooKeeper's clients, but this member runs without --listen-zookeeper-urls"
            );
        }
        return;
    }
    let zk = Arc::new(ZooKeeper {
        ctx: ctx.clone(),
        hub: hub::Hub::new(&ctx.config),
        traffic: Default::default(),
        requests: MemoryBudget::new(ctx.config.max_pending_bytes()),
    });
    ctx.metrics.registry.register(&zk);
    listener.0.get_or_init(|| zk.clone());
    tasks.spawn(enable_tree::run(ctx.clone()));
    // This task outlives the listener, so the last push of the metrics still finds the counters.
    tasks.spawn(async move {
        tokio::join!(
            zk.hub.dispatch(&zk.ctx.member),
            sessions::renew(&zk),
            sessions::inspect(&zk)
        );
    });
}
