//! Sends each call its most expensive allowed request on a store with many keys, while a probe writes and reads.
//!
//! The test fails if a call or the probe fails. It prints the probe's longest wait but does not assert it, because
//! that depends on the machine. `docs/reference/performance.md` has the values of a long run.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1::{self, history_client::HistoryClient, schemas_client::SchemasClient};
use cfgstore_proto::etcdserverpb::{self as pb, kv_client::KvClient, lease_client::LeaseClient};
use cfgstore_proto::etcdserverpb::{maintenance_client::MaintenanceClient, watch_client::WatchClient};
use cfgstore_proto::v3electionpb::{self, election_client::ElectionClient};
use cfgstore_proto::v3lockpb::{self, lock_client::LockClient};
use cfgstore_tests::{Calls, Cluster, Kind, MemberClient, ci_or_long};
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request;
use tokio_stream::StreamExt;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

const MAX_MESSAGE_BYTES: usize = 1 << 30;
const LEASE: i64 = 7;
const PREFIX: &[u8] = b"many/";
const PREFIX_END: &[u8] = b"many0";
/// Number of concurrent transactions while the keys are written.
const CONCURRENT_TXNS: usize = 32;
const KEYS_PER_TXN: usize = 128;
/// Time limit of each expensive call.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);

/// With fewer than 8,000 keys, the largest transaction would not cover a million.
fn keys() -> usize {
    ci_or_long(10_000, 300_000)
}

fn bytes(text: &'static [u8]) -> Bytes {
    Bytes::from_static(text)
}

fn everything() -> pb::RangeRequest {
    pb::RangeRequest {
        key: bytes(PREFIX),
        range_end: bytes(PREFIX_END),
        ..Default::default()
    }
}

fn sorted() -> pb::RangeRequest {
    pb::RangeRequest {
        limit: 1,
        sort_order: SortOrder::Descend.into(),
        sort_target: SortTarget::Value.into(),
        ..everything()
    }
}

fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp {
        request: Some(request),
    }
}

fn put(key: &'static [u8]) -> Request {
    Request::RequestPut(pb::PutRequest {
        key: bytes(key),
        ..Default::default()
    })
}

fn all_older_than(revision: i64) -> pb::Compare {
    pb::Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Mod.into(),
        key: bytes(PREFIX),
        range_end: bytes(PREFIX_END),
        target_union: Some(TargetUnion::ModRevision(revision)),
    }
}

/// Writes the keys that the calls work on, and as many that are attached to a lease.
async fn load(channel: &Channel) {
    let mut leases = LeaseClient::new(channel.clone());
    let lease = pb::LeaseGrantRequest {
        ttl: 3_600,
        id: LEASE,
    };
    leases.lease_grant(lease).await.expect("a lease");
    let retention = v1::Retention {
        prefix: bytes(PREFIX),
        count: 10,
        ..Default::default()
    };
    let retention = v1::SetRetentionRequest {
        retention: Some(retention),
        remove: false,
    };
    let mut history = HistoryClient::new(channel.clone());
    history.set_retention(retention).await.expect("a history");
    let mut writing = tokio::task::JoinSet::new();
    for (prefix, lease) in [("leased/", LEASE), ("many/", 0)] {
        for first in (0..keys()).step_by(KEYS_PER_TXN) {
            if writing.len() == CONCURRENT_TXNS {
                writing.join_next().await.expect("one").expect("a task");
            }
            let puts = (first..keys().min(first + KEYS_PER_TXN)).map(|number| {
                op(Request::RequestPut(pb::PutRequest {
                    key: format!("{prefix}{number:08}").into(),
                    value: format!("{{\"number\":{number}}}").into(),
                    lease,
                    ..Default::default()
                }))
            });
            let txn = pb::TxnRequest {
                success: puts.collect(),
                ..Default::default()
            };
            let mut kv = KvClient::new(channel.clone());
            writing.spawn(async move { kv.txn(txn).await.expect("keys") });
        }
    }
    while let Some(written) = writing.join_next().await {
        written.expect("a task");
    }
}

/// Reads a stream to its end, or up to the first message for which `is_last` is true.
async fn drain<T>(mut stream: Streaming<T>, mut is_last: impl FnMut(&T) -> bool) -> Result<(), Status> {
    while let Some(message) = stream.next().await {
        if is_last(&message?) {
            break;
        }
    }
    Ok(())
}

/// The calls, in the order in which they are made: the last ones delete the keys.
const CALLS: &[&str] = &[
    "nothing",
    "Range, sorted by value",
    "Range, all keys",
    "Range, all keys at an old revision",
    "RangeStream",
    "Txn, reads that cover a million keys",
    "Txn, reads that cover more",
    "Txn, comparisons that cover a million keys",
    "Txn, comparisons that cover more",
    "Txn, a put and reads that cover a million keys",
    "Watch, all changes with previous values",
    "LeaseTimeToLive with keys",
    "Lock below all keys",
    "Campaign below all keys",
    "Hash",
    "HashKV",
    "Snapshot",
    "Defragment",
    "History.Changes",
    "History.At",
    "History.Rollback, dry",
    "Schemas.Bind, dry",
    "Txn, a put and a deletion that covers all keys",
    "History.Rollback",
    "Watch, two revisions that change all keys",
    "LeaseRevoke",
    "Compact",
];

