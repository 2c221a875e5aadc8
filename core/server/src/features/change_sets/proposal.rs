//! Plans the proposal of a change set, which stores a change of several keys for review.
//!
//! A request names puts (in an `apply`), rollbacks to earlier revisions, and deletions. They become one *difference*
//! for each key, with its present and its proposed value. A [`ChangeSetDraft`] checks those, takes the next id, and has
//! the transaction that stores them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use cfgstore_common::namespace::is_reserved;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_schema::{Rule, Schemas, Steps};
use cfgstore_server_base::errors;
use cfgstore_server_base::violations::{violation_status, violations_to_wire};
use cfgstore_store::{Caller, Command, Intent, KeyRange, Record, State, Txn, TxnOp};
use pb::change_set_step::Kind;
use tonic::Status;

use super::forecast::Forecast;
use super::room::Author;
use super::wording::ProposalError;
use super::{PlannedStep, confidential, records, room, steps};
use crate::auth;
use crate::context::Context;
use crate::features::applied_files;
use crate::features::history::edit;

const MAX_DESCRIPTION_BYTES: usize = 4_096;
const MAX_KEYS: usize = 10_000;

/// The checks of a proposal that need the member's configuration or keys, and not only the state of the store.
pub trait ProposalChecks {
    /// Returns the limit on the size of the keys with their old and new values.
    fn max_bytes(&self) -> usize;

    /// Checks the differences whose keys are variables of an *environment*, a folder of an application's settings.
    /// `intent` says whether the caller may delete variables.
    fn check_variable_writes(
        &self,
        state: &State,
        caller: &Caller,
        differences: &[pb::Difference],
        intent: Intent,
    ) -> Result<(), Status>;
}

impl ProposalChecks for Context {
    fn max_bytes(&self) -> usize {
        2 * self.config.max_request_bytes
    }

    fn check_variable_writes(
        &self,
        state: &State,
        caller: &Caller,
        differences: &[pb::Difference],
        intent: Intent,
    ) -> Result<(), Status> {
        let writes = differences
            .iter()
            .map(|difference| (&difference.key[..], difference.proposed.as_deref()));
        self.check_variables(state, caller, writes.clone(), intent)?;
        // A new variable whose name is known to be a secret must not get a value in plain text. Only ordinary proposals
        // are checked for that.
        if intent == Intent::Ordinary {
            for (environment, writes) in state.by_environment(writes) {
                self.variable_writer(state, caller, environment)
                    .check_first_values(&writes)?;
            }
        }
        Ok(())
    }
}

/// Plans the step that stores a request as an open change set.
pub fn plan_proposal(
    state: &State,
    caller: &Caller,
    request: &pb::ProposeChangeSetRequest,
    checks: &impl ProposalChecks,
) -> Result<PlannedStep, Status> {
    check_request(state, caller, request)?;
    let differences = collect_differences(state, request)?;
    let files = proposed_files(request, &differences)?;
    let mut draft = ChangeSetDraft::new(
        checks,
        state,
        caller,
        &request.description,
        differences,
        Intent::Ordinary,
    )?;
    if !files.is_empty() {
        draft.add_files(files);
    }
    Ok(draft.into_plan())
}

/// Returns the request's records of files for the keys that have a difference. Those are ordered by key.
fn proposed_files(
    request: &pb::ProposeChangeSetRequest,
    differences: &[pb::Difference],
) -> Result<Vec<pb::AppliedFile>, Status> {
    let has_difference = |file: &&pb::AppliedFile| {
        let found = differences.binary_search_by_key(&&file.key, |difference| &difference.key);
        found.is_ok()
    };
    let requested = request.apply.iter().flat_map(|apply| &apply.files);
    let files = Vec::from_iter(requested.filter(has_difference).cloned());
    applied_files::validate(&files)?;
    Ok(files)
}

/// A change set that has passed the checks of a proposal.
pub struct ChangeSetDraft {
    pub set: pb::ChangeSet,
    pub differences: Vec<pb::Difference>,
    /// The transaction that claims the id, deletes old finished change sets to make room, and stores the differences.
    /// It does not store `set` yet.
    pub txn: Txn,
    /// The size that counts towards the store's quota.
    pub cost_bytes: usize,
}

