//! Clusters of `cfgstored` or etcd processes, which accept the same flags. A scenario that passes against
//! both shows that cfgstored behaves like etcd.

mod client;
mod location;
mod member;
mod tls;

use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) use client::prefix_end;
pub use client::{Calls, MemberClient, Read};
pub use member::Member;
pub use tls::ClientCertificates;

use crate::http::HttpConnection;
use crate::netns::Bridge;
use crate::{Process, all_threads_in_state, wait_for, wait_until};
use location::Location;
use member::ClusterFlags;
use tls::ClusterTls;

/// The server program that the members run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The `cfgstored` that `scripts/build.sh` built.
    Cfgstored,
    /// The `cfgstored` in `$CFGSTORE_BASELINE_DIR`, with which a benchmark compares a change.
    Baseline,
    /// The `etcd` of the search path.
    Etcd,
    /// The newest release of etcd, which only `scripts/bench/bench-cluster.sh` builds.
    NewestEtcd,
}

impl Kind {
    /// Returns `Cfgstored`, or `Etcd` if `CFGSTORE_TEST_CLUSTER=etcd`, which validates the scenarios
    /// themselves.
    pub fn under_test() -> Kind {
        match std::env::var("CFGSTORE_TEST_CLUSTER").as_deref() {
            Ok("etcd") => Kind::Etcd,
            Ok("cfgstored") | Err(_) => Kind::Cfgstored,
            Ok(other) => panic!("CFGSTORE_TEST_CLUSTER is {other:?}: set it to etcd or cfgstored"),
        }
    }

    /// Returns the path of the program, or its name in the search path.
    pub fn program(self) -> PathBuf {
        match self {
            Kind::Baseline => {
                let directory = std::env::var_os("CFGSTORE_BASELINE_DIR");
                Path::new(&directory.expect("CFGSTORE_BASELINE_DIR names a directory with a cfgstored"))
                    .join("cfgstored")
            }
            Kind::Etcd => PathBuf::from("etcd"),
            Kind::NewestEtcd => crate::host::foreign("etcd/etcd"),
            Kind::Cfgstored => crate::host::build_dir().join("cfgstored"),
        }
    }
}

/// A cluster in a temporary directory. Dropping it kills all members. Their logs are kept after a panic.
#[derive(Debug)]
pub struct Cluster {
    kind: Kind,
    token: String,
    flags: Vec<String>,
    // Declared before the bridge so that the namespaces are removed first.
    members: Vec<Member>,
    bridge: Option<Bridge>,
    tls: Option<ClusterTls>,
    /// The original `--initial-cluster`. Members that already have data ignore it.
    initial_cluster: String,
    directory: Option<tempfile::TempDir>,
}

impl Cluster {
    /// Starts `count` members on loopback with default settings and waits until they serve.
    ///
    /// # Panics
    /// Panics if a member does not start.
    pub fn start(count: usize, kind: Kind) -> Cluster {
        Cluster::with_flags(count, kind, &[])
    }

    /// Like [`Cluster::start`], with additional flags.
    pub fn with_flags(count: usize, kind: Kind, flags: &[&str]) -> Cluster {
        Cluster::not_started(count, kind, flags, None).started()
    }

    /// Like [`Cluster::with_flags`], with a network namespace for each member. Requires root.
    pub fn in_namespaces(count: usize, kind: Kind, flags: &[&str]) -> Cluster {
        Cluster::not_started(count, kind, flags, Some(Bridge::new())).started()
    }

    /// Like [`Cluster::with_flags`], for members of cfgstored that also serve ZooKeeper's clients.
    pub fn with_zookeeper(count: usize, flags: &[&str]) -> Cluster {
        Cluster::not_started(count, Kind::Cfgstored, flags, None).serve_zookeeper()
    }

    /// Starts the members of [`Cluster::not_started`] and waits until they serve ZooKeeper's clients.
    pub fn serve_zookeeper(mut self) -> Cluster {
        for member in &mut self.members {
            member.location.add_zookeeper_address();
        }
        let cluster = self.started();
        for member in &cluster.members {
            crate::zookeeper::wait_serving(member.zookeeper_address());
        }
        cluster
    }

