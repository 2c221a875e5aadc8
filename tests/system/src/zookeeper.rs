//! Ensembles of Apache ZooKeeper, and sessions with any server that speaks its protocol.

use std::fs::File;
use std::io::{self, Read, Write};
use std::process::Command;

use cfgstore_zookeeper::{Client, ConnectRequest};

use crate::{Process, TIMEOUT, foreign, free_port, wait_until};

/// The settings of the distribution's `zoo_sample.cfg`, for many clients on one host and without the HTTP
/// server.
const SETTINGS: &str = "\
tickTime=2000
initLimit=10
syncLimit=5
maxClientCnxns=0
admin.enableServer=false
clientPortAddress=127.0.0.1
";

/// ZooKeeper servers in a temporary directory. Dropping the ensemble kills them. Their files are kept after a
/// panic.
#[derive(Debug)]
pub struct Ensemble {
    processes: Vec<Process>,
    addresses: Vec<String>,
    directory: tempfile::TempDir,
}

impl Ensemble {
    /// Starts `count` servers with these options for `java` and further lines for `zoo.cfg`, and waits until
    /// they serve.
    pub fn start(count: usize, java_options: &[&str], settings: &str) -> Ensemble {
        let mut ensemble = Ensemble {
            processes: Vec::new(),
            addresses: Vec::new(),
            directory: tempfile::tempdir().expect("a directory"),
        };
        let mut settings = format!("{SETTINGS}{settings}\n");
        for id in 1..=count {
            settings += &format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port());
        }
        for id in 1..=count {
            ensemble
                .start_server(id, java_options, &settings)
                .expect("the files of a server");
        }
        for address in &ensemble.addresses {
            wait_serving(address);
        }
        ensemble
    }

    fn start_server(&mut self, id: usize, java_options: &[&str], settings: &str) -> io::Result<()> {
        let (directory, port) = (self.directory.path().join(id.to_string()), free_port());
        let settings = format!("{settings}clientPort={port}\ndataDir={}\n", directory.display());
        std::fs::create_dir(&directory)?;
        std::fs::write(directory.join("myid"), id.to_string())?;
        std::fs::write(directory.join("zoo.cfg"), settings)?;
        self.processes.push(Process::spawn_for_thread(
            Command::new("java")
                .args(java_options)
                .arg("-cp")
                .arg(foreign("zookeeper/zookeeper").join("*"))
                .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
                .arg(directory.join("zoo.cfg"))
                .stderr(File::create(directory.join("log"))?),
        ));
        self.addresses.push(format!("127.0.0.1:{port}"));
        Ok(())
    }

    /// Returns `address:port` of each server.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Returns the process id of each server.
    pub fn pids(&self) -> Vec<i32> {
        self.processes.iter().map(Process::pid).collect()
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.directory.disable_cleanup(true);
            eprintln!("ZooKeeper's logs: {}", self.directory.path().display());
        }
    }
}

/// Opens a session with the longest timeout that the server grants.
///
/// # Panics
/// Panics if the server refuses, or after [`TIMEOUT`].
pub async fn zookeeper_session(address: &str) -> Client {
    let socket = tokio::net::TcpStream::connect(address).await.expect(address);
    socket.set_nodelay(true).expect("a TCP socket");
    let request = ConnectRequest::new(i32::MAX);
    let connected = tokio::time::timeout(TIMEOUT, Client::connect(socket, &request)).await;
    connected.expect("a response").expect("a session")
}

/// Returns the mode that a server reports, such as `leader`, or `None` if it does not serve.
pub fn zookeeper_mode(address: &str) -> Option<String> {
    let mut socket = std::net::TcpStream::connect(address).ok()?;
    // A starting ZooKeeper may accept a connection and never close it.
    socket.set_read_timeout(Some(TIMEOUT / 30)).ok()?;
    socket.write_all(b"srvr").ok()?;
    let mut report = String::new();
    socket.read_to_string(&mut report).ok()?;
    let mode = report.lines().find_map(|line| line.strip_prefix("Mode: "));
    mode.map(str::to_owned)
}

pub(crate) fn wait_serving(address: &str) {
    let what = format!("{address} to serve ZooKeeper's clients");
    wait_until(&what, || zookeeper_mode(address).is_some());
}
