//! Writes by name. The member resolves the names in its own state, and proposes an ordinary transaction with guards, so
//! that schemas and all other rules for writes apply. If a guard fails, it plans again.

use std::cell::Cell;
use std::sync::Arc;

use cfgstore_client::names::{Keys, Plan, Stored};
use cfgstore_client::paths::path;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Error, ErrorKind, cause};
use cfgstore_host::grpc::{Call, Reply, Request};
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1::{FencingLock, WriteNamesRequest, WriteNamesResponse};
use cfgstore_server_base::errors;
use cfgstore_server_base::errors::mismatch;
use cfgstore_store::{
    Access, Caller, CheckLimits, Command, CommandError, KeyRange, Outcome, State, Txn, TxnOp, TxnOpOutcome,
};
use tonic::{Code, Response, Status};

use super::Kv;
use crate::{convert, fence};

/// After this many lost races, the client tries again itself.
const MAX_ATTEMPTS: usize = 16;
/// A plan that searches more documents than this is made on another thread.
const MAX_INLINE_BYTES: usize = 64 * 1024;
/// The limit on the keys that one request can refer to: a name and each part before a dot count once in each layer.
const MAX_CANDIDATE_KEYS: usize = 4_096;

impl Kv {
    pub async fn write_names(&self, request: Request<WriteNamesRequest>) -> Reply<WriteNamesResponse> {
        let call = request.call;
        let mut request = request.message;
        let locks = std::mem::take(&mut request.fence);
        let request = Arc::new(request);
        fence::check_size(&locks)?;
        self.check_size(&*request)?;
        self.check_name_count(&request)?;

        // This member's state may be old. The guards of a committed plan prove it right, and any other answer is given
        // only after a read barrier.
        let mut is_current = false;
        let mut turn = None;
        let mut attempts = 0;
        while attempts < MAX_ATTEMPTS {
            let planned = self.plan_names(&call.caller, &request).await;
            // A lost lock comes before a false condition, after which the caller would try again.
            let planned = self.check_fence(&call.caller, &locks).and(planned);
            let is_guarded_write = planned
                .as_ref()
                .is_ok_and(|plan| plan.should_commit() && !plan.is_unguarded);
            if !is_current && (request.check_only || !is_guarded_write) {
                self.ctx.linearizable().await.map_err(without_effect)?;
                is_current = true;
                continue;
            }

            let plan = planned?;
            let (txn, ttls_secs) = plan.for_member().map_err(refusal)?;
            let mut txn = convert::txn(txn)?;
            if request.check_only || !plan.should_commit() {
                return self
                    .respond_without_write(&call, plan, txn, request.check_only)
                    .await;
            }

            // Concurrent writes of one document would all read the same value, and all but one would have to retry.
            if let Some(key) = &plan.rewritten_key {
                turn = turn.or_else(|| self.turns.try_take(key));
                if turn.is_none() {
                    turn = Some(self.turns.wait_for(key).await);
                    continue;
                }
                self.check_value_sizes(&txn)?;
            }

            txn.compare.extend(fence::comparisons(&locks));
            let grants = self.attach_leases(&mut txn, &ttls_secs)?;
            let (done, _) = self.commit_txn(CheckLimits::NONE, &call, txn, &grants).await?;
            let Outcome::Txn(outcome) = &done.outcome else {
                return Err(mismatch(&done.outcome));
            };
            if outcome.succeeded {
                drop(turn);
                let deleted = plan.removes_field || outcome.responses.iter().any(has_deleted);
                self.wait_for_mirror(&call, &done).await;
                return Ok(Response::new(WriteNamesResponse {
                    header: Some(done.header),
                    false_conditions: Vec::new(),
                    deleted,
                }));
            }
            // The member has applied the failed transaction, and so everything before it.
            is_current = true;
            attempts += 1;
        }
        Err(errors::contention(
            cause!("other clients kept changing these keys").hint("try again"),
        ))
    }

    fn check_fence(&self, caller: &Caller, locks: &[FencingLock]) -> Result<(), Status> {
        if locks.is_empty() {
            return Ok(());
        }
        fence::check_held(locks, &self.ctx.member.state(), self.ctx.cluster_id(), caller)
    }

    /// Applies the limits of a transaction to the request. They then bound its guards too.
    fn check_name_count(&self, request: &WriteNamesRequest) -> Result<(), Status> {
        let count = request.conditions.len().max(request.writes.len());
        let limit = self.ctx.limits().max_txn_ops;
        if count > limit {
            return Err(errors::of_command(CommandError::TooManyOps { count, limit }));
        }

        let documents: usize = names_of(request).map(|name| path::documents(name).count()).sum();
        let key_bytes = |name: &[u8]| {
            let longest_layer = request.layers.iter().map(|layer| layer.len()).max();
            (longest_layer.unwrap_or(0) + name.len()) * (1 + path::documents(name).count())
        };
        let all_key_bytes = names_of(request).map(key_bytes).sum::<usize>() * request.layers.len();
        if documents * request.layers.len() > MAX_CANDIDATE_KEYS
            || all_key_bytes > self.ctx.config.max_request_bytes
        {
            return Err(errors::too_large());
        }
        Ok(())
    }