    fn started(mut self) -> Cluster {
        for index in self.present() {
            self.start_member(index);
        }
        for index in self.present() {
            self.wait_serving(index);
        }
        self
    }

    /// Assigns addresses to `count` members without starting them.
    pub fn not_started(count: usize, kind: Kind, flags: &[&str], bridge: Option<Bridge>) -> Cluster {
        Cluster::prepare(count, kind, flags, bridge, None)
    }

    fn prepare(
        count: usize,
        kind: Kind,
        flags: &[&str],
        bridge: Option<Bridge>,
        tls: Option<ClusterTls>,
    ) -> Cluster {
        let directory = tempfile::Builder::new()
            .prefix("cfgstore-cluster-")
            .tempdir()
            .expect("temporary directory");
        let mut cluster = Cluster {
            kind,
            token: directory
                .path()
                .file_name()
                .expect("a name")
                .to_string_lossy()
                .into_owned(),
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            members: Vec::new(),
            bridge,
            tls,
            initial_cluster: String::new(),
            directory: Some(directory),
        };
        for _ in 0..count {
            let index = cluster.new_member();
            cluster.members[index].present = true;
        }
        cluster.initial_cluster = cluster.peers();
        cluster
    }

    /// Returns which server program the members run.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Returns the value of `--initial-cluster-token`.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Returns the directory that contains all data directories and logs.
    pub fn directory(&self) -> &Path {
        self.directory.as_ref().expect("until it is dropped").path()
    }

    /// Returns a member by its index in order of creation.
    pub fn member(&self, index: usize) -> &Member {
        &self.members[index]
    }

    /// Returns the indexes of the members that belong to the cluster.
    pub fn present(&self) -> Vec<usize> {
        (0..self.members.len())
            .filter(|&index| self.members[index].present)
            .collect()
    }

    /// Returns the indexes of the members that are running and not paused.
    pub fn running(&self) -> Vec<usize> {
        let mut running = self.present();
        running.retain(|&index| self.members[index].process.is_some() && !self.members[index].paused);
        running
    }

    /// Returns the client addresses of all members that are in the cluster, running or not.
    pub fn endpoints(&self) -> Vec<String> {
        let present = self.present();
        present
            .iter()
            .map(|&index| self.members[index].client_url().to_owned())
            .collect()
    }

    /// `name=peer-url,…` of all members that are in the cluster.
    pub fn peers(&self) -> String {
        let present = self.present();
        let named = present.iter().map(|&index| &self.members[index]);
        let pairs: Vec<String> = named
            .map(|member| format!("{}={}", member.name, member.peer_url()))
            .collect();
        pairs.join(",")
    }

    /// Assigns a name and addresses to a new member. Use [`Cluster::join`] to add and start it.
    pub fn new_member(&mut self) -> usize {
        let index = self.members.len();
        let location = match &mut self.bridge {
            None => Location::loopback(if self.tls.is_some() { "https" } else { "http" }),
            Some(bridge) => Location::within(bridge.namespace()),
        };
        self.members.push(Member {
            process: None,
            name: format!("m{index}"),
            location,
            directory: self.directory().to_owned(),
            present: false,
            paused: false,
        });
        index
    }

    /// Builds the command that starts a member of a new cluster.
    pub fn command(&self, index: usize) -> Command {
        self.command_with(index, &self.initial_cluster, "new")
    }

    /// Like [`Cluster::command`], with other bootstrap settings. `state` is `new` or `existing`.
    pub fn command_with(&self, index: usize, initial_cluster: &str, state: &str) -> Command {
        let flags = ClusterFlags {
            initial_cluster,
            state,
            token: &self.token,
            flags: &self.flags,
        };
        self.members[index].command(self.kind, &self.kind.program(), &flags)
    }

    /// Starts a member that is down, without waiting until it serves.
    pub fn start_member(&mut self, index: usize) {
        let command = self.command(index);
        self.run(index, command);
    }

