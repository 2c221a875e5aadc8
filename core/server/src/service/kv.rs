//! etcd's KV service, and `cfgstore.v1.ExpiringKeys` and `Names`, which need fewer calls for the same writes.

mod expiring_writes;
mod increment;
mod names;
mod turns;

use std::sync::Arc;

use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Call, Reply, Request};
use cfgstore_host::host::mirror::Mirror;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_server_base::errors;
use cfgstore_server_base::errors::mismatch;
use cfgstore_store::{CheckLimits, Command, KeyRange, LeaseGrant, Outcome, Put, Txn, TxnOp};
use prost::Message;
use tonic::{Response, Status};

use super::jobs;
use super::range_stream::{self, RangeStream};
use crate::admission::Guard;
use crate::auth;
use crate::context::{Context, Done, INLINE_KEYS, PUT_COST_BYTES};
use crate::convert;
use crate::service::{expiring, session};

pub(super) struct Kv {
    pub ctx: Arc<Context>,
    /// Set for local clients, whose writes return only once the mirror shows them.
    pub mirror: Option<Mirror>,
    pub turns: turns::KeyTurns,
}

impl Kv {
    /// Proposes an authorized write and waits until it is applied and, for local clients, mirrored.
    async fn write(&self, call: &Call, command: Command) -> Result<Done, Status> {
        let done = self
            .ctx
            .propose_authorized(self.ctx.limits(), &call.caller, &command)
            .await?;
        self.wait_for_mirror(call, &done).await;
        Ok(done)
    }

    async fn wait_for_mirror(&self, call: &Call, done: &Done) {
        if let Some(mirror) = &self.mirror {
            mirror.wait_for_write_in(&done.header, call.reads).await;
        }
    }

    /// A local process learns the newest revision from a read, and then waits for the mirror to show it.
    fn hurry_mirror(&self, call: &Call) {
        if let Some(mirror) = &self.mirror {
            mirror.hurry(self.ctx.member.state().revision(), call.reads);
        }
    }

    async fn authorize(&self, limits: CheckLimits, call: &Call, command: &Command) -> Result<(), Status> {
        let result = self.ctx.authorize_within(limits, &call.caller, command).await;
        result.inspect_err(|_| match command {
            Command::Put(put) => call.name_keys([KeyRange::Single(&put.key)]),
            Command::DeleteRange(delete) => call.name_keys([KeyRange::new(&delete.key, &delete.range_end)]),
            Command::Txn(txn) => call.name_keys(keys_of(txn)),
            _ => {}
        })
    }

    fn check_size(&self, request: &impl Message) -> Result<(), Status> {
        if request.encoded_len() > self.ctx.config.max_request_bytes {
            return Err(errors::too_large());
        }
        Ok(())
    }

    /// Executes a read-only transaction on this member's state.
    async fn read_txn(&self, call: &Call, txn: Txn) -> Reply<pb::TxnResponse> {
        let command = Command::Txn(txn);
        cfgstore_store::check(&command, &self.ctx.limits()).map_err(errors::of_command)?;
        let Command::Txn(txn) = command else {
            unreachable!("the command was built as a transaction above")
        };
        let state = self.ctx.serializable().await?;
        let header = self.ctx.header(state.revision());
        state
            .authorize_txn(&call.caller, &txn)
            .inspect_err(|_| call.name_keys(keys_of(&txn)))
            .map_err(errors::of_auth)?;
        let keys = state.check_txn_keys(&txn).map_err(errors::of_command)?;
        self.read(keys > INLINE_KEYS, move || {
            let outcome = state.read_txn(&txn).map_err(errors::of_command)?;
            bounded(convert::txn_response(header, &outcome), true)
        })
        .await
    }

    /// Checks and proposes a transaction with its new leases. Also returns the number of keys that it visits.
    async fn commit_txn(
        &self,
        limits: CheckLimits,
        call: &Call,
        txn: Txn,
        grants: &[LeaseGrant],
    ) -> Result<(Done, usize), Status> {
        let command = Command::Txn(txn);
        self.authorize(limits, call, &command).await?;
        let Command::Txn(txn) = command else {
            unreachable!("the command was built as a transaction above")
        };
        if txn.adds_job() {
            jobs::check_room(
                &self.ctx.member.state(),
                cost_of_txn(&txn),
                self.ctx.config.quota_backend_bytes,
            )?;
        }
        if txn.has_puts() {
            let expiring_bytes = largest_path(&txn, &|put| expiring::bytes_of_put(&self.ctx, put));
            expiring::check_expiring_quota(&self.ctx, expiring_bytes).await?;
            self.ctx
                .check_quota(cost_of_txn(&txn) + grants.len() * session::LEASE_COST_BYTES)
                .await?;
        }
        let state = self.ctx.member.state();
        let keys = state.check_txn_keys(&txn).map_err(errors::of_command)?;
        drop(state);
        let done = if grants.is_empty() {
            let command = Command::Txn(txn);
            self.ctx
                .propose_authorized(limits, &call.caller, &command)
                .await?
        } else {
            Box::pin(self.propose_expiring(limits, call, txn, grants)).await?
        };
        Ok((done, keys))
    }