    /// Refuses a document that has grown beyond what a put could write.
    fn check_value_sizes(&self, txn: &Txn) -> Result<(), Status> {
        let size_bytes = |op: &TxnOp| match op {
            TxnOp::Put(put) => put.key.len() + put.value.len(),
            _ => 0,
        };
        if txn.success.iter().map(size_bytes).sum::<usize>() > self.ctx.config.max_request_bytes {
            return Err(errors::too_large());
        }
        Ok(())
    }

    async fn plan_names(&self, caller: &Caller, request: &Arc<WriteNamesRequest>) -> Result<Plan, Status> {
        let state = self.ctx.member.state();
        let has_dots = names_of(request).any(|name| path::parent(name).is_some());
        let budget_bytes = if has_dots { MAX_INLINE_BYTES } else { usize::MAX };
        let is_short = !has_dots || is_simple(request);
        if is_short && let Some(planned) = plan_within(budget_bytes, &state, caller, request) {
            return planned;
        }
        let (caller, request) = (caller.clone(), request.clone());
        let plan = move || plan_within(usize::MAX, &state, &caller, &request).expect("there is no budget");
        Box::pin(self.ctx.short_work.run(plan)).await?
    }

    /// Answers a check, a false condition, an objection, or a request that has nothing to write.
    async fn respond_without_write(
        &self,
        call: &Call,
        plan: Plan,
        txn: Txn,
        check_only: bool,
    ) -> Reply<WriteNamesResponse> {
        // The rights are checked first, because even a response without a write tells something about the keys.
        self.authorize(CheckLimits::NONE, call, &Command::Txn(txn))
            .await?;
        let mut response = WriteNamesResponse {
            false_conditions: plan.false_conditions,
            ..WriteNamesResponse::default()
        };
        if response.false_conditions.is_empty() {
            if let Some(objection) = plan.objection {
                return Err(refusal(objection));
            }
            if !check_only {
                // A local caller then waits for the mirror to show this revision.
                self.hurry_mirror(call);
                response.header = Some(self.ctx.current_header());
            }
        }
        Ok(Response::new(response))
    }
}

fn names_of(request: &WriteNamesRequest) -> impl Iterator<Item = &[u8]> {
    let conditions = request.conditions.iter().map(|condition| &condition.name[..]);
    conditions.chain(request.writes.iter().map(|write| &write.name[..]))
}

/// Returns whether the request itself is small, so that only the documents decide how long its plan takes.
fn is_simple(request: &WriteNamesRequest) -> bool {
    let segments: usize = names_of(request).map(|name| path::segments(name).count()).sum();
    let value_bytes: usize = request.writes.iter().map(|write| write.value.len()).sum();
    segments <= 16 && value_bytes <= MAX_INLINE_BYTES
}

/// Makes a plan. Returns `None` if the values that it reads exceed the budget.
fn plan_within(
    budget_bytes: usize,
    state: &State,
    caller: &Caller,
    request: &WriteNamesRequest,
) -> Option<Result<Plan, Status>> {
    let access = match state.auth().access(caller) {
        Ok(access) => access,
        Err(error) => return Some(Err(errors::of_auth(error))),
    };
    let keys = StateKeys {
        state,
        access,
        remaining_bytes: Cell::new(Some(budget_bytes)),
    };
    let planned = Plan::new(request, &keys);
    keys.remaining_bytes.get()?;
    Some(planned.map_err(refusal))
}

struct StateKeys<'a> {
    state: &'a State,
    access: Access<'a>,
    /// Once this is `None`, all keys count as absent, and the plan is discarded.
    remaining_bytes: Cell<Option<usize>>,
}

impl Keys for StateKeys<'_> {
    fn get(&self, key: &[u8]) -> Option<Stored<'_>> {
        let record = self.state.get(key)?;
        let value = record.value();
        let remaining_bytes = self.remaining_bytes.get()?.checked_sub(value.len());
        self.remaining_bytes.set(remaining_bytes);
        remaining_bytes?;
        Some(Stored {
            value,
            is_sealed: is_envelope(value),
            unopened: None,
            create_revision: record.create_revision(),
            mod_revision: record.mod_revision(),
            lease: record.lease(),
        })
    }

    fn may_read(&self, key: &[u8]) -> bool {
        self.access.may_read(KeyRange::Single(key))
    }
}

fn has_deleted(outcome: &TxnOpOutcome) -> bool {
    matches!(outcome, TxnOpOutcome::DeleteRange(deletion) if deletion.deleted > 0)
}

fn refusal(error: Error) -> Status {
    let message = error.exact();
    match error.kind {
        ErrorKind::NotFound => message.into_status(Code::NotFound),
        ErrorKind::Denied => message.into_status(Code::PermissionDenied),
        ErrorKind::TooLarge => {
            ErrorCode::RequestTooLarge.attach(message.into_status(Code::ResourceExhausted))
        }
        ErrorKind::Sealed => ErrorCode::ValueSealed.attach(message.into_status(Code::FailedPrecondition)),
        _ => message.into_status(Code::InvalidArgument),
    }
}

/// Marks the failure of a read barrier, which a client would otherwise take for a write with an unknown outcome.
fn without_effect(status: Status) -> Status {
    if status.code() != Code::Unavailable || ErrorCode::from_metadata(status.metadata()).is_some() {
        return status;
    }
    ErrorCode::NotSent.attach(status)
}
