//! The sections of the benchmark. Each starts its own servers, so it can run alone.

mod background;
mod calls;
mod failover;
mod floor;
mod growth;
mod keys;
mod overwrites;
mod protection;
mod secure;
mod watch;
mod zookeeper;

use crate::bench::Bench;
use crate::report::Report;

type Section = fn(&Bench, &mut Report);

/// The sections that write gigabytes come last, so that the disk is quiet for the others.
pub const ALL: [(&str, Section); 11] = [
    ("floor", floor::run),
    ("calls", calls::run),
    ("watch", watch::run),
    ("secure", secure::run),
    ("protection", protection::run),
    ("failover", failover::run),
    ("zookeeper", zookeeper::run),
    ("growth", growth::run),
    ("background", background::run),
    ("keys", keys::run),
    ("overwrites", overwrites::run),
];
