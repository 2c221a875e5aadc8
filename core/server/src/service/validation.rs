//! Validates written values against the schemas before they are proposed, never when they are applied.
//!
//! All client writes pass through [`Context::propose`](crate::context::Context::propose), which attaches the
//! result of the validation to the command. When the store applies the command, it only checks that the
//! schemas have not changed since. No value can therefore bypass a schema, a slow schema delays only one
//! caller, and members whose validators differ do not diverge.

use std::borrow::Cow;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use cfgstore_client::RESERVED_PREFIX;
use cfgstore_common::IgnorePoison;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_schema::{Refusal, Rule, Schemas, Steps};
use cfgstore_store::{Command, KeyRange, Put, PutViolation, Rollback, State, Txn, TxnOp, Validated};
use prost::Message;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::errors;
use crate::workers::{Cancellation, Workers};

/// Metadata key under which an error carries an encoded `Violations` message.
const VIOLATIONS: &str = "cfgstore-violations-bin";
/// Maximum size of that message before base64 encoding. Some clients accept only 8 KiB of metadata.
const MAX_REPORT_BYTES: usize = 4_096;
/// Maximum total size of the reports in one command. Further violations have an empty report.
const MAX_REPORTED_BYTES: usize = 64 * 1024;
const MAX_VIOLATIONS_IN_MESSAGE: usize = 3;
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
            Some(violation) => Err(refusal_of(violation.report)),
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
            violations(&key, refusals)
        };
        self.short_work.run(validate).await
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

/// The number (see `PutViolation`), key and value of each put that sets a value. Reserved keys are excluded.
struct Puts(Vec<(u32, Bytes, Bytes)>);

impl Puts {
    fn of(state: &State, command: &Command) -> Puts {
        let mut puts = Puts(Vec::new());
        let mut next = 0;
        match command {
            Command::Put(put) => puts.add(put, &mut next),
            Command::Txn(txn) => puts.add_all(txn, &mut next),
            Command::Tree(command) => puts
                .0
                .extend(state.tree().into_iter().flat_map(|tree| tree.values(command))),
            _ => {}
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
        if !put.ignore_value && !put.key.starts_with(RESERVED_PREFIX) {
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
        if !old.key().starts_with(RESERVED_PREFIX) && schemas.apply_to(old.key()) {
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
        report: report(violations(key, refusals)),
    })
}

/// Converts violations to their protobuf form.
pub(crate) fn violations(key: &[u8], refusals: Vec<Refusal>) -> pb::Violations {
    let mut all = pb::Violations::default();
    for Refusal { pattern, violations } in refusals {
        all.count += violations.count;
        let capacity = cfgstore_schema::MAX_VIOLATIONS - all.violations.len();
        let listed = violations.list.into_iter().take(capacity);
        all.violations.extend(listed.map(|violation| pb::Violation {
            key: Bytes::copy_from_slice(key),
            path: violation.path,
            message: violation.message,
            pattern: pattern.clone(),
            schema_path: violation.schema_path,
        }));
    }
    all
}

/// Encodes as many violations as fit in [`MAX_REPORT_BYTES`].
fn report(mut violations: pb::Violations) -> Bytes {
    let mut size = 16;
    let fit = violations.violations.iter().take_while(|violation| {
        size += violation.encoded_len() + 4;
        size <= MAX_REPORT_BYTES
    });
    let fit = fit.count();
    violations.violations.truncate(fit);
    violations.encode_to_vec().into()
}

/// Returns the error status for schema violations.
pub(crate) fn refusal(violations: pb::Violations) -> Status {
    refusal_of(report(violations))
}

/// Returns the error status for an encoded report of violations.
pub(crate) fn refusal_of(report: Bytes) -> Status {
    let violations = pb::Violations::decode(report.clone()).unwrap_or_default();
    let mut status = Status::new(Code::FailedPrecondition, text(&violations));
    let details = MetadataValue::from_bytes(&report);
    status.metadata_mut().insert_bin(VIOLATIONS, details);
    status
}

/// Describes the first violations, for example
/// `cfgstore: /shop/db: /password is required (schema of /shop/*)`.
fn text(violations: &pb::Violations) -> String {
    let listed: Vec<String> = violations
        .violations
        .iter()
        .take(MAX_VIOLATIONS_IN_MESSAGE)
        .map(|violation| {
            let key = truncate(violation.key.escape_ascii().to_string());
            let subject = match violation.path.as_str() {
                "" => Cow::Borrowed("the value"),
                path => Cow::Owned(truncate(path.to_owned())),
            };
            format!(
                "{key}: {subject} {} (schema of {})",
                violation.message,
                truncate(violation.pattern.clone())
            )
        })
        .collect();
    let more = violations.count.saturating_sub(listed.len() as u64);
    match (listed.is_empty(), more) {
        (true, _) => "cfgstore: the value violates its schema".to_owned(),
        (false, 0) => format!("cfgstore: {}", listed.join("; ")),
        (false, more) => format!("cfgstore: {}; and {more} more", listed.join("; ")),
    }
}

/// Shortens long text, because the message is sent in a header.
fn truncate(text: String) -> String {
    const LIMIT: usize = 200;
    if text.len() <= LIMIT {
        return text;
    }
    let end = (0..=LIMIT)
        .rev()
        .find(|end| text.is_char_boundary(*end))
        .unwrap_or(0);
    format!("{}…", &text[..end])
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

    #[test]
    fn an_error_fits_in_headers_and_reports_the_total_count() {
        let violation = pb::Violation {
            key: "k".repeat(60_000).into(),
            path: format!("/{}", "é".repeat(600)),
            message: "is required".to_owned(),
            pattern: "*".to_owned(),
            schema_path: "/required".to_owned(),
        };
        let small = pb::Violation {
            key: "k".into(),
            path: "/a".to_owned(),
            ..violation.clone()
        };
        let refuse = |first: &pb::Violation| {
            let mut list = vec![first.clone(); 1];
            list.extend(vec![small.clone(); 99]);
            refusal(pb::Violations {
                violations: list,
                count: 7_000,
            })
        };
        let details = |status: &Status| {
            let details = status.metadata().get_bin(VIOLATIONS).unwrap().to_bytes().unwrap();
            assert!(details.len() <= MAX_REPORT_BYTES);
            pb::Violations::decode(details).unwrap()
        };
        let status = refuse(&small);
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert!(
            status
                .message()
                .starts_with("cfgstore: k: /a is required (schema of *); ")
        );
        assert!(status.message().ends_with("and 6997 more"));
        assert!(details(&status).violations.len() > 50);
        assert_eq!(details(&status).count, 7_000);

        // Not even the first violation fits.
        let status = refuse(&violation);
        assert_eq!(status.message(), "cfgstore: the value violates its schema");
        assert_eq!(details(&status).count, 7_000);
    }
}