    async fn write_txn(&self, call: &Call, txn: Txn, grants: &[LeaseGrant]) -> Reply<pb::TxnResponse> {
        let (done, keys) = self.commit_txn(self.ctx.limits(), call, txn, grants).await?;
        self.wait_for_mirror(call, &done).await;
        let Done { outcome, header } = done;
        let Outcome::Txn(outcome) = outcome else {
            return Err(mismatch(&outcome));
        };
        let response = move || bounded(convert::txn_response(header, &outcome), false);
        self.ctx.build_write_response(keys, response).await
    }

    /// Runs `read`, on another thread if it is long.
    async fn read<T: Send + 'static>(
        &self,
        is_long: bool,
        read: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        if is_long {
            // Boxing keeps this step out of the future of every read.
            Box::pin(self.ctx.short_work.run(read)).await?
        } else {
            read()
        }
    }
}

/// Returns the keys of a transaction's operations, without those of nested transactions.
fn keys_of(txn: &Txn) -> impl Iterator<Item = KeyRange<'_>> {
    txn.success.iter().chain(&txn.failure).filter_map(|op| match op {
        TxnOp::Put(put) => Some(KeyRange::Single(&put.key)),
        TxnOp::Range(range) => Some(KeyRange::new(&range.key, &range.range_end)),
        TxnOp::DeleteRange(delete) => Some(KeyRange::new(&delete.key, &delete.range_end)),
        TxnOp::Txn(_) => None,
    })
}

/// Returns the maximum quota cost of a transaction, which is that of its more expensive branch.
fn cost_of_txn(txn: &Txn) -> usize {
    largest_path(txn, &|put| PUT_COST_BYTES + put.key.len() + put.value.len())
}

/// Returns the largest sum of the puts' costs on any path through a transaction.
fn largest_path(txn: &Txn, cost_of_put: &dyn Fn(&Put) -> usize) -> usize {
    let cost_of_path = |ops: &[TxnOp]| -> usize {
        let cost = |op: &TxnOp| match op {
            TxnOp::Put(put) => cost_of_put(put),
            TxnOp::Txn(txn) => largest_path(txn, cost_of_put),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => 0,
        };
        ops.iter().map(cost).sum()
    };
    cost_of_path(&txn.success).max(cost_of_path(&txn.failure))
}

/// Returns whether the transaction accepts stale data, which requires that all of its ranges are
/// serializable. A transaction with only comparisons is linearizable.
fn is_serializable(txn: &pb::TxnRequest) -> bool {
    use pb::request_op::Request as Op;
    let mut ops = txn.success.iter().chain(&txn.failure).peekable();
    ops.peek().is_some()
        && ops.all(|op| match &op.request {
            Some(Op::RequestRange(range)) => range.serializable,
            Some(Op::RequestTxn(txn)) => is_serializable(txn),
            _ => false,
        })
}

/// The gRPC methods.
impl Kv {
    pub async fn range(&self, request: Request<pb::RangeRequest>) -> Reply<pb::RangeResponse> {
        let (call, request) = (request.call, request.message);
        if request.key.is_empty() {
            return Err(errors::empty_key());
        }
        if !request.serializable {
            if self.ctx.is_passive_learner() {
                return Err(errors::not_for_learners());
            }
            self.ctx.linearizable().await?;
        }
        self.hurry_mirror(&call);
        let range = convert::range(request).map_err(errors::of_command)?;
        let state = self.ctx.serializable().await?;
        let header = self.ctx.header(state.revision());
        let keys = KeyRange::new(&range.key, &range.range_end);
        let part = auth::check(&state, &call.caller, |access| access.listable(keys))
            .inspect_err(|_| call.name_keys([keys]))?;
        let is_long = part.is_some() || state.keys_to_visit(&range) > INLINE_KEYS;
        self.read(is_long, move || {
            let outcome = match &part {
                Some(part) => state.range_within(&range, part),
                None => state.range(&range),
            };
            let outcome = outcome.map_err(errors::of_command)?;
            bounded(convert::range_response(header, &outcome, range.keys_only), true)
        })
        .await
    }

