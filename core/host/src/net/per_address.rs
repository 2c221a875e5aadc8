//! Limits the connections and streams of each IP address, so that one host cannot crowd out the others.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_server_base::config::HostConfig;
use tokio::sync::Semaphore;

/// The defaults do not apply to loopback, where a proxy may represent all clients.
const DEFAULT_CONNECTIONS: usize = 8_192;
const DEFAULT_STREAMS: usize = 65_536;
/// Minimum time between two warnings.
pub(super) const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The addresses that have connections in one pool of slots.
#[derive(Debug)]
pub struct AddressLimits {
    max_connections: Option<u32>,
    max_streams: Option<u32>,
    default_connections: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    addresses: HashMap<IpAddr, Usage>,
    logged: Option<Instant>,
}

#[derive(Debug)]
struct Usage {
    connections: usize,
    streams: Option<Arc<Semaphore>>,
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub struct Admitted {
    limits: Arc<AddressLimits>,
    address: IpAddr,
    /// The streams that the address may still open, or `None` without a limit.
    pub streams: Option<Arc<Semaphore>>,
}

impl AddressLimits {
    pub(crate) fn new(config: &HostConfig, slots: usize) -> Arc<AddressLimits> {
        Arc::new(AddressLimits {
            max_connections: config.max_connections_per_address,
            max_streams: config.max_streams_per_address,
            default_connections: DEFAULT_CONNECTIONS.min(slots.div_ceil(2)),
            state: Mutex::default(),
        })
    }

    /// Returns `None` if the address has reached its limit.
    pub fn admit(self: &Arc<AddressLimits>, address: IpAddr) -> Option<Admitted> {
        let address = address.to_canonical();
        let limit = |configured: Option<u32>, default| {
            configured
                .map(|limit| limit as usize)
                .or((!address.is_loopback()).then_some(default))
        };
        let mut state = self.state.lock().ignore_poison();
        let usage = state.addresses.entry(address).or_insert_with(|| Usage {
            connections: 0,
            streams: limit(self.max_streams, DEFAULT_STREAMS)
                .map(|streams| Arc::new(Semaphore::new(streams))),
        });
        if limit(self.max_connections, self.default_connections).is_none_or(|limit| usage.connections < limit)
        {
            usage.connections += 1;
            return Some(Admitted {
                limits: self.clone(),
                address,
                streams: usage.streams.clone(),
            });
        }
        if state.logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            state.logged = Some(Instant::now());
            tracing::warn!(%address, "closing new connections of an address that has reached --max-connections-per-address");
        }
        None
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut state = self.limits.state.lock().ignore_poison();
        if let Entry::Occupied(mut usage) = state.addresses.entry(self.address) {
            usage.get_mut().connections -= 1;
            if usage.get().connections == 0 {
                usage.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn by_default_a_remote_address_gets_half_of_the_slots() {
        let limits = AddressLimits::new(&HostConfig::new("/d"), 8);
        let connect = |address: &str| -> Vec<Admitted> {
            (0..8)
                .filter_map(|_| limits.admit(address.parse().unwrap()))
                .collect()
        };
        let open = ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "127.0.0.1"].map(connect);
        assert_eq!(open.each_ref().map(Vec::len), [4, 0, 4, 8]);
        assert!(open[0][0].streams.is_some() && open[3][0].streams.is_none());
        drop(open);
        assert!(limits.state.lock().unwrap().addresses.is_empty());
    }
}
