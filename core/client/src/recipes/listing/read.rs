//! Reads the keys of locks for a listing.
//!
//! The jobs of work queues lie among those keys, and may be many and large. So the names are read first, skipping each
//! queue's jobs, and then only the wanted values.

use bytes::Bytes;
use cfgstore_common::namespace::QUEUE_JOBS_INFIX;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::request_op::Request;
use cfgstore_proto::etcdserverpb::response_op::Response;
use cfgstore_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use cfgstore_proto::mvccpb::KeyValue;

use crate::client::Client;
use crate::data::keyspace::end_of_prefix;
use crate::data::kv::revision;
use crate::error::{ErrorKind, Result};
use crate::transport::call::{Call, send};

const PAGE_KEYS: i64 = 500;
/// etcd's default limit on the operations of a transaction is 128.
const VALUES_PER_CALL: usize = 100;

/// The keys from `start` up to, but without, `end`.
struct Span {
    start: Bytes,
    end: Bytes,
}

/// Returns the wanted keys with this prefix that have a lease, with their values and at one revision.
pub(super) async fn read_leased_keys(
    client: &Client,
    prefix: &[u8],
    is_wanted: impl Fn(&Bytes) -> bool,
) -> Result<Vec<KeyValue>> {
    let mut keys = Vec::new();
    // The first page is read at the newest revision, for which 0 stands. All later reads use that page's revision.
    let mut read_at = 0;
    for Span { mut start, end } in readable_spans(client, prefix).await? {
        while start < end {
            let request = RangeRequest {
                key: start,
                range_end: end.clone(),
                revision: read_at,
                keys_only: true,
                limit: PAGE_KEYS,
                ..Default::default()
            };
            let page = client
                .read_range(Call::read("list of locks", b""), request)
                .await?;
            if read_at == 0 {
                read_at = revision(page.header);
            }
            start = match page.kvs.last() {
                Some(last) if page.more => next_page_start(&last.key),
                _ => end.clone(),
            };
            let wanted = page
                .kvs
                .into_iter()
                .filter(|kv| kv.lease != 0 && is_wanted(&kv.key));
            keys.extend(wanted.map(|kv| kv.key));
        }
    }

    let mut found = Vec::new();
    for batch in keys.chunks(VALUES_PER_CALL) {
        found.extend(read_values(client, batch, read_at).await?);
    }
    Ok(found)
}

/// Returns the parts of a prefix that the client may read. If there is none, it returns the whole prefix, so that the
/// server explains its refusal.
async fn readable_spans(client: &Client, prefix: &[u8]) -> Result<Vec<Span>> {
    let whole = Span {
        start: Bytes::copy_from_slice(prefix),
        end: end_of_prefix(prefix),
    };
    let readable = match client.identity().await {
        Ok(identity) if !identity.root => identity.readable,
        Err(error) if error.kind != ErrorKind::Unsupported => return Err(error),
        // Root may read everything. A server that cannot tell the permissions is asked for everything too.
        _ => return Ok(vec![whole]),
    };

    let mut spans = Vec::new();
    for range in readable {
        let end = match &range.range_end[..] {
            // A permission on one key cannot cover the keys of a lock's callers.
            [] => continue,
            // In etcd's format, this range has no end.
            [0] => whole.end.clone(),
            _ => range.range_end.min(whole.end.clone()),
        };
        let start = range.key.max(whole.start.clone());
        if start < end {
            spans.push(Span { start, end });
        }
    }
    if spans.is_empty() {
        spans.push(whole);
    }
    Ok(spans)
}

/// Returns the start of the next page. After a job, it skips the other jobs of that queue.
fn next_page_start(key: &[u8]) -> Bytes {
    match key
        .windows(QUEUE_JOBS_INFIX.len())
        .position(|part| part == QUEUE_JOBS_INFIX)
    {
        Some(start) => end_of_prefix(&key[..start + QUEUE_JOBS_INFIX.len()]),
        None => [key, b"\0"].concat().into(),
    }
}

/// Reads several keys at a revision, in one transaction.
async fn read_values(client: &Client, keys: &[Bytes], revision: i64) -> Result<Vec<KeyValue>> {
    let read = |key: &Bytes| RequestOp {
        request: Some(Request::RequestRange(RangeRequest {
            key: key.clone(),
            revision,
            ..Default::default()
        })),
    };
    let request = TxnRequest {
        success: keys.iter().map(read).collect(),
        ..Default::default()
    };
    let response = send!(client, Call::read("list of locks", b""), KvClient, txn, request).await?;

    let mut found = Vec::new();
    for operation in response.responses {
        if let Some(Response::ResponseRange(range)) = operation.response {
            found.extend(range.kvs);
        }
    }
    Ok(found)
}
