//! A real etcd, as Debian ships it (3.4), to compare with.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};

use crate::free_port::free_port;

/// Port 0 lets the kernel choose a free port.
const ANY: &str = "http://127.0.0.1:0";

/// A running etcd; killed when dropped.
pub struct Etcd {
    child: Child,
    pub url: String,
    pub channel: Channel,
    _dir: TempDir,
}

impl Etcd {
    /// Starts etcd and waits until it serves. Panics if etcd is not installed.
    pub async fn start() -> Etcd {
        // The JSON gateway connects to the configured address, so the client port cannot be 0.
        let clients = &format!("http://127.0.0.1:{}", free_port());
        let dir = tempfile::tempdir().unwrap();
        let mut child = Command::new("etcd")
            .arg("--data-dir")
            .arg(dir.path().join("data"))
            .args([
                "--listen-client-urls",
                clients,
                "--advertise-client-urls",
                clients,
            ])
            .args(["--listen-peer-urls", ANY, "--initial-advertise-peer-urls", ANY])
            .args(["--initial-cluster", "default=http://127.0.0.1:0"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("etcd is not installed: `make setup-test` installs it (Debian's package is etcd-server)");
        let mut log = BufReader::new(child.stderr.take().unwrap());
        let address = loop {
            let mut line = String::new();
            if log.read_line(&mut line).unwrap() == 0 {
                child.wait().unwrap();
                panic!("etcd exited before it served");
            }
            if let Some((_, rest)) = line.split_once("serving insecure client requests on ") {
                break rest.split(',').next().unwrap().to_owned();
            }
        };
        // Drain the log, or etcd would block on a full pipe.
        std::thread::spawn(move || log.read_to_end(&mut Vec::new()));
        let url = format!("http://{address}");
        let channel = Endpoint::new(url.clone()).unwrap().connect().await.unwrap();
        Etcd {
            child,
            url,
            channel,
            _dir: dir,
        }
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
