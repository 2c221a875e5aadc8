//! Releases in the mirrors of members and agents, and the way of the workers' counts to the judge.

use std::path::Path;

use cfgstore_client::{ChangeSetState, Client, ReleasePlan, Txn};
use cfgstore_mirror::releases::{Group, StepOnHost, WorkerTally, is_release_record};
use cfgstore_mirror::workers::Slot;
use cfgstore_mirror::{Reader, Snapshot, boot_ms};
use cfgstore_proto::cfgstore::v1::ListHostsRequest;
use cfgstore_proto::cfgstore::v1::hosts_client::HostsClient;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::{CompactionRequest, PutRequest};
use cfgstore_releases::{Candidate, RunningStep, Share, Target, canary_key, release_key};
use cfgstore_replica::{Bootstrap, InitialMember};
use cfgstore_store::{Ancestor, Caller, Command, Publication, Put, Store, TxnOp};
use cfgstore_test_support::free_port;
use futures_util::future::join_all;

use crate::common::{TestServer, eventually};
use crate::http_client::authority;
use crate::members::{Host, Member, Proxy, client, mirrored, put};

/// Describes the records of releases in a snapshot, such as `a=1 put x, 1.2 10%`.
pub fn records(snapshot: &Snapshot) -> String {
    let text = |bytes| String::from_utf8_lossy(bytes).replace("/_cfgstore/canary/", "");
    let below = |prefix: &'static str| snapshot.iter_prefix(prefix.as_bytes()).map(Result::unwrap);
    let candidates =
        below("/_cfgstore/canary/").map(|entry| format!("{}={}", text(entry.key), text(entry.value)));
    let steps = below("/_cfgstore/release/").map(|entry| {
        let step = StepOnHost::decode(entry.value).unwrap();
        format!("{}.{} {}", step.id, step.step, step.share)
    });
    Vec::from_iter(candidates.chain(steps)).join(", ")
}

pub async fn shows(mirror: &Path, expected: &str) {
    let shown = || Some(records(&*Reader::open(mirror).ok()?.snapshot().ok()?));
    eventually(expected, async || shown().as_deref() == Some(expected)).await;
}

/// Plays a worker that has finished `requests` in the canary group of the first step of release `id`.
pub fn work(mirror: &Path, id: i64, requests: u32, has_failed: bool) -> WorkerTally {
    let mut worker = WorkerTally::claim(mirror).unwrap();
    for _ in 0..requests {
        worker.begin_request(&first_step(id), Group::Canary, boot_ms());
        worker.end(has_failed);
    }
    worker
}

/// A request is slow only if it began at the time 0.
fn first_step(id: i64) -> StepOnHost {
    StepOnHost {
        id,
        step: 1,
        share: Share::ALL,
        is_host_chosen: true,
        is_sticky: false,
        slow_ms: boot_ms() - 1,
    }
}

async fn release(client: &Client, changes: Txn, steps: &[&str]) -> i64 {
    let id = client.propose(&changes, "why").await.unwrap().id;
    let plan = ReleasePlan {
        steps: steps.iter().map(ToString::to_string).collect(),
        manual: true,
        ..ReleasePlan::default()
    };
    client.start_release(id, plan).await.unwrap();
    id
}

/// Waits for the requests, failures and slow requests of the canary group in the running step.
async fn counted(client: &Client, id: i64, expected: [u64; 3]) {
    eventually(&format!("the counts are {expected:?}"), async || {
        let mut steps = client.release_status(id).await.unwrap().release.unwrap().steps;
        let canary = steps.pop().unwrap().canary.unwrap_or_default();
        [canary.requests, canary.failed, canary.slow] == expected
    })
    .await;
}

async fn agent_of(server: &TestServer, labels: &[&str]) -> (Host, Proxy) {
    let proxy = Proxy::to(authority(&server.server.urls()[0]).parse().ok());
    let labels = labels.iter().map(ToString::to_string).collect();
    (
        Host::start_with(&[&proxy], |config| config.labels = labels).await,
        proxy,
    )
}

