//! ZooKeeper's protocol on the store's tree. The semantics of nodes are in `cfgstore_store::tree`.
//!
//! A client either sends one of the four-letter [`words`] or starts a session with a [`handshake`]. One task then
//! runs its [`connection`]: it takes requests from the [`transport`] and serves [`reads`], [`writes`] and
//! [`watch_requests`] in order, with the rights of its identity.
//!
//! The background work reaches each connection through its [`link`]. The [`hub`] matches the tree's events with
//! the [`watches`], and [`sessions`] renews the leases. These two modules state the rules for order and expiry.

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

use cfgstore_server::zookeeper::{Arrival, accept};
use cfgstore_server::{Config, Context, Host, Listener, MemoryBudget, Port, Socket, StartError};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};

/// The number of watches, events or connections that a loop handles before it lets other tasks run.
const SLICE: usize = 1_024;

/// What the connections of one member share.
struct ZooKeeper {
    ctx: Arc<Context>,
    host: Host,
    hub: hub::Hub,
    traffic: metrics::ZooKeeperTraffic,
    /// These clients have their own budget, because they send requests before they log in.
    requests: MemoryBudget,
}

/// The listener at `--listen-zookeeper-urls`.
#[derive(Default)]
pub(crate) struct ZooKeeperListener(Option<Arc<ZooKeeper>>);

impl Listener for ZooKeeperListener {
    fn name(&self) -> &'static str {
        "zookeeper"
    }

    fn bind<'a>(&'a mut self, config: &'a mut Config) -> BoxFuture<'a, Result<Vec<Port>, StartError>> {
        Port::bind_all(&mut config.zookeeper.listen).boxed()
    }

    fn start(&mut self, host: &Host) -> Option<BoxFuture<'static, ()>> {
        let ctx = host
            .member()
            .filter(|ctx| !ctx.config.zookeeper.listen.is_empty())?;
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
    async fn dispatch(self: Arc<Self>, arrival: Arrival) {
        let opened = tokio::select! {
            // Boxing keeps the state of these steps out of every idle session.
            opened = Box::pin(arrival.open(&self.ctx, &self.requests, |word| words::respond(&self, word))) => opened,
            () = self.host.stopped() => return,
        };
        match opened {
            Ok(Some((socket, first, identity))) => connection::serve(&self, socket, first, identity).await,
            Ok(None) => {}
            Err(error) => {
                tracing::debug!(target: "cfgstore_server::zookeeper::port", %error, "a ZooKeeper connection ended before its first packet")
            }
        }
    }
}
