//! Starts Debian's etcd, or a `cfgstored` in its place, and runs etcdctl.

use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use cfgstore_client::blocking::{self, Mode};
use cfgstore_client::{Address, ErrorKind, Options, TlsOptions};
use tempfile::TempDir;

use crate::{TIMEOUT, free_port};

/// Environment variable with the path of a `cfgstored` to test instead of etcd.
const OTHER_SERVER: &str = "CFGSTORE_TEST_CFGSTORED";
/// Environment variable with the number of members. Default: 1.
const MEMBERS: &str = "CFGSTORE_TEST_MEMBERS";

/// A cluster on free loopback ports, with temporary data directories. It is killed on drop.
pub struct Etcd {
    members: Vec<Member>,
    dir: TempDir,
    flags: Vec<String>,
    tls: Option<TlsOptions>,
}

struct Member {
    name: String,
    client_port: u16,
    peer_url: String,
    child: Option<Child>,
}

impl Etcd {
    /// Starts the members, and waits until they serve.
    pub fn start() -> Etcd {
        Etcd::with_flags(&[])
    }

    /// Like [`Etcd::start`], with flags that override the usual ones.
    pub fn with_flags(flags: &[&str]) -> Etcd {
        let mut etcd = Etcd::prepare(flags);
        etcd.restart();
        etcd
    }

    /// Starts members that require client certificates, with `ca.crt` and `member.*` from `certificates`.
    pub fn start_with_tls(certificates: &Path, client: TlsOptions) -> Etcd {
        let dir = certificates.display();
        let mut etcd = Etcd::prepare(&[
            "--client-cert-auth",
            &format!("--trusted-ca-file={dir}/ca.crt"),
            &format!("--cert-file={dir}/member.crt"),
            &format!("--key-file={dir}/member.key"),
        ]);
        etcd.tls = Some(client);
        etcd.restart();
        etcd
    }

    /// Starts members on the result of `etcdctl snapshot restore`.
    pub fn restored(snapshot: &Path) -> Etcd {
        let mut etcd = Etcd::prepare(&[]);
        for member in &etcd.members {
            let mut restore = Command::new("etcdctl");
            restore
                .env("ETCDCTL_API", "3")
                .args(["snapshot", "restore"])
                .arg(snapshot);
            restore.args(identity(
                &member.name,
                &etcd.data_dir(member),
                &member.peer_url,
                &etcd.initial_cluster(),
            ));
            let output = restore.output().unwrap();
            assert!(output.status.success(), "{output:?}");
        }
        etcd.restart();
        etcd
    }

    fn prepare(flags: &[&str]) -> Etcd {
        let count = std::env::var(MEMBERS).map_or(1, |count| count.parse().expect("a number of members"));
        let member = |index: usize| Member {
            name: format!("m{index}"),
            client_port: free_port(),
            peer_url: format!("http://127.0.0.1:{}", free_port()),
            child: None,
        };
        Etcd {
            members: (0..count).map(member).collect(),
            dir: tempfile::tempdir().unwrap(),
            flags: flags.iter().map(|flag| flag.to_string()).collect(),
            tls: None,
        }
    }

    /// One member's port.
    pub fn port(&self) -> u16 {
        self.members[0].client_port
    }

    /// All members' ports.
    pub fn ports(&self) -> Vec<u16> {
        self.members.iter().map(|member| member.client_port).collect()
    }

    /// One member's URL.
    pub fn url(&self) -> String {
        self.url_of(&self.members[0])
    }

    /// The options for a client of all members.
    pub fn options(&self) -> Options {
        self.options_for(&self.ports())
    }

    /// A client of all members.
    pub fn client(&self, mode: Mode) -> blocking::Client {
        blocking::Client::new(self.options(), mode).unwrap()
    }

    /// Runs [`etcdctl`] against one member.
    pub fn ctl(&self, arguments: &[&str]) -> String {
        etcdctl(&[&["--endpoints", &self.url()], arguments].concat())
    }

    /// Like [`Etcd::ctl`], for a command that may fail.
    pub fn try_ctl(&self, arguments: &[&str]) -> Output {
        try_etcdctl(&[&["--endpoints", &self.url()], arguments].concat())
    }

    /// Kills all members with SIGKILL.
    pub fn kill(&mut self) {
        self.members.iter_mut().for_each(Member::kill);
    }

    /// Starts the killed members with the same ports and data, and waits until all serve.
    pub fn restart(&mut self) {
        (0..self.members.len()).for_each(|index| self.run(index));
        self.wait_until_serving();
    }

    /// Kills one member and returns its index. The member of a single-member cluster is restarted immediately.
    pub fn lose(&mut self, nth: usize) -> usize {
        let index = nth % self.members.len();
        self.members[index].kill();
        if self.members.len() == 1 {
            self.run(index);
        }
        index
    }

