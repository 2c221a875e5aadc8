//! Counts and logs the connections that end before their first request.
//!
//! Their clients see only a closed connection, so the server must name the reason.

use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Instant;

use cfgstore_common::IgnorePoison;
use cfgstore_server_base::metrics::{Collector, Samples, catalog};

use crate::net::per_address::LOG_INTERVAL;

/// Why a connection was not served.
#[derive(Clone, Copy, Debug)]
pub enum DropCause {
    /// The handshake or the first request did not arrive in time.
    Timeout,
    /// The TLS handshake has failed.
    Tls,
    /// The client's IP address has too many connections.
    AddressLimit,
    /// The server has too many connections.
    ConnectionLimit,
}

impl DropCause {
    const ALL: [DropCause; 4] = [
        DropCause::Timeout,
        DropCause::Tls,
        DropCause::AddressLimit,
        DropCause::ConnectionLimit,
    ];

    /// Returns the label in the metrics.
    fn name(self) -> &'static str {
        match self {
            DropCause::Timeout => "timeout",
            DropCause::Tls => "tls",
            DropCause::AddressLimit => "address_limit",
            DropCause::ConnectionLimit => "connection_limit",
        }
    }

    /// Returns the text for the log, or `None` if the code that refuses the connection logs that itself, with more
    /// detail.
    fn warning(self) -> Option<&'static str> {
        match self {
            DropCause::Timeout => Some(
                "closed a connection whose handshake did not finish in time; the client or this host may be \
                 overloaded: see --handshake-timeout and --header-timeout",
            ),
            DropCause::ConnectionLimit => {
                Some("refused a connection because all slots are in use; their number depends on ulimit -n")
            }
            DropCause::Tls | DropCause::AddressLimit => None,
        }
    }
}

/// Counts the dropped connections of all client sockets of a process, for each [`DropCause`].
#[derive(Debug, Default)]
pub struct DroppedConnections([Mutex<DropCounter>; DropCause::ALL.len()]);

#[derive(Debug, Default)]
struct DropCounter {
    total: u64,
    /// When this cause was last logged.
    logged_at: Option<Instant>,
}

impl DroppedConnections {
    /// Counts a connection, and logs it unless its cause was logged recently. `from` is `None` on a unix socket.
    pub fn record(&self, cause: DropCause, from: Option<IpAddr>) {
        let mut counter = self.0[cause as usize].lock().ignore_poison();
        counter.total += 1;
        if let Some(warning) = cause.warning()
            && counter
                .logged_at
                .is_none_or(|logged_at| logged_at.elapsed() >= LOG_INTERVAL)
        {
            counter.logged_at = Some(Instant::now());
            let host = from.map_or_else(|| "unix".to_owned(), |from| from.to_string());
            tracing::warn!(host, total = counter.total, "{warning}");
        }
    }
}

impl Collector for DroppedConnections {
    fn collect(&self, samples: &mut Samples) {
        for cause in DropCause::ALL {
            let total = self.0[cause as usize].lock().ignore_poison().total;
            samples.add(&catalog::CONNECTIONS_DROPPED, &[cause.name()], total);
        }
    }
}