impl ChangeSetDraft {
    /// Checks differences that are ordered by key, within the limits that apply to the caller. Builds the draft if they
    /// pass.
    pub fn new(
        checks: &impl ProposalChecks,
        state: &State,
        caller: &Caller,
        description: &str,
        differences: Vec<pb::Difference>,
        intent: Intent,
    ) -> Result<ChangeSetDraft, Status> {
        let author = author_of(state, caller)?;
        ChangeSetDraft::with_author(author, checks, state, caller, description, differences, intent)
    }

    /// Like [`ChangeSetDraft::new`], but `author` says whose limits on the number and size of open change sets apply.
    pub fn with_author(
        author: Author<'_>,
        checks: &impl ProposalChecks,
        state: &State,
        caller: &Caller,
        description: &str,
        differences: Vec<pb::Difference>,
        intent: Intent,
    ) -> Result<ChangeSetDraft, Status> {
        let Some((first, last)) = differences.first().zip(differences.last()) else {
            return Err(ProposalError::NoChanges.into());
        };

        let existing: Vec<_> = records::newest_first(state).collect();
        let id = existing.first().map_or(1, |newest| newest.id + 1);
        let set = pb::ChangeSet {
            id,
            description: description.to_owned(),
            steps: vec![steps::new_step(Kind::Proposed, caller, "")],
            keys: differences.len() as u64,
            // The keys are sorted, so all of them have the common prefix of the first and the last.
            prefix: common_prefix(&first.key, &last.key),
            // The approvals of this change set will record which merged values their reviewers have seen.
            records_seen: true,
            ..pb::ChangeSet::default()
        };

        check_sealed(state, &differences)?;
        checks.check_variable_writes(state, caller, &differences, intent)?;
        let roles_unchanged = confidential::check_proposal_exposure(state, id, &differences)?;

        // Nothing has been merged yet, so there are no earlier differences to keep.
        let entries = records::encode_entries(&differences, &[], Vec::new());
        let max_bytes = checks.max_bytes();
        if entries.len() > max_bytes {
            return Err(ProposalError::TooLarge { max_bytes }.into());
        }

        let cost_bytes = records::cost_bytes(&set, &entries);
        let mut success = room::make_room(state, existing, cost_bytes, author)?;
        success.push(records::put_or_delete(records::entries_key(id), Some(entries)));
        let txn = Txn {
            // If another proposal takes the id first, the transaction fails, and the step is planned again.
            compare: vec![records::require_unused_id(id), roles_unchanged],
            success,
            failure: Vec::new(),
        };
        Ok(ChangeSetDraft {
            set,
            differences,
            txn,
            cost_bytes,
        })
    }

    /// Stores the records of files with the differences. The limit on a request bounds their size.
    fn add_files(&mut self, files: Vec<pb::AppliedFile>) {
        self.cost_bytes += files.iter().map(applied_files::cost_bytes).sum::<usize>();
        // The last operation is the put of the entries. Two messages in a row decode as one with the fields of both.
        if let Some(TxnOp::Put(put)) = self.txn.success.last_mut() {
            let files = records::encode_entries(&[], &[], files);
            put.value = [&put.value[..], &files[..]].concat().into();
        }
    }

    /// Returns the plan that stores the draft as an open change set.
    pub fn into_plan(mut self) -> PlannedStep {
        self.txn.success.push(records::put_state(self.set.clone()));
        PlannedStep {
            command: Some(Command::ServerTxn(self.txn)),
            cost_bytes: self.cost_bytes,
            ..PlannedStep::unchanged(self.set)
        }
    }
}

/// Returns whose limits on open change sets apply to a caller.
fn author_of<'a>(state: &State, caller: &'a Caller) -> Result<Author<'a>, Status> {
    if !state.auth().is_enabled() {
        return Ok(Author::Anybody);
    }
    match &caller.user {
        Some(name) => {
            let is_root = auth::check(state, caller, |access| Ok(access.is_root()))?;
            Ok(if is_root { Author::Root } else { Author::User(name) })
        }
        // A local process under an access rule has roles, but no user.
        None if caller.roles.is_some() => Ok(Author::Anybody),
        // With authentication, a caller without a user or roles has the server's own rights.
        None => Ok(Author::Root),
    }
}