    pub async fn range_stream(&self, request: Request<pb::RangeRequest>) -> Reply<RangeStream> {
        let (call, request) = (request.call, request.message);
        if request.key.is_empty() {
            return Err(errors::empty_key());
        }
        let serializable = request.serializable;
        let range = convert::range(request).map_err(errors::of_command)?;
        range_stream::check(&range)?;
        if !serializable {
            self.ctx.linearizable().await?;
        }
        let guard = Guard::for_reading(&self.ctx, call, &range.key, &range.range_end).await?;
        let (state, keys_only) = (self.ctx.serializable().await?, range.keys_only);
        let header = self.ctx.header(state.revision());
        // The records are shared with the state. Converting them is the expensive part, and that happens
        // piece by piece.
        let is_long = state.keys_to_visit(&range) > INLINE_KEYS;
        let read = move || state.range(&range).map_err(errors::of_command);
        let outcome = self.read(is_long, read).await?;
        let piece_bytes = self.ctx.config.max_request_bytes;
        let pieces = range_stream::in_pieces(header, outcome, keys_only, piece_bytes);
        Ok(Response::new(guard.stream(pieces)))
    }

    pub async fn put(&self, request: Request<pb::PutRequest>) -> Reply<pb::PutResponse> {
        let (call, request) = (request.call, request.message);
        self.check_size(&request)?;
        let cost = PUT_COST_BYTES + request.key.len() + request.value.len();
        let put = convert::put(request);
        let expiring_bytes = expiring::bytes_of_put(&self.ctx, &put);
        let command = Command::Put(put);
        self.authorize(self.ctx.limits(), &call, &command).await?;
        expiring::check_expiring_quota(&self.ctx, expiring_bytes).await?;
        self.ctx.check_quota(cost).await?;
        let Done { outcome, header } = self.write(&call, command).await?;
        match outcome {
            Outcome::Put(outcome) => Ok(Response::new(convert::put_response(header, &outcome))),
            other => Err(mismatch(&other)),
        }
    }

    pub async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Reply<pb::DeleteRangeResponse> {
        let (call, request) = (request.call, request.message);
        self.check_size(&request)?;
        let command = Command::DeleteRange(convert::delete_range(request));
        self.authorize(self.ctx.limits(), &call, &command).await?;
        let Done { outcome, header } = self.write(&call, command).await?;
        let Outcome::DeleteRange(outcome) = outcome else {
            return Err(mismatch(&outcome));
        };
        let keys = outcome.prev.len();
        let response = move || bounded(convert::delete_response(header, &outcome), false);
        self.ctx.build_write_response(keys, response).await
    }

    pub async fn txn(&self, request: Request<pb::TxnRequest>) -> Reply<pb::TxnResponse> {
        let (call, request) = (request.call, request.message);
        self.check_size(&request)?;
        // Clients verify a token with an empty transaction, which as in etcd needs no leader.
        let serializable = is_serializable(&request) || request == pb::TxnRequest::default();
        let txn = convert::txn(request)?;
        if !txn.is_read_only() {
            return self.write_txn(&call, txn, &[]).await;
        }
        if !serializable {
            self.ctx.linearizable().await?;
        }
        self.hurry_mirror(&call);
        self.read_txn(&call, txn).await
    }

    pub async fn compact(&self, request: Request<pb::CompactionRequest>) -> Reply<pb::CompactionResponse> {
        let caller = request.caller();
        request.describe(|request| format!("revision {}", request.revision));
        // `physical` asks to wait until the space is freed. It is ignored, because compaction in memory is
        // immediate.
        let command = Command::Compact(convert::compact(request.get_ref()));
        let Done { header, .. } = self.ctx.propose(caller, command).await?;
        Ok(Response::new(pb::CompactionResponse { header: Some(header) }))
    }
}

#[cfg(test)]
mod tests {
    use pb::request_op::Request as Op;

    use super::*;

    #[test]
    fn a_transaction_is_serializable_only_if_all_its_ranges_are() {
        let range = |serializable| {
            Op::RequestRange(pb::RangeRequest {
                serializable,
                ..Default::default()
            })
        };
        let txn = |ops: Vec<Op>| pb::TxnRequest {
            compare: vec![pb::Compare::default()],
            success: ops
                .into_iter()
                .map(|op| pb::RequestOp { request: Some(op) })
                .collect(),
            ..Default::default()
        };
        assert!(is_serializable(&txn(vec![range(true), range(true)])));
        assert!(!is_serializable(&txn(vec![range(true), range(false)])));
        assert!(!is_serializable(&txn(vec![])));
        assert!(!is_serializable(&txn(vec![
            range(true),
            Op::RequestTxn(txn(vec![]))
        ])));
    }
}
