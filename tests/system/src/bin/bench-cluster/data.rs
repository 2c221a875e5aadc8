//! Keys and values, and bulk operations on them.

use std::time::{Duration, Instant};

use cfgstore_proto::etcdserverpb as pb;
use cfgstore_tests::{Calls, Cluster, MemberClient, TIMEOUT};
use pb::kv_client::KvClient;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tonic::transport::Channel;

/// Number of keys that most loads read and write.
pub const KEYS: u64 = 10_000;
pub const VALUE_BYTES: usize = 256;
/// Puts in one transaction. etcd's limit is 128.
pub const BATCH: u64 = 100;
/// Number of concurrent transactions.
const LANES: u64 = 16;

pub fn key(mut number: u64) -> [u8; 16] {
    let mut key = *b"bench/0000000000";
    for digit in key[6..].iter_mut().rev() {
        *digit += (number % 10) as u8;
        number /= 10;
    }
    key
}

pub fn random_key(keys: u64) -> [u8; 16] {
    key(rand::random_range(0..keys))
}

/// Returns a value that no server can compress or share.
pub fn random_value() -> [u8; VALUE_BYTES] {
    let mut value = [0; VALUE_BYTES];
    rand::fill(&mut value[..]);
    value
}

/// Sends `puts` puts to the leader in transactions, cycling through `keys` keys, and waits until every member
/// has applied them. Returns the number of calls that failed and were repeated.
pub fn write(runtime: &Runtime, cluster: &Cluster, puts: u64, keys: u64) -> u64 {
    let url = cluster.member(cluster.leader()).client_url();
    let failed = runtime.block_on(async {
        let lanes = (0..LANES).map(|lane| {
            let calls = match cluster.tls_settings() {
                Some(settings) => Calls::with_tls(url, TIMEOUT, &settings),
                None => Calls::new(url, TIMEOUT),
            };
            write_lane(KvClient::new(calls.channel()), lane, puts, keys)
        });
        JoinSet::from_iter(lanes).join_all().await
    });
    cluster.wait_caught_up();
    failed.iter().sum()
}

async fn write_lane(mut kv: KvClient<Channel>, lane: u64, puts: u64, keys: u64) -> u64 {
    let put = |number| pb::RequestOp {
        request: Some(pb::request_op::Request::RequestPut(pb::PutRequest {
            key: key(number % keys).to_vec().into(),
            value: random_value().to_vec().into(),
            ..Default::default()
        })),
    };
    let mut failed = 0;
    for batch in (lane..puts / BATCH).step_by(LANES as usize) {
        let request = || pb::TxnRequest {
            success: (batch * BATCH..(batch + 1) * BATCH).map(put).collect(),
            ..Default::default()
        };
        let begun = Instant::now();
        while let Err(error) = tokio::time::timeout(TIMEOUT, kv.txn(request()))
            .await
            .expect("a response")
        {
            assert!(begun.elapsed() < TIMEOUT, "a transaction keeps failing: {error}");
            failed += 1;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    failed
}

/// Compacts all history, and returns the revision. The member may remove the history later.
pub fn compact(client: &MemberClient) -> i64 {
    // The write ensures that the revision is not compacted yet.
    let revision = client.put(&key(0), &random_value()).expect("a put");
    client.compact(revision).expect("a compaction");
    revision
}