/// Returns the longest prefix that two keys share.
fn common_prefix(first: &Bytes, last: &Bytes) -> Bytes {
    let length = first
        .iter()
        .zip(last)
        .take_while(|(one, other)| one == other)
        .count();
    first.slice(..length)
}

pub fn check_description(description: &str) -> Result<(), Status> {
    if description.trim().is_empty() || description.len() > MAX_DESCRIPTION_BYTES {
        return Err(ProposalError::InvalidDescription {
            max_bytes: MAX_DESCRIPTION_BYTES,
        }
        .into());
    }
    Ok(())
}

/// Checks the caller's rights and the form of a request, and that the keys which it names as bases are unchanged.
fn check_request(
    state: &State,
    caller: &Caller,
    request: &pb::ProposeChangeSetRequest,
) -> Result<(), Status> {
    for keys in written_ranges(request) {
        if keys.start().is_empty() {
            return Err(errors::empty_key());
        }
        auth::check(state, caller, |access| {
            access.check_read(keys).and(access.check_write(keys))
        })?;
        if is_reserved(keys.start()) {
            return Err(ProposalError::ReservedKey.into());
        }
    }

    check_description(&request.description)?;
    if request.apply.iter().any(|apply| apply.dry_run)
        || request.rollback.iter().any(|rollback| rollback.dry_run)
    {
        return Err(ProposalError::DryRun.into());
    }

    for base in &request.bases {
        auth::check(state, caller, |access| {
            access.check_read(KeyRange::Single(&base.key))
        })?;
        if state.get(&base.key).map_or(0, Record::mod_revision) != base.mod_revision {
            return Err(steps::key_changed_error(
                &base.key,
                base.mod_revision,
                "nothing was proposed",
            ));
        }
    }
    Ok(())
}

/// Returns every key and range that a request may write.
fn written_ranges(request: &pb::ProposeChangeSetRequest) -> impl Iterator<Item = KeyRange<'_>> {
    let entries = request.apply.iter().flat_map(|apply| &apply.entries);
    let put = entries.map(|entry| KeyRange::Single(&entry.key));
    // An apply with a range also deletes the keys in it that it does not list.
    let pruned = request
        .apply
        .iter()
        .filter(|apply| !apply.key.is_empty())
        .map(|apply| KeyRange::new(&apply.key, &apply.range_end));
    let rolled_back = request.rollback.iter().flat_map(edit::rollback_ranges);
    let deleted = request
        .deletions
        .iter()
        .map(|range| KeyRange::new(&range.key, &range.range_end));
    put.chain(pruned).chain(rolled_back).chain(deleted)
}

/// Returns the differences that a request proposes, ordered by key. There are none if it would change nothing.
fn collect_differences(
    state: &State,
    request: &pb::ProposeChangeSetRequest,
) -> Result<Vec<pb::Difference>, Status> {
    let mut proposed = ProposedValues::default();
    proposed.add_edits(state, request)?;
    let unchanged_keys = proposed.add_unchanged_puts(state, request)?;
    proposed.add_deletions(state, request)?;

    let forecast = Forecast::of(state);
    let differences: Vec<_> = proposed
        .by_key
        .into_iter()
        .map(|(key, value)| forecast.difference_to(&key, value))
        .collect();

    // A request that only repeats present values proposes nothing, unless one of those values is temporary. For
    // example, a scheduled change has turned a flag off until its end. Proposing "off" again is then the way to keep
    // the flag off after that end.
    let restores_a_key =
        |set: &pb::ChangeSet| set.awaits_end && !forecast.shared_differences(&differences, set.id).is_empty();
    if differences.len() == unchanged_keys && !forecast.change_sets().any(restores_a_key) {
        return Ok(Vec::new());
    }
    Ok(differences)
}

/// Collects the new values of a proposal.
#[derive(Default)]
struct ProposedValues {
    /// `None` stands for a deletion.
    by_key: BTreeMap<Bytes, Option<Bytes>>,
}

