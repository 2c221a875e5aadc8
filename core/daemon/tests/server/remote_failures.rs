//! An agent whose remote members become unreachable, return, or are replaced.

use std::process;
use std::time::Duration;

use cfgstore_client::{DeleteOptions, ErrorKind, LockOptions, PutOptions, Range, WatchOptions};
use cfgstore_mirror::Reader;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_store::{Ancestor, Caller, Command, Put, Store};
use tonic::Code;

use crate::common::{connect_socket, eventually, soon};
use crate::members::{Host, Member, Proxy, mirrored, put, same, value};

async fn compact(member: &Member, revision: i64) {
    let mut kv = KvClient::connect(format!("http://{}", member.address()))
        .await
        .unwrap();
    let request = pb::CompactionRequest {
        revision,
        physical: true,
    };
    kv.compact(request).await.unwrap();
}

fn for_an_hour() -> LockOptions {
    LockOptions {
        ttl: Duration::from_secs(3_600),
        ..Default::default()
    }
}

async fn wait_for_error(host: &Host, words: &str) {
    eventually("the error is reported", async || {
        host.last_error().await.contains(words)
    })
    .await;
}

/// The agent publishes a new copy before it clears its error. Until then, it answers a write without waiting for the mirror.
async fn wait_for_recovery(host: &Host) {
    eventually("it follows again", async || host.last_error().await.is_empty()).await;
}

#[tokio::test]
async fn the_mirror_stays_readable_while_members_are_unreachable() {
    read_while_unreachable(Member::cfgstored()).await;
}

#[tokio::test]
async fn the_mirror_stays_readable_while_etcd_is_unreachable() {
    read_while_unreachable(Member::etcd()).await;
}

async fn read_while_unreachable(member: Member) {
    let (proxy, direct) = (Proxy::to(member.address()), member.client());
    let host = Host::start(&[&proxy]).await;
    let (client, mut reader) = (host.client(), host.reader());
    put(&client, "a", "1").await;
    let mut watch = client.watch(WatchOptions::prefix("").from_revision(1)).unwrap();
    assert_eq!(soon(watch.next()).await.unwrap().changes[0].value, "1");

    proxy.redirect(None);
    wait_for_error(&host, &proxy.url()).await;
    assert_eq!(value(&reader.snapshot().unwrap(), "a").as_deref(), Some("1"));
    let heartbeat = reader.heartbeat_boot_ms();
    let error = client.put("a", "x", &PutOptions::default()).await.unwrap_err();
    assert_eq!(
        (error.kind, error.maybe_committed),
        (ErrorKind::Unavailable, false)
    );
    assert!(error.message.contains(&proxy.url()), "{error}");
    put(&direct, "a", "2").await;
    direct.delete("a", &DeleteOptions::default()).await.unwrap();
    put(&direct, "b", "3").await;
    assert_eq!(reader.heartbeat_boot_ms(), heartbeat, "the heartbeat must stop");

    proxy.redirect(Some(member.address()));
    mirrored(&mut reader, "b", Some("3")).await;
    assert_eq!(value(&reader.snapshot().unwrap(), "a"), None);
    eventually("it is confirmed", async || reader.heartbeat_boot_ms() > heartbeat).await;
    wait_for_recovery(&host).await;
    // Forwarded watches continue too, without a gap.
    let mut seen = Vec::new();
    while seen.len() < 3 {
        let batch = soon(watch.next()).await.unwrap();
        seen.extend(batch.changes.into_iter().map(|change| change.key));
    }
    assert_eq!(seen, ["a", "a", "b"]);
    put(&client, "c", "4").await;
    assert_eq!(value(&reader.snapshot().unwrap(), "c").as_deref(), Some("4"));
}

