//! The binary `cfgstored` as a process.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use cfgstore_proto::cfgstore::v1::AtRequest;
use cfgstore_proto::cfgstore::v1::history_client::HistoryClient;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::request_op::Request;
use cfgstore_proto::etcdserverpb::{CompactionRequest, RequestOp, TxnRequest};
use tempfile::TempDir;

use crate::common::{eventually, put, soon};

/// A running `cfgstored`; killed when dropped.
pub struct Process {
    pub child: Child,
    pub line: String,
    stdout: BufReader<std::process::ChildStdout>,
}

impl Process {
    /// Starts the server and waits for its startup line.
    pub fn start(dir: &TempDir, arguments: &[&str]) -> Process {
        Process::of(command(dir, arguments))
    }

    /// Like [`Process::start`], with a custom command.
    pub fn of(mut command: Command) -> Process {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut stdout = BufReader::new(child.stdout.take().unwrap());
        let mut line = String::new();
        stdout.read_line(&mut line).unwrap();
        Process { child, line, stdout }
    }

    pub fn url(&self) -> &str {
        self.line.trim_end().rsplit_once("urls=").unwrap().1
    }

    pub fn signal(&self, signal: &str) {
        let pid = self.child.id().to_string();
        assert!(
            Command::new("kill")
                .args([signal, &pid])
                .status()
                .unwrap()
                .success()
        );
    }

    pub fn wait(&mut self) -> ExitStatus {
        wait(&mut self.child)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn wait(child: &mut Child) -> ExitStatus {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        if let Some(status) = child.try_wait().unwrap() {
            return status;
        }
        assert!(Instant::now() < deadline, "the process does not end");
        std::thread::sleep(Duration::from_millis(5));
    }
}

pub fn command(dir: &TempDir, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cfgstored"));
    command.arg("--data-dir").arg(dir.path().join("data"));
    command.arg("--mirror-dir").arg(dir.path().join("mirror"));
    command.args(arguments).stdin(Stdio::null()).stderr(Stdio::null());
    command
}

/// Runs a `cfgstored` that must fail to start, and returns its error output.
pub fn refusal(mut command: Command) -> String {
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut text = String::new();
    child.stderr.take().unwrap().read_to_string(&mut text).unwrap();
    assert!(!wait(&mut child).success());
    let mut stdout = String::new();
    child.stdout.take().unwrap().read_to_string(&mut stdout).unwrap();
    assert_eq!(stdout, "");
    text
}

#[test]
fn prints_one_startup_line_and_exits_cleanly_on_sigterm() {
    let dir = tempfile::tempdir().unwrap();
    let mut process = Process::start(&dir, &["--listen-client-urls", "http://127.0.0.1:0"]);
    let data = dir.path().join("data").display().to_string();
    let begin = format!(
        "cfgstored {} serving: data_dir={data} socket={data}/cfgstore.sock urls=http://127.0.0.1:",
        env!("CARGO_PKG_VERSION")
    );
    assert!(process.line.starts_with(&begin), "{}", process.line);
    std::os::unix::net::UnixStream::connect(format!("{data}/cfgstore.sock")).unwrap();
    process.signal("-TERM");
    assert_eq!(process.wait().code(), Some(0));
    let mut rest = String::new();
    process.stdout.read_to_string(&mut rest).unwrap();
    assert_eq!(rest, "", "one line and no more");
    assert!(!Path::new(&data).join("cfgstore.sock").exists());
}

#[test]
fn without_addresses_only_the_socket_is_served() {
    let dir = tempfile::tempdir().unwrap();
    let mut process = Process::start(&dir, &[]);
    assert!(process.line.ends_with("cfgstore.sock\n"), "{}", process.line);
    process.signal("-INT");
    assert_eq!(process.wait().code(), Some(0));
}

#[test]
fn a_second_process_is_refused_with_the_pid_of_the_first() {
    let dir = tempfile::tempdir().unwrap();
    let first = Process::start(&dir, &[]);
    let text = refusal(command(&dir, &[]));
    assert!(text.contains("in use by process"), "{text}");
    assert!(text.contains(&first.child.id().to_string()), "{text}");
}

#[test]
fn restarts_after_sigkill() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = Process::start(&dir, &[]);
    first.signal("-KILL");
    first.wait();
    assert!(dir.path().join("data/cfgstore.sock").exists());
    let mut second = Process::start(&dir, &[]);
    std::os::unix::net::UnixStream::connect(dir.path().join("data/cfgstore.sock")).unwrap();
    second.signal("-TERM");
    assert_eq!(second.wait().code(), Some(0));
}

#[test]
fn wrong_flags_are_refused_with_their_name() {
    let dir = tempfile::tempdir().unwrap();
    for (argument, text) in [
        (
            "--initial-cluster=a=http://a:2380,b=http://b:2380",
            "does not name this member",
        ),
        ("--heartbeat-interval=900", "--election-timeout"),
        ("--log-level=chatty=x=y", "--log-level"),
        ("--no-such-flag", "--no-such-flag"),
    ] {
        let error = refusal(command(&dir, &[argument]));
        assert!(error.contains(text), "{argument}: {error}");
    }
    let version = Command::new(env!("CARGO_BIN_EXE_cfgstored"))
        .arg("--version")
        .output()
        .unwrap();
    let version = String::from_utf8(version.stdout).unwrap();
    assert!(
        version.starts_with(concat!("cfgstored ", env!("CARGO_PKG_VERSION"), " (")),
        "{version}"
    );
    assert!(version.ends_with(")\netcd Version: 3.6.0\n"), "{version}");
}

