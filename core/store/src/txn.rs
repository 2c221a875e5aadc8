//! Plans and executes transactions.
//!
//! Planning evaluates the comparisons, including nested ones, against the state before the transaction. The
//! chosen branches are the *path*. Planning also checks every operation on the path, so execution cannot
//! fail. Both steps visit the transaction in the same order.

use std::ops::ControlFlow;

use cfgstore_common::namespace::CANARY_PREFIX;

use crate::auth::AuthError;
use crate::command::{
    Command, Compare, CompareResult, CompareTarget, Consent, Put, PutViolation, Txn, TxnOp,
};
use crate::error::CommandError;
use crate::key::KeyRange;
use crate::outcome::{RangeView, TxnOpOutcome, TxnOutcome};
use crate::record::Record;
use crate::state::State;
use crate::write::Writer;

/// The comparison result of each transaction on the path, in depth-first order.
pub(crate) type Path = Vec<bool>;

/// Decides whether a command may write the server's keys and protected keys. The caller does not matter for that.
#[derive(Clone, Copy)]
pub(crate) enum Authority<'a> {
    Client,
    Server,
    Publication(&'a Consent),
    Release(&'a Consent),
}

impl Authority<'_> {
    pub fn of(command: &Command) -> Authority<'_> {
        match command {
            Command::ServerTxn(_) => Authority::Server,
            Command::Publish(publication) => Authority::Publication(&publication.consent),
            Command::Release(publication) => Authority::Release(&publication.consent),
            _ => Authority::Client,
        }
    }

    #[inline]
    pub fn check_write(self, state: &State, keys: KeyRange<'_>) -> Result<(), CommandError> {
        match (self, keys) {
            (Authority::Client, _) => state.check_client_write(keys)?,
            (Authority::Publication(consent), KeyRange::Single(key)) => {
                return Ok(state.check_publishable(key, consent)?);
            }
            (Authority::Release(consent), KeyRange::Single(key)) => {
                return Ok(match state.check_not_frozen(keys) {
                    Ok(()) => state.check_publishable(key, consent),
                    Err(_) => state.check_approved(key, consent),
                }?);
            }
            (Authority::Server | Authority::Publication(_) | Authority::Release(_), _) => {}
        }
        Ok(state.check_unprotected(keys)?)
    }
}

fn ops(txn: &Txn, succeeded: bool) -> &[TxnOp] {
    if succeeded { &txn.success } else { &txn.failure }
}

/// Returns the reads and writes on a path.
pub(crate) fn ops_on<'a>(txn: &'a Txn, path: &mut std::slice::Iter<'_, bool>) -> Vec<&'a TxnOp> {
    let mut found = Vec::new();
    for op in ops(txn, path.next() == Some(&true)) {
        match op {
            TxnOp::Txn(nested) => found.extend(ops_on(nested, path)),
            op => found.push(op),
        }
    }
    found
}

/// Decides the path and checks that everything on it can run.
pub(crate) fn plan(state: &State, txn: &Txn, by: Authority<'_>) -> Result<Path, CommandError> {
    let mut path = Path::new();
    plan_into(state, txn, by, &mut path)?;
    Ok(path)
}

fn plan_into(state: &State, txn: &Txn, by: Authority<'_>, path: &mut Path) -> Result<(), CommandError> {
    let succeeded = txn.compare.iter().all(|compare| holds(state, compare));
    path.push(succeeded);
    for op in ops(txn, succeeded) {
        match op {
            TxnOp::Range(range) => state.check_readable(range.revision)?,
            TxnOp::Put(put) => check_put_can_run(state, put, by)?,
            TxnOp::DeleteRange(delete) => {
                by.check_write(state, KeyRange::new(&delete.key, &delete.range_end))?
            }
            TxnOp::Txn(nested) => plan_into(state, nested, by, path)?,
        }
    }
    Ok(())
}

/// Checks that a put can use its lease, and that its key exists if the put keeps the value or lease. Checking
/// the state before a transaction is enough, because no other operation on the path can change the key or a
/// lease.
pub(crate) fn check_put_can_run(state: &State, put: &Put, by: Authority<'_>) -> Result<(), CommandError> {
    // A client could delete a key with a lease by revoking that lease.
    let by = if put.lease == 0 { by } else { Authority::Client };
    by.check_write(state, KeyRange::Single(&put.key))?;
    state.check_not_redacted(&put.key, &put.value)?;
    if !matches!(by, Authority::Client) {
        state.check_new_protection(&put.key, &put.value)?;
    }
    if let (Authority::Release(consent), Some(key)) = (by, put.key.strip_prefix(CANARY_PREFIX)) {
        state.check_freezable(key, consent)?;
    }
    if put.lease != 0 {
        let id = put.lease;
        let lease = state.lease(id).ok_or(CommandError::LeaseNotFound { id })?;
        if lease.session().is_some() && !lease.attached.contains_key(put.key.as_ref()) {
            return Err(AuthError::PermissionDenied.into());
        }
    }
    if (put.ignore_value || put.ignore_lease) && !state.live.contains_key(put.key.as_ref()) {
        return Err(CommandError::KeyNotFound);
    }
    Ok(())
}

