//! The descriptions of keys: one line of text each, which says what a key is for. The service `cfgstore.v1.Keys` stores
//! and lists them with the permissions of the described keys.
//!
//! The description of `KEY` is stored at `/_cfgstore/env/described/KEY`, as a `Description` message.
//!
//! Only the server writes below `/_cfgstore/env/`, and those keys stay out of the history and of the mirrors.
//!
//! A description is independent of its key's existence. So it is still there when a deletion is undone, and can be
//! written for a key that is only proposed so far.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_client::descriptions::MAX_DESCRIPTION_BYTES;
use cfgstore_common::namespace::is_reserved;
use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{
    Caller, Command, DeleteRange, KeyRange, Put, Record, State, Txn, TxnOp, prefix_range_end,
};
use prost::Message;
use tokio::sync::Mutex;
use tonic::{Code, Response, Status};

use super::history::edit;
use crate::auth;
use crate::context::{Context, PUT_COST_BYTES};

const PREFIX: &[u8] = cfgstore_common::namespace::DESCRIBED_PREFIX.as_bytes();
const MAX_DESCRIPTIONS_PER_CALL: usize = 1_000;
const MAX_DESCRIPTIONS_PER_STORE: usize = 20_000;

pub(crate) struct Descriptions {
    ctx: Arc<Context>,
    /// Serializes this member's writes, so that each one checks the limit and the existing texts against the result of
    /// the previous one.
    write_lock: Mutex<()>,
}

pub(super) fn start(ctx: &Arc<Context>) -> Descriptions {
    Descriptions {
        ctx: ctx.clone(),
        write_lock: Mutex::default(),
    }
}

/// The gRPC methods.
impl Descriptions {
    /// Stores descriptions, and responds with the number of those that it has written.
    pub async fn describe(
        &self,
        request: Request<pb::DescribeKeysRequest>,
    ) -> Reply<pb::DescribeKeysResponse> {
        let caller = request.caller();
        let requested = request.get_ref().descriptions.clone();
        request.describe(|_| format!("descriptions ({})", requested.len()));
        validate_request(&requested)?;

        // This read comes before the lock. Without a quorum, all callers then time out together, instead of one after
        // the other.
        self.ctx.linearizable().await?;
        let _guard = self.write_lock.lock().await;
        let state = self.ctx.member.state();
        let writer = caller.clone();
        let planning = move || plan_writes(&state, &writer, requested);
        let DescriptionWrites { puts, deletions } = self.ctx.short_work.run(planning).await??;

        let changed = puts.len() as u32;
        if changed > 0 {
            let cost_bytes = puts
                .iter()
                .map(|put| PUT_COST_BYTES + put.key.len() + put.value.len());
            self.ctx.check_quota(cost_bytes.sum()).await?;
            let success = deletions
                .into_iter()
                .chain(puts.into_iter().map(TxnOp::Put))
                .collect();
            let command = Command::ServerTxn(Txn {
                success,
                ..Txn::default()
            });
            self.ctx
                .propose_authorized(edit::LIMITS, &caller, &command)
                .await?;
        }
        Ok(Response::new(pb::DescribeKeysResponse { changed }))
    }

    /// Lists the descriptions below a prefix whose keys the caller may read, oldest first.
    pub async fn list(
        &self,
        request: Request<pb::ListDescriptionsRequest>,
    ) -> Reply<pb::ListDescriptionsResponse> {
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        let caller = request.caller();
        let list = move || {
            let access = state.auth().access(&caller).map_err(errors::of_auth)?;
            let mut records = records_below(&state, &request.get_ref().prefix);
            records.sort_by_key(|record| record.mod_revision());

            let descriptions = records
                .into_iter()
                .filter_map(|record| decode(&state, record))
                .filter(|description| access.may_read(KeyRange::Single(&description.key)))
                .collect();
            let is_read = true;
            bounded(pb::ListDescriptionsResponse { descriptions }, is_read)
        };
        self.ctx.short_work.run(list).await?
    }
}

/// Returns the operation that deletes the descriptions of all keys below a prefix.
pub(super) fn delete_below(prefix: &[u8]) -> TxnOp {
    let key = record_key(prefix);
    TxnOp::DeleteRange(DeleteRange {
        range_end: prefix_range_end(&key),
        key,
        prev_kv: false,
    })
}

fn record_key(key: &[u8]) -> Bytes {
    [PREFIX, key].concat().into()
}

fn records_below<'a>(state: &'a State, prefix: &[u8]) -> Vec<&'a Record> {
    let start = record_key(prefix);
    let mut records = Vec::new();
    state.each_key(KeyRange::new(&start, &prefix_range_end(&start)), |record| {
        records.push(record);
        ControlFlow::Continue(())
    });
    records
}