async fn call(name: &str, channel: Channel, loaded_at: i64) -> Result<(), Status> {
    let mut kv = KvClient::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let mut history = HistoryClient::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let mut maintenance =
        MaintenanceClient::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let within_limit = 900_000 / keys();
    let reads = |count| vec![op(Request::RequestRange(sorted())); count];
    let txn = |success: Vec<_>| pb::TxnRequest {
        success,
        ..Default::default()
    };
    let compared = |count| pb::TxnRequest {
        compare: vec![all_older_than(i64::MAX); count],
        success: vec![op(put(b"compared"))],
        ..Default::default()
    };
    let deletion = pb::DeleteRangeRequest {
        key: bytes(PREFIX),
        range_end: bytes(PREFIX_END),
        prev_kv: true,
    };
    let rollback = |dry_run| v1::RollbackRequest {
        key: bytes(PREFIX),
        range_end: bytes(PREFIX_END),
        revision: loaded_at,
        dry_run,
        ..v1::RollbackRequest::default()
    };
    match name {
        "nothing" => tokio::time::sleep(Duration::from_secs(1)).await,
        "Range, sorted by value" => drop(kv.range(sorted()).await?),
        "Range, all keys" => drop(kv.range(everything()).await?),
        "Range, all keys at an old revision" => {
            let revision = loaded_at - 1;
            drop(
                kv.range(pb::RangeRequest {
                    revision,
                    ..everything()
                })
                .await?,
            );
        }
        "RangeStream" => drain(kv.range_stream(everything()).await?.into_inner(), |_| false).await?,
        "Txn, reads that cover a million keys" => drop(kv.txn(txn(reads(within_limit))).await?),
        "Txn, reads that cover more" => refused(kv.txn(txn(reads(128))).await),
        "Txn, comparisons that cover a million keys" => drop(kv.txn(compared(within_limit)).await?),
        "Txn, comparisons that cover more" => refused(kv.txn(compared(128)).await),
        "Txn, a put and reads that cover a million keys" => {
            let ops = [vec![op(put(b"put"))], reads(within_limit)].concat();
            drop(kv.txn(txn(ops)).await?);
        }
        "Watch, all changes with previous values" => watch(channel, 1, keys()).await?,
        "Watch, two revisions that change all keys" => watch(channel, loaded_at + 1, 2 * keys()).await?,
        "LeaseTimeToLive with keys" => {
            let mut leases = LeaseClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
            let request = pb::LeaseTimeToLiveRequest {
                id: LEASE,
                keys: true,
            };
            drop(leases.lease_time_to_live(request).await?);
        }
        "Lock below all keys" => {
            let request = v3lockpb::LockRequest {
                name: bytes(b"many"),
                lease: LEASE,
            };
            let mut locks = LockClient::new(channel);
            let key = locks.lock(request).await?.into_inner().key;
            drop(locks.unlock(v3lockpb::UnlockRequest { key }).await?);
        }
        "Campaign below all keys" => {
            let mut elections = ElectionClient::new(channel);
            let campaign = v3electionpb::CampaignRequest {
                name: bytes(b"many"),
                lease: LEASE,
                value: bytes(b"1"),
            };
            let leader = elections.campaign(campaign).await?.into_inner().leader;
            let request = v3electionpb::LeaderRequest { name: bytes(b"many") };
            drop(elections.leader(request).await?);
            drop(elections.resign(v3electionpb::ResignRequest { leader }).await?);
        }
        "Hash" => drop(maintenance.hash(pb::HashRequest {}).await?),
        "HashKV" => drop(maintenance.hash_kv(pb::HashKvRequest { revision: 0 }).await?),
        "Snapshot" => {
            let snapshot = maintenance.snapshot(pb::SnapshotRequest {}).await?;
            drain(snapshot.into_inner(), |_| false).await?;
        }
        "Defragment" => drop(maintenance.defragment(pb::DefragmentRequest {}).await?),
        "History.Changes" => {
            let request = v1::ChangesRequest {
                key: bytes(PREFIX),
                range_end: bytes(PREFIX_END),
                limit: keys() as u64,
                ..Default::default()
            };
            drain(history.changes(request).await?.into_inner(), |_| false).await?;
        }
        "History.At" => {
            let request = v1::AtRequest {
                key: bytes(PREFIX),
                range_end: bytes(PREFIX_END),
                revision: loaded_at - 1,
            };
            drop(history.at(request).await?);
        }
        "History.Rollback, dry" => drop(history.rollback(rollback(true)).await?),
        "Schemas.Bind, dry" => {
            let schema = v1::Schema {
                pattern: "many/*".to_owned(),
                schema: br#"{"type":"object","properties":{"number":{"type":"integer"}}}"#
                    .to_vec()
                    .into(),
                ..Default::default()
            };
            let request = v1::BindSchemaRequest {
                schema: Some(schema),
                dry_run: true,
            };
            drop(SchemasClient::new(channel).bind(request).await?);
        }
        "Txn, a put and a deletion that covers all keys" => {
            let ops = vec![op(put(b"put")), op(Request::RequestDeleteRange(deletion))];
            drop(kv.txn(txn(ops)).await?);
        }
        "History.Rollback" => {
            drop(history.rollback(rollback(false)).await?);
            let count = kv.range(sorted()).await?.into_inner().count;
            assert_eq!(count, keys() as i64, "all keys are there again");
        }
        "Compact" => {
            let now = kv
                .range(sorted())
                .await?
                .into_inner()
                .header
                .unwrap_or_default()
                .revision;
            let request = pb::CompactionRequest {
                revision: now,
                physical: true,
            };
            drop(kv.compact(request).await?);
        }
        "LeaseRevoke" => {
            let request = pb::LeaseRevokeRequest { id: LEASE };
            drop(LeaseClient::new(channel).lease_revoke(request).await?);
        }
        other => panic!("unknown call {other}"),
    }
    Ok(())
}