    /// Starts a member with this command. The member is killed when the calling thread exits.
    ///
    /// # Panics
    /// Panics if the member is already running.
    pub fn run(&mut self, index: usize, mut command: Command) {
        let member = &mut self.members[index];
        assert!(member.process.is_none(), "{} runs already", member.name);
        member.process = Some(Process::spawn_for_thread(&mut command));
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        self.members[index].paused = false;
        let process = self.members[index].process.take();
        process.expect("a running member").kill();
    }

    /// Sends SIGTERM to a member and waits for it to exit.
    ///
    /// # Panics
    /// Panics if cfgstored does not exit successfully.
    pub fn stop(&mut self, index: usize) {
        let process = self.members[index].process.take().expect("a running member");
        process.signal(libc::SIGTERM);
        let status = process.wait();
        // etcd raises the signal again.
        assert!(
            status.success() || self.kind != Kind::Cfgstored,
            "the member ended with {status}"
        );
    }

    /// Waits for a member to exit by itself and returns its exit status.
    ///
    /// # Panics
    /// Panics on timeout.
    pub fn wait_for_exit(&mut self, index: usize) -> std::process::ExitStatus {
        let process = self.members[index].process.take();
        process.expect("a running member").wait()
    }

    /// Pauses a member with SIGSTOP. Its connections stay open.
    pub fn pause(&mut self, index: usize) {
        self.signal(index, libc::SIGSTOP);
        // Signal delivery is asynchronous: on a busy machine, some threads can still serve a request.
        let pid = self.members[index].pid().expect("a running member");
        wait_until("the member to pause", || all_threads_in_state(pid, 'T'));
        self.members[index].paused = true;
    }

    /// Resumes a paused member.
    pub fn resume(&mut self, index: usize) {
        self.signal(index, libc::SIGCONT);
        self.members[index].paused = false;
    }

    fn signal(&self, index: usize, signal: i32) {
        let process = self.members[index].process.as_ref();
        process.expect("a running member").signal(signal);
    }

    /// Removes the data directory of a member that is down.
    pub fn wipe(&self, index: usize) {
        let member = &self.members[index];
        assert!(member.process.is_none(), "{} runs", member.name);
        std::fs::remove_dir_all(member.data_dir()).expect("data directory");
    }

    /// Drops all packets between two members, in one or both directions. See [`crate::Namespace::cut_to`].
    pub fn cut(&self, from: usize, to: usize, both_ways: bool) {
        let (from, to) = (
            self.members[from].location.namespace(),
            self.members[to].location.namespace(),
        );
        from.cut_to(to);
        if both_ways {
            to.cut_to(from);
        }
    }

    /// Partitions a member from all other members. Clients can still reach it.
    pub fn isolate(&self, index: usize) {
        for other in self.present() {
            if other != index {
                self.cut(index, other, true);
            }
        }
    }

    /// Removes all network partitions.
    pub fn heal(&self) {
        let present = self.present();
        for &from in &present {
            for &to in present.iter().filter(|&&to| to != from) {
                self.members[from]
                    .location
                    .namespace()
                    .heal_to(self.members[to].location.namespace());
            }
        }
    }

    /// Returns a client that uses only this member.
    pub fn client(&self, index: usize) -> MemberClient {
        let url = self.members[index].client_url();
        match self.tls_settings() {
            Some(settings) => MemberClient::with_tls(url, &settings),
            None => MemberClient::new(url),
        }
    }

    /// Waits until a member answers a linearizable read.
    ///
    /// # Panics
    /// Panics on timeout or if the member exits.
    pub fn wait_serving(&self, index: usize) {
        let client = self.client(index);
        let member = &self.members[index];
        wait_until(&format!("{} to serve", member.name), || {
            let Err(error) = client.get(b"\0", false) else {
                return true;
            };
            let running = member
                .process
                .as_ref()
                .is_some_and(|process| !process.has_exited());
            assert!(running, "{} exited instead of serving: {error}", member.name);
            false
        });
    }

