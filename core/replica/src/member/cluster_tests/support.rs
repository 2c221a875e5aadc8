//! Three members in one process, with a network between them that can be cut link by link.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_store::{Caller, Command, Put};
use cfgstore_test_support::{Loss, Proxy};

use crate::disk::sim::SimDisk;
use crate::disk::{Disk, RealDisk};
use crate::{Bootstrap, InitialMember, Member, MemberConfig};

pub(super) const CUT: Loss = Loss {
    requests: true,
    responses: true,
};
pub(super) const CONNECTED: Loss = Loss {
    requests: false,
    responses: false,
};

pub(super) struct Cluster {
    dirs: Vec<tempfile::TempDir>,
    /// `links[from][to]`.
    links: Vec<Vec<Proxy>>,
    members: Vec<Option<Member>>,
    disks: Vec<Arc<dyn Disk>>,
    pub(super) token: String,
    /// For tests that wait for elections or for failed requests. A busy machine can then cause an election at any time.
    pub(super) has_short_timeouts: bool,
}

fn url(member: usize) -> String {
    format!("http://m{member}.test:2380")
}

impl Cluster {
    pub(super) async fn start(size: usize) -> Cluster {
        Cluster::prepare(size).opened().await
    }

    /// Starts a cluster with short election, read and write timeouts.
    pub(super) async fn start_with_short_timeouts(size: usize) -> Cluster {
        let mut cluster = Cluster::prepare(size);
        cluster.has_short_timeouts = true;
        let cluster = cluster.opened().await;
        // A first write would otherwise have to fit the rise of the feature level into its timeout.
        for (_, member) in cluster.running() {
            member.ready().await;
        }
        cluster
    }

    async fn opened(self) -> Cluster {
        let mut cluster = self;
        let size = cluster.dirs.len();
        for member in 0..size {
            cluster.open(member).await;
        }
        cluster
    }

    /// Starts three members with a small request limit on simulated disks.
    pub(super) async fn on_disks(change: impl Fn(&mut MemberConfig)) -> (Cluster, Vec<SimDisk>) {
        let mut cluster = Cluster::prepare(3);
        let disks: Vec<SimDisk> = (0..3).map(|_| SimDisk::default()).collect();
        for (member, disk) in disks.iter().enumerate() {
            cluster.disks[member] = Arc::new(disk.clone());
            let mut config = cluster.config(member);
            config.max_request_bytes = 32 << 10;
            config.max_batch_bytes = 16 << 10;
            change(&mut config);
            cluster.open_with(member, config).await;
        }
        (cluster, disks)
    }

    pub(super) fn prepare(size: usize) -> Cluster {
        let links = (0..size)
            .map(|_| (0..size).map(|_| Proxy::to(None)).collect())
            .collect();
        Cluster {
            dirs: (0..size).map(|_| tempfile::tempdir().unwrap()).collect(),
            links,
            members: vec![None; size],
            disks: (0..size).map(|_| Arc::new(RealDisk) as Arc<dyn Disk>).collect(),
            token: "test".to_owned(),
            has_short_timeouts: false,
        }
    }

    pub(super) fn config(&self, member: usize) -> MemberConfig {
        let mut config = MemberConfig::new(self.dirs[member].path());
        config.name = format!("m{member}");
        config.peer_urls = vec![url(member)];
        config.listen_peers = vec![([127, 0, 0, 1], 0).into()];
        let initial = |member| InitialMember {
            name: format!("m{member}"),
            peer_urls: vec![url(member)],
        };
        config.bootstrap = Bootstrap::New {
            members: (0..self.dirs.len()).map(initial).collect(),
            token: self.token.clone(),
        };
        config.propose_timeout_ms = if self.has_short_timeouts { 3_000 } else { 30_000 };
        config.read_timeout_ms = config.propose_timeout_ms;
        config.election_timeout_min_ms = if self.has_short_timeouts { 300 } else { 1_500 };
        config.election_timeout_max_ms = 2 * config.election_timeout_min_ms;
        config.heartbeat_interval_ms = 60;
        config.reach = (self.links[member].iter().enumerate())
            .map(|(to, proxy)| (url(to), proxy.url()))
            .collect::<BTreeMap<_, _>>();
        config
    }

    pub(super) async fn open(&mut self, member: usize) {
        self.open_with(member, self.config(member)).await;
    }

    pub(super) async fn open_with(&mut self, member: usize, config: MemberConfig) {
        self.try_open(member, config).await.unwrap();
    }

