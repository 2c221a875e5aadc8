//! The accept loop of a socket for ZooKeeper's clients.
//!
//! The first four bytes of a connection start a TLS handshake, or are a four-letter word, or are the length of the
//! first packet. Read as a length, the first two exceed every packet limit.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use cfgstore_tls::ServerTls;
use tokio::io::AsyncReadExt;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::context::Context;
use crate::net::budget::MemoryBudget;
use crate::net::connection::{Connection, TLS_HANDSHAKE};
use crate::net::dropped::{Cause, Dropped};
use crate::net::listen::Acceptor;
use crate::net::per_address::AddressLimits;
use crate::net::slots::ConnectionSlots;
use crate::zookeeper::{self, Identity, words};

/// The settings and limits of one listening socket.
pub(super) struct ZooKeeperPort {
    pub ctx: Arc<Context>,
    pub slots: Arc<ConnectionSlots>,
    pub addresses: Arc<AddressLimits>,
    pub dropped: Arc<Dropped>,
    pub requests: MemoryBudget,
    /// `None` if the socket does not serve TLS.
    pub tls: Option<ServerTls>,
    pub serves_plain_text: bool,
    pub is_loopback: bool,
}

impl ZooKeeperPort {
    /// Accepts connections until the server stops, and then waits until they have ended.
    pub async fn serve(self: Arc<Self>, acceptor: Acceptor) {
        let mut open = JoinSet::new();
        let mut stopped = pin!(self.ctx.stop.stopped());
        loop {
            tokio::select! {
                () = &mut stopped => break,
                connection = acceptor.accept(&self.slots) => {
                    let from = connection.ip();
                    match connection.admit(&self.addresses, self.is_loopback) {
                        Some(connection) => drop(open.spawn(self.clone().dispatch(connection.unfiltered()))),
                        None => self.dropped.record(Cause::AddressLimit, from),
                    }
                }
                Some(_) = open.join_next(), if !open.is_empty() => {}
            }
        }
        drop(acceptor);
        while open.join_next().await.is_some() {}
    }

    async fn dispatch(self: Arc<Self>, connection: Connection) {
        let opened = tokio::select! {
            // Boxing keeps the state of these steps out of every idle session.
            opened = Box::pin(self.open(connection)) => opened,
            () = self.ctx.stop.stopped() => return,
        };
        match opened {
            Ok(Some((connection, first, identity))) => {
                zookeeper::serve(&self.ctx, connection, first, identity, &self.requests).await;
            }
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "a ZooKeeper connection ended before its first packet"),
        }
    }

    /// Starts TLS if necessary and reads four bytes. Returns `None` if they were a word, or if no slot is free.
    async fn open(&self, mut connection: Connection) -> io::Result<Option<(Connection, [u8; 4], Identity)>> {
        let (config, slot) = (&self.ctx.config, connection.slot().clone());
        let (mut first, mut subject, from) = ([0; 4], None, connection.ip());
        let handshake = async {
            connection.read_exact(&mut first).await?;
            if let Some(tls) = &self.tls
                && (first[0] == TLS_HANDSHAKE || !self.serves_plain_text)
            {
                let cert_auth = config.client_tls.cert_auth;
                let secured = connection.start_tls_after(&first, tls, cert_auth).await;
                (connection, subject) = secured.inspect_err(|_| self.dropped.record(Cause::Tls, from))?;
                connection.read_exact(&mut first).await?;
            }
            io::Result::Ok(connection.with_write_timeout(config.unread_response_timeout))
        };
        let limit = slot.limit_time(config.handshake_timeout);
        let opened = timeout(limit, handshake).await;
        let mut connection = opened.inspect_err(|_| self.dropped.record(Cause::Timeout, from))??;
        if let Some(text) = words::respond(&self.ctx, &first) {
            let share = self.requests.share(Arc::default());
            if share.hold(text.len().saturating_sub(words::SHORT_BYTES)).is_ok() {
                timeout(limit, connection.close_with(text.as_bytes())).await??;
            }
            return Ok(None);
        }
        let identity = Identity::new(&self.ctx, &connection, subject);
        if !slot.wait_for_client_slot().await {
            self.dropped.record(Cause::ConnectionLimit, from);
            return Ok(None);
        }
        Ok(Some((connection, first, identity)))
    }
}
