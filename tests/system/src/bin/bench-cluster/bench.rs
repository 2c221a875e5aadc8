//! What every section needs: the plan, the servers to compare, and the load generator's runtime.

use std::process::Command;

use cfgstore_tests::{Cluster, Kind, succeed};
use tokio::runtime::{Builder, Runtime};

use crate::data;
use crate::plan::Plan;

pub const MEMBERS: usize = 3;
pub const MANY_CLIENTS: usize = 256;
/// History is kept, so a fast machine would exceed the default quota.
pub const FLAGS: &[&str] = &["--quota-backend-bytes=8589934592"];

/// The servers of a run.
pub const WITH_PEERS: &[Kind] = &[Kind::Cfgstored, Kind::Etcd, Kind::NewestEtcd];
pub const WITH_BASELINE: &[Kind] = &[Kind::Cfgstored, Kind::Baseline];
pub const ALONE: &[Kind] = &[Kind::Cfgstored];

pub struct Bench {
    pub plan: &'static Plan,
    /// cfgstored, followed by its peers.
    pub kinds: &'static [Kind],
    /// The column headings of `kinds`.
    pub names: Vec<String>,
    pub runtime: Runtime,
}

impl Bench {
    pub fn new(plan: &'static Plan, kinds: &'static [Kind]) -> Bench {
        Bench {
            plan,
            kinds,
            names: kinds.iter().copied().map(name).collect(),
            runtime: Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime"),
        }
    }

    /// Starts a cluster and writes `keys` keys.
    pub fn start(&self, kind: Kind, keys: u64) -> Cluster {
        let cluster = Cluster::with_flags(MEMBERS, kind, FLAGS);
        data::write(&self.runtime, &cluster, keys, keys);
        cluster
    }

    /// Like [`Bench::start`], for each kind.
    pub fn start_all(&self, keys: u64) -> Vec<Cluster> {
        self.kinds.iter().map(|&kind| self.start(kind, keys)).collect()
    }
}

fn name(kind: Kind) -> String {
    match kind {
        Kind::Cfgstored => "cfgstored".to_owned(),
        Kind::Baseline => "baseline".to_owned(),
        Kind::Etcd | Kind::NewestEtcd => {
            let output = succeed(Command::new(kind.program()).arg("--version"));
            output.lines().next().expect("a version").replace(" Version:", "")
        }
    }
}

pub fn pids(cluster: &Cluster) -> Vec<i32> {
    let running = cluster.running().into_iter();
    running.filter_map(|index| cluster.member(index).pid()).collect()
}
