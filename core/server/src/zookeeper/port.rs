//! Admits the connections of ZooKeeper's clients.
//!
//! The first four bytes of a connection start a TLS handshake, or are a four-letter word, or are the length of the
//! first packet. Read as a length, the first two exceed every packet limit.

use std::io;
use std::sync::Arc;

use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::identity::Identity;
use crate::context::Context;
use crate::listeners::{Entrance, Socket, Stream};
use crate::net::budget::MemoryBudget;
use crate::net::connection::{Connection, TLS_HANDSHAKE};
use crate::net::dropped::Cause;

/// Every response to a word without a list of clients is shorter than this.
const SHORT_BYTES: usize = 2_048;

/// A connection from which nothing has been read.
pub struct Arrival(Connection, Arc<Entrance>);

/// Runs `serve` in a task for each connection, until the server stops.
pub async fn accept<F: Future<Output = ()> + Send + 'static>(socket: Socket, serve: impl Fn(Arrival) -> F) {
    let dispatch = move |connection: Connection, port| serve(Arrival(connection.unfiltered(), port));
    socket.accept(dispatch).await;
}

impl Arrival {
    /// Starts TLS if necessary and reads four bytes. Returns `None` if `respond` knows them as a word, or if no slot is free.
    pub async fn open(
        self,
        ctx: &Context,
        budget: &MemoryBudget,
        respond: impl FnOnce(&[u8; 4]) -> Option<String>,
    ) -> io::Result<Option<(Box<dyn Stream>, [u8; 4], Identity)>> {
        let Arrival(mut connection, port) = self;
        let (config, slot) = (&ctx.config, connection.slot().clone());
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
        if let Some(text) = respond(&first) {
            let share = budget.share(Arc::default());
            if share.hold(text.len().saturating_sub(SHORT_BYTES)).is_ok() {
                timeout(limit, connection.close_with(text.as_bytes())).await??;
            }
            return Ok(None);
        }
        let identity = Identity::new(ctx, &connection, subject);
        if !slot.wait_for_client_slot().await {
            port.dropped.record(Cause::ConnectionLimit, from);
            return Ok(None);
        }
        Ok(Some((Box::new(connection), first, identity)))
    }
}
