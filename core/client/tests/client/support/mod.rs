//! Shared test helpers: a real etcd or cfgstored cluster, and a proxy that breaks connections.

#[path = "../../../../../tests/src/free_port.rs"]
mod free_port;
pub mod proxy;
pub mod scripted;
pub mod worker;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use cfgstore_client::blocking::{self, Mode};
use cfgstore_client::{Address, Options, TlsOptions};
pub use free_port::free_port;
use tempfile::TempDir;

/// Upper bound on any wait. Only a failing test reaches it.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Environment variable with the path of a `cfgstored` to test instead of etcd.
const OTHER_SERVER: &str = "CFGSTORE_TEST_CFGSTORED";
/// Environment variable with the number of members. Default: 1.
const MEMBERS: &str = "CFGSTORE_TEST_MEMBERS";

/// A cluster of etcd or cfgstored processes on free loopback ports, with temporary data directories.
pub struct Etcd {
    members: Vec<Member>,
    dir: TempDir,
    /// The directory with the members' certificate, and the options of clients.
    tls: Option<(PathBuf, TlsOptions)>,
}

struct Member {
    child: Child,
    client_port: u16,
    peer_port: u16,
}

impl Etcd {
    pub fn start() -> Etcd {
        Etcd::launch(None)
    }

    /// Starts members that require client certificates, with `ca.crt` and `member.*` from `certificates`.
    pub fn start_with_tls(certificates: &Path, client: TlsOptions) -> Etcd {
        Etcd::launch(Some((certificates.into(), client)))
    }

    fn launch(tls: Option<(PathBuf, TlsOptions)>) -> Etcd {
        let count = std::env::var(MEMBERS).map_or(1, |count| count.parse().expect("a number of members"));
        let dir = tempfile::tempdir().unwrap();
        let ports: Vec<(u16, u16)> = (0..count).map(|_| (free_port(), free_port())).collect();
        let member = |index: usize| Member {
            child: spawn(&dir, &ports, index, tls.as_ref()),
            client_port: ports[index].0,
            peer_port: ports[index].1,
        };
        let members = (0..count).map(member).collect();
        let etcd = Etcd { members, dir, tls };
        etcd.wait_until_serving();
        etcd
    }

    /// One member's port.
    pub fn port(&self) -> u16 {
        self.members[0].client_port
    }

    /// All members' ports.
    pub fn ports(&self) -> Vec<u16> {
        self.members.iter().map(|member| member.client_port).collect()
    }

    pub fn options(&self) -> Options {
        self.options_for(&self.ports())
    }

    fn options_for(&self, ports: &[u16]) -> Options {
        let mut options = options_for(ports);
        if let (Some((_, tls)), Address::Members(members)) = (&self.tls, &mut options.address) {
            members.iter_mut().for_each(|member| member.tls = true);
            options.tls = tls.clone();
        }
        options
    }

    pub fn client(&self, mode: Mode) -> blocking::Client {
        blocking::Client::new(self.options(), mode).unwrap()
    }

    /// Kills all members with SIGKILL.
    pub fn kill(&mut self) {
        self.members.iter_mut().for_each(Member::kill);
    }

    /// Restarts all members with the same ports and data.
    pub fn restart(&mut self) {
        (0..self.members.len()).for_each(|index| self.run(index));
        self.wait_until_serving();
    }

