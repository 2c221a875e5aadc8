//! Makes the calls to the store with which Consul's key-value API is implemented. They are transactions of etcd's API,
//! and have the rights of the client that asks. The second half of the file builds the parts of such transactions.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::StoreRevision;
use cfgstore_discovery::Caller;
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use cfgstore_proto::etcdserverpb::request_op::Request as Op;
use cfgstore_proto::etcdserverpb::response_op::Response as OpResponse;
use cfgstore_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseOp, TxnRequest,
    TxnResponse,
};
use cfgstore_proto::mvccpb::KeyValue;
use hyper::StatusCode;
use prost::Message;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::entry::{MAX_LISTED_KEYS, result_too_large};
use super::layout::KeyRange;
use crate::response::ApiError;

/// A call waits this long for a leader, as in Consul.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(7);
/// The default limit on the operations of a transaction.
pub(super) const MAX_OPERATIONS: usize = 128;
/// The pause before each repetition of a read.
const READ_RETRY_DELAYS: [Duration; 3] = [
    Duration::from_millis(20),
    Duration::from_millis(300),
    Duration::from_secs(1),
];
/// The timeout of a read's first attempt.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(2_500);
const TXN_METHOD: &str = "/etcdserverpb.KV/Txn";
pub(crate) const NO_RESPONSE: &str = "the members do not respond";

#[derive(Clone, Copy, Default)]
pub(super) struct ReadMode {
    /// Whether a member may answer from its own state, without asking the leader.
    pub is_serializable: bool,
    pub keys_only: bool,
}

/// Makes one call. A read is repeated after the loss of a member or an election, because a failure makes the lock of
/// Consul's Go client give up.
async fn call_store<T: Message + Default>(
    caller: &dyn Caller,
    path: &'static str,
    request: &impl Message,
    is_read: bool,
) -> Result<T, ApiError> {
    let request = Bytes::from(request.encode_to_vec());
    let attempts = async {
        let retries: &[_] = if is_read { &READ_RETRY_DELAYS } else { &[] };
        for (attempt, pause) in retries.iter().enumerate() {
            // The first timeout is short to allow a quick failover. The agent forwards each call to one member, and
            // switches to another only when a call is cancelled.
            let attempt_timeout = if attempt == 0 {
                FIRST_ATTEMPT_TIMEOUT
            } else {
                CALL_TIMEOUT
            };
            match timeout(attempt_timeout, caller.call(path, request.clone())).await {
                // An unavailable store and a timeout lead to a retry. Every other outcome is final.
                Ok(Err(status)) if status.code() == Code::Unavailable => {}
                Ok(outcome) => return outcome,
                Err(_) => {}
            }
            sleep(*pause).await;
        }
        // This is the last attempt of a read, and the only one of a write.
        caller.call(path, request).await
    };

    let outcome = timeout(CALL_TIMEOUT, attempts).await;
    match outcome.unwrap_or_else(|_| Err(Status::unavailable(NO_RESPONSE))) {
        Ok(response) => T::decode(response).map_err(|error| Status::internal(error.to_string()).into()),
        Err(status) if matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded) => {
            let caveat = if is_read {
                ""
            } else {
                "; the write may still take effect"
            };
            Err(no_leader_error(&format!("{}{caveat}", status.message())))
        }
        Err(status) => Err(status.into()),
    }
}

pub(super) async fn write(caller: &dyn Caller, request: &TxnRequest) -> Result<TxnResponse, ApiError> {
    let is_read = false;
    call_store(caller, TXN_METHOD, request, is_read).await
}

/// Returns the store's present revision. The caller must be able to read the key.
pub(super) async fn fetch_position(caller: &dyn Caller, key: Bytes) -> Result<StoreRevision, ApiError> {
    let request = RangeRequest {
        key,
        count_only: true,
        ..RangeRequest::default()
    };
    let is_read = true;
    let response: RangeResponse = call_store(caller, "/etcdserverpb.KV/Range", &request, is_read).await?;
    Ok(response.header.into())
}

