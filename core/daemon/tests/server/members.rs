//! Fixtures for agent tests: a `cfgstored` or etcd member, and an agent that reaches it through proxies.

use std::net::SocketAddr;
use std::time::Duration;

use cfgstore_client::{Address, Client, KeyValue, MemberAddress, Options, PutOptions};
use cfgstore_host::agent::{Agent, AgentConfig};
use cfgstore_mirror::{Reader, Snapshot};
use cfgstore_replica::MemberConfig;
use cfgstore_server::{Config, ServerThread};
use cfgstore_server_base::config::ListenAddress;
use cfgstore_store::Store;
use cfgstore_test_support::Etcd;
pub use cfgstore_test_support::Proxy;
use tempfile::TempDir;

use crate::common::{TIMEOUT, config_in, eventually};

/// A single-member cluster that stops on drop.
pub enum Member {
    Cfgstored(Option<ServerThread>, TempDir),
    Etcd(Etcd),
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
    pub fn etcd() -> Member {
        Member::Etcd(Etcd::start())
    }

    pub fn address(&self) -> SocketAddr {
        match self {
            Member::Cfgstored(server, _) => {
                let url = &server.as_ref().expect("it runs").urls()[0];
                url.strip_prefix("http://").unwrap().parse().unwrap()
            }
            Member::Etcd(etcd) => ([127, 0, 0, 1], etcd.port()).into(),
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
        if proxies.iter().all(|proxy| proxy.target().is_some()) {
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
