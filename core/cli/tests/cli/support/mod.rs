//! Starts etcd or this build's `cfgstored` for a test, and runs `cfgctl` against it.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};

use cfgstore_client::blocking::{Client, Mode};
use cfgstore_client::{Address, Options, Txn};
use cfgstore_test_support::{TIMEOUT, etcd_command, free_port};
pub use cfgstore_test_support::{ci_or_long, etcdctl, wait_until};
use tempfile::TempDir;

/// A running server, killed on drop.
pub struct Server {
    pub child: Child,
    pub endpoint: String,
    pub dir: TempDir,
}

impl Server {
    /// Starts Debian's etcd.
    pub fn etcd() -> Server {
        Server::etcd_on(tempfile::tempdir().unwrap(), &free_url())
    }

    /// Starts etcd with its data in the subdirectory `etcd` of `dir`.
    pub fn etcd_on(dir: TempDir, peer: &str) -> Server {
        let endpoint = free_url();
        let command = etcd_command(&dir.path().join("etcd"), &endpoint, peer);
        Server::start(command, dir, endpoint)
    }

    /// Starts a `cfgstored` that listens on TCP.
    pub fn cfgstored() -> Server {
        Server::cfgstored_in(tempfile::tempdir().unwrap(), &free_url())
    }

    /// Like `cfgstored`, with additional flags.
    pub fn cfgstored_with(flags: &[&str]) -> Server {
        let (dir, endpoint) = (tempfile::tempdir().unwrap(), free_url());
        let mut command = cfgstored_on(&dir);
        command.args(["--listen-client-urls", &endpoint]).args(flags);
        Server::start(command, dir, endpoint)
    }

    /// Like `cfgstored`, with its data in the subdirectory `store` of `dir`.
    pub fn cfgstored_in(dir: TempDir, endpoint: &str) -> Server {
        let endpoint = endpoint.to_owned();
        let mut command = cfgstored_on(&dir);
        command.args(["--listen-client-urls", &endpoint]);
        Server::start(command, dir, endpoint)
    }

    /// Starts a `cfgstored` with default settings, reached through its unix socket.
    pub fn embedded() -> Server {
        let dir = tempfile::tempdir().unwrap();
        let endpoint = format!("unix://{}", dir.path().join("store/cfgstore.sock").display());
        Server::start(cfgstored_on(&dir), dir, endpoint)
    }

    /// Starts a `cfgstored` that is reached through its unix socket, without waiting until it serves.
    pub fn spawn_with(flags: &[&str]) -> Server {
        let dir = tempfile::tempdir().unwrap();
        let endpoint = format!("unix://{}", dir.path().join("store/cfgstore.sock").display());
        let mut command = cfgstored_on(&dir);
        command.args(flags);
        Server::spawn(command, dir, endpoint)
    }

    fn spawn(mut command: Command, dir: TempDir, endpoint: String) -> Server {
        let child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("{error}: {command:?}: install Debian's etcd-server"));
        Server { child, endpoint, dir }
    }

    fn start(command: Command, dir: TempDir, endpoint: String) -> Server {
        let server = Server::spawn(command, dir, endpoint);
        wait_until("the server serves", || {
            server
                .run(&["get", "--prefix", "", "--timeout", "2"])
                .status
                .success()
        });
        server
    }

    /// Kills `cfgstored` and restarts it with the same data and address.
    pub fn restart_cfgstored(&mut self) {
        self.kill();
        let dir = std::mem::replace(&mut self.dir, tempfile::tempdir().unwrap());
        let endpoint = self.endpoint.clone();
        *self = Server::cfgstored_in(dir, &endpoint);
    }

    /// Kills `cfgstored`, calls `change` with its data directory, and restarts it.
    pub fn while_stopped(&mut self, change: impl FnOnce(&Path)) {
        self.kill();
        change(&self.dir.path().join("store"));
        self.restart_cfgstored();
    }

    /// Writes many keys in a few transactions, because one process per key would be slow.
    pub fn put_all(&self, entries: impl Iterator<Item = (String, String)>) {
        let options = Options {
            address: Address::parse(&self.endpoint).unwrap(),
            call_timeout: TIMEOUT,
            ..Options::default()
        };
        let client = Client::new(options, Mode::NoThread).unwrap();

        for batch in Vec::from_iter(entries).chunks(100) {
            let puts = batch.iter().cloned();
            let txn = puts.fold(Txn::new(), |txn, (key, value)| txn.put(key, value));
            client.txn(txn).unwrap();
        }
    }

    /// Runs etcdctl against this server.
    pub fn etcdctl(&self, arguments: &[&str]) -> String {
        etcdctl(&[&["--endpoints", &self.endpoint], arguments].concat())
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cfgctl"));
        command
            .args(arguments)
            .env("CFGSTORE_ENDPOINTS", &self.endpoint)
            .stdin(Stdio::null());
        command
    }

    pub fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().unwrap()
    }

    pub fn ok(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs a command that should fail, and returns its exit code and stderr.
    pub fn fails(&self, arguments: &[&str]) -> (i32, String) {
        let output = self.run(arguments);
        assert!(output.stdout.is_empty(), "{output:?}");
        (
            output.status.code().unwrap(),
            String::from_utf8(output.stderr).unwrap(),
        )
    }

    pub fn with_input(&self, arguments: &[&str], input: &[u8]) -> Output {
        let mut child = self
            .command(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(input).unwrap();
        child.wait_with_output().unwrap()
    }

    /// Starts a command and returns a reader for its stdout.
    pub fn start_reading(&self, arguments: &[&str]) -> (Child, BufReader<ChildStdout>) {
        let mut child = self
            .command(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        (child, output)
    }

    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        // The mirror is outside the data directory and must be removed separately.
        if let Ok(mirror) = std::fs::read_link(self.dir.path().join("store/mirror")) {
            let _ = std::fs::remove_dir_all(mirror);
        }
    }
}

/// Returns the `cfgstored` that was built with `cfgctl`.
pub fn cfgstored_program() -> std::path::PathBuf {
    let program = Path::new(env!("CARGO_BIN_EXE_cfgctl")).with_file_name("cfgstored");
    assert!(
        program.exists(),
        "these tests need {}: run `cargo build -p cfgstore-server` first, or test the whole workspace",
        program.display()
    );
    program
}

fn cfgstored_on(dir: &TempDir) -> Command {
    let mut command = Command::new(cfgstored_program());
    command.arg("--data-dir").arg(dir.path().join("store"));
    command
}

/// Returns a URL with an unused port that is reserved for this process.
pub fn free_url() -> String {
    format!("http://127.0.0.1:{}", free_port())
}

pub fn line(from: &mut impl BufRead) -> String {
    let mut line = String::new();
    from.read_line(&mut line).unwrap();
    line.trim_end().to_owned()
}

pub fn json(text: &str) -> serde_json::Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

pub fn signal(name: &str, process: &Child) {
    assert!(
        Command::new("kill")
            .args([name, &process.id().to_string()])
            .status()
            .unwrap()
            .success()
    );
}
