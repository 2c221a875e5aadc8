//! Clients that put or get random keys.

use std::io;
use std::time::Instant;

use tokio::runtime::Runtime;

use crate::data::{VALUE_BYTES, random_key, random_value};
use crate::load::{Driver, Limit, Outcome, Span};
use crate::wire::{Arrival, Connection, Endpoint};

/// Maximum number of connections per member.
const CONNECTIONS: usize = 6;

/// The RPC under test.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Put,
    LinearizableGet,
    LocalGet,
}

impl Operation {
    pub fn name(self) -> &'static str {
        match self {
            Operation::Put => "put",
            Operation::LinearizableGet => "linearizable get",
            Operation::LocalGet => "local get",
        }
    }

    fn path(self) -> &'static str {
        match self {
            Operation::Put => "/etcdserverpb.KV/Put",
            _ => "/etcdserverpb.KV/Range",
        }
    }

    /// Encodes the request. The field numbers are 1 (key), 2 (value) and 7 (serializable).
    fn encode(self, key: &[u8], message: &mut Vec<u8>) {
        message.clear();
        message.extend([0x0a, key.len() as u8]);
        message.extend(key);
        match self {
            Operation::Put => {
                message.extend([0x12, 0x80 | (VALUE_BYTES % 128) as u8, (VALUE_BYTES / 128) as u8]);
                message.extend(&random_value());
            }
            Operation::LinearizableGet => {}
            Operation::LocalGet => message.extend([0x38, 0x01]),
        }
    }

    /// Returns the minimum size of a successful response. A failed call has no message.
    fn min_response_bytes(self) -> usize {
        match self {
            Operation::Put => 6,
            _ => VALUE_BYTES,
        }
    }
}

/// The clients that share one connection.
pub struct Clients {
    connection: Connection,
    operation: Operation,
    count: usize,
    keys: u64,
}

/// Spreads `clients` evenly over `endpoints`. They use the first `keys` keys.
pub fn connect(
    runtime: &Runtime,
    endpoints: &[Endpoint],
    operation: Operation,
    clients: usize,
    keys: u64,
) -> Vec<Clients> {
    let connections = clients.min(CONNECTIONS * endpoints.len());
    let open = |index: usize| {
        let opening = Connection::open(&endpoints[index % endpoints.len()], operation.path());
        Clients {
            connection: runtime.block_on(opening).expect("a connection"),
            operation,
            count: (clients - index).div_ceil(connections),
            keys,
        }
    };
    (0..connections).map(open).collect()
}

struct Call {
    stream: u32,
    begun: Instant,
    bytes: usize,
}

impl Driver for Clients {
    async fn drive(&mut self, limit: Limit) -> io::Result<Outcome> {
        let (mut outcome, mut started) = (Outcome::default(), 0);
        let (mut open, mut message) = (Vec::new(), Vec::new());
        loop {
            let begun = Instant::now();
            while open.len() < self.count && self.connection.can_send() && !limit.is_reached(started, begun) {
                self.operation.encode(&random_key(self.keys), &mut message);
                let stream = self.connection.call(&message, false);
                open.push(Call {
                    stream,
                    begun,
                    bytes: 0,
                });
                started += 1;
            }
            self.connection.flush().await?;
            if open.is_empty() && limit.is_reached(started, begun) {
                return Ok(outcome);
            }
            let arrived = |arrival: Arrival<'_>| {
                let (Arrival::Data(stream, _) | Arrival::End(stream)) = arrival;
                let Some(index) = open.iter().position(|call| call.stream == stream) else {
                    return;
                };
                if let Arrival::Data(_, data) = arrival {
                    open[index].bytes += data.len();
                    return;
                }
                let call = open.swap_remove(index);
                if call.bytes < self.operation.min_response_bytes() {
                    outcome.failed += 1;
                } else {
                    outcome.succeeded.push(Span::since(call.begun));
                }
            };
            self.connection.receive(arrived).await?;
        }
    }
}