/// Reads ranges at one revision.
pub(super) async fn read(
    caller: &dyn Caller,
    ranges: &[KeyRange],
    read_mode: ReadMode,
) -> Result<(StoreRevision, Vec<KeyValue>), ApiError> {
    let is_read = true;
    let mut first = None::<StoreRevision>;
    let mut stored = Vec::new();
    // A transaction has at most `MAX_OPERATIONS` ranges, and a caller with many separate permissions can need more.
    for chunk in ranges.chunks(MAX_OPERATIONS) {
        // The first chunk reads the newest revision, for which 0 stands. The others read that same revision.
        let revision = first.map_or(0, |at| at.revision);
        let ranges = chunk.iter().map(|pair| range(pair.clone(), read_mode, revision));
        let response: TxnResponse =
            call_store(caller, TXN_METHOD, &unconditional_txn(ranges), is_read).await?;
        first.get_or_insert(response.header.into());
        collect_keys(response.responses, &mut stored)?;
    }
    Ok((first.unwrap_or_default(), stored))
}

/// Adds the keys that a transaction has read.
pub(super) fn collect_keys(outcomes: Vec<ResponseOp>, stored: &mut Vec<KeyValue>) -> Result<(), ApiError> {
    for outcome in outcomes {
        if let Some(OpResponse::ResponseRange(range)) = outcome.response {
            stored.extend(range.kvs);
            // Each value may have a side record, a second key with its flags and holder, so twice as many keys are
            // allowed.
            if range.more || stored.len() > 2 * MAX_LISTED_KEYS {
                return Err(result_too_large());
            }
        }
    }
    Ok(())
}

/// Fails unless the caller may write the ranges. The store checks permissions only on the writes that it receives from
/// the caller, so calls that send none need this check. `what` names the ranges in the error.
pub(crate) async fn check_writable(
    caller: &dyn Caller,
    ranges: impl IntoIterator<Item = KeyRange>,
    what: &str,
) -> Result<(), ApiError> {
    let needed = KeyRanges::from_pairs(ranges);
    // `None` means that the caller is not restricted.
    match caller.writable().await? {
        Some(writable) if writable.intersection(&needed) != needed => {
            Err(Status::permission_denied(format!("this call needs the permission to write {what}")).into())
        }
        _ => Ok(()),
    }
}

pub(super) fn unconditional_txn(operations: impl IntoIterator<Item = RequestOp>) -> TxnRequest {
    TxnRequest {
        success: operations.into_iter().collect(),
        ..TxnRequest::default()
    }
}

/// Builds a read of a range at `revision`, where 0 stands for the newest.
pub(super) fn range((key, range_end): KeyRange, read_mode: ReadMode, revision: i64) -> RequestOp {
    let request = Some(Op::RequestRange(RangeRequest {
        key,
        range_end,
        revision,
        limit: MAX_LISTED_KEYS as i64,
        serializable: read_mode.is_serializable,
        keys_only: read_mode.keys_only,
        ..RangeRequest::default()
    }));
    RequestOp { request }
}

pub(super) fn put(key: Bytes, value: Bytes) -> RequestOp {
    let request = Some(Op::RequestPut(PutRequest {
        key,
        value,
        ..PutRequest::default()
    }));
    RequestOp { request }
}

pub(super) fn delete((key, range_end): KeyRange) -> RequestOp {
    let request = Some(Op::RequestDeleteRange(DeleteRangeRequest {
        key,
        range_end,
        prev_kv: false,
    }));
    RequestOp { request }
}

pub(super) fn compare_equal(key: Bytes, expected: TargetUnion) -> Compare {
    let target = match expected {
        TargetUnion::Version(_) => CompareTarget::Version,
        TargetUnion::CreateRevision(_) => CompareTarget::Create,
        TargetUnion::ModRevision(_) => CompareTarget::Mod,
        TargetUnion::Value(_) => CompareTarget::Value,
        TargetUnion::Lease(_) => CompareTarget::Lease,
    };
    Compare {
        result: CompareResult::Equal.into(),
        target: target.into(),
        key,
        range_end: Bytes::new(),
        target_union: Some(expected),
    }
}

/// Requires that no key of a range was put after a revision.
pub(super) fn compare_no_put_after((key, range_end): KeyRange, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Less.into(),
        range_end,
        ..compare_equal(key, TargetUnion::ModRevision(revision + 1))
    }
}

/// Returns status 500, because the lock of Consul's Go client retries that, but not 503.
pub(crate) fn no_leader_error(reason: &str) -> ApiError {
    ApiError::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        format!("No cluster leader: {reason}"),
    )
}
