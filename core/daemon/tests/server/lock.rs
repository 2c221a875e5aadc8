//! The Lock service.

use cfgstore_client::{Address, Client, LockOptions, Options};
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::alarm_request::AlarmAction;
use cfgstore_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use tonic::{Code, Status};

use crate::common::{TestServer, assert_status, eventually, get, prefix, put, soon};

async fn lock(server: &TestServer, name: &str, lease: i64) -> Result<LockResponse, Status> {
    let request = LockRequest {
        name: name.to_owned().into(),
        lease,
    };
    server
        .locks()
        .lock(request)
        .await
        .map(|response| response.into_inner())
}

async fn unlock(server: &TestServer, key: &bytes::Bytes) {
    server
        .locks()
        .unlock(UnlockRequest { key: key.clone() })
        .await
        .unwrap();
}

async fn waiting(server: &TestServer, name: &str) -> usize {
    server
        .kv()
        .range(prefix(name))
        .await
        .unwrap()
        .into_inner()
        .kvs
        .len()
}

#[tokio::test]
async fn the_key_is_the_name_and_the_lease_in_hexadecimal() {
    let server = TestServer::start().await;
    let lease = server.grant(3600).await;
    let first = lock(&server, "deploy", lease).await.unwrap();
    assert_eq!(first.key, format!("deploy/{lease:x}"));
    assert_eq!(first.header.unwrap().revision, 2);
    // Locking again with the same lease returns the same key.
    let again = soon(lock(&server, "deploy", lease)).await.unwrap();
    assert_eq!(again.key, first.key);
    let kv = server
        .kv()
        .range(pb::RangeRequest {
            key: first.key.clone(),
            ..Default::default()
        })
        .await
        .unwrap();
    assert_eq!(
        (kv.get_ref().kvs[0].lease, kv.get_ref().kvs[0].version),
        (lease, 2)
    );
    unlock(&server, &first.key).await;
    assert_eq!(waiting(&server, "deploy").await, 0);
}

#[tokio::test]
async fn without_a_lease_the_server_makes_one_of_a_minute() {
    let server = TestServer::start().await;
    let held = lock(&server, "l", 0).await.unwrap();
    let leases = server
        .leases()
        .lease_leases(pb::LeaseLeasesRequest {})
        .await
        .unwrap()
        .into_inner()
        .leases;
    let id = leases[0].id;
    assert_eq!(held.key, format!("l/{id:x}"));
    let request = pb::LeaseTimeToLiveRequest { id, keys: false };
    assert_eq!(
        server
            .leases()
            .lease_time_to_live(request)
            .await
            .unwrap()
            .into_inner()
            .granted_ttl,
        60
    );
}

#[tokio::test]
async fn holders_follow_each_other_in_order() {
    let server = TestServer::start().await;
    let first = lock(&server, "l", server.grant(3600).await).await.unwrap();
    let mut others = Vec::new();
    for number in 1..=3 {
        let lease = server.grant(3600).await;
        let mut locks = server.locks();
        others.push(tokio::spawn(async move {
            locks
                .lock(LockRequest {
                    name: "l".into(),
                    lease,
                })
                .await
                .map(|response| response.into_inner())
        }));
        eventually("it is in the queue", async || {
            waiting(&server, "l/").await == 1 + number
        })
        .await;
    }
    let mut held = first;
    for other in others {
        assert!(!other.is_finished());
        let before = held.header.as_ref().unwrap().revision;
        unlock(&server, &held.key).await;
        held = soon(other).await.unwrap().unwrap();
        assert!(held.header.as_ref().unwrap().revision > before);
    }
}

