//! The mirror that a member publishes.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use cfgstore_mirror::{Change, Entry, Publisher, PublisherOptions, Reader, Snapshot};
use cfgstore_proto::cfgstore::v1::StatusRequest;
use cfgstore_proto::cfgstore::v1::agent_client::AgentClient;
use cfgstore_proto::etcdserverpb::PutRequest;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_replica::{Bootstrap, InitialMember};
use cfgstore_server::{Config, MirrorUse, Server, ServerThread};
use cfgstore_server_base::config::ListenAddress;
use cfgstore_test_support::free_port;
use tonic::transport::Channel;

use crate::common::{TestServer, config_in, connect_socket, eventually, put};
use crate::members::value;

async fn at_revision(reader: &mut Reader, revision: i64) -> Arc<Snapshot> {
    eventually("the mirror follows", async || {
        reader.snapshot().unwrap().revision() >= revision
    })
    .await;
    reader.snapshot().unwrap()
}

#[tokio::test]
async fn follows_every_change() {
    let server = TestServer::start().await;
    let mut reader = Reader::open(server.server.mirror_dir().unwrap()).unwrap();
    assert!(
        reader.snapshot().unwrap().is_empty(),
        "published before the server serves"
    );
    server.put("a", "1").await;
    let revision = server.put("b", "2").await;
    let snapshot = at_revision(&mut reader, revision).await;
    assert_eq!(
        (value(&snapshot, "a").as_deref(), value(&snapshot, "b").as_deref()),
        (Some("1"), Some("2"))
    );
    server.put("a", "3").await;
    let revision = server.delete("b").await;
    let snapshot = at_revision(&mut reader, revision).await;
    assert_eq!(
        (value(&snapshot, "a").as_deref(), value(&snapshot, "b")),
        (Some("3"), None)
    );
    let entry = snapshot.get(b"a").unwrap().unwrap();
    assert_eq!(
        (entry.create_revision, entry.mod_revision, entry.version),
        (2, 4, 2)
    );
    assert_ne!(snapshot.cluster_id(), 0);
}

#[tokio::test]
async fn omits_internal_keys() {
    let server = TestServer::start().await;
    server.put("/_cfgstore/lock/x/1", "").await;
    let revision = server.put("a", "1").await;
    let mut reader = Reader::open(server.server.mirror_dir().unwrap()).unwrap();
    let snapshot = at_revision(&mut reader, revision).await;
    assert_eq!(snapshot.len(), 1);
    // The revision still advances, because a client may be waiting for its own write.
    let revision = server.delete("/_cfgstore/lock/x/1").await;
    at_revision(&mut reader, revision).await;
}

#[tokio::test]
async fn compaction_that_overtakes_it_does_no_harm() {
    let server = TestServer::start().await;
    for round in 0..20 {
        for i in 0..10 {
            server.put(&format!("k{i}"), &round.to_string()).await;
        }
        let revision = server.delete("k0").await;
        server.compact(revision).await;
    }
    let revision = server.put("k0", "last").await;
    let mut reader = Reader::open(server.server.mirror_dir().unwrap()).unwrap();
    let snapshot = at_revision(&mut reader, revision).await;
    assert_eq!(
        (snapshot.len(), value(&snapshot, "k0").as_deref()),
        (10, Some("last"))
    );
}

#[tokio::test]
async fn is_found_through_the_link_and_continues_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = config_in(&dir);
    config.mirror_dir = None;
    let link = config.data_dir.join("mirror");
    let server = Server::start(config.clone()).await.unwrap();
    let directory = std::fs::canonicalize(&link).unwrap();
    assert_eq!(directory, server.mirror_dir().unwrap());
    assert_eq!(std::fs::metadata(&directory).unwrap().mode() & 0o777, 0o700);
    let mut reader = Reader::open(&link).unwrap();
    let generation = reader.snapshot().unwrap().generation();
    server.shutdown().await;
    assert!(reader.is_closed());
    assert_eq!(
        reader.snapshot().unwrap().generation(),
        generation,
        "readers keep what there is"
    );

    let server = Server::start(config).await.unwrap();
    assert_eq!(server.mirror_dir().unwrap(), directory);
    eventually("the next generation", async || {
        reader.snapshot().unwrap().generation() > generation
    })
    .await;
    server.shutdown().await;
    std::fs::remove_dir_all(directory).unwrap();
}