/// Returns the first violation whose put is on the path.
pub(crate) fn first_violation<'a>(
    txn: &Txn,
    path: &Path,
    violations: &'a [PutViolation],
) -> Option<&'a PutViolation> {
    let mut on_path = Vec::new();
    number_puts(txn, true, &mut path.iter(), &mut 0, &mut on_path);
    violations
        .iter()
        .find(|violation| on_path.binary_search(&violation.put).is_ok())
}

/// Numbers the puts as described at [`PutViolation::put`] and collects those on the path in `running`. `runs`
/// is true if `txn` itself is on the path.
fn number_puts(
    txn: &Txn,
    runs: bool,
    path: &mut std::slice::Iter<'_, bool>,
    next: &mut u32,
    running: &mut Vec<u32>,
) {
    let succeeded = runs.then(|| *path.next().expect("the path was planned for this transaction"));
    for branch in [true, false] {
        let runs = succeeded == Some(branch);
        for op in ops(txn, branch) {
            match op {
                TxnOp::Put(_) => {
                    if runs {
                        running.push(*next);
                    }
                    *next += 1;
                }
                TxnOp::Txn(nested) => number_puts(nested, runs, path, next, running),
                TxnOp::Range(_) | TxnOp::DeleteRange(_) => {}
            }
        }
    }
}

/// Runs a planned transaction.
pub(crate) fn execute(writer: &mut Writer<'_>, txn: &Txn, path: &Path) -> TxnOutcome {
    let mut path = path.iter().copied();
    let outcome = execute_next(writer, txn, &mut path);
    assert!(
        path.next().is_none(),
        "a transaction runs along the whole path planned for it"
    );
    outcome
}

fn execute_next(writer: &mut Writer<'_>, txn: &Txn, path: &mut impl Iterator<Item = bool>) -> TxnOutcome {
    let succeeded = path.next().expect("the path was planned for this transaction");
    let responses = ops(txn, succeeded)
        .iter()
        .map(|op| match op {
            TxnOp::Range(range) => TxnOpOutcome::Range(RangeView {
                state: writer.view(),
                range: range.clone(),
            }),
            TxnOp::Put(put) => TxnOpOutcome::Put(writer.put(put)),
            TxnOp::DeleteRange(delete) => TxnOpOutcome::DeleteRange(writer.delete_range(delete)),
            TxnOp::Txn(nested) => TxnOpOutcome::Txn(execute_next(writer, nested, path)),
        })
        .collect();
    TxnOutcome {
        revision: writer.state().revision(),
        succeeded,
        responses,
    }
}

/// Returns whether a comparison holds for every key in its range. An empty range acts as one missing key.
fn holds(state: &State, compare: &Compare) -> bool {
    let keys = KeyRange::new(&compare.key, &compare.range_end);
    let mut found = false;
    let mut all = true;
    state.for_each_live(keys, 0, false, |record| {
        found = true;
        all = record_holds(compare, Some(record));
        if all {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    });
    if found { all } else { record_holds(compare, None) }
}

fn record_holds(compare: &Compare, record: Option<&Record>) -> bool {
    let number = |of: fn(&Record) -> i64| record.map_or(0, of);
    let ordering = match &compare.target {
        CompareTarget::Version(operand) => number(Record::version).cmp(operand),
        CompareTarget::Create(operand) => number(Record::create_revision).cmp(operand),
        CompareTarget::Mod(operand) => number(Record::mod_revision).cmp(operand),
        CompareTarget::Lease(operand) => number(Record::lease).cmp(operand),
        CompareTarget::Value(operand) => match record {
            Some(record) => record.value().cmp(operand.as_ref()),
            None => return false,
        },
    };
    match compare.result {
        CompareResult::Equal => ordering.is_eq(),
        CompareResult::Greater => ordering.is_gt(),
        CompareResult::Less => ordering.is_lt(),
        CompareResult::NotEqual => ordering.is_ne(),
    }
}
