//! The records of `cfgctl apply`: what the file of each key held when it was last applied. With them, the next run can
//! tell an edit in the store from a change of the file.
//!
//! A key has a record for each directory with a file for it. The records of `KEY` are stored together at
//! `/_cfgstore/env/applied/KEY`, oldest first, as a `ListAppliedFilesResponse`, and have the permissions of `KEY`. Only
//! the server writes below `/_cfgstore/env/`, and those keys stay out of the history and of the mirrors.
//!
//! The client builds the records, because only it can decrypt the values of a keyring. `History/Apply` stores them with
//! the keys. A change set keeps them with its differences, and its publication stores them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_common::namespace::is_reserved;
use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{DeleteRange, KeyRange, Put, Record, Redaction, State, TxnOp, prefix_range_end};
use prost::Message;
use tonic::{Code, Status};

use crate::context::{Context, PUT_COST_BYTES};

const PREFIX: &[u8] = cfgstore_common::namespace::APPLIED_PREFIX.as_bytes();
const VERSION: u32 = 1;
const MAX_DIRECTORY_BYTES: usize = 8_192;
/// A key keeps the records of this many directories. A further one displaces the oldest.
const MAX_DIRECTORIES: usize = 64;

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

/// Decodes the records of a key, except those of another version.
fn decode(record: &Record) -> Vec<pb::AppliedFile> {
    let stored = pb::ListAppliedFilesResponse::decode(record.value_bytes());
    let mut files = stored.unwrap_or_default().files;
    files.retain(|file| file.version == VERSION);
    for file in &mut files {
        file.key = record.key_bytes().slice(PREFIX.len()..);
        // A write does not know its own revision, and stores 0 for it.
        let of_secrets = file.secrets.iter_mut().map(|secret| &mut secret.revision);
        for revision in of_secrets.chain([&mut file.revision]) {
            if *revision == 0 {
                *revision = record.mod_revision();
            }
        }
    }
    files
}

fn records_of(state: &State, key: &[u8]) -> Vec<pb::AppliedFile> {
    state.get(&record_key(key)).map(decode).unwrap_or_default()
}

/// Checks the form of a request's records.
pub(super) fn validate(files: &[pb::AppliedFile]) -> Result<(), Status> {
    for file in files {
        let has_directory = (1..=MAX_DIRECTORY_BYTES).contains(&file.directory.len());
        if file.key.is_empty() || is_reserved(&file.key) || !has_directory {
            let message = cause!("the record of a file is invalid").hint(format!(
                "name a key outside /_cfgstore/, and a directory of at most {MAX_DIRECTORY_BYTES} bytes"
            ));
            return Err(errors::refusal(Code::InvalidArgument, message));
        }
    }
    Ok(())
}

/// Returns the revision of the stored record that `file` would replace, or 0 if there is none.
pub(super) fn revision_of(state: &State, file: &pb::AppliedFile) -> i64 {
    let mut stored = records_of(state, &file.key).into_iter();
    let replaced = stored.find(|other| other.directory == file.directory);
    replaced.map_or(0, |replaced| replaced.revision)
}

/// Returns the operations that store or delete records. Those of other directories stay.
pub(super) fn write_ops(state: &State, files: &[pb::AppliedFile]) -> Vec<TxnOp> {
    let mut by_key = BTreeMap::new();
    for file in files {
        let records = by_key
            .entry(&file.key)
            .or_insert_with(|| records_of(state, &file.key));
        records.retain(|other| other.directory != file.directory);
        if !file.is_deleted {
            records.push(pb::AppliedFile {
                version: VERSION,
                revision: 0,
                ..file.clone()
            });
        }
        if records.len() > MAX_DIRECTORIES {
            records.remove(0);
        }
    }
    Vec::from_iter(by_key.into_iter().map(|(key, records)| write_op(key, records)))
}

/// Returns the operation that replaces all records of a key.
fn write_op(key: &[u8], mut files: Vec<pb::AppliedFile>) -> TxnOp {
    if files.is_empty() {
        return TxnOp::DeleteRange(DeleteRange::single(record_key(key)));
    }
    for file in &mut files {
        file.key = Bytes::new();
    }
    let stored = pb::ListAppliedFilesResponse { files };
    TxnOp::Put(Put::new(record_key(key), stored.encode_to_vec().into()))
}

/// Returns the size that a record adds to the store, for the quota.
pub(super) fn cost_bytes(file: &pb::AppliedFile) -> usize {
    if file.is_deleted {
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

/// Makes `command` also remove the old values of `key` from its records, and from their earlier versions.
pub(super) fn redact(state: &State, key: &[u8], command: &mut Redaction) {
    let mut files = records_of(state, key);
    let mut has_changed = false;
    for file in &mut files {
        has_changed |= redact_content(state, file);
    }
    if has_changed {
        command.txn.success.push(write_op(key, files));
    }
    command.keys.push(record_key(key));
}
