//! Fixtures for agent tests: a `cfgstored` or etcd member, and a proxy that can be disconnected or
//! redirected.

#[path = "../../../../tests/src/etcd_command.rs"]
mod etcd_command;

use std::net::SocketAddr;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_client::{Address, Client, KeyValue, MemberAddress, Options, PutOptions};
use cfgstore_mirror::{Reader, Snapshot};
use cfgstore_replica::MemberConfig;
use cfgstore_server::{Agent, AgentConfig, Config, ListenAddress, ServerThread};
use cfgstore_store::Store;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, copy, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Barrier, watch};

use crate::common::{TIMEOUT, config_in, eventually, soon};
use crate::free_port::free_port;

/// A single-member cluster that stops on drop.
#[expect(clippy::large_enum_variant, reason = "a test has only one or two")]
pub enum Member {
    Cfgstored(Option<ServerThread>, TempDir),
    Etcd {
        child: Child,
        address: SocketAddr,
        _dir: TempDir,
    },
}

impl Member {
    pub fn cfgstored() -> Member {
        let dir = tempfile::tempdir().unwrap();
        let server = start_cfgstored(&dir);
        Member::Cfgstored(Some(server), dir)
    }

    /// Returns a `cfgstored` whose data directory was restored from a backup.
    pub fn restored(backup: &Store) -> Member {
        let dir = tempfile::tempdir().unwrap();
        cfgstore_replica::restore(&MemberConfig::new(dir.path().join("data")), backup).unwrap();
        let server = start_cfgstored(&dir);
        Member::Cfgstored(Some(server), dir)
    }

    /// Debian's etcd.
    pub async fn etcd() -> Member {
        let dir = tempfile::tempdir().unwrap();
        let [client, peer] = [free_port(), free_port()].map(|port| format!("http://127.0.0.1:{port}"));
        let child = etcd_command::etcd_command(&dir.path().join("etcd"), &client, &peer)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("these tests need Debian's etcd-server");
        let address = client.strip_prefix("http://").unwrap().parse().unwrap();
        let etcd = Member::Etcd {
            child,
            address,
            _dir: dir,
        };
        let client = etcd.client();
        eventually("etcd serves", async || client.get("x").await.is_ok()).await;
        etcd
    }

    pub fn address(&self) -> SocketAddr {
        match self {
            Member::Cfgstored(server, _) => {
                let url = &server.as_ref().expect("it runs").urls()[0];
                url.strip_prefix("http://").unwrap().parse().unwrap()
            }
            Member::Etcd { address, .. } => *address,
        }
    }

    /// Returns a client that connects directly to the member.
    pub fn client(&self) -> Client {
        client(&format!("http://{}", self.address()))
    }

    /// Shuts down a `cfgstored` gracefully and keeps its directory.
    pub fn stop(&mut self) -> &TempDir {
        match self {
            Member::Cfgstored(server, dir) => {
                server.take().expect("it runs").shutdown();
                dir
            }
            Member::Etcd { .. } => panic!("for cfgstored only"),
        }
    }

