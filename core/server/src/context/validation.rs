//! Validates written values against the schemas before they are proposed, never when they are applied.
//!
//! All client writes pass through [`Context::propose`](crate::context::Context::propose), which attaches the
//! result of the validation to the command. When the store applies the command, it only checks that the
//! schemas have not changed since. No value can therefore bypass a schema, a slow schema delays only one
//! caller, and members whose validators differ do not diverge.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use cfgstore_common::IgnorePoison;
use cfgstore_common::namespace::is_reserved;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_schema::{Rule, Schemas, Steps};
use cfgstore_server_base::errors;
use cfgstore_server_base::violations::{encode_report, status_from_report, violations_to_wire};
use cfgstore_server_base::workers::{Cancellation, Workers};
use cfgstore_store::{
    Command, KeyRange, Publication, Put, PutViolation, Rollback, State, Txn, TxnOp, Validated,
};
use tonic::Status;

/// Maximum total size of the reports in one command. Further violations have an empty report.
const MAX_REPORTED_BYTES: usize = 64 * 1024;
/// Validation runs on the runtime thread up to this many steps (about a millisecond).
const STEPS_INLINE: u64 = 50_000;
/// Validation runs on the runtime thread up to this total size of values.
const BYTES_INLINE: usize = 64 * 1024;

/// Validates values and caches the compiled schemas.
pub(crate) struct Validator {
    short_work: Workers,
    /// Used for rollbacks, which may write every key.
    long_work: Workers,
    /// The schemas of the most recently used state.
    compiled: Mutex<Arc<Compiled>>,
}

#[derive(Default)]
struct Compiled {
    schema_revision: i64,
    schemas: Schemas,
}

impl Validator {
    pub fn new(short_work: Workers, long_work: Workers) -> Validator {
        Validator {
            short_work,
            long_work,
            compiled: Mutex::default(),
        }
    }

    /// Wraps `command` with the result of validating it against the schemas of `state`. Returns it unchanged
    /// if it has no puts or no schema was ever bound.
    pub async fn validated(&self, state: &State, command: Command) -> Result<Command, Status> {
        let schema_revision = state.schema_revision();
        if schema_revision == 0 || !command.has_puts() {
            return Ok(command);
        }
        let compiled = self.compiled(state);
        let violations = if let Command::Rollback(rollback) = &command {
            let (state, rollback) = (state.clone(), rollback.clone());
            self.long_work
                .run_cancellable(move |call| validate_rollback(&state, &rollback, &compiled.schemas, call))
                .await??
        } else {
            let puts = Puts::of(state, &command).under(&compiled.schemas);
            match validate_inline(&compiled.schemas, &puts) {
                Some(violations) => violations,
                None => {
                    let validate =
                        move || validate(&compiled.schemas, &puts, &mut Steps::new(Steps::PER_WRITE));
                    self.short_work.run(validate).await?
                }
            }
        };
        Ok(Command::Validated(Validated {
            schema_revision,
            violations,
            command: Box::new(command),
        }))
    }

    /// Fails if any put in `command` violates a schema. Does not propose the command.
    pub async fn allow(&self, state: &State, command: Command) -> Result<(), Status> {
        let Command::Validated(validated) = self.validated(state, command).await? else {
            return Ok(());
        };
        match validated.violations.into_iter().next() {
            Some(violation) => Err(status_from_report(violation.report)),
            None => Ok(()),
        }
    }

    /// Returns the violations that a put of this value would cause.
    pub async fn check(&self, state: &State, key: Bytes, value: Bytes) -> Result<pb::Violations, Status> {
        let compiled = self.compiled(state);
        let validate = move || {
            let refusals = compiled
                .schemas
                .validate(&key, &value, &mut Steps::new(Steps::PER_WRITE));
            violations_to_wire(&key, refusals)
        };
        self.short_work.run(validate).await
    }

    /// Returns the violations of all puts in `command`. The caller must be on a worker.
    pub fn violations(&self, state: &State, command: &Command) -> pb::Violations {
        let schemas = &self.compiled(state).schemas;
        let (mut all, mut steps) = (pb::Violations::default(), Steps::new(Steps::PER_WRITE));
        for (_, key, value) in Puts::of(state, command).under(schemas).0 {
            let found = violations_to_wire(&key, schemas.validate(&key, &value, &mut steps));
            all.count += found.count;
            all.violations.extend(found.violations);
            all.violations.truncate(cfgstore_schema::MAX_VIOLATIONS);
        }
        all
    }

    /// Returns the schemas of `state`. New schemas are compiled on first use.
    fn compiled(&self, state: &State) -> Arc<Compiled> {
        let mut compiled = self.compiled.lock().ignore_poison();
        let schema_revision = state.schema_revision();
        if compiled.schema_revision != schema_revision {
            let rules = state.schemas().map(|(pattern, rule)| Rule {
                pattern,
                schema: &rule.schema,
                sealed: rule.sealed,
            });
            *compiled = Arc::new(Compiled {
                schema_revision,
                schemas: Schemas::new(rules, &compiled.schemas),
            });
        }
        compiled.clone()
    }
}