/// Decodes a description, and fills in the described key and whether it exists.
fn decode(state: &State, record: &Record) -> Option<pb::Description> {
    let key = record.key_bytes().slice(PREFIX.len()..);
    Some(pb::Description {
        key_exists: state.get(&key).is_some(),
        key,
        ..pb::Description::decode(record.value()).ok()?
    })
}

/// Checks the form of a request. No error quotes a text, because one that is imported from a comment may hold a
/// password.
fn validate_request(descriptions: &[pb::Description]) -> Result<(), Status> {
    let refuse = |message| Err(errors::refusal(Code::InvalidArgument, message));
    if descriptions.len() > MAX_DESCRIPTIONS_PER_CALL {
        return refuse(
            cause!("a call has at most {MAX_DESCRIPTIONS_PER_CALL} descriptions").hint("send them in parts"),
        );
    }

    for pb::Description { key, text, .. } in descriptions {
        if key.is_empty() || key.len() > MAX_DESCRIPTION_BYTES || is_reserved(key) {
            return refuse(cause!("this key cannot have a description").hint(format!(
                "name one of 1 to {MAX_DESCRIPTION_BYTES} bytes, outside /_cfgstore/"
            )));
        }
        if text.len() > MAX_DESCRIPTION_BYTES {
            return refuse(
                cause!(
                    "a description has at most {MAX_DESCRIPTION_BYTES} bytes, and this one has {}",
                    text.len()
                )
                .hint("shorten it"),
            );
        }
        if text.contains(char::is_control) {
            return refuse(
                cause!("a description is one line of text")
                    .hint("remove its line breaks and control characters"),
            );
        }
    }
    Ok(())
}

/// The writes of one call.
struct DescriptionWrites {
    puts: Vec<Put>,
    /// The deletions make room for the puts.
    deletions: Vec<TxnOp>,
}

/// Checks the caller's permissions, and returns the writes that store the `requested` descriptions.
fn plan_writes(
    state: &State,
    caller: &Caller,
    requested: Vec<pb::Description>,
) -> Result<DescriptionWrites, Status> {
    let access = state.auth().access(caller).map_err(errors::of_auth)?;
    let mut values = BTreeMap::<Bytes, Bytes>::new();
    for new in requested {
        let described = KeyRange::Single(&new.key);
        auth::check(state, caller, |access| access.check_write(described))?;

        let key = record_key(&new.key);
        let old = state.get(&key).and_then(|record| decode(state, record));
        // An imported description comes from a comment in a file. It replaces neither one that a person has written nor
        // an equal text. The texts are compared only for a caller who may read the key. Otherwise a caller who may only
        // write could guess a text, and learn from the response whether the guess was right.
        let is_same = |old: &pb::Description| old.text == new.text && access.may_read(described);
        if new.is_imported && old.is_some_and(|old| !old.is_imported || is_same(&old)) {
            continue;
        }
        let stored = pb::Description {
            text: new.text,
            is_imported: new.is_imported,
            ..Default::default()
        };
        values.insert(key, stored.encode_to_vec().into());
    }

    Ok(DescriptionWrites {
        deletions: plan_evictions(state, &values)?,
        puts: values
            .into_iter()
            .map(|(key, value)| Put::new(key, value))
            .collect(),
    })
}

/// Returns the deletions that keep the number of descriptions within its limit. They take the oldest
/// descriptions that are empty, or whose keys do not exist.
fn plan_evictions(state: &State, values: &BTreeMap<Bytes, Bytes>) -> Result<Vec<TxnOp>, Status> {
    let added = values.keys().filter(|key| state.get(key).is_none()).count();
    let mut records = records_below(state, b"");
    // A call never deletes more descriptions than it adds.
    let excess = (records.len() + added)
        .saturating_sub(MAX_DESCRIPTIONS_PER_STORE)
        .min(added);
    if excess == 0 {
        return Ok(Vec::new());
    }

    records.retain(|record| {
        let is_in_use = decode(state, record).is_some_and(|old| old.key_exists && !old.text.is_empty());
        !is_in_use && !values.contains_key(record.key())
    });
    if records.len() < excess {
        let message = cause!("a store has at most {MAX_DESCRIPTIONS_PER_STORE} descriptions")
            .hint("empty some, or delete the keys that are no longer used");
        return Err(errors::refusal(Code::FailedPrecondition, message));
    }
    records.sort_by_key(|record| record.mod_revision());
    let delete = |record: &&Record| TxnOp::DeleteRange(DeleteRange::single(record.key_bytes()));
    Ok(records[..excess].iter().map(delete).collect())
}