/// Returns settings of the two members of a cluster.
fn cluster_in(dirs: [&tempfile::TempDir; 2]) -> [Config; 2] {
    let members = ["a", "b"].map(|name| InitialMember {
        name: name.to_owned(),
        peer_urls: vec![format!("http://127.0.0.1:{}", free_port())],
    });
    [0, 1].map(|number| {
        let mut config = config_in(dirs[number]);
        config.name = members[number].name.clone();
        config.peer_urls = members[number].peer_urls.clone();
        let address = config.peer_urls[0].strip_prefix("http://").unwrap();
        config.listen_peers = vec![address.parse().unwrap()];
        config.bootstrap = Bootstrap::New {
            members: members.to_vec(),
            token: "mirror".to_owned(),
        };
        config.heartbeat_interval_ms = 20;
        config.election_timeout_ms = 200;
        config
    })
}

/// After a crash, a member learns only from a leader that its last entries are committed.
#[tokio::test]
async fn a_restarted_member_keeps_its_newer_mirror_until_it_has_a_leader() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [a, b] = cluster_in([&dirs[0], &dirs[1]]);
    let mirror = a.mirror_dir.clone().unwrap();
    let servers = [&a, &b].map(|config| ServerThread::start(config.clone()).unwrap());
    let mut kv = KvClient::new(connect_socket(servers[0].socket()).await);
    eventually("a write", async || kv.put(put("k", "1")).await.is_ok()).await;
    let mut reader = Reader::open(&mirror).unwrap();
    eventually("it is in the mirror", async || {
        value(&reader.snapshot().unwrap(), "k").is_some()
    })
    .await;
    servers.into_iter().for_each(ServerThread::shutdown);
    // The mirror is now newer than the state that the member opens with.
    let mut publisher = Publisher::open(PublisherOptions::directory(&mirror)).unwrap();
    let revision = publisher.current().unwrap().revision() + 1;
    let newer = Entry {
        key: b"k",
        value: b"2",
        create_revision: revision - 1,
        mod_revision: revision,
        version: 2,
    };
    publisher.publish_changes(revision, [Change::Put(newer)]).unwrap();
    publisher.close();

    let alone = ServerThread::start(a).unwrap();
    assert_eq!(value(&reader.snapshot().unwrap(), "k").as_deref(), Some("2"));
    let _other = ServerThread::start(b).unwrap();
    eventually("the mirror shows what the cluster has", async || {
        value(&reader.snapshot().unwrap(), "k").as_deref() == Some("1")
    })
    .await;
    drop(alone);
}

/// Returns settings for an on-demand mirror, which clients find through the symlink.
fn on_demand_in(dir: &tempfile::TempDir) -> Config {
    let mut config = config_in(dir);
    config.mirror_dir = None;
    config.mirror_use = MirrorUse::OnDemand;
    config
}