    /// Kills one member and returns its index. The member of a single-member cluster is restarted
    /// immediately.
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
        if self.members.len() > 1 {
            self.run(index);
        }
        self.wait_until_serving();
    }

    fn run(&mut self, index: usize) {
        let ports: Vec<(u16, u16)> = (self.members.iter())
            .map(|member| (member.client_port, member.peer_port))
            .collect();
        self.members[index].child = spawn(&self.dir, &ports, index, self.tls.as_ref());
    }

    fn wait_until_serving(&self) {
        for member in &self.members {
            let client =
                blocking::Client::new(self.options_for(&[member.client_port]), Mode::NoThread).unwrap();
            let deadline = Instant::now() + TIMEOUT;
            while let Err(error) = client.get("x") {
                assert!(Instant::now() < deadline, "{error}\n{}", self.logs());
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }

    fn logs(&self) -> String {
        let log = |index: usize| {
            let text = std::fs::read_to_string(log_file(&self.dir, index)).unwrap_or_default();
            format!("member {index}:\n{text}")
        };
        (0..self.members.len()).map(log).collect()
    }
}

impl Member {
    fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.child.kill();
            let _ = member.child.wait();
        }
    }
}

fn log_file(dir: &TempDir, index: usize) -> PathBuf {
    dir.path().join(format!("m{index}.log"))
}

/// Starts member `index`. `ports` holds each member's client and peer port. etcd and cfgstored take the same
/// flags.
fn spawn(dir: &TempDir, ports: &[(u16, u16)], index: usize, tls: Option<&(PathBuf, TlsOptions)>) -> Child {
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let (mut client, peer) = (url(ports[index].0), url(ports[index].1));
    let (program, needed) = match std::env::var_os(OTHER_SERVER) {
        Some(cfgstored) => (cfgstored, "the cfgstored to be tested"),
        None => ("etcd".into(), "Debian's etcd-server"),
    };
    let members: Vec<String> = (ports.iter().enumerate())
        .map(|(index, ports)| format!("m{index}={}", url(ports.1)))
        .collect();
    let log = File::options()
        .create(true)
        .append(true)
        .open(log_file(dir, index))
        .unwrap();
    // A single member restarts faster with a short timeout. A cluster must not lose its leader under load.
    let election_timeout_ms = if ports.len() == 1 { "200" } else { "1000" };
    let mut command = Command::new(program);
    if let Some((certificates, _)) = tls {
        client = client.replace("http:", "https:");
        command.arg("--client-cert-auth");
        for (flag, file) in [
            ("--trusted-ca-file", "ca.crt"),
            ("--cert-file", "member.crt"),
            ("--key-file", "member.key"),
        ] {
            command.arg(flag).arg(certificates.join(file));
        }
    }
    command
        .args(["--name", &format!("m{index}"), "--data-dir"])
        .arg(dir.path().join(format!("m{index}")))
        .args(["--listen-client-urls", &client])
        .args(["--advertise-client-urls", &client])
        .args(["--listen-peer-urls", &peer])
        .args(["--initial-advertise-peer-urls", &peer])
        .args(["--initial-cluster", &members.join(",")])
        .args([
            "--heartbeat-interval",
            "20",
            "--election-timeout",
            election_timeout_ms,
        ])
        .args(["--log-level", "warn", "--bcrypt-cost", "4"])
        .stdout(Stdio::null())
        .stderr(log)
        .spawn()
        .unwrap_or_else(|error| panic!("these tests need {needed}: {error}"))
}

pub fn options_for(ports: &[u16]) -> Options {
    let address = ports
        .iter()
        .map(|port| format!("http://127.0.0.1:{port}"))
        .collect::<Vec<_>>()
        .join(",");
    Options {
        address: Address::parse(&address).unwrap(),
        autostart: false,
        call_timeout: TIMEOUT,
        ..Options::default()
    }
}

pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Returns whether reading `fd` would not block within `timeout`.
pub fn is_readable(fd: std::os::fd::BorrowedFd<'_>, timeout: Duration) -> bool {
    use std::os::fd::AsRawFd;
    let mut polled = libc::pollfd {
        fd: fd.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    };
    // SAFETY: one valid `pollfd`.
    unsafe { libc::poll(&mut polled, 1, timeout.as_millis() as i32) > 0 }
}

pub fn socket_in(dir: &TempDir) -> PathBuf {
    dir.path().join("cfgstore.sock")
}