#[tokio::test]
async fn compacted_history_causes_a_full_resync() {
    for member in [Member::cfgstored(), Member::etcd()] {
        let (proxy, direct) = (Proxy::to(member.address()), member.client());
        let host = Host::start(&[&proxy]).await;
        let mut reader = host.reader();
        put(&host.client(), "a", "1").await;
        proxy.redirect(None);
        wait_for_error(&host, &proxy.url()).await;
        direct.delete("a", &DeleteOptions::default()).await.unwrap();
        let mut revision = 0;
        for i in 0..20 {
            revision = put(&direct, &format!("k{i}"), "v").await;
        }
        compact(&member, revision).await;
        proxy.redirect(Some(member.address()));
        mirrored(&mut reader, "k19", Some("v")).await;
        let there = direct.range(&cfgstore_client::Range::prefix("")).await.unwrap();
        assert!(same(&reader.snapshot().unwrap(), &there.kvs));
        wait_for_recovery(&host).await;
        put(&host.client(), "after", "1").await;
        assert_eq!(value(&reader.snapshot().unwrap(), "after").as_deref(), Some("1"));
    }
}

#[tokio::test]
async fn another_member_takes_over() {
    let member = Member::etcd();
    let (first, second) = (Proxy::to(member.address()), Proxy::to(member.address()));
    let host = Host::start(&[&first, &second]).await;
    let (client, mut reader) = (host.client(), host.reader());
    for round in 0..6 {
        let (cut, open) = if round % 2 == 0 {
            (&first, &second)
        } else {
            (&second, &first)
        };
        open.redirect(Some(member.address()));
        cut.redirect(None);
        let value = round.to_string();
        // A write on a connection that was just closed has an unknown outcome, so retry.
        eventually("a write", async || {
            client
                .put("k", value.clone(), &PutOptions::default())
                .await
                .is_ok()
        })
        .await;
        mirrored(&mut reader, "k", Some(&value)).await;
    }
    wait_for_recovery(&host).await;
}

#[tokio::test]
async fn another_store_behind_the_same_address_is_refused() {
    let (first, second) = (Member::etcd(), Member::cfgstored());
    let proxy = Proxy::to(first.address());
    let mut host = Host::start(&[&proxy]).await;
    let (client, mut reader) = (host.client(), host.reader());
    put(&client, "a", "first").await;
    put(&second.client(), "a", "second").await;

    proxy.redirect(Some(second.address()));
    wait_for_error(&host, "belongs to cluster").await;
    // Each call is retried until its timeout, so they wait together.
    let options = PutOptions::default();
    let (read, written) = tokio::join!(client.get("a"), client.put("b", "x", &options));
    let error = read.unwrap_err();
    assert!(error.message.contains("belongs to cluster"), "{error}");
    let error = written.unwrap_err();
    assert_eq!(
        (error.kind, error.maybe_committed),
        (ErrorKind::Unavailable, false)
    );
    assert_eq!(value(&reader.snapshot().unwrap(), "a").as_deref(), Some("first"));
    assert_eq!(second.client().get("b").await.unwrap(), None);
    // The data directory records the cluster id, so a restart changes nothing.
    host.stop().await;
    host.restart(&[&proxy]).await;
    wait_for_error(&host, "belongs to cluster").await;
    assert_eq!(value(&reader.snapshot().unwrap(), "a").as_deref(), Some("first"));

    proxy.redirect(Some(first.address()));
    wait_for_recovery(&host).await;
    put(&host.client(), "a", "first again").await;
    assert_eq!(
        value(&reader.snapshot().unwrap(), "a").as_deref(),
        Some("first again")
    );
}

