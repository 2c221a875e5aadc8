//! Serves ZooKeeper's protocol on the store's *tree*, which presents keys as ZooKeeper's nodes. A node is *implied* if
//! it has children but no key of its own. The semantics of nodes are in `cfgstore_store::tree`.
//!
//! A client either sends one of the four-letter [`words`] or starts a session with a [`handshake`]. One task then
//! runs its [`connection`]: it takes requests from the [`transport`] and serves [`reads`], [`writes`] and
//! [`watch_requests`] in order, with the rights of its identity.
//!
//! Background tasks reach each connection through its [`link`], a handle that they share with it. The [`hub`] matches
//! the tree's events with the [`watches`], and [`sessions`] renews the leases that keep sessions alive. These two
//! modules state the rules for order and expiry.
//!
//! # Limits
//!
//! docs/other/zookeeper.md has the limits that an application may reach. A client that exceeds one of the following loses its
//! connection:
//!
//! - Connections take less than half of the limit on open files.
//! - TLS and the first bytes must arrive within `--handshake-timeout`, and so must the rest of the first packet.
//! - A packet of a client that must still log in has at most 8 KiB.
//! - The buffers above 8 KiB of all connections share 256 MiB for input and 512 MiB for output.
//! - A revision can have at least 175,000 events, of which a deletion causes two. If the member cannot report every
//!   event, also after it has received a snapshot, it closes the connections with watches, and their clients set those
//!   again.
//! - Logins are rate-limited, and a wrong digest of ZooKeeper's superuser counts too. A client that is disconnected for
//!   this reason tries again.
//!
//! A client that exceeds one of the following gets an error code:
//!
//! - Once the limit on watches is reached, a reserve of 250,000 remains for connections that have at most 1,000
//!   watches. Each 256 bytes of a path count as a further watch. `QuotaExceeded` for `setWatches` also closes the
//!   connection.
//! - A response has names and data of at most 2,000,000 nodes (`MarshallingError`).
//! - A multi checks or expands at most 16 MiB of ACLs (`BadArguments`).
//! - A connection has at most 32 ids and one user. A digest has at most 4,096 bytes, and its name 256 (`AuthFailed`).
//! - A truncated request gets `MarshallingError`. An unknown one gets `Unimplemented`, and ends the connection.
//!
//! # How clients of the other APIs see the tree
//!
//! Null data is an empty value. Setting an ACL is a put of the unchanged value. The end of a session is one revision,
//! and its id is that of its lease. Any key with a lease, such as a lock, is an ephemeral node. Keys below
//! `/_cfgstore/` have no node. A put keeps the ACL of an existing node, and so does a deletion that leaves it implied
//! by children.
//!
//! An implied node becomes a key when a ZooKeeper client writes to it, creates a child of it, or deletes its last
//! child. If a schema applies to that key or the client's roles do not cover it, the node is *pinned* instead: the tree
//! keeps its ACL and its counter of sequential names without a key, until the node gets data.
//!
//! Every change needs a revision. So a change that writes no other key puts the empty key `/_cfgstore/tree`, which has
//! no history.
//!
//! # Other details
//!
//! - A failed request or a new session does not increase the zxid, because a zxid is a revision.
//! - A session ends one to two seconds late, because a lease counts whole seconds and is renewed in batches.
//! - A client without a user can open a session, because the protocol sends credentials only afterwards.
//! - TTL nodes need no `extendedTypesEnabled`, because the kind of a node is not encoded in its owner.
//! - An unused container is deleted after five minutes, because it would otherwise stay forever.
//! - A member with another prefix than the tree's does not start. If it learns of the difference only from the cluster,
//!   it logs an error and refuses sessions.
//! - The audit log names calls such as `zookeeper/auth` and `zookeeper/setData`.

mod charge;
mod connection;
mod convert;
mod end;
mod handshake;
mod hub;
mod link;
mod metrics;
mod reads;
mod sessions;
mod transport;
mod watch_requests;
mod watches;
mod words;
mod writes;

use std::sync::Arc;

use cfgstore_host::listeners::{Host, Listener, Socket};
use cfgstore_host::net::budget::MemoryBudget;
use cfgstore_host::net::port::Port;
use cfgstore_server::Context;
use cfgstore_server::zookeeper::{Identity, IncomingConnection, accept};
use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::start_error::StartError;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};

/// The number of watches, events or connections that a loop handles before it lets other tasks run.
const ITEMS_PER_YIELD: usize = 1_024;

/// The state that the connections of one member share.
struct ZooKeeper {
    ctx: Arc<Context>,
    host: Host,
    hub: hub::Hub,
    traffic: metrics::ZooKeeperTraffic,
    /// The memory budget for pending requests. It is separate from that of the other APIs, because ZooKeeper's clients
    /// send requests before they log in.
    requests: MemoryBudget,
}

/// The listener at `--listen-zookeeper-urls`. It holds `None` until `start` has run. On an agent, which has no store,
/// or without that flag, it stays `None`.
#[derive(Default)]
pub(crate) struct ZooKeeperListener(Option<Arc<ZooKeeper>>);

impl Listener for ZooKeeperListener {
    fn name(&self) -> &'static str {
        "zookeeper"
    }

    fn bind<'a>(&'a mut self, config: &'a mut HostConfig) -> BoxFuture<'a, Result<Vec<Port>, StartError>> {
        Port::bind_all(&mut config.zookeeper.listen).boxed()
    }

    fn start(&mut self, host: &Host) -> Option<BoxFuture<'static, ()>> {
        let ctx = Context::of(host).filter(|ctx| !ctx.config.zookeeper.listen.is_empty())?;

        let zk = Arc::new(ZooKeeper {
            ctx: ctx.clone(),
            host: host.clone(),
            hub: hub::Hub::new(&ctx.config),
            traffic: Default::default(),
            requests: MemoryBudget::new(ctx.config.max_pending_bytes()),
        });
        host.registry().register(&zk);
        self.0 = Some(zk.clone());
        Some(Box::pin(async move {
            let events = zk.hub.dispatch(&zk.ctx.member);
            tokio::join!(events, sessions::renew(&zk), sessions::inspect(&zk));
        }))
    }

    fn serve(self: Box<Self>, sockets: Vec<Socket>, _: Host) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Some(zk) = self.0 else { return };
            let serve = |socket| accept(socket, |arrival| zk.clone().dispatch(arrival));
            join_all(sockets.into_iter().map(serve)).await;
        })
    }
}

impl ZooKeeper {
    /// Serves a new connection, which either sends a four-letter word or begins a session.
    async fn dispatch(self: Arc<Self>, arrival: IncomingConnection) {
        let respond = |word: &[u8; 4], identity: &Identity| words::respond(&self, word, identity);
        let opened = tokio::select! {
            // Boxing keeps the state of these steps out of every idle session.
            opened = Box::pin(arrival.open(&self.ctx, &self.requests, respond)) => opened,
            () = self.host.stopped() => return,
        };
        match opened {
            Ok(Some((socket, first, identity))) => connection::serve(&self, socket, first, identity).await,
            // The client has sent a four-letter word, which is answered, or the server has no room for its session.
            Ok(None) => {}
            Err(error) => {
                tracing::debug!(target: "cfgstore_server::zookeeper::port", %error, "a ZooKeeper connection ended before its first packet")
            }
        }
    }
}