    /// Restarts a stopped `cfgstored` on another port.
    pub fn restart(&mut self) {
        if let Member::Cfgstored(server, dir) = self {
            *server = Some(start_cfgstored(dir));
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Member::Etcd { child, .. } = self {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn start_cfgstored(dir: &TempDir) -> ServerThread {
    let mut config: Config = config_in(dir);
    config.listen = ListenAddress::parse("http://127.0.0.1:0").unwrap();
    ServerThread::start(config).unwrap()
}

pub fn client(address: &str) -> Client {
    let options = Options {
        address: Address::parse(address).unwrap(),
        autostart: false,
        call_timeout: Duration::from_secs(20),
        ..Options::default()
    };
    Client::new(options).unwrap()
}

/// A TCP proxy whose target can be changed or removed. Clones control the same proxy.
#[derive(Clone)]
pub struct Proxy {
    port: u16,
    target: Arc<watch::Sender<Option<SocketAddr>>>,
}

impl Proxy {
    pub async fn to(target: impl Into<Option<SocketAddr>>) -> Proxy {
        Proxy::with_gate(target.into(), None).await
    }

    /// Like [`Proxy::to`], but `gate` pauses the first connection that reaches its byte count.
    pub async fn gated(target: SocketAddr, gate: &Arc<Gate>) -> Proxy {
        Proxy::with_gate(Some(target), Some(gate.clone())).await
    }

    async fn with_gate(target: Option<SocketAddr>, gate: Option<Arc<Gate>>) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let target = watch::Sender::new(target);
        let mut changes = target.subscribe();
        tokio::spawn(async move {
            // Ends with the test's runtime.
            while let Ok((mut downstream, _)) = listener.accept().await {
                let Some(address) = *changes.borrow_and_update() else {
                    continue;
                };
                let mut changes = changes.clone();
                let gate = gate.clone();
                tokio::spawn(async move {
                    if let Ok(mut upstream) = TcpStream::connect(address).await {
                        tokio::select! {
                            () = forward(&mut downstream, &mut upstream, gate) => {}
                            _ = changes.changed() => {}
                        }
                    }
                });
            }
        });
        Proxy {
            port,
            target: Arc::new(target),
        }
    }

    /// Closes all connections and forwards new ones to `target`. If `None`, new ones are closed too.
    pub fn redirect(&self, target: Option<SocketAddr>) {
        self.target.send_replace(target);
    }

    /// Forwards new connections to `target` and keeps the existing ones.
    pub fn redirect_new_connections(&self, target: SocketAddr) {
        self.target.send_if_modified(|present| {
            *present = Some(target);
            false
        });
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}

/// Pauses the member's responses on one connection after `bytes` bytes.
pub struct Gate {
    bytes: u64,
    was_reached: AtomicBool,
    barrier: Barrier,
}

impl Gate {
    pub fn after(bytes: u64) -> Arc<Gate> {
        Arc::new(Gate {
            bytes,
            was_reached: AtomicBool::new(false),
            barrier: Barrier::new(2),
        })
    }

    /// Waits until a connection is paused.
    pub async fn reached(&self) {
        soon(self.barrier.wait()).await;
    }

    /// Resumes the connection.
    pub async fn open(&self) {
        soon(self.barrier.wait()).await;
    }
}

async fn forward(downstream: &mut TcpStream, upstream: &mut TcpStream, gate: Option<Arc<Gate>>) {
    let Some(gate) = gate else {
        let _ = copy_bidirectional(downstream, upstream).await;
        return;
    };
    let ((mut requests, mut to_downstream), (mut responses, mut to_upstream)) =
        (downstream.split(), upstream.split());
    let back = async {
        let passed = copy(&mut (&mut responses).take(gate.bytes), &mut to_downstream).await?;
        if passed == gate.bytes && !gate.was_reached.swap(true, Relaxed) {
            gate.barrier.wait().await;
            gate.barrier.wait().await;
        }
        copy(&mut responses, &mut to_downstream).await
    };
    let _ = tokio::join!(copy(&mut requests, &mut to_upstream), back);
}

pub fn members(proxies: &[&Proxy]) -> Vec<MemberAddress> {
    let urls: Vec<String> = proxies.iter().map(|proxy| proxy.url()).collect();
    AgentConfig::parse_members(&urls.join(",")).unwrap()
}

/// An agent with its data and mirror in a temporary directory.
pub struct Host {
    pub agent: Option<Agent>,
    /// Keeps proxies alive that the caller passed as temporaries.
    _proxies: Vec<Proxy>,
    pub dir: TempDir,
}

impl Host {
    pub fn config(dir: &TempDir, proxies: &[&Proxy]) -> AgentConfig {
        let mut config = AgentConfig::new(dir.path().join("agent"), members(proxies));
        config.mirror_dir = Some(dir.path().join("mirror"));
        config.shutdown_grace = Duration::from_millis(500);
        if proxies.iter().all(|proxy| proxy.target.borrow().is_some()) {
            // Tests read the mirror right after the start, however long the first copy takes.
            config.first_copy_timeout = TIMEOUT;
        }
        config
    }

    pub async fn start(proxies: &[&Proxy]) -> Host {
        Host::start_with(proxies, |_| {}).await
    }

    pub async fn start_with(proxies: &[&Proxy], change: impl FnOnce(&mut AgentConfig)) -> Host {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Host::config(&dir, proxies);
        change(&mut config);
        let agent = Agent::start(config).await.unwrap();
        Host {
            agent: Some(agent),
            _proxies: proxies.iter().map(|proxy| (*proxy).clone()).collect(),
            dir,
        }
    }

    pub async fn stop(&mut self) {
        self.agent.take().expect("it runs").shutdown().await;
    }

    pub async fn restart(&mut self, proxies: &[&Proxy]) {
        self.agent = Some(Agent::start(Host::config(&self.dir, proxies)).await.unwrap());
    }

    pub fn agent(&self) -> &Agent {
        self.agent.as_ref().expect("it runs")
    }

    /// Returns a client on the host's socket.
    pub fn client(&self) -> Client {
        client(&format!("unix://{}", self.agent().socket().display()))
    }

    pub fn reader(&self) -> Reader {
        Reader::open(&self.dir.path().join("mirror")).unwrap()
    }

    /// Returns the agent's last sync error, which is empty while the mirror is in sync.
    pub async fn last_error(&self) -> String {
        self.client().agent_status().await.unwrap().unwrap().last_error
    }
}

pub async fn put(client: &Client, key: &str, value: &str) -> i64 {
    let value = value.as_bytes().to_vec();
    client.put(key, value, &PutOptions::default()).await.unwrap()
}

pub fn value(snapshot: &Snapshot, key: &str) -> Option<String> {
    let entry = snapshot.get(key.as_bytes()).unwrap()?;
    Some(String::from_utf8(entry.value.to_vec()).unwrap())
}

/// Waits until the mirror shows `value` at `key`.
pub async fn mirrored(reader: &mut Reader, key: &str, wanted: Option<&str>) {
    eventually("the mirror follows", async || {
        reader
            .snapshot()
            .is_ok_and(|snapshot| value(&snapshot, key).as_deref() == wanted)
    })
    .await;
}

/// Returns whether the mirror holds exactly these keys.
pub fn same(snapshot: &Snapshot, kvs: &[KeyValue]) -> bool {
    let mut entries = snapshot.iter().map(Result::unwrap);
    kvs.iter().all(|kv| {
        entries.next().is_some_and(|entry| {
            entry.key == &kv.key[..]
                && entry.value == &kv.value[..]
                && (entry.create_revision, entry.mod_revision, entry.version)
                    == (kv.create_revision, kv.mod_revision, kv.version)
        })
    }) && entries.next().is_none()
}