#[tokio::test]
async fn a_lock_is_freed_when_its_lease_ends() {
    let server = TestServer::start().await;
    let lease = server.grant(3600).await;
    lock(&server, "l", lease).await.unwrap();
    let other = server.grant(3600).await;
    let mut locks = server.locks();
    let waiter = tokio::spawn(async move {
        locks
            .lock(LockRequest {
                name: "l".into(),
                lease: other,
            })
            .await
    });
    eventually("it waits", async || waiting(&server, "l/").await == 2).await;
    server
        .leases()
        .lease_revoke(pb::LeaseRevokeRequest { id: lease })
        .await
        .unwrap();
    soon(waiter).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_wait_fails_when_its_lease_is_revoked() {
    let server = TestServer::start().await;
    lock(&server, "l", server.grant(3600).await).await.unwrap();
    let lease = server.grant(3600).await;
    let mut locks = server.locks();
    let waiter = tokio::spawn(async move {
        locks
            .lock(LockRequest {
                name: "l".into(),
                lease,
            })
            .await
    });
    eventually("it waits", async || waiting(&server, "l/").await == 2).await;
    server
        .leases()
        .lease_revoke(pb::LeaseRevokeRequest { id: lease })
        .await
        .unwrap();
    assert_status(
        soon(waiter).await.unwrap(),
        Code::Unknown,
        "mutex: session is expired",
    );
}

#[tokio::test]
async fn a_waiter_that_goes_away_leaves_the_queue() {
    let server = TestServer::start().await;
    let held = lock(&server, "l", server.grant(3600).await).await.unwrap();
    let lease = server.grant(3600).await;
    let mut locks = server.locks();
    let waiter = tokio::spawn(async move {
        locks
            .lock(LockRequest {
                name: "l".into(),
                lease,
            })
            .await
    });
    eventually("it waits", async || waiting(&server, "l/").await == 2).await;
    waiter.abort();
    eventually("its queue entry is removed", async || {
        waiting(&server, "l/").await == 1
    })
    .await;
    assert!(
        server
            .kv()
            .range(pb::RangeRequest {
                key: held.key,
                ..Default::default()
            })
            .await
            .unwrap()
            .into_inner()
            .count
            == 1
    );
}

#[tokio::test]
async fn removing_a_queue_entry_is_retried() {
    let server = TestServer::start().await;
    lock(&server, "l", server.grant(3600).await).await.unwrap();
    let lease = server.grant(3600).await;
    let mut locks = server.locks();
    let waiter = tokio::spawn(async move {
        let name = "l".into();
        locks.lock(LockRequest { name, lease }).await
    });
    eventually("it waits", async || waiting(&server, "l/").await == 2).await;
    server.corrupt(AlarmAction::Activate).await;
    waiter.abort();
    server.assert_writes_refused().await;
    server.corrupt(AlarmAction::Deactivate).await;
    eventually("its queue entry is removed", async || {
        waiting(&server, "l/").await == 1
    })
    .await;
}

#[tokio::test]
async fn a_deadline_ends_the_wait() {
    let server = TestServer::start().await;
    lock(&server, "l", server.grant(3600).await).await.unwrap();
    let mut request = tonic::Request::new(LockRequest {
        name: "l".into(),
        lease: server.grant(3600).await,
    });
    request.set_timeout(std::time::Duration::from_millis(50));
    let status = soon(server.locks().lock(request)).await.unwrap_err();
    assert!(
        matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded),
        "{status}"
    );
    eventually("its queue entry is removed", async || {
        waiting(&server, "l/").await == 1
    })
    .await;
}

#[tokio::test]
async fn a_lock_below_anothers_name_is_another_lock() {
    let server = TestServer::start().await;
    lock(&server, "l/deeper", server.grant(3600).await).await.unwrap();
    soon(lock(&server, "l", server.grant(3600).await)).await.unwrap();
}

#[tokio::test]
async fn keys_below_a_locks_name_do_not_hold_it() {
    let server = TestServer::start().await;
    // Keys that are not queue entries are ignored, even if they have a lease.
    server.put("l/setting", "v").await;
    server.put("l/1a", "v").await;
    let lease = server.grant(3600).await;
    let attached = pb::PutRequest {
        lease,
        ..put("l/worker", "v")
    };
    server.kv().put(attached).await.unwrap();
    soon(lock(&server, "l", lease)).await.unwrap();
}

#[tokio::test]
async fn refusals() {
    let server = TestServer::start().await;
    let unknown = lock(&server, "l", 4_711).await;
    // etcd's Lock service calls its other services as a client and forwards their errors without the code.
    assert_status(unknown, Code::Unknown, "etcdserver: requested lease not found");
    let nothing = server.locks().unlock(UnlockRequest::default()).await;
    assert_status(nothing, Code::Unknown, "etcdserver: key is not provided");
    assert!(
        server
            .kv()
            .range(get("l"))
            .await
            .unwrap()
            .into_inner()
            .kvs
            .is_empty()
    );
}

#[tokio::test]
async fn locks_count_towards_the_quota() {
    let server = TestServer::start_with(|config| {
        config.max_request_bytes = 10_000;
        config.quota_backend_bytes = 10_000;
    })
    .await;
    let lease = server.grant(600).await;
    let mut refusal = None;
    for number in 0..100 {
        if let Err(status) = lock(&server, &format!("l{number}"), lease).await {
            refusal = Some(status);
            break;
        }
    }
    let refusal = refusal.expect("the quota is exceeded");
    assert_eq!(refusal.message(), "etcdserver: mvcc: database space exceeded");
}

#[tokio::test]
async fn a_client_takes_a_lock_though_one_below_its_name_is_held() {
    let server = TestServer::start().await;
    let options = Options {
        address: Address::parse(&server.server.urls()[0]).unwrap(),
        ..Options::default()
    };
    let client = Client::new(options).unwrap();
    let at_once = LockOptions::default();
    let mut below = client.lock("orders/42", &at_once).await.unwrap();
    let mut lock = client.lock("orders", &at_once).await.unwrap();
    assert!(client.lock("orders", &at_once).await.is_err());
    lock.release().await.unwrap();
    below.release().await.unwrap();
}