#[tokio::test]
async fn a_store_that_was_restored_from_a_backup_is_copied_again() {
    let mut member = Member::cfgstored();
    let proxy = Proxy::to(member.address());
    let host = Host::start(&[&proxy]).await;
    let mut reader = host.reader();
    put(&host.client(), "a", "before").await;
    proxy.redirect(None);
    let directory = member.stop().path().join("data");
    let backup = directory.with_file_name("backup");
    let copy = |from: &std::path::Path, to: &std::path::Path| {
        let done = process::Command::new("cp").arg("-a").args([from, to]).status();
        assert!(done.unwrap().success());
    };
    copy(&directory, &backup);
    member.restart();
    proxy.redirect(Some(member.address()));
    for i in 0..5 {
        put(&member.client(), "a", &i.to_string()).await;
    }
    mirrored(&mut reader, "a", Some("4")).await;
    let mut lock = host.client().lock("l", &for_an_hour()).await.unwrap();
    proxy.redirect(None);
    member.stop();
    std::fs::remove_dir_all(&directory).unwrap();
    copy(&backup, &directory);
    member.restart();
    proxy.redirect(Some(member.address()));
    mirrored(&mut reader, "a", Some("before")).await;
    eventually("the lock is lost", async || !lock.is_held()).await;
    wait_for_recovery(&host).await;
    put(&host.client(), "a", "after").await;
    assert_eq!(value(&reader.snapshot().unwrap(), "a").as_deref(), Some("after"));
}

/// Returns a backup of a store in which "a" is "saved", and nothing else is there.
fn backup_of(cluster_id: u64, revision: i64) -> Store {
    let mut store = Store::new();
    let a = Command::Put(Put {
        key: "a".into(),
        value: "saved".into(),
        ..Put::default()
    });
    store.apply(0, &Caller::default(), &a).unwrap();
    store.succeed(Ancestor {
        cluster_id,
        revision,
        backup: 0,
    });
    store
}

/// The restored cluster has a new id and names the original cluster as its ancestor.
#[tokio::test]
async fn a_restored_cluster_replaces_its_ancestor() {
    let mut member = Member::cfgstored();
    let proxy = Proxy::to(member.address());
    let mut host = Host::start(&[&proxy]).await;
    let (client, mut reader) = (host.client(), host.reader());
    put(&client, "a", "saved").await;
    let saved = client.range(&Range::prefix("")).await.unwrap();
    for lost in ["1", "2", "3"] {
        put(&client, "a", lost).await;
        put(&client, lost, "lost").await;
    }
    let mut watch = client
        .watch(WatchOptions::prefix("").from_revision(saved.revision))
        .unwrap();
    assert_eq!(soon(watch.next()).await.unwrap().changes[0].value, "saved");
    proxy.redirect(None);
    member.stop();
    let member = Member::restored(&backup_of(saved.cluster_id, saved.revision));
    proxy.redirect(Some(member.address()));
    mirrored(&mut reader, "a", Some("saved")).await;
    assert_eq!(value(&reader.snapshot().unwrap(), "3"), None);
    wait_for_recovery(&host).await;
    assert_eq!(put(&client, "b", "new").await, saved.revision + 1);
    assert_eq!(value(&reader.snapshot().unwrap(), "b").as_deref(), Some("new"));
    let error = loop {
        // Skip the events that were already received.
        if let Err(error) = soon(watch.next()).await {
            break error;
        }
    };
    assert_eq!(error.kind, ErrorKind::Compacted, "{error}");
    host.stop().await;
    host.restart(&[&proxy]).await;
    wait_for_recovery(&host).await;
    assert_eq!(
        value(&host.reader().snapshot().unwrap(), "b").as_deref(),
        Some("new")
    );
}

/// Simulates a DNS change: existing connections still lead to the old cluster.
#[tokio::test]
async fn all_connections_leave_a_replaced_cluster_that_is_still_running() {
    let old = Member::cfgstored();
    let proxy = Proxy::to(old.address());
    let host = Host::start(&[&proxy]).await;
    let (client, mut reader) = (host.client(), host.reader());
    put(&client, "a", "saved").await;
    let saved = client.range(&Range::prefix("")).await.unwrap();
    let new = Member::restored(&backup_of(saved.cluster_id, saved.revision));
    put(&new.client(), "b", "new").await;
    proxy.redirect_new_connections(new.address());
    // The first watch has a connection of its own, so it is the first to reach the new store.
    let mut watch = client
        .watch(WatchOptions::prefix("").from_revision(saved.revision + 1))
        .unwrap();
    assert_eq!(soon(watch.next()).await.unwrap().changes[0].value, "new");
    mirrored(&mut reader, "b", Some("new")).await;
    wait_for_recovery(&host).await;
    put(&client, "c", "1").await;
    assert_eq!(value(&reader.snapshot().unwrap(), "c").as_deref(), Some("1"));
    assert!(new.client().get("c").await.unwrap().is_some());
    assert!(old.client().get("c").await.unwrap().is_none());
}

