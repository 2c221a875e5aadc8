//! Normal operation of an agent with remote cfgstore or etcd members.

use std::time::Duration;

use cfgstore_client::{DeleteOptions, ErrorKind, LockOptions, PutOptions, Range, Txn, WatchOptions};
use cfgstore_host::agent::Agent;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::lease_client::LeaseClient;
use cfgstore_server::Server;
use cfgstore_server_base::start_error::StartError;
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::common::{ReleasedFiles, config_in, connect_socket, eventually, soon};
use crate::members::{Host, Member, Proxy, mirrored, put, same, value};

/// Runs a test against both kinds of members.
macro_rules! of_each_kind {
    ($($(#[$doc:meta])* $name:ident),+ $(,)?) => {
        mod cfgstored { $(#[tokio::test] async fn $name() { super::$name(super::Member::cfgstored()).await })+ }
        mod etcd { $(#[tokio::test] async fn $name() { super::$name(super::Member::etcd()).await })+ }
    };
}

of_each_kind!(
    copies_all_existing_keys,
    an_acknowledged_write_is_in_the_mirror,
    calls_are_forwarded,
    watches_are_forwarded,
    leases_are_kept_alive_through_it,
    locks_are_bound_to_their_connection,
    a_lock_whose_key_is_deleted_is_lost,
    shuts_down_gracefully_and_resumes,
);

async fn copies_all_existing_keys(member: Member) {
    let direct = member.client();
    // Exceed one page both in keys and in bytes, and add an internal key.
    for batch in 0..10 {
        let mut txn = Txn::new();
        for i in 0..100 {
            txn = txn.put(format!("k/{batch}/{i}"), format!("{i}").repeat(1 + i * 5));
        }
        direct.txn(txn).await.unwrap();
    }
    for i in 0..6 {
        put(&direct, &format!("large/{i}"), &"x".repeat(900_000)).await;
    }
    put(&direct, "/_cfgstore/x", "hidden").await;
    direct.delete("k/0/0", &DeleteOptions::default()).await.unwrap();
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    let snapshot = host.reader().snapshot().unwrap();
    let there = direct.range(&Range::prefix("")).await.unwrap();
    assert!(same(&snapshot, &there.kvs));
    assert_eq!((snapshot.len(), snapshot.revision()), (1_005, there.revision));
    assert!(!snapshot.is_restored());
    assert_eq!(host.last_error().await, "");
}

async fn an_acknowledged_write_is_in_the_mirror(member: Member) {
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    let (client, mut reader) = (host.client(), host.reader());
    for n in 0..100 {
        let n = n.to_string();
        put(&client, "k", &n).await;
        // The response implies that the mirror shows the write.
        assert_eq!(value(&reader.snapshot().unwrap(), "k"), Some(n));
    }
    let outcome = client.txn(Txn::new().put("a", "1").delete("k")).await.unwrap();
    let snapshot = reader.snapshot().unwrap();
    assert_eq!(
        (value(&snapshot, "a").as_deref(), value(&snapshot, "k")),
        (Some("1"), None)
    );
    assert_eq!(snapshot.revision(), outcome.revision);
    client.delete("a", &DeleteOptions::default()).await.unwrap();
    assert!(reader.snapshot().unwrap().is_empty());
}

async fn calls_are_forwarded(member: Member) {
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    let (client, direct) = (host.client(), member.client());
    put(&client, "k", "1").await;
    assert_eq!(direct.get("k").await.unwrap().unwrap().value, "1");
    let error = client
        .put(
            "k",
            "2",
            &PutOptions {
                if_revision: Some(1),
                ..Default::default()
            },
        )
        .await
        .unwrap_err();
    assert_eq!(error.kind, ErrorKind::Conflict);
    let error = client
        .put("k", vec![b'x'; 1_700_000], &PutOptions::default())
        .await;
    assert_eq!(error.unwrap_err().kind, ErrorKind::TooLarge);
    let error = client
        .put("k", vec![b'x'; 4_000_000], &PutOptions::default())
        .await;
    assert_eq!(error.unwrap_err().kind, ErrorKind::TooLarge);

    let (through, direct) = (client.status().await.unwrap(), direct.status().await.unwrap());
    assert_eq!(
        (through.member_id, through.version),
        (direct.member_id, direct.version)
    );
    let agent = through.agent.unwrap();
    assert_eq!(agent.pid, std::process::id());
    assert_eq!(agent.mirror_dir, host.agent().mirror_dir().unwrap());
    assert_eq!(agent.mirror_revision, through.revision);
}

async fn watches_are_forwarded(member: Member) {
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    let (client, direct) = (host.client(), member.client());
    // These unread watches would fill the flow-control window if they shared it.
    let mut idle = Vec::new();
    for _ in 0..40 {
        let mut watch = client.watch(WatchOptions::prefix("w/")).unwrap();
        let opened = tokio::time::timeout(Duration::from_millis(1), watch.next()).await;
        assert!(opened.is_err());
        idle.push(watch);
    }
    let mut watch = client.watch(WatchOptions::prefix("w/").from_revision(1)).unwrap();
    for i in 0..10 {
        put(&direct, &format!("w/{i}"), &"x".repeat(400_000)).await;
    }
    direct.delete("w/0", &DeleteOptions::default()).await.unwrap();
    let mut seen = Vec::new();
    while seen.len() < 11 {
        let batch = soon(watch.next()).await.unwrap();
        seen.extend(batch.changes.into_iter().map(|change| change.key));
    }
    assert_eq!(seen[0], "w/0");
    assert_eq!(seen[9], "w/9");
    assert_eq!(seen[10], "w/0");
    put(&client, "a", "the others do not hold this up").await;
}

async fn leases_are_kept_alive_through_it(member: Member) {
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    let mut leases = LeaseClient::new(connect_socket(host.agent().socket()).await);
    let grant = pb::LeaseGrantRequest { ttl: 3600, id: 0 };
    let id = leases.lease_grant(grant).await.unwrap().into_inner().id;
    let (requests, stream) = tokio::sync::mpsc::unbounded_channel();
    let mut responses = leases
        .lease_keep_alive(UnboundedReceiverStream::new({
            requests.send(pb::LeaseKeepAliveRequest { id }).unwrap();
            stream
        }))
        .await
        .unwrap()
        .into_inner();
    for _ in 0..3 {
        assert_eq!(soon(responses.message()).await.unwrap().unwrap().ttl, 3600);
        requests.send(pb::LeaseKeepAliveRequest { id }).unwrap();
    }
    host.client().lease_revoke(id).await.unwrap();
}

fn waiting(wait: Duration) -> LockOptions {
    LockOptions {
        wait,
        ttl: Duration::from_secs(3_600),
    }
}

async fn locks_are_bound_to_their_connection(member: Member) {
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    let (client, other) = (host.client(), host.client());
    let mut first = client.lock("l", &waiting(Duration::ZERO)).await.unwrap();
    assert_ne!(first.lease(), 0, "the agent reports the lease");
    let error = other.lock("l", &waiting(Duration::ZERO)).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Timeout);
    assert!(error.message.contains("held by another"), "{error}");
    let token = first.token();
    first.release().await.unwrap();
    let second = other.lock("l", &waiting(Duration::ZERO)).await.unwrap();
    assert!(second.token() > token);
    // The holder disconnects without releasing the lock.
    drop(second);
    let mut third = client.lock("l", &waiting(Duration::from_secs(20))).await.unwrap();
    assert!(third.is_held());
    third.release().await.unwrap();
    let left = member
        .client()
        .range(&Range::prefix("/_cfgstore/"))
        .await
        .unwrap();
    assert!(left.kvs.is_empty(), "{left:?}");
}

async fn a_lock_whose_key_is_deleted_is_lost(member: Member) {
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    let mut lock = host.client().lock("l", &waiting(Duration::ZERO)).await.unwrap();
    let key = lock.key().to_vec();
    member
        .client()
        .delete(&key, &DeleteOptions::default())
        .await
        .unwrap();
    eventually("the loss is reported", async || !lock.is_held()).await;
    assert_eq!(lock.release().await.unwrap_err().kind, ErrorKind::LockLost);
}

async fn shuts_down_gracefully_and_resumes(member: Member) {
    let proxy = Proxy::to(member.address());
    // The agent must detach from its lock within the grace period.
    let mut host = Host::start_with(&[&proxy], |config| config.shutdown_grace = Duration::from_secs(5)).await;
    let client = host.client();
    let revision = put(&client, "a", "1").await;
    let mut reader = host.reader();
    let generation = reader.snapshot().unwrap().generation();
    let mut watch = client
        .watch(WatchOptions::prefix("").from_revision(revision))
        .unwrap();
    assert_eq!(soon(watch.next()).await.unwrap().changes[0].value, "1");
    let for_an_hour = LockOptions {
        ttl: Duration::from_secs(3600),
        wait: Duration::ZERO,
    };
    let mut lock = client.lock("l", &for_an_hour).await.unwrap();
    soon(host.stop()).await;
    assert!(lock.is_held());
    assert!(!host.dir.path().join("agent/cfgstore.sock").exists());
    assert!(reader.is_closed());
    assert_eq!(value(&reader.snapshot().unwrap(), "a").as_deref(), Some("1"));
    let left = member
        .client()
        .range(&Range::prefix("/_cfgstore/"))
        .await
        .unwrap();
    assert_eq!(left.kvs.len(), 1, "the holder is still at work: {left:?}");

    put(&member.client(), "a", "2").await;
    host.restart(&[&proxy]).await;
    mirrored(&mut reader, "a", Some("2")).await;
    assert!(reader.snapshot().unwrap().generation() > generation);
    // The watch resumes without a gap.
    let seen = soon(watch.next()).await.unwrap();
    assert_eq!(seen.changes[0].value, "2");
    lock.release().await.unwrap();
    let patient = waiting(Duration::from_secs(20));
    client.lock("l", &patient).await.unwrap();
}

/// The next process binds its socket as soon as the directory is free.
#[tokio::test]
async fn the_socket_is_removed_before_the_directory_is_free() {
    let mut host = Host::start(&[&Proxy::to(None)]).await;
    let left = ReleasedFiles::record(host.agent().data_dir());
    host.stop().await;
    left.assert_order("cfgstore.sock", "lock");
}

#[tokio::test]
async fn a_data_directory_cannot_be_shared() {
    let member = Member::cfgstored();
    let proxy = Proxy::to(member.address());
    let host = Host::start(&[&proxy]).await;
    let error = Agent::start(Host::config(&host.dir, &[&proxy]))
        .await
        .unwrap_err();
    assert!(matches!(error, StartError::InUse { .. }), "{error}");

    // An agent refuses the data directory of a member.
    let dir = tempfile::tempdir().unwrap();
    let config = config_in(&dir);
    let data_dir = config.data_dir.clone();
    Server::start(config).await.unwrap().shutdown().await;
    let mut config = Host::config(&dir, &[&proxy]);
    config.data_dir = data_dir;
    let error = Agent::start(config).await.unwrap_err().to_string();
    assert!(error.contains("holds a member's data"), "{error}");
}

#[tokio::test]
async fn the_forwarded_watch_of_a_vanished_client_ends_at_the_member() {
    let member = Member::cfgstored();
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    let direct = member.client();
    let has_watchers = async |count: u32| {
        let line = format!("\netcd_debugging_mvcc_watcher_total {count}\n");
        eventually(&line, async || direct.metrics().await.unwrap().contains(&line)).await;
    };
    // Aborting the relay closes the connection without resetting its stream, as the exit of a process does.
    let socket = host.dir.path().join("relay.sock");
    let listener = tokio::net::UnixListener::bind(&socket).unwrap();
    let mut agent = tokio::net::UnixStream::connect(host.agent().socket())
        .await
        .unwrap();
    let relay = tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut client, &mut agent).await;
    });
    let client = crate::members::client(&format!("unix://{}", socket.display()));
    let mut watch = client.watch(WatchOptions::prefix("w/")).unwrap();
    soon(watch.opened()).await.unwrap();
    has_watchers(2).await;
    relay.abort();
    has_watchers(1).await;
}
