//! One member of a cfgstore cluster. A single member also runs Raft, so it can grow into a cluster.
//!
//! [`Member`] is the entry point. The main modules are:
//!
//! - `proposal`: the path of a write, from the queue to the response.
//! - `barrier`: linearizable reads.
//! - `lease`: lease deadlines, renewal and expiry.
//! - `leadership`, `failover`: this member's view of the leader, and the early election after its death.
//! - `open`, `bootstrap`, `identity`, `restore`: startup, and creating or joining a cluster.
//! - `membership`: adding, removing and promoting members.
//! - `peer`: the protocol between members.
//! - `raft`: the types, log, state machine and network for openraft.
//! - `wal`: the write-ahead log, with one frame and one sync per group of writes.
//! - `snapshot`, `checkpoint`, `maintenance`, `space`: the state on disk. Snapshots allow the log to be
//!   purged, while the sled checkpoint only speeds up startup.
//! - `raft_thread`, `platform`, `disk`: threads, sockets and files, which tests can simulate.
//!
//! `health.rs` alone decides whether a member makes progress, and `maintenance/scrub.rs` replaces its files after a
//! redaction. Members also exchange notices outside Raft. `simulation` runs a whole cluster in virtual time.
//!
//! # Invariants
//!
//! - A write is acknowledged only after it is durable on a quorum, and applied and published on this member.
//! - Votes, entries, truncations and purges reach the disk in the order in which Raft issued them.
//! - A failed write or sync of the log, or a panic in the state machine, aborts the process ([`FatalHook`]).
//! - The log reaches back to the oldest retained snapshot.
//! - No type of openraft or sled appears in the public API. Files use this crate's own encodings, and
//!   protobuf is used only between members.
//!
//! The pages in `core/replica/formats` describe the file formats.

mod barrier;
mod baseline;
mod bootstrap;
mod checkpoint;
mod clock;
mod cluster;
mod compaction;
mod config;
mod disk;
mod error;
mod failover;
mod fatal;
mod health;
mod identity;
pub mod initial_cluster;
mod leadership;
mod lease;
mod maintenance;
mod member;
mod membership;
mod open;
mod peer;
mod platform;
mod position;
mod progress;
mod proposal;
mod raft;
mod raft_thread;
mod repair;
mod restore;
#[cfg(test)]
mod simulation;
mod snapshot;
mod space;
mod stats;
mod status;
mod upgrade;
mod wal;

pub use bootstrap::discovery::Discovery;
pub use cluster::{Bootstrap, InitialMember, MemberInfo, MembershipError};
pub use compaction::CompactionHook;
pub use config::MemberConfig;
pub use error::{BootstrapError, ConfigError, Damage, OpenError, ProposeError, ReadError, ShutdownError};
pub use fatal::FatalHook;
pub use health::Stall;
pub use leadership::Mandate;
pub use member::{Applied, Member};
pub use open::stored::{StoredMember, read_stored};
pub use peer::notices::Notices;
pub use raft::network::ALREADY_LOGGED;
pub use restore::{RestoredMember, rehearse_restore, restore};
pub use stats::{Counters, Histogram, PeerCounters, Recorder, TransferCounters};
pub use status::{DiskUsage, MemberStatus};
