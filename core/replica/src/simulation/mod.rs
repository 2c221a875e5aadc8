//! Deterministic simulation of a whole cluster on one thread, in virtual time. Real members, with their log,
//! snapshots and protocol, run on simulated clocks, disks and networks under random faults.
//!
//! The seed determines everything, so the same binary repeats a run exactly. To run one seed:
//!
//! `CFGSTORE_SIMULATION_SEED=17 cargo test -p cfgstore-replica --lib simulation::runs::one_seed -- --nocapture`
//!
//! - `world` schedules the machines (`host`) in turns.
//! - `network`, `clock` and [`SimDisk`](crate::disk::sim::SimDisk) simulate the hardware.
//! - `syscalls` replaces the system's time and random numbers.
//! - `workload`, `sessions` and `releases` run clients, `faults` injects faults, and `checks` verifies the invariants.
//! - `readers` adds hosts with mirrors to the scenarios of releases.

mod checks;
mod clock;
mod faults;
mod host;
mod network;
mod partial_failures;
mod readers;
mod release_scenarios;
mod releases;
mod runs;
mod scenarios;
mod sessions;
mod set_times;
mod syscalls;
mod timing;
mod workload;
mod world;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rand::RngExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Uri;

use crate::position::Position;
use crate::wal::format::{LogId, RawEntry};

/// Incoming connections of a member.
pub(crate) type Incoming = UnboundedReceiverStream<io::Result<network::Stream>>;

/// Returns whether this thread simulates.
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

/// The sync latency of a disk that hangs.
const HUNG: u64 = u64::MAX;

/// Waits for the sync latency of the current machine's disk.
pub(crate) async fn disk_time() {
    while clock::turn().is_some_and(|turn| turn.sync_ms == HUNG) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    if let Some(turn) = clock::turn() {
        let millis = rand::rng().random_range(0..=turn.sync_ms);
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }
}

/// Binds an address.
pub(crate) fn listen(address: SocketAddr) -> io::Result<Incoming> {
    network::listen(address).map(UnboundedReceiverStream::new)
}

/// Returns a connector for the simulated network.
pub(crate) fn connector()
-> impl tower::Service<Uri, Response = TokioIo<network::Stream>, Error = io::Error, Future: Send> + Send + 'static
{
    tower::service_fn(|uri: Uri| async move {
        let authority = uri.authority().map_or("", |authority| authority.as_str());
        let address = authority.parse().map_err(io::Error::other)?;
        network::connect(address).await.map(TokioIo::new)
    })
}