#[test]
fn a_misspelt_log_level_gets_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let mut child = command(&dir, &["--log-level=inof"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let ready = BufReader::new(child.stdout.take().unwrap()).lines().next();
    child.kill().unwrap();
    let said = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
    assert!(
        ready.is_some() && said.contains("\"inof\" is not debug"),
        "{said}"
    );
}

#[test]
fn json_logs_include_the_ready_message() {
    let dir = tempfile::tempdir().unwrap();
    let mut child = command(&dir, &["--log-format=json"])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let mut messages = lines.map(|line| {
        let line: serde_json::Value = serde_json::from_str(&line.unwrap()).unwrap();
        assert!(
            line["timestamp"].is_string() && line["level"].is_string(),
            "{line}"
        );
        line["message"].as_str().unwrap().to_owned()
    });
    let found = messages.any(|message| message == "ready to serve client requests");
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(found, "it ended before it served");
}

#[test]
fn the_data_directory_of_an_etcd_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(dir.path().join("data/member/snap")).unwrap();
    let text = refusal(command(&dir, &[]));
    assert!(text.contains("cfgctl snapshot restore"), "{text}");
    assert_eq!(std::fs::read_dir(dir.path().join("data")).unwrap().count(), 1);
}

#[tokio::test]
async fn idle_connections_leave_files_for_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let serving = command(&dir, &["--listen-client-urls", "http://127.0.0.1:0"]);
    let mut limited = Command::new("sh");
    limited
        .args(["-c", "ulimit -n 128 && exec \"$0\" \"$@\""])
        .arg(serving.get_program())
        .args(serving.get_args())
        .stdin(Stdio::null())
        .stderr(Stdio::null());
    let mut process = Process::of(limited);
    let address = process.url().strip_prefix("http://").unwrap();
    let idle: Vec<_> = (0..300)
        .map(|_| std::net::TcpStream::connect(address).unwrap())
        .collect();
    // More than a segment of the log.
    let client = crate::members::client(&format!("unix://{}/data/cfgstore.sock", dir.path().display()));
    for _ in 0..20 {
        crate::members::put(&client, "large", &"x".repeat(1 << 20)).await;
    }
    assert!(process.child.try_wait().unwrap().is_none());
    drop(idle);
}

/// Simulates a container that has reached its process limit.
#[tokio::test]
async fn keeps_serving_when_no_thread_can_be_created() {
    // For root there is no such limit.
    const USER: u32 = 61_234;
    let dir = tempfile::tempdir().unwrap();
    std::os::unix::fs::chown(dir.path(), Some(USER), Some(USER)).expect("this test needs root");
    let mut serving = command(&dir, &["--listen-client-urls", "http://127.0.0.1:0"]);
    serving.uid(USER).gid(USER);
    let process = Process::of(serving);
    let mut limit = Command::new("prlimit");
    limit.args(["--nproc=1", "--pid", &process.child.id().to_string()]);
    assert!(limit.uid(USER).gid(USER).status().unwrap().success());
    let revision = crate::members::put(&crate::members::client(process.url()), "k", "v").await;
    // This call runs on a worker thread.
    let mut history = HistoryClient::connect(process.url().to_owned()).await.unwrap();
    let at = AtRequest {
        key: "k".into(),
        revision,
        ..Default::default()
    };
    let found = soon(history.at(at)).await.unwrap().into_inner();
    assert_eq!(found.keys[0].value, "v");
}

#[tokio::test]
async fn resident_memory_falls_after_a_compaction() {
    const HISTORY_KIB: usize = 48 << 10;
    const PUTS: usize = 100;
    let dir = tempfile::tempdir().unwrap();
    let process = Process::start(&dir, &["--listen-client-urls", "http://127.0.0.1:0"]);
    let resident_kib = || -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", process.child.id())).unwrap();
        let (_, rest) = status.split_once("RssAnon:").unwrap();
        rest.split_whitespace().next().unwrap().parse().unwrap()
    };
    let empty = resident_kib();
    let mut kv = KvClient::connect(process.url().to_owned()).await.unwrap();
    let (value, mut revision) = ("v".repeat(500), 0);
    // In each transaction, one put survives among many that are compacted.
    for number in 0..2 * HISTORY_KIB / PUTS {
        let keys = (1..PUTS)
            .map(|hot| format!("hot/{hot}"))
            .chain([format!("cold/{number}")]);
        let puts = keys.map(|key| RequestOp {
            request: Some(Request::RequestPut(put(&key, &value))),
        });
        let txn = TxnRequest {
            success: puts.collect(),
            ..Default::default()
        };
        revision = kv.txn(txn).await.unwrap().into_inner().header.unwrap().revision;
    }
    assert!(resident_kib() > HISTORY_KIB);
    let compaction = CompactionRequest {
        revision,
        physical: true,
    };
    kv.compact(compaction).await.unwrap();
    // The member is idle from here on, so no allocation gives the allocator an occasion to clean up.
    eventually("the memory is returned", async || {
        resident_kib() < empty + HISTORY_KIB / 2
    })
    .await;
}
