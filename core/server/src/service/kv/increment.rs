//! Adds to a counter with an ordinary transaction, so that schemas and all other rules for writes apply.
//!
//! The member reads the counter, and proposes to replace that value by the sum. If another write comes first, it tries
//! again with nested transactions, which also accept the next few values that the counter would reach by the same
//! amount. For the value 5 and the amount 1, that is "if it is 5, put 6; else if it is 6, put 7; else …".

use bytes::Bytes;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_proto::cfgstore::v1::{IncrementRequest, IncrementResponse};
use cfgstore_server_base::errors::mismatch;
use cfgstore_store::{
    Command, Compare, CompareTarget, LeaseGrant, Outcome, Put, Record, Txn, TxnOp, TxnOpOutcome, TxnOutcome,
};
use tonic::{Response, Status};

use super::Kv;

const MAX_ATTEMPTS: usize = 16;
/// The number of successive values that a repeated attempt accepts. With only the value that it has read, a follower
/// would lose every race against a leader that keeps counting.
const MAX_EXPECTED_VALUES: usize = 8;

/// One transaction that tries to increment the counter.
struct IncrementAttempt {
    txn: Txn,
    /// The lease for the time to live of a new counter. It is empty for an existing one.
    grants: Vec<LeaseGrant>,
    /// The sum that the transaction writes at each depth of its nesting.
    sums: Vec<i64>,
}

impl Kv {
    /// Adds to a counter. The response has `counted: false` if no attempt was possible, or if all have lost their race.
    pub async fn increment(&self, request: Request<IncrementRequest>) -> Reply<IncrementResponse> {
        let call = request.call;
        let request = request.message;
        self.check_size(&request)?;
        // The rights are checked first, because even a response without a write tells something about the keys.
        // They depend only on the keys, so the values in this transaction do not matter.
        self.authorize(
            self.ctx.limits(),
            &call,
            &Command::Txn(compare_and_swap(&request, None, 0)),
        )
        .await?;

        let key_guard = self.turns.wait_for(&request.key).await;
        let mut expected_values = 1;
        for _ in 0..MAX_ATTEMPTS {
            let Some(IncrementAttempt { txn, grants, sums }) =
                self.plan_increment(&request, expected_values)?
            else {
                break;
            };
            let (done, _) = self.commit_txn(self.ctx.limits(), &call, txn, &grants).await?;
            let Outcome::Txn(outcome) = &done.outcome else {
                return Err(mismatch(&done.outcome));
            };
            if let Some(depth) = depth_of_success(outcome) {
                drop(key_guard);
                // A local caller reads from the host's copy of the store, and must find the sum there.
                self.wait_for_mirror(&call, &done).await;
                return Ok(Response::new(IncrementResponse {
                    header: Some(done.header),
                    counted: true,
                    sum: sums[depth],
                }));
            }
            // Each depth uses up to two of a transaction's operations.
            expected_values = (self.ctx.limits().max_txn_ops / 2).clamp(1, MAX_EXPECTED_VALUES);
        }
        Ok(Response::new(IncrementResponse {
            header: Some(self.ctx.current_header()),
            ..IncrementResponse::default()
        }))
    }

    /// Returns the transaction for the counter's present value, and for the next ones up to `expected_values`. Returns
    /// `None` if the request's condition fails, if the value is no integer or would overflow, or if a missing key has
    /// no time to live.
    fn plan_increment(
        &self,
        request: &IncrementRequest,
        expected_values: usize,
    ) -> Result<Option<IncrementAttempt>, Status> {
        let state = self.ctx.member.state();
        let amount = request.amount;
        // The request may require that another key still has a revision, where 0 means that it is missing.
        if !request.if_key.is_empty()
            && state.get(&request.if_key).map_or(0, Record::mod_revision) != request.if_revision
        {
            return Ok(None);
        }

        // A missing counter is only created as a key that expires.
        let Some(record) = state.get(&request.key) else {
            let mut txn = compare_and_swap(request, None, amount);
            let grants = self.attach_leases(&mut txn, &[request.ttl_secs])?;
            if request.ttl_secs == 0 {
                return Ok(None);
            }
            return Ok(Some(IncrementAttempt {
                txn,
                grants,
                sums: vec![amount],
            }));
        };

        // Each transaction falls back to that for the next value, so they are nested from the last to the first.
        // For the value 5 and the amount 1, `values` is 5, 6, 7 and so on, and `sums` begins at 6.
        let values = std::iter::successors(parse_counter(record.value()), |value| value.checked_add(amount));
        let sums: Vec<_> = values.skip(1).take(expected_values).collect();
        let mut nested: Option<Txn> = None;
        for &sum in sums.iter().rev() {
            nested = Some(Txn {
                failure: Vec::from_iter(nested.map(TxnOp::Txn)),
                ..compare_and_swap(request, Some(sum - amount), sum)
            });
        }
        Ok(nested.map(|txn| IncrementAttempt {
            txn,
            grants: Vec::new(),
            sums,
        }))
    }
}

/// Returns the transaction that writes `sum` if the key has the value `old`. With `None`, the key must be absent.
fn compare_and_swap(request: &IncrementRequest, old: Option<i64>, sum: i64) -> Txn {
    let text = |number: i64| Bytes::from(number.to_string());
    let expected = old.map_or(CompareTarget::Mod(0), |old| CompareTarget::Value(text(old)));
    let mut compare = vec![Compare::equal(request.key.clone(), expected)];
    if !request.if_key.is_empty() {
        compare.push(Compare::equal(
            request.if_key.clone(),
            CompareTarget::Mod(request.if_revision),
        ));
    }
    let put = Put {
        // An existing counter keeps its time to live.
        ignore_lease: old.is_some(),
        ..Put::new(request.key.clone(), text(sum))
    };
    Txn {
        compare,
        success: vec![TxnOp::Put(put)],
        failure: Vec::new(),
    }
}

/// Parses a counter. It refuses spellings such as `+5` or `05`, because [`compare_and_swap`] compares the stored bytes
/// with the canonical text, which would never match.
fn parse_counter(value: &[u8]) -> Option<i64> {
    let number: i64 = str::from_utf8(value).ok()?.parse().ok()?;
    if number.to_string().as_bytes() != value {
        return None;
    }
    Some(number)
}

/// Returns how deeply the transaction that has succeeded is nested, or `None` if none has.
fn depth_of_success(outcome: &TxnOutcome) -> Option<usize> {
    match outcome.responses.first() {
        Some(TxnOpOutcome::Txn(nested)) => Some(1 + depth_of_success(nested)?),
        _ => outcome.succeeded.then_some(0),
    }
}