/// Watches all keys until `count` events have arrived. The request stream stays open, so the server keeps
/// the watch during the following calls.
async fn watch(channel: Channel, start_revision: i64, count: usize) -> Result<(), Status> {
    let create = pb::WatchCreateRequest {
        key: bytes(PREFIX),
        range_end: bytes(PREFIX_END),
        start_revision,
        prev_kv: true,
        ..Default::default()
    };
    let create = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    };
    let requests = tokio_stream::iter([create]).chain(tokio_stream::pending());
    let mut watch = WatchClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let changes = watch.watch(requests).await?.into_inner();
    let mut received = 0;
    let is_last = |message: &pb::WatchResponse| {
        received += message.events.len();
        received >= count
    };
    drain(changes, is_last).await?;
    assert!(received >= count, "the watch ended after {received} events");
    Ok(())
}

fn refused(response: Result<tonic::Response<pb::TxnResponse>, Status>) {
    let refusal = response.expect_err("it asks for too much");
    assert!(refusal.message().contains("cover more than"), "{refusal}");
}

/// Writes and reads until `done` is set, and returns the longest duration of a call. The probe has its own thread,
/// because decoding the large responses keeps the other one busy.
fn probe(url: &str, done: &AtomicBool) -> Duration {
    let client = MemberClient::with_timeout(url, CALL_TIMEOUT);
    let mut longest = Duration::ZERO;
    while !done.load(Ordering::Relaxed) {
        let began = Instant::now();
        client.put(b"probe", b"probe").expect("a write");
        longest = longest.max(began.elapsed());
        let began = Instant::now();
        client.get(b"probe", false).expect("a read");
        longest = longest.max(began.elapsed());
        std::thread::sleep(Duration::from_millis(1));
    }
    longest
}

#[test]
fn expensive_calls_do_not_stop_other_clients() {
    // A write waits for the large one before it, and its time limit grows with the election timeout.
    let cluster = Cluster::with_flags(1, Kind::under_test(), &["--election-timeout", "50000"]);
    let url = cluster.endpoints().remove(0);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let channel = {
        let _entered = runtime.enter();
        Calls::new(&url, CALL_TIMEOUT).channel()
    };
    runtime.block_on(load(&channel));
    let loaded_at = cluster.client(0).get(b"probe", false).expect("a read").revision;
    println!("{:<50} {:>10} {:>22}", "call", "took", "longest wait of probe");
    for name in CALLS {
        let done = AtomicBool::new(false);
        let (response, took, longest) = std::thread::scope(|scope| {
            let probing = scope.spawn(|| probe(&url, &done));
            let began = Instant::now();
            let work =
                async { tokio::time::timeout(CALL_TIMEOUT, call(name, channel.clone(), loaded_at)).await };
            // A panic must also stop the probe, or the scope would wait for it forever.
            let response = catch_unwind(AssertUnwindSafe(|| runtime.block_on(work)));
            let took = began.elapsed();
            done.store(true, Ordering::Relaxed);
            let longest = probing.join().expect("the probe succeeds");
            (
                response.unwrap_or_else(|panic| resume_unwind(panic)),
                took,
                longest,
            )
        });
        println!(
            "{name:<50} {:>7} ms {:>19} ms",
            took.as_millis(),
            longest.as_millis()
        );
        response
            .unwrap_or_else(|_| panic!("{name} timed out"))
            .unwrap_or_else(|error| panic!("{name}: {error}"));
    }
}