#[tokio::test]
async fn on_demand_mirror_is_created_by_the_first_local_status_request() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = on_demand_in(&dir);
    config.listen = ListenAddress::parse("http://127.0.0.1:0").unwrap();
    let link = config.data_dir.join("mirror");
    let server = Server::start(config.clone()).await.unwrap();
    let put = |value: &str| PutRequest {
        key: "k".into(),
        value: value.to_owned().into(),
        ..Default::default()
    };
    let status = async |channel: Channel| {
        let mut agent = AgentClient::new(channel);
        agent.status(StatusRequest::default()).await.unwrap().into_inner()
    };

    // A remote status request does not create the mirror.
    let remote = tonic::transport::Endpoint::new(server.urls()[0].clone()).unwrap();
    assert_eq!(status(remote.connect().await.unwrap()).await.mirror_dir, "");
    // A local write does not wait for a mirror that does not exist.
    let local = connect_socket(server.socket()).await;
    KvClient::new(local.clone()).put(put("1")).await.unwrap();
    assert_eq!(server.mirror_dir(), None);
    Reader::open(&link).unwrap_err();

    let reported = status(local.clone()).await;
    assert_eq!(
        Path::new(&reported.mirror_dir),
        std::fs::canonicalize(&link).unwrap()
    );
    assert_eq!(
        (reported.mirror_revision, reported.last_error.as_str()),
        (reported.revision, "")
    );
    let mut reader = Reader::open(&link).unwrap();
    assert_eq!(value(&reader.snapshot().unwrap(), "k").as_deref(), Some("1"));
    KvClient::new(local).put(put("2")).await.unwrap();
    assert_eq!(value(&reader.snapshot().unwrap(), "k").as_deref(), Some("2"));
    server.shutdown().await;

    // After a restart, existing readers are served without a new request.
    let server = Server::start(config).await.unwrap();
    let directory = server.mirror_dir().unwrap();
    assert!(!reader.is_closed());
    server.shutdown().await;
    std::fs::remove_dir_all(directory).unwrap();
}

#[tokio::test]
async fn on_demand_mirror_reports_an_open_error_and_retries() {
    let dir = tempfile::tempdir().unwrap();
    let config = on_demand_in(&dir);
    let link = config.data_dir.join("mirror");
    let server = Server::start(config).await.unwrap();
    // Block the path of the symlink.
    std::fs::create_dir(&link).unwrap();
    std::fs::write(link.join("file"), "mine").unwrap();
    let mut agent = AgentClient::new(connect_socket(server.socket()).await);
    let reported = agent.status(StatusRequest::default()).await.unwrap().into_inner();
    assert!(reported.last_error.contains("mirror"), "{}", reported.last_error);
    assert_eq!(reported.mirror_dir, "");
    std::fs::remove_dir_all(&link).unwrap();
    let reported = agent.status(StatusRequest::default()).await.unwrap().into_inner();
    assert_eq!(reported.last_error, "");
    server.shutdown().await;
    std::fs::remove_dir_all(reported.mirror_dir).unwrap();
}

/// A member already has the data on disk.
#[tokio::test]
async fn a_member_writes_no_copy_of_the_mirror_to_its_disk() {
    let server = TestServer::start().await;
    server.put("a", "1").await;
    let copy = server.server.data_dir().join("last.snap");
    let TestServer {
        server,
        channel,
        dir: _dir,
    } = server;
    drop(channel);
    server.shutdown();
    assert!(!copy.exists());
}

#[tokio::test]
async fn a_removed_directory_is_recreated() {
    let server = TestServer::start().await;
    let dir = server.server.mirror_dir().unwrap();
    std::fs::remove_dir_all(dir).unwrap();
    let revision = server.put("a", "1").await;
    let mut found = None;
    eventually("another mirror is there", async || {
        found = Reader::open(dir)
            .ok()
            .and_then(|mut reader| reader.snapshot().ok());
        found
            .as_ref()
            .is_some_and(|snapshot| snapshot.revision() >= revision)
    })
    .await;
    assert_eq!(value(&found.unwrap(), "a").as_deref(), Some("1"));
}

#[tokio::test]
async fn an_acknowledged_write_over_the_hosts_socket_is_in_the_mirror() {
    let server = TestServer::start().await;
    let channel = connect_socket(server.server.socket()).await;
    let mut kv = KvClient::new(channel);
    let mut reader = Reader::open(server.server.mirror_dir().unwrap()).unwrap();
    for n in 0..200 {
        let put = PutRequest {
            key: "k".into(),
            value: n.to_string().into(),
            ..Default::default()
        };
        kv.put(put).await.unwrap();
        // The response implies that the mirror shows the write.
        assert_eq!(value(&reader.snapshot().unwrap(), "k"), Some(n.to_string()));
    }
}