/// Returns whether schemas apply to an entry. They do not to those that the server writes.
pub(crate) fn has_schema(key: &[u8], value: &[u8]) -> bool {
    !is_reserved(key) && !cfgstore_client::environment::Declaration::is_entry(key, value)
}

/// The number (see `PutViolation`), key and value of each put that sets a value. Reserved keys are excluded.
struct Puts(Vec<(u32, Bytes, Bytes)>);

impl Puts {
    fn of(state: &State, command: &Command) -> Puts {
        let mut puts = Puts(Vec::new());
        let mut next = 0;
        match command {
            Command::Put(put) => puts.add(put, &mut next),
            Command::Txn(txn)
            | Command::ServerTxn(txn)
            | Command::Publish(Publication { txn, .. })
            | Command::Release(Publication { txn, .. }) => puts.add_all(txn, &mut next),
            Command::Tree(command) => puts
                .0
                .extend(state.tree().into_iter().flat_map(|tree| tree.values(command))),
            other => assert!(!other.has_puts(), "no put may bypass the schemas"),
        }
        puts
    }

    fn add_all(&mut self, txn: &Txn, next: &mut u32) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Put(put) => self.add(put, next),
                TxnOp::Txn(txn) => self.add_all(txn, next),
                TxnOp::Range(_) | TxnOp::DeleteRange(_) => {}
            }
        }
    }

    fn add(&mut self, put: &Put, next: &mut u32) {
        // An existing value was already validated when it was written or when the schema was bound.
        if !put.ignore_value && has_schema(&put.key, &put.value) {
            self.0.push((*next, put.key.clone(), put.value.clone()));
        }
        *next += 1;
    }

    fn under(mut self, schemas: &Schemas) -> Puts {
        self.0.retain(|(_, key, _)| schemas.apply_to(key));
        self
    }
}

/// Validates the values that a rollback restores. They come from the history, and their number is unbounded.
fn validate_rollback(
    state: &State,
    rollback: &Rollback,
    schemas: &Schemas,
    call: &Cancellation,
) -> Result<Vec<PutViolation>, Status> {
    let keys = KeyRange::new(&rollback.key, &rollback.range_end);
    let plan = state
        .rollback_plan(keys, rollback.revision)
        .map_err(errors::of_command)?;
    let mut steps = Steps::new(Steps::PER_BIND);
    for (number, old) in (0..).zip(&plan.puts) {
        if call.is_cancelled() {
            return Err(Status::cancelled("the client has disconnected"));
        }
        if !is_reserved(old.key()) && schemas.apply_to(old.key()) {
            // A rollback executes all of its puts, so the first violation rejects it.
            let violation = validate_put(schemas, number, (old.key(), old.value()), &mut steps);
            if let Some(violation) = violation {
                return Ok(vec![violation]);
            }
        }
    }
    Ok(Vec::new())
}

/// Validates on the current thread. Returns `None` if that would delay other calls.
fn validate_inline(schemas: &Schemas, puts: &Puts) -> Option<Vec<PutViolation>> {
    let bytes: usize = puts.0.iter().map(|(_, _, value)| value.len()).sum();
    if bytes > BYTES_INLINE || puts.0.iter().any(|(_, key, _)| !schemas.are_compiled_for(key)) {
        return None;
    }
    let mut steps = Steps::new(STEPS_INLINE);
    let violations = validate(schemas, puts, &mut steps);
    (steps.left() > 0).then_some(violations)
}

fn validate(schemas: &Schemas, puts: &Puts, steps: &mut Steps) -> Vec<PutViolation> {
    let mut reported = 0;
    let validated = puts.0.iter();
    validated
        .filter_map(|(put, key, value)| {
            let mut violation = validate_put(schemas, *put, (key, value), steps)?;
            if reported > MAX_REPORTED_BYTES {
                violation.report = Bytes::new();
            }
            reported += violation.report.len();
            Some(violation)
        })
        .collect()
}

fn validate_put(
    schemas: &Schemas,
    put: u32,
    (key, value): (&[u8], &[u8]),
    steps: &mut Steps,
) -> Option<PutViolation> {
    let refusals = schemas.validate(key, value, steps);
    (!refusals.is_empty()).then(|| PutViolation {
        put,
        report: encode_report(violations_to_wire(key, refusals)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, value: &str) -> Put {
        Put {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..Put::default()
        }
    }

    #[test]
    fn puts_are_numbered_as_they_are_written() {
        let kept = Put {
            ignore_value: true,
            ..put("kept", "")
        };
        let inner = Txn {
            success: vec![TxnOp::Put(put("b", "1"))],
            failure: vec![TxnOp::Put(kept)],
            ..Txn::default()
        };
        let txn = Txn {
            success: vec![
                TxnOp::Put(put("a", "1")),
                TxnOp::Txn(inner),
                TxnOp::Put(put("c", "1")),
            ],
            failure: vec![TxnOp::Put(put("d", "1"))],
            ..Txn::default()
        };
        let puts = Puts::of(&cfgstore_store::Store::new().state(), &Command::Txn(txn));
        let numbered: Vec<(u32, &[u8])> = puts.0.iter().map(|(put, key, _)| (*put, &key[..])).collect();
        assert_eq!(numbered, [(0, &b"a"[..]), (1, b"b"), (3, b"c"), (4, b"d")]);
    }
}