    /// Waits until all running members reach the highest revision that any of them has now.
    ///
    /// # Panics
    /// Panics on timeout.
    pub fn wait_caught_up(&self) {
        let running = self.running();
        let clients: Vec<MemberClient> = running.iter().map(|&index| self.client(index)).collect();
        let revision = |client: &MemberClient| client.get(b"\0", true).map_or(0, |read| read.revision);
        let newest = clients.iter().map(revision).max().unwrap_or(0);
        for (client, index) in clients.iter().zip(running) {
            let what = format!("{} to reach revision {newest}", self.members[index].name);
            wait_until(&what, || revision(client) >= newest);
        }
    }

    /// Waits until a majority agrees on a leader and returns its index.
    ///
    /// # Panics
    /// Panics on timeout.
    pub fn leader(&self) -> usize {
        wait_for("a leader", || self.agreed_leader(self.running()))
    }

    /// Like [`Cluster::leader`], but considers only the members with these client URLs.
    pub fn leader_of(&self, endpoints: &[String]) -> usize {
        let mut candidates = self.running();
        candidates.retain(|&index| {
            endpoints
                .iter()
                .any(|url| url == self.members[index].client_url())
        });
        wait_for("a leader", || self.agreed_leader(candidates.clone()))
    }

    fn agreed_leader(&self, running: Vec<usize>) -> Option<usize> {
        let mut votes = Vec::new();
        let mut ids = Vec::new();
        for &index in &running {
            let Ok(status) = self.client(index).status() else {
                continue;
            };
            let header = status.header.unwrap_or_default();
            ids.push((header.member_id, index));
            votes.push((header.raft_term, status.leader));
        }
        let &(term, leader) = votes.iter().max()?;
        let agree = votes.iter().filter(|&&vote| vote == (term, leader)).count();
        let found = ids.iter().find(|(id, _)| *id == leader && leader != 0)?;
        (agree * 2 > self.present().len()).then_some(found.1)
    }

    /// Writes until the leader has purged the start of its log, so that an absent member needs a snapshot.
    pub fn outgrow_log(&self, leader: usize) {
        let client = self.client(leader);
        let directory = self.member(leader).data_dir().join("wal");
        let oldest = || {
            let files = std::fs::read_dir(&directory).expect("log").flatten();
            let names = files
                .map(|file| file.file_name())
                .filter(|name| name.to_string_lossy().ends_with(".wal"));
            names.min().expect("a segment")
        };
        let first = oldest();
        // The bound is on the bytes, because one on the whole time would demand a throughput.
        let is_purged = (0..1024).any(|_| {
            // Large values would enlarge each snapshot, and with it the log that must precede the next one.
            wait_until("a large entry", || client.pad_log(1 << 20).is_ok());
            // The snapshot must contain changes that the absent member has missed.
            wait_until("a put", || client.put(b"bulk", b"v").is_ok());
            oldest() != first
        });
        assert!(is_purged, "the leader has not purged its log after 1 GiB");
    }

    /// Returns one of a member's [`metrics`](Cluster::metrics).
    pub fn metric(&self, index: usize, name: &str) -> f64 {
        self.metrics(index, [name])[0]
    }

    /// Returns the sum of all samples of each named metric of a member, or 0 if the metric does not exist.
    ///
    /// # Panics
    /// Panics if the member does not respond.
    pub fn metrics<const N: usize>(&self, index: usize, names: [&str; N]) -> [f64; N] {
        let url = self.members[index].client_url();
        let text = match url.strip_prefix("http://") {
            Some(address) => {
                let response =
                    HttpConnection::open_at(address).and_then(|mut connection| connection.get("/metrics"));
                response.expect("the member's metrics").body
            }
            None => crate::host::succeed(self.curl_command().arg(format!("{url}/metrics"))),
        };
        names.map(|name| {
            let values = text.lines().filter_map(|line| {
                let rest = line.strip_prefix(name)?;
                matches!(rest.chars().next(), Some(' ' | '{'))
                    .then_some(rest.rsplit(' ').next()?.parse::<f64>().ok()?)
            });
            values.sum()
        })
    }