#[tokio::test]
async fn each_host_shows_its_own_share_and_stores_no_release() {
    let server = TestServer::start_with(|config| config.labels = vec!["ring=1".into()]).await;
    let client = client(&server.server.urls()[0]);
    let (mut host, proxy) = agent_of(&server, &["ring=0"]).await;
    let [own, agents] = [&server.dir, &host.dir].map(|dir| dir.path().join("mirror"));
    put(&client, "old", "0").await;
    let steps = ["label:ring=0", "label:ring=1", "10%"];
    let id = release(&client, Txn::new().put("new", "1").delete("old"), &steps).await;
    let at = |step: &str| format!("new=1 put 1, old=1 delete, 1.{step}");
    shows(&own, &at("1 0%")).await;
    shows(&agents, &at("1 100%")).await;
    let snapshot = host.reader().snapshot().unwrap();
    assert_eq!((snapshot.len(), snapshot.iter().count()), (1, 1));

    host.stop().await;
    let last_copy = Snapshot::open_file(&host.dir.path().join("agent/last.snap")).unwrap();
    assert_eq!(
        (last_copy.revision(), records(&last_copy)),
        (snapshot.revision(), String::new())
    );
    // The same step means something else without the label.
    host.restart(&[&proxy]).await;
    shows(&agents, &at("1 0%")).await;
    client.advance_release(id, 1).await.unwrap();
    shows(&own, &at("2 100%")).await;
    client.advance_release(id, 2).await.unwrap();
    shows(&agents, &at("3 10%")).await;

    // The host reboots while the members are away.
    host.stop().await;
    std::fs::remove_dir_all(&agents).unwrap();
    let address = authority(&server.server.urls()[0]).parse().ok();
    proxy.redirect(None);
    host.restart(&[&proxy]).await;
    mirrored(&mut host.reader(), "old", Some("0")).await;
    assert_eq!(records(&host.reader().snapshot().unwrap()), "");
    proxy.redirect(address);
    shows(&agents, &at("3 10%")).await;

    client.advance_release(id, 3).await.unwrap();
    for mirror in [own, agents] {
        let mut reader = Reader::open(&mirror).unwrap();
        mirrored(&mut reader, "new", Some("1")).await;
        assert_eq!(records(&reader.snapshot().unwrap()), "");
    }
}

#[tokio::test]
async fn a_host_that_was_away_returns_to_the_running_releases() {
    let server = TestServer::start().await;
    let client = client(&server.server.urls()[0]);
    let (host, proxy) = agent_of(&server, &[]).await;
    let mirror = host.dir.path().join("mirror");
    let address = authority(&server.server.urls()[0]).parse().ok();
    let mut running = None;
    // It misses the first release of the store, then some changes, and then changes that are compacted.
    for (key, is_compacted) in [("a", false), ("b", false), ("c", true)] {
        proxy.redirect(None);
        eventually("the agent is cut off", async || {
            !host.last_error().await.is_empty()
        })
        .await;
        if let Some(id) = running {
            client.withdraw_release(id, "no").await.unwrap();
        }
        let id = release(&client, Txn::new().put(key, "1"), &["1%", "2%"]).await;
        client.advance_release(id, 1).await.unwrap();
        let revision = put(&client, "other", key).await;
        if is_compacted {
            let physical = true;
            server
                .kv()
                .compact(CompactionRequest { revision, physical })
                .await
                .unwrap();
        }
        proxy.redirect(address);
        shows(&mirror, &format!("{key}={id} put 1, {id}.2 2%")).await;
        running = Some(id);
    }
}

/// Returns the stored records of a release that gives `a` the value `x` for all requests.
fn stored_release(cluster_id: u64) -> [(Vec<u8>, Vec<u8>); 2] {
    let running = RunningStep {
        id: 7,
        cluster_id,
        step: 1,
        target: Target::Requests(Share::ALL),
        cutoff: u64::MAX,
        slow_ms: 1,
    };
    let candidate = Candidate {
        release: 7,
        value: Some(b"x"),
    };
    [
        (canary_key(b"a"), candidate.encode()),
        (release_key(7), running.encode()),
    ]
}

#[tokio::test]
async fn records_that_a_client_has_written_to_etcd_reach_no_mirror() {
    let member = Member::etcd();
    let client = member.client();
    let proxy = Proxy::to(member.address());
    let early = Host::start(&[&proxy]).await;
    let mut kv = KvClient::connect(format!("http://{}", member.address()))
        .await
        .unwrap();
    for (key, value) in stored_release(early.reader().snapshot().unwrap().cluster_id()) {
        assert!(is_release_record(&key));
        let request = PutRequest {
            key: key.into(),
            value: value.into(),
            ..PutRequest::default()
        };
        kv.put(request).await.unwrap();
    }
    put(&client, "a", "0").await;
    let late = Host::start(&[&proxy]).await;
    let mirrors = [&early, &late].map(|host| host.dir.path().join("mirror"));
    for mut reader in mirrors.iter().map(|mirror| Reader::open(mirror).unwrap()) {
        mirrored(&mut reader, "a", Some("0")).await;
        assert_eq!(records(&reader.snapshot().unwrap()), "");
    }
}

