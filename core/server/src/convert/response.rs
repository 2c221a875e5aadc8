//! Converts store outcomes to protobuf responses.

use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_store::{DeleteRangeOutcome, PutOutcome, RangeOutcome, Record, TxnOpOutcome, TxnOutcome};
use pb::ResponseHeader;
use pb::response_op::Response;

/// Converts a record. A tombstone has only a key and a revision.
pub(crate) fn key_value(record: &Record) -> KeyValue {
    KeyValue {
        value: record.value_bytes(),
        ..key_without_value(record)
    }
}

fn key_without_value(record: &Record) -> KeyValue {
    KeyValue {
        key: record.key_bytes(),
        create_revision: record.create_revision(),
        mod_revision: record.mod_revision(),
        version: record.version(),
        value: bytes::Bytes::new(),
        lease: record.lease(),
    }
}

/// Converts a record for a range response.
pub(crate) fn range_key_value(record: &Record, keys_only: bool) -> KeyValue {
    if keys_only {
        key_without_value(record)
    } else {
        key_value(record)
    }
}

pub(crate) fn range_response(
    header: ResponseHeader,
    outcome: &RangeOutcome,
    keys_only: bool,
) -> pb::RangeResponse {
    let convert = |record| range_key_value(record, keys_only);
    pb::RangeResponse {
        header: Some(header),
        kvs: outcome.records.iter().map(convert).collect(),
        more: outcome.more,
        count: outcome.count,
    }
}

pub(crate) fn put_response(header: ResponseHeader, outcome: &PutOutcome) -> pb::PutResponse {
    pb::PutResponse {
        header: Some(header),
        prev_kv: outcome.prev.as_ref().map(key_value),
    }
}

pub(crate) fn delete_response(
    header: ResponseHeader,
    outcome: &DeleteRangeOutcome,
) -> pb::DeleteRangeResponse {
    pb::DeleteRangeResponse {
        header: Some(header),
        deleted: outcome.deleted,
        prev_kvs: outcome.prev.iter().map(key_value).collect(),
    }
}

/// Builds the response to a transaction, which includes reading its ranges.
pub(crate) fn txn_response(header: ResponseHeader, outcome: &TxnOutcome) -> pb::TxnResponse {
    let responses = outcome.responses.iter().map(|outcome| pb::ResponseOp {
        response: Some(op_response(outcome)),
    });
    pb::TxnResponse {
        header: Some(header),
        succeeded: outcome.succeeded,
        responses: responses.collect(),
    }
}

/// Responses inside a transaction have a header of their own, with the revision only. Some clients read it.
fn op_response(outcome: &TxnOpOutcome) -> Response {
    let header = |revision| ResponseHeader {
        revision,
        ..Default::default()
    };
    match outcome {
        TxnOpOutcome::Range(view) => {
            let range = view.read();
            let keys_only = view.range().keys_only;
            Response::ResponseRange(range_response(header(range.revision), &range, keys_only))
        }
        TxnOpOutcome::Put(put) => Response::ResponsePut(put_response(header(put.revision), put)),
        TxnOpOutcome::DeleteRange(delete) => {
            Response::ResponseDeleteRange(delete_response(header(delete.revision), delete))
        }
        TxnOpOutcome::Txn(txn) => Response::ResponseTxn(txn_response(header(txn.revision), txn)),
    }
}
