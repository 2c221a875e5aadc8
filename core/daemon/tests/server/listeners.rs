//! A protocol from outside the server, on a member and on an agent.

use cfgstore_host::agent::{Agent, AgentConfig};
use cfgstore_host::grpc::Channel;
use cfgstore_host::listeners::{Host, Listener, Socket, Stream};
use cfgstore_host::net::port::Port;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_server::Server;
use cfgstore_server_base::config::{HostConfig, ListenAddress};
use cfgstore_server_base::start_error::StartError;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::common::{TIMEOUT, config_in, put};

/// Answers each connection with the revision of the mirror and the result of a put, and keeps it open.
struct Probe(Vec<ListenAddress>);

fn probe(url: &str) -> Vec<Box<dyn Listener>> {
    vec![Box::new(Probe(ListenAddress::parse(url).unwrap()))]
}

impl Listener for Probe {
    fn name(&self) -> &'static str {
        "probe"
    }

    fn bind<'a>(&'a mut self, _: &'a mut HostConfig) -> BoxFuture<'a, Result<Vec<Port>, StartError>> {
        Port::bind_all(&mut self.0).boxed()
    }

    fn serve(self: Box<Self>, sockets: Vec<Socket>, host: Host) -> BoxFuture<'static, ()> {
        let answer = move |stream, channel| answer(host.clone(), stream, channel);
        let serving = sockets.into_iter().map(|socket| socket.serve(answer.clone()));
        join_all(serving).map(drop).boxed()
    }
}

async fn answer(host: Host, mut stream: Box<dyn Stream>, channel: Channel) {
    let revision = host.mirror().await.unwrap().snapshot().unwrap().revision();
    let written = KvClient::new(channel).put(put("/probe", "1")).await;
    let code = written.map_or_else(|status| status.code(), |_| tonic::Code::Ok);
    stream.write_all(&[revision as u8, code as u8]).await.unwrap();
    host.stopped().await;
    stream.write_all(b"bye").await.unwrap();
}

async fn connect(urls: &[String]) -> TcpStream {
    TcpStream::connect(urls[0].strip_prefix("http://").unwrap())
        .await
        .unwrap()
}

async fn read<const N: usize>(stream: &mut TcpStream) -> [u8; N] {
    let mut bytes = [0; N];
    timeout(TIMEOUT, stream.read_exact(&mut bytes))
        .await
        .unwrap()
        .unwrap();
    bytes
}

#[tokio::test]
async fn a_member_and_an_agent_serve_the_same_listener() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = config_in(&dir);
    config.listen = ListenAddress::parse("http://127.0.0.1:0").unwrap();
    config.shutdown_grace = TIMEOUT;
    let member = Server::start_with(config, probe("http://127.0.0.1:0"))
        .await
        .unwrap();
    let mut at_member = connect(member.listening().of("probe")).await;
    assert_eq!(read(&mut at_member).await, [1, tonic::Code::Ok as u8]);

    let members = AgentConfig::parse_members(&member.urls()[0]).unwrap();
    let mut config = AgentConfig::new(dir.path().join("agent"), members);
    config.mirror_dir = Some(dir.path().join("agent-mirror"));
    (config.first_copy_timeout, config.shutdown_grace) = (TIMEOUT, TIMEOUT);
    let agent = Agent::start_with(config, probe("http://127.0.0.1:0"))
        .await
        .unwrap();
    let mut at_agent = connect(agent.listening().of("probe")).await;
    // A TCP client must not get the rights of the agent's host.
    assert_eq!(
        read(&mut at_agent).await,
        [2, tonic::Code::PermissionDenied as u8]
    );

    agent.shutdown().await;
    assert_eq!(&read(&mut at_agent).await, b"bye");
    member.shutdown().await;
    assert_eq!(&read(&mut at_member).await, b"bye");
}

#[tokio::test]
async fn an_address_in_use_fails_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let started = Server::start_with(config_in(&dir), probe(&format!("http://{address}"))).await;
    assert!(started.unwrap_err().to_string().contains(&address));
}

#[tokio::test]
async fn an_address_with_tls_needs_a_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let started = Server::start_with(config_in(&dir), probe("https://127.0.0.1:0")).await;
    assert!(started.unwrap_err().to_string().contains("--cert-file"));
}

#[tokio::test]
async fn connections_share_the_limit_of_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = config_in(&dir);
    config.max_connections = 1;
    let member = Server::start_with(config, probe("http://127.0.0.1:0"))
        .await
        .unwrap();
    let mut first = connect(member.listening().of("probe")).await;
    read::<2>(&mut first).await;
    let mut second = connect(member.listening().of("probe")).await;
    let answered = timeout(TIMEOUT, second.read(&mut [0])).await.unwrap();
    assert_eq!(answered.unwrap_or(0), 0);
    member.shutdown().await;
}