    /// Returns the index of a running follower.
    pub fn follower(&self) -> usize {
        let leader = self.leader();
        let running = self.running();
        running
            .into_iter()
            .find(|&index| index != leader)
            .expect("a follower")
    }

    /// Returns the id of a member.
    pub fn id(&self, index: usize) -> u64 {
        let status = self.client(index).status().expect("status");
        status.header.expect("header").member_id
    }

    /// Adds a new member as documented: `member add`, then a start with `--initial-cluster-state existing`.
    /// Waits until the member serves.
    pub fn add(&mut self) -> usize {
        let index = self.new_member();
        self.join(index);
        index
    }

    /// Like [`Cluster::add`], for a member from [`Cluster::new_member`] or one that was wiped and removed.
    pub fn join(&mut self, index: usize) {
        self.add_and_run(index, false);
        self.wait_serving(index);
    }

    /// Adds a member as a learner, waits until it serves serializable reads, and returns its id.
    pub fn join_learner(&mut self, index: usize) -> u64 {
        self.add_and_run(index, true);
        let client = self.client(index);
        wait_until("the learner to serve", || client.get(b"\0", true).is_ok());
        self.id(index)
    }

    fn add_and_run(&mut self, index: usize, learner: bool) {
        let peer_url = self.members[index].peer_url().to_owned();
        let through = self.client(self.leader());
        // The call is refused while some members are disconnected (etcd's strict reconfiguration check) or an
        // earlier change is in progress.
        wait_until("the new member to be accepted", || {
            through.member_add(&peer_url, learner).is_ok()
        });
        self.members[index].present = true;
        let command = self.command_with(index, &self.peers(), "existing");
        self.run(index, command);
    }

    /// Removes a member from the cluster and kills its process.
    pub fn remove(&mut self, index: usize) {
        let id = self.id(index);
        self.remove_id(index, id);
        if self.members[index].process.is_some() {
            self.kill(index);
        }
    }

    /// Removes a member by id without touching its process. The member may be down.
    pub fn remove_id(&mut self, index: usize, id: u64) {
        let leader = self.leader();
        let through = if leader == index { self.follower() } else { leader };
        let client = self.client(through);
        wait_until("the member to be removed", || client.member_remove(id).is_ok());
        self.members[index].present = false;
    }

    /// Runs a stock `etcdctl` against all members and returns its output.
    ///
    /// # Panics
    /// Panics if it fails.
    pub fn etcdctl(&self, arguments: &[&str]) -> String {
        crate::host::succeed(self.etcdctl_command().args(arguments))
    }

    /// Builds an `etcdctl` command with the endpoints of all members.
    pub fn etcdctl_command(&self) -> Command {
        let mut command = crate::host::etcdctl_command(&self.endpoints().join(","));
        command.args(self.tls_arguments());
        command
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // An instrumented server writes its profile only when it exits normally.
        let is_profiled = std::env::var_os("LLVM_PROFILE_FILE").is_some() && !std::thread::panicking();
        for member in &mut self.members {
            if let Some(process) = member.process.take()
                && is_profiled
                && !member.paused
            {
                process.signal(libc::SIGTERM);
                process.wait();
            }
            // The mirror lives outside the directory, on the tmpfs its link names.
            if let Ok(mirror) = std::fs::read_link(member.data_dir().join("mirror")) {
                let _ = std::fs::remove_dir_all(mirror);
            }
        }
        if std::thread::panicking()
            && let Some(directory) = self.directory.take()
        {
            for member in &self.members {
                eprintln!("the end of {}'s log:\n{}", member.name, tail(&member.log(), 5));
                let _ = std::fs::remove_dir_all(member.data_dir());
            }
            eprintln!("whole logs: {}", directory.keep().display());
        }
    }
}

/// Returns the last lines of a text.
fn tail(text: &str, lines: usize) -> String {
    let all: Vec<&str> = text
        .lines()
        .map(|line| line.split_at_checked(300).map_or(line, |(start, _)| start))
        .collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}
