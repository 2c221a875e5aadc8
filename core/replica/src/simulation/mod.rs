//! A whole cluster on one thread, in virtual time, from one seed: real members with their log, their snapshots and their protocol, on
//! machines whose clocks, disks and network are simulated. Faults come at random; `checks` says what must hold all the same.
//!
//! Everything that a run depends on follows from its seed, so the same program repeats a run exactly. This runs one seed:
//!
//!     CFGSTORE_SIMULATION_SEED=17 cargo test -p cfgstore-replica --lib simulation::runs::one_seed -- --nocapture
//!
//! `world` gives the machines their turns, `host` is one of them, `network`, `clock` and [`SimDisk`](crate::disk::sim::SimDisk) are
//! what they stand on, `outside` answers what programs ask of the system, `faults` says what goes wrong, and `workload` are the clients.

mod checks;
mod clock;
mod faults;
mod host;
mod network;
mod runs;
mod scenarios;
mod syscalls;
mod workload;
mod world;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rand::Rng;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Uri;

use crate::position::Position;
use crate::wal::format::{LogId, RawEntry};

/// Connections that others have made to a member.
pub(crate) type Incoming = UnboundedReceiverStream<io::Result<network::Stream>>;

/// Whether this thread simulates.
pub(crate) fn is_running() -> bool {
    clock::is_running()
}

/// A member appends an entry to its log, whose end was `last`.
pub(crate) fn logged(last: Option<LogId>, entry: &RawEntry) {
    if is_running() {
        checks::logged(last, entry);
    }
}

/// A member has published a state.
pub(crate) fn published(position: &Position) {
    if is_running() {
        checks::published(position);
    }
}

/// Waits for as long as the disk takes to make something durable.
pub(crate) async fn disk_time() {
    if let Some(turn) = clock::turn() {
        let millis = rand::rng().random_range(0..=turn.sync_ms);
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }
}

/// Takes an address.
pub(crate) fn listen(address: SocketAddr) -> io::Result<Incoming> {
    network::listen(address).map(UnboundedReceiverStream::new)
}

/// Makes connections over the simulated network.
pub(crate) fn connector()
-> impl tower::Service<Uri, Response = TokioIo<network::Stream>, Error = io::Error, Future: Send> + Send + 'static
{
    tower::service_fn(|uri: Uri| async move {
        let authority = uri.authority().map_or("", |authority| authority.as_str());
        let address = authority.parse().map_err(io::Error::other)?;
        network::connect(address).await.map(TokioIo::new)
    })
}
