//! The listener for ZooKeeper's clients.
//!
//! The first four bytes of a connection start a TLS handshake, or are a four-letter word, or are the length of the
//! first packet. Read as a length, the first two exceed every packet limit.

use std::io;
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::identity::Identity;
use super::{ZooKeeper, connection, words};
use crate::config::Config;
use crate::listeners::{Entrance, Host, Listener, Socket};
use crate::net::connection::{Connection, TLS_HANDSHAKE};
use crate::net::dropped::Cause;
use crate::net::port::Port;
use crate::start_error::StartError;

/// Its clones share the state, which [`start`](super::start) sets once the store is open.
#[derive(Clone, Default)]
pub(crate) struct ZooKeeperListener(pub(super) Arc<OnceLock<Arc<ZooKeeper>>>);

impl Listener for ZooKeeperListener {
    fn name(&self) -> &'static str {
        "zookeeper"
    }

    fn bind<'a>(&'a mut self, config: &'a mut Config) -> BoxFuture<'a, Result<Vec<Port>, StartError>> {
        Port::bind_all(&mut config.zookeeper.listen).boxed()
    }

    fn serve(self: Box<Self>, sockets: Vec<Socket>, _: Host) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Some(zk) = self.0.get() else { return };
            let accept =
                |socket: Socket| socket.accept(|connection, port| zk.clone().dispatch(connection, port));
            join_all(sockets.into_iter().map(accept)).await;
        })
    }
}

impl ZooKeeper {
    async fn dispatch(self: Arc<Self>, connection: Connection, port: Arc<Entrance>) {
        let opened = tokio::select! {
            // Boxing keeps the state of these steps out of every idle session.
            opened = Box::pin(self.open(connection.unfiltered(), &port)) => opened,
            () = self.ctx.stop.stopped() => return,
        };
        match opened {
            Ok(Some((connection, first, identity))) => {
                connection::serve(&self, connection, first, identity).await
            }
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "a ZooKeeper connection ended before its first packet"),
        }
    }

    /// Starts TLS if necessary and reads four bytes. Returns `None` if they were a word, or if no slot is free.
    async fn open(
        &self,
        mut connection: Connection,
        port: &Entrance,
    ) -> io::Result<Option<(Connection, [u8; 4], Identity)>> {
        let (config, slot) = (&self.ctx.config, connection.slot().clone());
        let (mut first, mut subject, from) = ([0; 4], None, connection.ip());
        let handshake = async {
            connection.read_exact(&mut first).await?;
            if let Some(tls) = &port.tls
                && (first[0] == TLS_HANDSHAKE || !port.serves_plain_text)
            {
                let cert_auth = config.client_tls.cert_auth;
                let secured = connection.start_tls_after(&first, tls, cert_auth).await;
                (connection, subject) = secured.inspect_err(|_| port.dropped.record(Cause::Tls, from))?;
                connection.read_exact(&mut first).await?;
            }
            io::Result::Ok(connection.with_write_timeout(config.unread_response_timeout))
        };
        let limit = slot.limit_time(config.handshake_timeout);
        let opened = timeout(limit, handshake).await;
        let mut connection = opened.inspect_err(|_| port.dropped.record(Cause::Timeout, from))??;
        if let Some(text) = words::respond(self, &first) {
            let share = self.requests.share(Arc::default());
            if share.hold(text.len().saturating_sub(words::SHORT_BYTES)).is_ok() {
                timeout(limit, connection.close_with(text.as_bytes())).await??;
            }
            return Ok(None);
        }
        let identity = Identity::new(&self.ctx, &connection, subject);
        if !slot.wait_for_client_slot().await {
            port.dropped.record(Cause::ConnectionLimit, from);
            return Ok(None);
        }
        Ok(Some((connection, first, identity)))
    }
}
