//! The records of `cfgctl apply`: what the file of each key held when it was last applied. With them, the next run can
//! tell an edit in the store from a change of the file.
//!
//! The record of `KEY` is stored at `/_cfgstore/env/applied/KEY`, as an `AppliedFile` message, and has the permissions
//! of `KEY`. Only the server writes below `/_cfgstore/env/`, and those keys stay out of the history and of the mirrors.
//!
//! The client builds the records, because only it can decrypt the values of a keyring. `History/Apply` stores them with
//! the keys. A change set keeps them with its differences, and its publication stores them.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_common::namespace::is_reserved;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{DeleteRange, KeyRange, Put, Record, Redaction, State, TxnOp, prefix_range_end};
use prost::Message;
use tonic::{Code, Status};

use crate::context::{Context, PUT_COST_BYTES};
use crate::errors;
use crate::grpc::unread::bounded;
use crate::grpc::{Reply, Request};

const PREFIX: &[u8] = b"/_cfgstore/env/applied/";
const VERSION: u32 = 1;
const MAX_DIRECTORY_BYTES: usize = 8_192;

pub(crate) struct AppliedFiles {
    ctx: Arc<Context>,
}

pub(super) fn start(ctx: &Arc<Context>) -> AppliedFiles {
    AppliedFiles { ctx: ctx.clone() }
}

impl AppliedFiles {
    /// Lists the records below a prefix whose keys the caller may read.
    pub async fn list(
        &self,
        request: Request<pb::ListAppliedFilesRequest>,
    ) -> Reply<pb::ListAppliedFilesResponse> {
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        let caller = request.caller();
        let list = move || {
            let access = state.auth().access(&caller).map_err(errors::of_auth)?;
            let start = record_key(&request.get_ref().prefix);
            let mut files = Vec::new();
            state.each_key(KeyRange::new(&start, &prefix_range_end(&start)), |record| {
                if access.may_read(KeyRange::Single(&record.key()[PREFIX.len()..])) {
                    files.extend(decode(record));
                }
                ControlFlow::Continue(())
            });
            let is_read = true;
            bounded(pb::ListAppliedFilesResponse { files }, is_read)
        };
        self.ctx.short_work.run(list).await?
    }
}

fn record_key(key: &[u8]) -> Bytes {
    [PREFIX, key].concat().into()
}

/// Decodes a record, unless it has another version.
fn decode(record: &Record) -> Option<pb::AppliedFile> {
    let mut file = pb::AppliedFile::decode(record.value_bytes()).ok()?;
    if file.version != VERSION {
        return None;
    }
    file.key = record.key_bytes().slice(PREFIX.len()..);
    // A write does not know its own revision, and stores 0 for it.
    for secret in &mut file.secrets {
        if secret.revision == 0 {
            secret.revision = record.mod_revision();
        }
    }
    Some(file)
}

/// Checks the form of a request's records.
pub(super) fn validate(files: &[pb::AppliedFile]) -> Result<(), Status> {
    for file in files {
        if file.key.is_empty() || is_reserved(&file.key) || file.directory.len() > MAX_DIRECTORY_BYTES {
            let message = cause!("the record of a file is invalid").hint(format!(
                "name a key outside /_cfgstore/, and a directory of at most {MAX_DIRECTORY_BYTES} bytes"
            ));
            return Err(errors::refusal(Code::InvalidArgument, message));
        }
    }
    Ok(())
}

/// Returns the revision at which the record of a key was stored, or 0 if there is none.
pub(super) fn revision_of(state: &State, key: &[u8]) -> i64 {
    state.get(&record_key(key)).map_or(0, Record::mod_revision)
}

/// Returns the operation that stores a record, or deletes it if it names no directory.
pub(super) fn write_op(file: &pb::AppliedFile) -> TxnOp {
    let key = record_key(&file.key);
    if file.directory.is_empty() {
        return TxnOp::DeleteRange(DeleteRange::single(key));
    }
    let stored = pb::AppliedFile {
        version: VERSION,
        key: Bytes::new(),
        ..file.clone()
    };
    TxnOp::Put(Put::new(key, stored.encode_to_vec().into()))
}

/// Returns the size that a record adds to the store, for the quota.
pub(super) fn cost_bytes(file: &pb::AppliedFile) -> usize {
    if file.directory.is_empty() {
        return 0;
    }
    PUT_COST_BYTES + PREFIX.len() + file.encoded_len()
}

/// Removes the content of a record, unless that is the key's present value. Returns whether it has done so. Nobody may
/// have recognised the secret that a redaction is about.
pub(super) fn redact_content(state: &State, file: &mut pb::AppliedFile) -> bool {
    let present = state.get(&file.key).map(Record::value);
    if file.content.is_none() || file.content.as_deref() == present {
        return false;
    }
    file.content = None;
    file.secrets.clear();
    true
}

/// Makes `command` also remove the old values of `key` from its record, and from the record's earlier versions.
pub(super) fn redact(state: &State, key: &[u8], command: &mut Redaction) {
    let record_key = record_key(key);
    if let Some(mut file) = state.get(&record_key).and_then(decode)
        && redact_content(state, &mut file)
    {
        command.txn.success.push(write_op(&file));
    }
    command.keys.push(record_key);
}
