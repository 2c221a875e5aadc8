//! An embedded store compacts itself, so its history never causes a write to be refused. Keys that expire never do in any store.

use cfgstore_proto::etcdserverpb as pb;
use cfgstore_server::AutoCompaction;
use tonic::Code;

use crate::common::{TestServer, Watches, assert_status, get, put, watch_prefix};

const QUOTA: usize = 200_000;
/// One more value of this size fits next to the live values and a little history.
const VALUE_BYTES: usize = 10_000;

async fn start() -> TestServer {
    start_with_policy(AutoCompaction::Bounded).await
}

fn value(round: usize) -> String {
    format!("{round:0>VALUE_BYTES$}")
}

async fn alarms(server: &TestServer) -> usize {
    let all = pb::AlarmRequest::default();
    let response = server.maintenance().alarm(all).await.unwrap();
    response.into_inner().alarms.len()
}

/// Creates a watch at `start_revision` and returns the first response after `created`.
async fn first_response(watches: &mut Watches, start_revision: i64) -> pb::WatchResponse {
    let request = pb::WatchCreateRequest {
        start_revision,
        ..watch_prefix("k")
    };
    watches.create(request).await;
    watches.next().await
}

#[tokio::test]
async fn a_store_is_overwritten_for_ever() {
    let server = start().await;
    let first = server.put("k0", &value(0)).await;
    let mut watching = server.watches().await;
    watching.create(watch_prefix("k")).await;
    // Write ten times the quota to five keys.
    const ROUNDS: usize = 10 * QUOTA / VALUE_BYTES;
    let mut last = first;
    for round in 1..=ROUNDS {
        last = server.put(&format!("k{}", round % 5), &value(round)).await;
        // A watch that keeps up receives every event and no compaction notice.
        let event = watching.events(1).await;
        assert_eq!(event, [format!("PUT k{}={}@{last}", round % 5, value(round))]);
    }
    assert_eq!(alarms(&server).await, 0);
    assert_eq!(server.get("k0").await.unwrap(), value(ROUNDS));

    // A watch of a compacted revision is cancelled with the oldest available revision.
    let mut late = server.watches().await;
    let response = first_response(&mut late, first).await;
    assert!(response.canceled && response.events.is_empty(), "{response:?}");
    let begins = response.compact_revision;
    assert!(first < begins && begins < last, "{response:?}");
    let response = first_response(&mut late, begins).await;
    assert_eq!(response.events.len() as i64, last - begins + 1);

    let old = pb::RangeRequest {
        revision: first,
        ..get("k0")
    };
    assert_status(
        server.kv().range(old).await,
        Code::OutOfRange,
        "etcdserver: mvcc: required revision has been compacted",
    );
}

#[tokio::test]
async fn live_data_that_nearly_fills_the_quota_is_overwritten_too() {
    let server = start().await;
    for round in 0..200 {
        server.put(&format!("k{:02}", round % 17), &value(round)).await;
    }
    // Concurrent writes succeed too.
    let writes: Vec<_> = (0..50)
        .map(|round| {
            let mut kv = server.kv();
            tokio::spawn(async move { kv.put(put(&format!("k{:02}", round % 17), &value(round))).await })
        })
        .collect();
    for write in writes {
        write.await.unwrap().unwrap();
    }
    assert_eq!(alarms(&server).await, 0);

    // Live data that exceeds the quota is still refused.
    let large = put("l", &"x".repeat(QUOTA / 2));
    assert_status(
        server.kv().put(large).await,
        Code::ResourceExhausted,
        "etcdserver: mvcc: database space exceeded",
    );
    assert_eq!(alarms(&server).await, 1);
}

#[tokio::test]
async fn without_auto_compaction_history_counts_towards_the_quota() {
    let server = start_with_policy(AutoCompaction::Off).await;
    let mut refused = None;
    for round in 0..QUOTA / VALUE_BYTES + 1 {
        if let Err(status) = server.kv().put(put("k", &value(round))).await {
            refused = Some(status);
        }
    }
    assert_eq!(refused.unwrap().code(), Code::ResourceExhausted);
}

async fn start_with_policy(policy: AutoCompaction) -> TestServer {
    TestServer::start_with(|config| {
        config.max_request_bytes = QUOTA;
        config.quota_backend_bytes = QUOTA as u64;
        config.auto_compaction = policy;
    })
    .await
}

async fn put_expiring(server: &TestServer, key: &str, round: usize) -> Result<(), tonic::Status> {
    let id = cfgstore_common::key_lease_id(round as u64);
    server
        .leases()
        .lease_grant(pb::LeaseGrantRequest { id, ttl: 3600 })
        .await?;
    let request = pb::PutRequest {
        lease: id,
        ..put(key, &value(round))
    };
    server.kv().put(request).await.map(drop)
}

const A_DAY: AutoCompaction = AutoCompaction::Periodic(std::time::Duration::from_secs(24 * 3600));

#[tokio::test]
async fn old_revisions_go_before_the_retention_has_passed_if_a_write_needs_their_room() {
    for policy in [A_DAY, AutoCompaction::Revisions(1_000_000)] {
        let server = start_with_policy(policy).await;
        for round in 0..2 * QUOTA / VALUE_BYTES {
            put_expiring(&server, "cached", round).await.unwrap();
        }
        // Counting keeps the key's lease, and prolonging keeps its value.
        let counted = pb::PutRequest {
            ignore_lease: true,
            ..put("cached", &value(0))
        };
        let prolonged = pb::PutRequest {
            ignore_value: true,
            ignore_lease: true,
            ..put("cached", "")
        };
        for request in [counted, prolonged] {
            for _ in 0..2 * QUOTA / VALUE_BYTES {
                server.kv().put(request.clone()).await.unwrap();
            }
        }
        server.put("setting", &"x".repeat(2 * QUOTA / 5)).await;
        // Jobs and keys on other leases leave old revisions too.
        for round in 0..2 * QUOTA / VALUE_BYTES {
            server.put("job", &value(round)).await;
        }
        assert_eq!(alarms(&server).await, 0);
    }
}

#[tokio::test]
async fn expiring_keys_leave_half_of_the_room_to_other_keys() {
    for (policy, keys, remedy) in [
        (A_DAY, usize::MAX, "store less"),
        (AutoCompaction::Bounded, usize::MAX, "store less"),
        (AutoCompaction::Off, 1, "cfgctl compaction"),
    ] {
        let server = start_with_policy(policy).await;
        let first = server.put("setting", "1").await;
        server.put("setting", "2").await;
        let mut round = 0;
        let refused = loop {
            match put_expiring(&server, &format!("cached{}", round % keys), round).await {
                Ok(()) => round += 1,
                Err(refused) => break refused,
            }
        };
        assert_eq!(
            (round, refused.code()),
            (QUOTA / VALUE_BYTES / 2 - 1, Code::ResourceExhausted)
        );
        assert!(refused.message().contains(remedy), "{refused}");
        let lock = pb::PutRequest {
            lease: cfgstore_common::key_lease_id(round as u64),
            ..put("lock", "me")
        };
        server.kv().put(lock.clone()).await.unwrap();
        // A compaction that cannot help is not made.
        let old = pb::RangeRequest {
            revision: first,
            ..get("setting")
        };
        server.kv().range(old).await.unwrap();
        // The old revisions of small writes do not use up their room.
        for _ in 0..if policy == AutoCompaction::Off { 0 } else { 100 } {
            server.kv().put(lock.clone()).await.unwrap();
        }
        server.put("setting", &"x".repeat(2 * QUOTA / 5)).await;
        assert_eq!(alarms(&server).await, 0);
    }
}