    /// Restarts the killed member if necessary, and waits until all members serve.
    pub fn bring_back(&mut self, index: usize) {
        self.run(index);
        self.wait_until_serving();
    }

    fn url_of(&self, member: &Member) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://127.0.0.1:{}", member.client_port)
    }

    fn options_for(&self, ports: &[u16]) -> Options {
        let mut options = options_for(ports);
        if let (Some(tls), Address::Members(members)) = (&self.tls, &mut options.address) {
            members.iter_mut().for_each(|member| member.tls = true);
            options.tls = tls.clone();
        }
        options
    }

    fn data_dir(&self, member: &Member) -> PathBuf {
        self.dir.path().join(&member.name)
    }

    fn log_file(&self) -> PathBuf {
        self.dir.path().join("members.log")
    }

    fn initial_cluster(&self) -> String {
        let entry = |member: &Member| format!("{}={}", member.name, member.peer_url);
        Vec::from_iter(self.members.iter().map(entry)).join(",")
    }

    fn run(&mut self, index: usize) {
        let member = &self.members[index];
        if member.child.is_some() {
            return;
        }
        let log = File::options().create(true).append(true).open(self.log_file());
        let mut command = server_command(&self.url_of(member), &member.peer_url, self.members.len());
        command.args(identity(
            &member.name,
            &self.data_dir(member),
            &member.peer_url,
            &self.initial_cluster(),
        ));
        let child = command
            .args(&self.flags)
            .stdout(Stdio::null())
            .stderr(log.unwrap())
            .spawn();
        self.members[index].child =
            Some(child.expect("these tests need etcd, which `make setup-test` installs"));
    }

    fn wait_until_serving(&self) {
        let wait = |port| {
            let client = blocking::Client::new(self.options_for(&[port]), Mode::NoThread).unwrap();
            let deadline = Instant::now() + TIMEOUT;
            // A restored member may demand a login.
            while let Err(error) = client.get("x")
                && error.kind != ErrorKind::Unauthenticated
            {
                let log = || std::fs::read_to_string(self.log_file()).unwrap_or_default();
                assert!(Instant::now() < deadline, "{error}\n{}", log());
                std::thread::sleep(Duration::from_millis(5));
            }
        };
        // The blocking client cannot run on the thread of an asynchronous test.
        std::thread::scope(|scope| {
            scope
                .spawn(|| self.ports().into_iter().for_each(wait))
                .join()
                .unwrap()
        });
    }
}

impl Member {
    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The flags that a member and its restoration share.
fn identity(name: &str, data_dir: &Path, peer_url: &str, cluster: &str) -> [String; 4] {
    [
        format!("--name={name}"),
        format!("--data-dir={}", data_dir.display()),
        format!("--initial-advertise-peer-urls={peer_url}"),
        format!("--initial-cluster={cluster}"),
    ]
}

fn server_command(client_url: &str, peer_url: &str, members: usize) -> Command {
    // A single member starts faster with a short timeout. A cluster must not lose its leader under load.
    let election_timeout_ms = if members == 1 { "200" } else { "1000" };
    let mut command = Command::new(std::env::var_os(OTHER_SERVER).unwrap_or(OsString::from("etcd")));
    command
        .args(["--listen-client-urls", client_url])
        .args(["--advertise-client-urls", client_url])
        .args(["--listen-peer-urls", peer_url])
        .args(["--heartbeat-interval", "20"])
        .args(["--election-timeout", election_timeout_ms])
        .args(["--log-level", "warn", "--bcrypt-cost", "4"])
        .stdin(Stdio::null());
    command
}

/// Returns the command for a single member named `m`, for a test that manages the process and its data itself.
pub fn etcd_command(data_dir: &Path, client_url: &str, peer_url: &str) -> Command {
    let mut command = server_command(client_url, peer_url, 1);
    command.args(identity("m", data_dir, peer_url, &format!("m={peer_url}")));
    command
}

fn try_etcdctl(arguments: &[&str]) -> Output {
    // The default timeouts of 2 and 5 seconds are too short for a busy machine.
    let timeouts = ["dial", "command"].map(|name| format!("--{name}-timeout={}s", TIMEOUT.as_secs()));
    let output = Command::new("etcdctl")
        .env("ETCDCTL_API", "3")
        .args(timeouts)
        .args(arguments)
        .output();
    output.expect("these tests need etcdctl, which `make setup-test` installs")
}

/// Runs etcdctl, which must succeed, and returns its output.
pub fn etcdctl(arguments: &[&str]) -> String {
    let output = try_etcdctl(arguments);
    assert!(output.status.success(), "etcdctl {arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the options for a client of these ports on loopback.
pub fn options_for(ports: &[u16]) -> Options {
    let urls = Vec::from_iter(ports.iter().map(|port| format!("http://127.0.0.1:{port}")));
    Options {
        address: Address::parse(&urls.join(",")).unwrap(),
        autostart: false,
        call_timeout: TIMEOUT,
        ..Options::default()
    }
}