#[tokio::test]
async fn starts_without_members_and_reports_an_error_until_they_respond() {
    let member = Member::etcd();
    put(&member.client(), "a", "1").await;
    let proxy = Proxy::to(None);
    let mut host = Host::start(&[&proxy]).await;
    let mut reader = host.reader();
    assert!(reader.snapshot().is_err(), "nothing is known yet");
    wait_for_error(&host, &proxy.url()).await;
    let error = host
        .client()
        .lock("l", &LockOptions::default())
        .await
        .unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unavailable);
    assert!(error.message.contains(&proxy.url()), "{error}");
    proxy.redirect(Some(member.address()));
    mirrored(&mut reader, "a", Some("1")).await;
    wait_for_recovery(&host).await;

    // With empty shared memory, the agent serves its last copy and marks it as restored.
    host.stop().await;
    proxy.redirect(None);
    std::fs::remove_dir_all(host.dir.path().join("mirror")).unwrap();
    host.restart(&[&proxy]).await;
    let mut reader = host.reader();
    mirrored(&mut reader, "a", Some("1")).await;
    assert!(reader.snapshot().unwrap().is_restored());
    assert_eq!(reader.heartbeat_boot_ms(), 0, "no member has confirmed it");
    proxy.redirect(Some(member.address()));
    eventually("it is confirmed", async || {
        reader.heartbeat_boot_ms() > 0 && !reader.snapshot().unwrap().is_restored()
    })
    .await;
}

#[tokio::test]
async fn a_lost_mirror_directory_is_recreated() {
    let member = Member::cfgstored();
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    put(&host.client(), "a", "1").await;
    let directory = host.dir.path().join("mirror");
    std::fs::remove_dir_all(&directory).unwrap();
    put(&host.client(), "b", "2").await;
    let mut found = None;
    eventually("another mirror is there", async || {
        found = Reader::open(&directory)
            .ok()
            .and_then(|mut reader| reader.snapshot().ok());
        found
            .as_ref()
            .is_some_and(|snapshot| value(snapshot, "b").is_some())
    })
    .await;
    assert_eq!(value(&found.unwrap(), "a").as_deref(), Some("1"));
}

/// As when `RemoveIPC` of systemd-logind empties `/dev/shm`.
#[tokio::test]
async fn a_mirror_directory_that_is_lost_before_a_member_has_answered_is_recreated() {
    let member = Member::cfgstored();
    let proxy = Proxy::to(member.address());
    let mut host = Host::start(&[&proxy]).await;
    put(&host.client(), "a", "1").await;
    host.stop().await;
    proxy.redirect(None);
    host.restart(&[&proxy]).await;
    let directory = host.dir.path().join("mirror");
    std::fs::remove_dir_all(&directory).unwrap();
    eventually("another mirror is there", async || {
        let reader = Reader::open(&directory);
        reader
            .and_then(|mut reader| reader.snapshot())
            .is_ok_and(|snapshot| value(&snapshot, "a").as_deref() == Some("1"))
    })
    .await;
}

#[tokio::test]
async fn a_lock_is_lost_when_its_lease_can_no_more_be_renewed() {
    let member = Member::etcd();
    let proxy = Proxy::to(member.address());
    let host = Host::start(&[&proxy]).await;
    let options = LockOptions {
        ttl: Duration::from_secs(1),
        ..Default::default()
    };
    let mut lock = host.client().lock("l", &options).await.unwrap();
    proxy.redirect(None);
    eventually("it is lost", async || !lock.is_held()).await;
}

