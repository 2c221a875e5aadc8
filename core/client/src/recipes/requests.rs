//! Transactions on full keys, without the client's prefix.

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::request_op::Request;
use cfgstore_proto::etcdserverpb::response_op::Response;
use cfgstore_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest,
};
use cfgstore_proto::mvccpb::KeyValue;

use super::keys::Keys;
use crate::client::Client;
use crate::data::kv::revision;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, send};

/// A transaction that writes if its conditions hold, and then reads in either case.
#[derive(Clone, Default)]
pub(super) struct Step {
    pub conditions: Vec<Compare>,
    pub writes: Vec<Request>,
    pub reads: Vec<RangeRequest>,
}

/// The results of a step's reads, all from one revision.
pub(super) struct Found {
    pub cluster_id: u64,
    pub revision: i64,
    pub ranges: Vec<RangeResponse>,
}

impl Found {
    /// Returns the first key of the read at `index`.
    pub fn first(&self, index: usize) -> Option<&KeyValue> {
        self.ranges[index].kvs.first()
    }
}

impl Step {
    pub fn reading(reads: Vec<RangeRequest>) -> Step {
        Step {
            reads,
            ..Step::default()
        }
    }

    pub async fn send(self, client: &Client, keys: &Keys) -> Result<Found> {
        let call = Call::new(keys.kind, &keys.name, !self.writes.is_empty());
        let expected = self.reads.len();
        let op = |request| RequestOp {
            request: Some(request),
        };
        let reads = self.reads.into_iter().map(Request::RequestRange);
        let request = TxnRequest {
            success: self.writes.into_iter().chain(reads.clone()).map(op).collect(),
            failure: if self.conditions.is_empty() {
                Vec::new()
            } else {
                reads.map(op).collect()
            },
            compare: self.conditions,
        };
        let response = send!(client, call, KvClient, txn, request).await?;
        let ranges = response.responses.into_iter().filter_map(|op| match op.response {
            Some(Response::ResponseRange(range)) => Some(range),
            _ => None,
        });
        let ranges: Vec<_> = ranges.collect();
        if ranges.len() != expected {
            let message = "the server's response to a transaction is incomplete; is it an etcd v3 server?";
            return Err(Error::new(ErrorKind::Internal, message));
        }
        Ok(Found {
            cluster_id: response.header.map_or(0, |header| header.cluster_id),
            revision: revision(response.header),
            ranges,
        })
    }
}

/// Selects one key with its value.
pub(super) fn single(key: Bytes) -> RangeRequest {
    RangeRequest {
        key,
        ..Default::default()
    }
}

pub(super) fn put(key: Bytes, value: impl Into<Bytes>, lease: i64) -> Request {
    Request::RequestPut(PutRequest {
        key,
        value: value.into(),
        lease,
        ..Default::default()
    })
}

pub(super) fn delete(range: RangeRequest) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest {
        key: range.key,
        range_end: range.range_end,
        prev_kv: false,
    })
}

/// Requires that `key` was last written at `revision`, or with 0, that it does not exist.
pub(super) fn written_at(key: Bytes, revision: i64) -> Compare {
    compare(single(key), CompareResult::Equal, revision)
}

/// Requires that `key` was created at `revision`.
pub(super) fn created_at(key: Bytes, revision: i64) -> Compare {
    Compare {
        key,
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Default::default()
    }
}

/// Requires that no key of `range` was written after `revision`.
pub(super) fn none_written_after(range: RangeRequest, revision: i64) -> Compare {
    compare(range, CompareResult::Less, revision + 1)
}

fn compare(range: RangeRequest, result: CompareResult, revision: i64) -> Compare {
    Compare {
        key: range.key,
        range_end: range.range_end,
        result: result.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
    }
}
