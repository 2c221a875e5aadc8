//! The sizes of a run.

use std::time::Duration;

pub struct Plan {
    /// Says in the output what is scaled down.
    pub note: &'static str,
    /// Number of rounds of a load, and of cfgstored's failovers.
    pub rounds: usize,
    /// Duration of a round of plain puts by many clients. The other loads take half as long.
    pub round: Duration,
    /// Whether to measure also the numbers of clients that have no target.
    pub all_rows: bool,
    /// Number of puts before the first round.
    pub warm_up: usize,
    /// Number of writes, and of reads, before the first round over ZooKeeper's protocol.
    pub zookeeper_warm_up: usize,
    /// Number of keys of a large store, and of overwrites.
    pub keys: u64,
    /// Number of keys in the snapshots of the section `background`.
    pub snapshot_keys: u64,
    /// Number of rounds of the measurements that take long.
    pub long_rounds: usize,
    /// Whether each overwrite is a call of its own.
    pub single_overwrites: bool,
    /// Idle time before memory is read.
    pub rest: Duration,
}

/// `scripts/build/build-pgo.sh` also records its profile with this size.
pub const SMOKE: Plan = Plan {
    note: "This run only checks the benchmark. Its figures mean nothing.",
    rounds: 1,
    round: Duration::from_millis(200),
    all_rows: false,
    warm_up: 1_000,
    zookeeper_warm_up: 1_000,
    keys: 10_000,
    snapshot_keys: 10_000,
    long_rounds: 1,
    single_overwrites: true,
    rest: Duration::ZERO,
};

pub const SHORT: Plan = Plan {
    note: "Figures are medians of 5 rounds. Scaled down from MODE=full: rounds last under a second;\n\
           `keys`, `background` and etcd's failovers run once; `background` has fewer keys; overwrites\n\
           (always one round) come in transactions; memory is read after 5 s of rest instead of 150.",
    rounds: 5,
    round: Duration::from_millis(800),
    all_rows: false,
    warm_up: 30_000,
    zookeeper_warm_up: 200_000,
    keys: 1_000_000,
    snapshot_keys: 200_000,
    long_rounds: 1,
    single_overwrites: false,
    rest: Duration::from_secs(5),
};

pub const FULL: Plan = Plan {
    note: "Figures are medians of 7 rounds, or of 5 in `keys`, `background` and etcd's failovers.\n\
           `overwrites` runs once.",
    rounds: 7,
    round: Duration::from_secs(4),
    all_rows: true,
    warm_up: 200_000,
    zookeeper_warm_up: 1_000_000,
    keys: 1_000_000,
    snapshot_keys: 1_000_000,
    long_rounds: 5,
    single_overwrites: true,
    // An idle Go program collects its garbage only every two minutes.
    rest: Duration::from_secs(150),
};