/// The backup lacks the change set, so no withdrawal can be the reason.
#[tokio::test]
async fn the_steps_of_a_restored_store_are_void() {
    let mut member = Member::cfgstored();
    let proxy = Proxy::to(member.address());
    let host = Host::start(&[&proxy]).await;
    let mirror = host.dir.path().join("mirror");
    release(&member.client(), Txn::new().put("a", "1"), &["1%"]).await;
    shows(&mirror, "a=1 put 1, 1.1 1%").await;
    let snapshot = host.reader().snapshot().unwrap();
    let cluster_id = snapshot.cluster_id();
    let revision = snapshot.revision();
    let writes = stored_release(cluster_id).map(|(key, value)| {
        TxnOp::Put(Put {
            key: key.into(),
            value: value.into(),
            ..Put::default()
        })
    });
    let command = Command::Release(Publication {
        txn: cfgstore_store::Txn {
            success: writes.into(),
            ..Default::default()
        },
        ..Publication::default()
    });
    let mut backup = Store::new();
    backup.apply(0, &Caller::internal(), &command).unwrap();
    backup.succeed(Ancestor {
        cluster_id,
        revision,
        backup: 0,
    });
    proxy.redirect(None);
    member.stop();
    let mut restored = Member::restored(&backup);
    proxy.redirect(Some(restored.address()));
    shows(&mirror, "a=7 put x").await;
    shows(&restored.stop().path().join("mirror"), "a=7 put x").await;
}

#[tokio::test]
async fn the_counts_of_a_host_survive_its_restart_and_begin_anew_with_each_step() {
    let server = TestServer::start().await;
    let client = client(&server.server.urls()[0]);
    let (mut host, proxy) = agent_of(&server, &[]).await;
    let mirror = host.dir.path().join("mirror");
    let id = release(&client, Txn::new().put("a", "1"), &["50%", "60%"]).await;
    shows(&mirror, "a=1 put 1, 1.1 50%").await;
    let mut worker = work(&mirror, id, 5, false);
    worker.begin_request(&first_step(id), Group::Canary, 0);
    counted(&client, id, [5, 0, 1]).await;
    host.stop().await;
    host.restart(&[&proxy]).await;
    drop(worker);
    counted(&client, id, [6, 1, 1]).await;
    client.advance_release(id, 1).await.unwrap();
    shows(&mirror, "a=1 put 1, 1.2 60%").await;
    let mut worker = work(&mirror, id, 3, false);
    let step = 2;
    worker.begin_request(
        &StepOnHost {
            step,
            ..first_step(id)
        },
        Group::Canary,
        boot_ms(),
    );
    worker.end(false);
    counted(&client, id, [1, 0, 0]).await;
}

pub async fn cluster() -> Vec<TestServer> {
    let addresses = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let members = Vec::from_iter(
        addresses
            .iter()
            .enumerate()
            .map(|(number, address)| InitialMember {
                name: format!("m{number}"),
                peer_urls: vec![format!("http://{address}")],
            }),
    );
    let starts = members.iter().zip(&addresses).map(|(own, address)| {
        TestServer::start_with(|config| {
            (config.name, config.peer_urls) = (own.name.clone(), own.peer_urls.clone());
            config.auth.bcrypt_cost = 4;
            config.listen_peers = vec![address.parse().unwrap()];
            config.bootstrap = Bootstrap::New {
                members: members.clone(),
                token: "releases".to_owned(),
            };
        })
    });
    join_all(starts).await
}

#[tokio::test]
async fn every_member_learns_the_pools_labels_and_counts_of_every_host() {
    let servers = cluster().await;
    let clients = Vec::from_iter(servers.iter().map(|server| client(&server.server.urls()[0])));
    eventually("a leader is elected", async || clients[0].get("a").await.is_ok()).await;
    let shm = tempfile::tempdir_in("/dev/shm").unwrap();
    let proxy = Proxy::to(authority(&servers[1].server.urls()[0]).parse().ok());
    let mirrors = [shm.path().join("mirror"), servers[2].dir.path().join("mirror")];
    let _host = Host::start_with(&[&proxy], |config| {
        (config.mirror_dir, config.labels) = (Some(mirrors[0].clone()), vec!["ring=0".into()]);
    })
    .await;
    let _php = Slot::claim(&mirrors[0], b"www").unwrap();
    eventually("another member knows that the host runs PHP", async || {
        let listed = HostsClient::new(servers[0].channel.clone())
            .list(ListHostsRequest {})
            .await;
        let mut reports = listed
            .unwrap()
            .into_inner()
            .hosts
            .into_iter()
            .filter_map(|host| host.report);
        reports.any(|report| report.labels == ["ring=0"] && report.pools.len() == 1 && report.identity != 0)
    })
    .await;

    let id = release(&clients[0], Txn::new().put("a", "1"), &["10%"]).await;
    for mirror in &mirrors {
        shows(mirror, "a=1 put 1, 1.1 10%").await;
        work(mirror, id, 1, true);
    }
    join_all(clients.iter().map(|client| counted(client, id, [2, 2, 0]))).await;
    work(&mirrors[0], id, 10, true);
    join_all(mirrors.iter().map(|mirror| shows(mirror, ""))).await;
    assert_eq!(
        clients[0].change_set(id).await.unwrap().state,
        ChangeSetState::Withdrawn
    );
}