#[tokio::test]
async fn a_lock_that_is_newer_than_the_copy_is_not_lost() {
    let member = Member::cfgstored();
    put(&member.client(), "a", &"x".repeat(200_000)).await;
    let proxy = Proxy::to(member.address());
    // Only the first copy transfers this many bytes.
    proxy.pause_after(100_000);
    let host = Host::start_with(&[&proxy], |config| config.first_copy_timeout = Duration::ZERO).await;
    eventually("the copy is paused", async || proxy.is_paused()).await;
    let client = host.client();
    let mut kept = client.lock("kept", &for_an_hour()).await.unwrap();
    let mut deleted = client.lock("deleted", &for_an_hour()).await.unwrap();
    assert_ne!(host.last_error().await, "", "the copy is still being read");
    proxy.resume();
    wait_for_recovery(&host).await;
    // This would fail if the agent had wrongly reported the lock as lost.
    kept.release().await.unwrap();
    // The watch that follows the copy reports a real loss.
    let key = deleted.key().to_vec();
    let direct = member.client();
    direct.delete(&key, &DeleteOptions::default()).await.unwrap();
    eventually("the loss is reported", async || !deleted.is_held()).await;
}

#[tokio::test]
async fn peer_calls_are_not_forwarded() {
    let member = Member::cfgstored();
    let host = Host::start(&[&Proxy::to(member.address())]).await;
    let channel = connect_socket(host.agent().socket()).await;
    let mut raft = cfgstore_proto::cfgstore::peer::v1::join_client::JoinClient::new(channel);
    let status = raft
        .cluster(cfgstore_proto::cfgstore::peer::v1::ClusterRequest {})
        .await;
    let status = status.unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);
    assert!(
        status.message().contains("send it to a member directly"),
        "{status}"
    );
}

/// A small tmpfs that is unmounted on drop.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn new(size: &str) -> SmallDisk {
        let dir = tempfile::tempdir().unwrap();
        let options = format!("size={size},mode=755");
        let mounted = process::Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "tmpfs"])
            .arg(dir.path())
            .status();
        assert!(mounted.unwrap().success(), "mounting a small tmpfs needs root");
        SmallDisk(dir)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = process::Command::new("umount")
            .arg("-l")
            .arg(self.0.path())
            .status();
    }
}

#[tokio::test]
async fn a_copy_is_kept_until_the_host_has_space_for_it() {
    let member = Member::cfgstored();
    let value = "x".repeat(600_000);
    put(&member.client(), "large", &value).await;
    let proxy = Proxy::to(member.address());
    let disk = SmallDisk::new("1m");
    let filler = disk.0.path().join("filler");
    std::fs::write(&filler, vec![0; 700_000]).unwrap();
    let mirror = disk.0.path().join("mirror");
    let host = Host::start_with(&[&proxy], |config| config.mirror_dir = Some(mirror.clone())).await;
    wait_for_error(&host, "no space for").await;

    // The agent must publish the copy that it already has.
    proxy.redirect(None);
    std::fs::remove_file(&filler).unwrap();
    let mut reader = Reader::open(&mirror).unwrap();
    mirrored(&mut reader, "large", Some(&value)).await;
}

/// As after a migration, the etcd has the same keys with the same revisions.
#[tokio::test]
async fn an_agent_of_cfgstore_does_not_take_an_etcd_for_a_restore() {
    let (cfgstored, etcd) = (Member::cfgstored(), Member::etcd());
    let revision = put(&etcd.client(), "a", "same").await;
    assert_eq!(put(&cfgstored.client(), "a", "same").await, revision);
    let proxy = Proxy::to(cfgstored.address());
    let host = Host::start(&[&proxy]).await;
    proxy.redirect(None);
    wait_for_error(&host, &proxy.url()).await;
    proxy.redirect(Some(etcd.address()));
    wait_for_error(&host, "belongs to cluster").await;
}
