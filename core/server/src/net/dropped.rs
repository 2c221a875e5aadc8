//! Counts and logs the connections that end before their first request.
//!
//! Their clients see only a closed connection, so the server must name the reason.

use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Instant;

use cfgstore_common::IgnorePoison;

use crate::metrics::{Collector, Samples, catalog};
use crate::net::per_address::LOG_INTERVAL;

/// Why a connection was not served.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cause {
    Timeout,
    Tls,
    AddressLimit,
    ConnectionLimit,
}

impl Cause {
    const ALL: [Cause; 4] = [
        Cause::Timeout,
        Cause::Tls,
        Cause::AddressLimit,
        Cause::ConnectionLimit,
    ];

    fn name(self) -> &'static str {
        match self {
            Cause::Timeout => "timeout",
            Cause::Tls => "tls",
            Cause::AddressLimit => "address_limit",
            Cause::ConnectionLimit => "connection_limit",
        }
    }

    /// Returns `None` if the part that refuses the connection logs that itself, with more detail.
    fn warning(self) -> Option<&'static str> {
        match self {
            Cause::Timeout => Some(
                "closed a connection whose handshake did not finish in time; the client or this host may be \
                 overloaded: see --handshake-timeout and --header-timeout",
            ),
            Cause::ConnectionLimit => {
                Some("refused a connection because all slots are in use; their number depends on ulimit -n")
            }
            Cause::Tls | Cause::AddressLimit => None,
        }
    }
}

/// The dropped connections of all client sockets of a process.
#[derive(Debug, Default)]
pub(crate) struct Dropped([Mutex<Tally>; Cause::ALL.len()]);

#[derive(Debug, Default)]
struct Tally {
    total: u64,
    logged: Option<Instant>,
}

impl Dropped {
    /// Counts a connection, and logs it unless its cause was logged recently. `from` is `None` on a unix socket.
    pub fn record(&self, cause: Cause, from: Option<IpAddr>) {
        let mut tally = self.0[cause as usize].lock().ignore_poison();
        tally.total += 1;
        if let Some(warning) = cause.warning()
            && tally.logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL)
        {
            tally.logged = Some(Instant::now());
            let host = from.map_or_else(|| "unix".to_owned(), |from| from.to_string());
            tracing::warn!(host, total = tally.total, "{warning}");
        }
    }
}

impl Collector for Dropped {
    fn collect(&self, samples: &mut Samples) {
        for cause in Cause::ALL {
            let total = self.0[cause as usize].lock().ignore_poison().total;
            samples.add(&catalog::CONNECTIONS_DROPPED, &[cause.name()], total);
        }
    }
}