    /// Gives a stopped member an empty directory.
    pub(super) fn wipe(&mut self, member: usize) {
        assert!(self.members[member].is_none());
        self.dirs[member] = tempfile::tempdir().unwrap();
    }

    /// Opens a member that may be refused.
    pub(super) async fn try_open(
        &mut self,
        member: usize,
        mut config: MemberConfig,
    ) -> Result<(), crate::OpenError> {
        let (sender, mut bound) = tokio::sync::mpsc::unbounded_channel();
        config.bound = Some(sender);
        // A joining member must be reachable before `open` returns.
        let reachable = async {
            if let Some(addresses) = bound.recv().await {
                self.set_target(member, addresses.first().copied());
            }
        };
        let (opened, ()) = tokio::join!(Member::open_on(self.disks[member].clone(), config), reachable);
        self.members[member] = Some(opened?);
        Ok(())
    }

    fn set_target(&self, member: usize, address: Option<std::net::SocketAddr>) {
        self.links
            .iter()
            .for_each(|row| row[member].redirect_new_connections(address));
    }

    /// Makes a member unreachable and shuts it down.
    pub(super) async fn end(&mut self, member: usize) {
        self.set_target(member, None);
        self.members[member].take().unwrap().shutdown().await.unwrap();
    }

    /// Cuts or restores all links of a member.
    pub(super) fn isolate(&self, member: usize, loss: Loss) {
        for other in 0..self.links.len() {
            self.links[member][other].lose(loss);
            self.links[other][member].lose(loss);
        }
    }

    /// Cuts or restores the outgoing connections of a member.
    pub(super) fn cut_from(&self, member: usize, loss: Loss) {
        self.links[member].iter().for_each(|link| link.lose(loss));
    }

    /// Resets the connections from one member to another. New connections are accepted.
    pub(super) fn reset(&self, from: usize, to: usize) {
        self.links[from][to].cut();
    }

    pub(super) fn member(&self, member: usize) -> &Member {
        self.members[member].as_ref().unwrap()
    }

    pub(super) fn running(&self) -> impl Iterator<Item = (usize, &Member)> {
        let members = self.members.iter().enumerate();
        members.filter_map(|(number, member)| Some((number, member.as_ref()?)))
    }

    /// Waits until all running members but `except` follow one leader among them.
    pub(super) async fn leader_except(&self, except: Option<usize>) -> usize {
        wait_for("a leader", || async {
            let members: Vec<_> = self
                .running()
                .filter(|(number, _)| Some(*number) != except)
                .collect();
            let leader = members.iter().find(|(_, member)| member.status().is_leader)?;
            let status = leader.1.status();
            let follow = |member: &Member| {
                let seen = member.status();
                (seen.leader_id, seen.term) == (Some(status.member_id), status.term)
            };
            members
                .iter()
                .all(|(_, member)| follow(member))
                .then_some(leader.0)
        })
        .await
    }

    pub(super) async fn leader(&self) -> usize {
        self.leader_except(None).await
    }

    /// Waits until all running members have the same applied index and revision. One look must show both, because a
    /// write may still be on its way.
    pub(super) async fn agree(&self) {
        wait_for("members to agree", || async {
            let progress = |member: &Member| (member.status().applied_index, member.state().revision());
            let mut applied = self.running().map(|(_, member)| progress(member));
            let first = applied.next()?;
            applied.all(|other| other == first).then_some(())
        })
        .await;
    }

    pub(super) async fn shutdown(mut self) {
        for member in 0..self.members.len() {
            if self.members[member].is_some() {
                self.end(member).await;
            }
        }
    }
}

/// Polls until the check returns a value. The timeout allows for a busy machine.
pub(super) async fn wait_for<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut check: impl FnMut() -> F,
) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = check().await {
            return found;
        }
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "timed out waiting for {what}"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub(super) fn put(key: &str, value: &str) -> Command {
    Command::Put(Put {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Put::default()
    })
}

/// Writes, and returns the revision.
pub(super) async fn write(member: &Member, key: &str, value: &str) -> i64 {
    let applied = member.propose(Caller::default(), put(key, value)).await.unwrap();
    applied.result.unwrap();
    applied.revision
}

/// Returns the value of a key in a member's own state.
pub(super) fn read(member: &Member, key: &str) -> Option<Vec<u8>> {
    let state = member.state();
    state.get(key.as_bytes()).map(|record| record.value().to_vec())
}
