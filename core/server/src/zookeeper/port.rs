//! Accepts the connections of ZooKeeper's clients, and finds out what each begins with.
//!
//! The first four bytes of a connection start a TLS handshake, or are a *four-letter word* (a command for monitoring,
//! such as `ruok`), or are the length of the first packet. They cannot be confused: read as a length, a handshake and a
//! word exceed every limit.
//!
//! Each connection needs one of a limited number of *slots*. When all are in use, a new connection is accepted into a
//! reserve, with a shorter timeout. A word is answered there, while a client must wait for a slot.

use std::io;
use std::sync::Arc;

use cfgstore_host::listeners::{Socket, SocketContext, Stream};
use cfgstore_host::net::budget::MemoryBudget;
use cfgstore_host::net::connection::{Connection, TLS_HANDSHAKE};
use cfgstore_host::net::dropped::DropCause;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::identity::Identity;
use crate::context::Context;

/// This much of the response to a word needs no memory budget. Every response without a list of clients is shorter.
const UNBUDGETED_RESPONSE_BYTES: usize = 2_048;

/// A connection from which nothing has been read, with the settings of the port at which it arrived.
pub struct IncomingConnection(Connection, Arc<SocketContext>);

/// Runs `serve` in a task for each connection, until the server stops.
pub async fn accept<F: Future<Output = ()> + Send + 'static>(
    socket: Socket,
    serve: impl Fn(IncomingConnection) -> F,
) {
    let dispatch =
        move |connection: Connection, port| serve(IncomingConnection(connection.unfiltered(), port));
    socket.accept(dispatch).await;
}

impl IncomingConnection {
    /// Starts TLS if necessary and reads four bytes. Returns the stream, those bytes and the client's identity.
    ///
    /// `respond` returns the response to a four-letter word, or `None` for other bytes. This returns `None` if the
    /// connection is finished: it has sent a word, or no slot has become free.
    pub async fn open(
        self,
        ctx: &Context,
        budget: &MemoryBudget,
        respond: impl FnOnce(&[u8; 4], &Identity) -> Option<String>,
    ) -> io::Result<Option<(Box<dyn Stream>, [u8; 4], Identity)>> {
        let IncomingConnection(mut connection, port) = self;
        let config = &ctx.config;
        let slot = connection.slot().clone();
        let from = connection.ip();

        // Read the first bytes. If they begin a TLS handshake, or if the port requires one, read them again inside TLS.
        let mut first = [0; 4];
        // This becomes the subject of the client's certificate, if it presents one.
        let mut subject = None;
        let handshake = async {
            connection.read_exact(&mut first).await?;
            if let Some(tls) = &port.tls
                && (first[0] == TLS_HANDSHAKE || !port.serves_plain_text)
            {
                let cert_auth = config.client_tls.cert_auth;
                let secured = connection.start_tls_after(&first, tls, cert_auth).await;
                (connection, subject) = secured.inspect_err(|_| port.dropped.record(DropCause::Tls, from))?;
                connection.read_exact(&mut first).await?;
            }
            io::Result::Ok(connection.with_write_timeout(config.unread_response_timeout))
        };
        let limit = slot.limit_time(config.handshake_timeout);
        let opened = timeout(limit, handshake).await;
        let mut connection = opened.inspect_err(|_| port.dropped.record(DropCause::Timeout, from))??;

        let identity = Identity::new(ctx, &connection, subject);
        // A four-letter word gets its response without a slot, and ends the connection.
        if let Some(text) = respond(&first, &identity) {
            let share = budget.share(Arc::default());
            // If the memory budget has no room for a long response, the connection is closed without one.
            if share
                .hold(text.len().saturating_sub(UNBUDGETED_RESPONSE_BYTES))
                .is_ok()
            {
                timeout(limit, connection.close_with(text.as_bytes())).await??;
            }
            return Ok(None);
        }

        if !slot.wait_for_client_slot().await {
            port.dropped.record(DropCause::ConnectionLimit, from);
            return Ok(None);
        }
        Ok(Some((Box::new(connection), first, identity)))
    }
}