impl ProposedValues {
    fn add(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), Status> {
        if self.by_key.insert(key.clone(), value).is_some() {
            return Err(ProposalError::DuplicateKey { key: &key }.into());
        }
        if self.by_key.len() > MAX_KEYS {
            return Err(ProposalError::TooManyKeys { max: MAX_KEYS }.into());
        }
        Ok(())
    }

    /// Adds the changes that the request's apply and rollback would make.
    fn add_edits(&mut self, state: &State, request: &pb::ProposeChangeSetRequest) -> Result<(), Status> {
        let applies = request.apply.iter().map(|apply| edit::apply(state, apply));
        let rollbacks = request.rollback.iter().map(|range| edit::rollback(state, range));
        for edit in applies.chain(rollbacks) {
            let edit = edit?;
            // A key that the store would refuse must not wait for its publication to be refused.
            cfgstore_store::check(&edit.command(), &edit::LIMITS).map_err(errors::of_command)?;

            for change in edit.changes {
                if !is_reserved(&change.key) {
                    let is_put = change.kind() == pb::change::Kind::Put;
                    self.add(change.key, is_put.then_some(change.value))?;
                }
            }
        }
        Ok(())
    }

    /// Adds the puts of values that their keys have already, and returns their number.
    ///
    /// Such a put belongs to the change, as in a transaction. For example, a move puts B and deletes A. If B has the
    /// value already and were left out, somebody could overwrite B before the publication, and the value would be lost.
    /// An apply with a range lists all its keys, changed or not, so only its changes count.
    fn add_unchanged_puts(
        &mut self,
        state: &State,
        request: &pb::ProposeChangeSetRequest,
    ) -> Result<usize, Status> {
        let without_range = request.apply.iter().filter(|apply| apply.key.is_empty());
        let mut count = 0;
        for entry in without_range.flat_map(|apply| &apply.entries) {
            if edit::has_value(state.get(&entry.key), &entry.value) {
                self.add(entry.key.clone(), Some(entry.value.clone()))?;
                count += 1;
            }
        }
        Ok(count)
    }

    /// Adds a deletion for each key in the request's deleted ranges, except for cfgstore's own keys.
    fn add_deletions(&mut self, state: &State, request: &pb::ProposeChangeSetRequest) -> Result<(), Status> {
        let mut ranges: Vec<_> = request
            .deletions
            .iter()
            .map(|range| KeyRange::new(&range.key, &range.range_end))
            .collect();
        ranges.sort_by_key(KeyRange::start);
        // Repeated ranges would multiply the work of skipping reserved keys.
        if ranges.windows(2).any(|pair| pair[0].contains(pair[1].start())) {
            return Err(ProposalError::OverlappingDeletions.into());
        }

        for keys in ranges {
            let mut result = Ok(());
            state.each_key(keys, |record| {
                if !is_reserved(record.key()) {
                    result = self.add(record.key_bytes(), None);
                }
                if result.is_ok() {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            });
            result?;
        }
        Ok(())
    }
}

/// Fails if a key that a schema requires to be sealed (encrypted) gets a plain value. Other violations of schemas wait
/// for the publication, but a secret must not be stored in plain text even until then.
fn check_sealed(state: &State, differences: &[pb::Difference]) -> Result<(), Status> {
    // The rules are copied with empty schemas, so that the validation checks only the encryption.
    let rules_without_schemas = state.schemas().map(|(pattern, rule)| Rule {
        pattern,
        schema: b"",
        sealed: rule.sealed,
    });
    let seals = Schemas::new(rules_without_schemas, &Schemas::default());
    // These steps limit the work of the validation, and are unrelated to the steps of a change set.
    let mut budget = Steps::new(Steps::PER_WRITE);

    for pb::Difference { key, proposed, .. } in differences {
        let Some(value) = proposed else {
            continue;
        };
        let refusals = seals.validate(key, value, &mut budget);
        if !refusals.is_empty() {
            return Err(violation_status(violations_to_wire(key, refusals)));
        }
    }
    Ok(())
}
