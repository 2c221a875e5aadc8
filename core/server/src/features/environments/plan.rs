//! Plans a write of an environment's variables: which of them change, and which are encrypted.
//!
//! One kind of request serves `cfgctl env set`, `unset`, `import` and `copy`. Planning changes nothing. The plan
//! becomes either a transaction or a change set for review, and both fail if a key on which it depends has changed in
//! the meantime.
//!
//! A *template* is the text of a value with its references, such as `${HOST}`, unresolved.
//!
//! A *change set* is a proposed write. An import merges `.env` files with the store, by means of a record of the last
//! import; see [`super::import`]. The request's *other keys* are described in [`other_keys`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::environment::{MAX_VARIABLES, Name, Problem, Stored, Text, check_name};
use cfgstore_client::seal::{Keyring, is_managed, managed_id};
use cfgstore_link_values::{Laggard, is_edit_of, may_hold};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, Command, Intent, KeyRange, Record, State, Txn, TxnOp, prefix_range_end};
use cfgstore_write_warnings::is_secret_variable;
use pb::variable_result::Kind as ResultKind;
use pb::variable_write::Secrecy;
use tonic::Status;

use super::import::{self, FileLine, ImportRecord, MergeOutcome};
use super::wording::WriteError;
use super::{after_restore, contention_error, declaration, other_keys};
use crate::auth;
use crate::context::variables::{VariableWriter, allowed_reserved_names, variable_error};
use crate::context::{Context, PUT_COST_BYTES};
use crate::features::change_sets::forecast::Forecast;
use crate::features::change_sets::proposal::{ChangeSetDraft, check_description};
use crate::features::change_sets::{self, records};
use crate::features::hold_records;
use crate::secrets::MissingKeys;

/// The writes that one request would make, and their preconditions.
#[derive(Default)]
pub struct VariablesPlan {
    /// The outcome for each variable of the request.
    pub results: Vec<pb::VariableResult>,
    /// The reserved names, which control how programs run, that the environment must allow before the write.
    pub names_to_allow: Vec<String>,
    /// The new value of each key that changes, or `None` for a deletion.
    writes: BTreeMap<Bytes, Option<Bytes>>,
    /// The records that tell the hosts of a restored store about the deletions.
    releases: Vec<TxnOp>,
    /// The revision of each key on which the plan depends. It is 0 for a key that must stay absent.
    revisions: Vec<(Bytes, i64)>,
    /// Only an import or a copy has this record.
    import_record: Option<ImportRecord>,
    /// The variables that have changed both in the imported files and in the store.
    conflicts: Vec<String>,
    /// Caches [`proposed_secrets`]. It is read on first use, because that decodes the environment's change sets.
    proposed_secrets: Option<BTreeSet<Bytes>>,
}

/// The new value of one variable, beside what the store has.
struct Comparison {
    text: Text,
    is_secret: bool,
    /// The value in the store, in its stored form.
    old: Option<Stored>,
    /// Whether the caller may learn if the two values are equal.
    may_compare: bool,
    /// The text of the old value, if the caller may compare it and this member can decrypt it.
    old_text: Option<Text>,
}

impl Comparison {
    fn was_secret(&self) -> bool {
        self.old.as_ref().is_some_and(Stored::is_secret)
    }

    fn is_same(&self) -> bool {
        self.old_text.as_ref() == Some(&self.text) && self.is_secret == self.was_secret()
    }
}

/// How an import goes on with one variable, once it has been compared with the last import.
enum ImportStep {
    /// The file's value is treated like that of any other write.
    Proceed,
    /// The variable keeps this text, which is now to be encrypted.
    Encrypt(Text),
    /// The variable stays as it is, for this reason.
    Keep(ResultKind),
}

impl VariablesPlan {
    /// Plans and checks a request. `source` is the environment from which the variables were copied, if any.
    pub fn new(
        mut writer: VariableWriter<'_>,
        source: Option<VariableWriter<'_>>,
        request: &pb::WriteVariablesRequest,
    ) -> Result<VariablesPlan, Status> {
        let VariableWriter {
            state, environment, ..
        } = writer;
        check_request(&writer, request)?;
        if !state.has_environment(environment) {
            check_creation(&writer, request)?;
            // The environment has no encryption key yet. This plan is only a trial, and is made again once the
            // environment exists, so a throwaway key will do.
            writer.keyring = Keyring::generate(&managed_id(0), Vec::new())
                .map(Arc::new)
                .map_err(Status::internal);
            writer.missing_keys = MissingKeys::None;
        }

        let mut plan = VariablesPlan::default();
        plan.require_unchanged(state, declaration::record_key(environment));
        if request.import {
            plan.import_record = Some(ImportRecord::read(&writer, request)?);
        } else if let Some(source) = source {
            plan.inherit_from(&source, &writer, request)?;
            writer.names_to_allow.clone_from(&plan.names_to_allow);
        }
        if plan.import_record.is_some() {
            plan.require_unchanged(state, import::record_key(environment));
        }

        for variable in &request.variables {
            plan.add_variable(&writer, variable, request)?;
        }
        plan.add_other_keys(&writer, request)?;
        plan.check(&writer, request)?;
        Ok(plan)
    }

    /// Makes the plan fail if a key changes after `state`.
    fn require_unchanged(&mut self, state: &State, key: Bytes) {
        let revision = mod_revision_of(state, &key);
        self.revisions.push((key, revision));
    }

    /// Copies the source's record of imports into the plan. If root makes the copy, the plan also allows those of the
    /// source's reserved names that the request writes.
    fn inherit_from(
        &mut self,
        source: &VariableWriter<'_>,
        writer: &VariableWriter<'_>,
        request: &pb::WriteVariablesRequest,
    ) -> Result<(), Status> {
        let state = writer.state;
        let folder = source.environment.folder().into_bytes();
        let is_root = auth::check(state, writer.caller, |access| {
            access.check_read(KeyRange::new(&folder, &prefix_range_end(&folder)))?;
            Ok(access.is_root())
        })?;
        if !state.has_environment(source.environment) {
            return Err(declaration::not_found_error(
                state,
                writer.caller,
                source.environment,
            ));
        }
        self.import_record = Some(ImportRecord::for_copy(writer, source, request)?);

        if is_root {
            let already_allowed = allowed_reserved_names(state, writer.environment);
            let is_written = |name: &String| request.variables.iter().any(|variable| variable.name == *name);
            self.names_to_allow = allowed_reserved_names(state, source.environment);
            self.names_to_allow
                .retain(|name| !already_allowed.contains(name) && is_written(name));
        }
        Ok(())
    }

    /// Plans the write of one variable, and adds its result.
    fn add_variable(
        &mut self,
        writer: &VariableWriter<'_>,
        variable: &pb::VariableWrite,
        request: &pb::WriteVariablesRequest,
    ) -> Result<(), Status> {
        let VariableWriter {
            state,
            caller,
            environment,
            ..
        } = *writer;
        let key = Bytes::from(environment.key(&variable.name));
        let may_read = auth::check(
            state,
            caller,
            |access| Ok(access.may_read(KeyRange::Single(&key))),
        )?;
        // The client may name the revision that it has seen. Comparing with it needs the permission to read.
        if let Some(seen_revision) = variable.base_revision {
            auth::check(state, caller, |access| access.check_read(KeyRange::Single(&key)))?;
            if seen_revision != mod_revision_of(state, &key) {
                let name = &variable.name;
                return Err(WriteError::VariableChanged { environment, name }.into());
            }
        }

        let result = self.plan_variable(writer, variable, may_read, request)?;
        if result.kind() == ResultKind::Deleted || !result.stored.is_empty() {
            let value = if variable.delete {
                None
            } else {
                Some(result.stored.clone())
            };
            self.writes.insert(key.clone(), value);
        }
        // The plan depends only on keys that the caller may read. A write-only caller simply overwrites the variable.
        if may_read {
            self.require_unchanged(state, key);
        }
        self.results.push(result);
        Ok(())
    }

    /// Adds the keys that change together with the variables, and those that must not have changed.
    fn add_other_keys(
        &mut self,
        writer: &VariableWriter<'_>,
        request: &pb::WriteVariablesRequest,
    ) -> Result<(), Status> {
        other_keys::check(writer, request)?;
        for pb::KeyWrite { key, value } in &request.other_keys {
            if writer.state.get(key).map(Record::value) != value.as_deref() {
                self.writes.insert(key.clone(), value.clone());
            }
            self.require_unchanged(writer.state, key.clone());
        }
        for base in &request.bases {
            self.require_unchanged(writer.state, base.key.clone());
        }
        Ok(())
    }

    /// Decides what happens to one variable. If it gets a new value, the result has the stored form of that.
    fn plan_variable(
        &mut self,
        writer: &VariableWriter<'_>,
        variable: &pb::VariableWrite,
        may_read: bool,
        request: &pb::WriteVariablesRequest,
    ) -> Result<pb::VariableResult, Status> {
        let name = &variable.name;
        let old = writer.stored_value(name);
        let exists = old.is_some();
        let was_secret = old.as_ref().is_some_and(Stored::is_secret);
        let without_value = |kind: ResultKind| pb::VariableResult {
            name: name.clone(),
            kind: kind.into(),
            secret: was_secret,
            stored: Bytes::new(),
        };

        // A variable without a template is to be deleted.
        let Some(template) = &variable.template else {
            let kind = if exists {
                ResultKind::Deleted
            } else {
                ResultKind::Unchanged
            };
            return Ok(without_value(kind));
        };
        let text = Text::parse(template).map_err(|problem| variable_error(problem.of(name)))?;
        let is_secret = match variable.secrecy() {
            Secrecy::Automatic => self.should_encrypt(writer, name, &text, old.as_ref(), request),
            chosen => chosen == Secrecy::Secret,
        };

        // Reporting "unchanged" would confirm a guess of the old value. So comparing needs the right to see that value.
        let is_hidden = was_secret
            || self
                .import_record
                .as_ref()
                .is_some_and(|record| record.had_secret(name));
        let may_compare = may_read && (!is_hidden || writer.may_reveal);
        let old_text = match &old {
            Some(old) if may_compare => writer.decrypt(name, old.clone()).ok(),
            _ => None,
        };
        let comparison = Comparison {
            text,
            is_secret,
            old,
            may_compare,
            old_text,
        };

        let is_same = comparison.is_same();
        let text = match self.merge_import(writer, variable, &comparison, request)? {
            ImportStep::Proceed => comparison.text,
            ImportStep::Encrypt(kept) => kept,
            ImportStep::Keep(reason) => return Ok(without_value(reason)),
        };
        if is_same {
            let key = writer.environment.key(name);
            let mut result = without_value(ResultKind::Unchanged);
            if !request.import && after_restore::may_be_held(writer.state, writer.environment, key.as_bytes())
            {
                let present = writer.state.get(key.as_bytes()).map(Record::value);
                result.stored = Bytes::copy_from_slice(present.unwrap_or_default());
            }
            return Ok(result);
        }

        let stored = if is_secret {
            let key = writer.environment.key(name);
            Stored::seal(key.as_bytes(), text, &*writer.encryption_keys()?)
                .map_err(|error| Status::internal(error.to_string()))?
        } else {
            Stored::Plain(text)
        };
        let kind = if exists {
            ResultKind::Changed
        } else {
            ResultKind::Added
        };
        Ok(pb::VariableResult {
            secret: is_secret,
            stored: stored.encode().into(),
            ..without_value(kind)
        })
    }

    /// Decides whether a new value is a secret, for a caller who has not said so.
    fn should_encrypt(
        &mut self,
        writer: &VariableWriter<'_>,
        name: &str,
        text: &Text,
        old: Option<&Stored>,
        request: &pb::WriteVariablesRequest,
    ) -> bool {
        // An unchanged plaintext value stays plaintext. A new value is judged anew, because a real password may replace
        // a dummy that was stored as plaintext.
        if matches!(old, Some(Stored::Plain(old_text)) if old_text == text) {
            return false;
        }
        if old.is_some_and(Stored::is_secret) || is_secret_variable(name, text) {
            return true;
        }

        // A variable's first real value is also encrypted if the name is known as a secret from elsewhere.
        if !writer.lacks_value(name) {
            return false;
        }
        if writer.is_known_secret(name) {
            return true;
        }

        // In a proposal, a variable is also a secret if an earlier change set has encrypted it. An author who proposes
        // a corrected version then need not mark the secrets again.
        if request.proposal.is_empty() {
            return false;
        }
        self.proposed_secrets
            .get_or_insert_with(|| proposed_secrets(writer.state, writer.environment))
            .contains(writer.environment.key(name).as_bytes())
    }

    /// Merges a file's value with the store's, and updates the import's record. Any other kind of write just proceeds.
    fn merge_import(
        &mut self,
        writer: &VariableWriter<'_>,
        variable: &pb::VariableWrite,
        comparison: &Comparison,
        request: &pb::WriteVariablesRequest,
    ) -> Result<ImportStep, Status> {
        let name = &variable.name;
        let record = match &mut self.import_record {
            Some(record) if request.import => record,
            _ => return Ok(ImportStep::Proceed),
        };
        // A merge compares values. A caller who may not see the old value therefore leaves it as it is.
        if !comparison.may_compare {
            let is_overridden =
                record.has_higher_precedence(name, variable.precedence, comparison.old.is_some());
            let reason = if is_overridden {
                ResultKind::KeptValue
            } else {
                ResultKind::KeptSecret
            };
            return Ok(ImportStep::Keep(reason));
        }

        let line = FileLine {
            template: comparison.text.template(),
            precedence: variable.precedence,
            is_secret: comparison.is_secret,
        };
        let live_template = comparison.old_text.as_ref().map(Text::template);
        match record.merge_variable(name, &line, live_template.as_deref(), request.overwrite) {
            MergeOutcome::TakeFile => {
                // Refuse to encrypt an existing value automatically if the caller may not see secrets. That caller
                // could no longer compare the value, so its later imports would never change the variable again.
                let has_value = comparison.old.as_ref().is_some_and(|old| !old.is_empty());
                let is_encrypted_unasked = comparison.is_secret && variable.secrecy() == Secrecy::Automatic;
                if has_value && is_encrypted_unasked && !writer.may_reveal {
                    return Err(WriteError::WouldBecomeSecret { name }.into());
                }
                if comparison.is_same() {
                    record.record_unchanged(name, line);
                } else {
                    record.record_written(name, line);
                }
            }
            MergeOutcome::Keep(reason) => {
                // The stored value stays, but is encrypted if the caller explicitly asks for a secret.
                let is_to_be_encrypted = variable.secrecy() == Secrecy::Secret && !comparison.was_secret();
                return Ok(match &comparison.old_text {
                    Some(kept) if is_to_be_encrypted => ImportStep::Encrypt(kept.clone()),
                    _ => ImportStep::Keep(reason),
                });
            }
            // The values are equal, so the caller finds the variable unchanged.
            MergeOutcome::EqualButLowerPrecedence => {}
            // Conflicts are collected, so that `check` can name them all in one error.
            MergeOutcome::Conflict => self.conflicts.push(name.clone()),
        }
        Ok(ImportStep::Proceed)
    }

    /// Checks the finished plan as a whole.
    fn check(&self, writer: &VariableWriter<'_>, request: &pb::WriteVariablesRequest) -> Result<(), Status> {
        if !self.conflicts.is_empty() {
            let conflicts = WriteError::ImportConflicts {
                environment: writer.environment,
                names: &self.conflicts,
            };
            return Err(conflicts.into());
        }
        self.check_left_out_targets()?;

        // A protected key changes only through a change set.
        if request.proposal.is_empty() && !request.dry_run {
            for key in self.writes.keys() {
                writer
                    .state
                    .check_unprotected(KeyRange::Single(key))
                    .map_err(|error| errors::of_command(error.into()))?;
            }
        }

        let folder = writer.environment.folder();
        let variable_writes: Vec<_> = (self.writes.iter())
            .filter(|(key, _)| key.starts_with(folder.as_bytes()))
            .map(|(key, value)| (&key[..], value.as_deref()))
            .collect();
        if variable_writes.is_empty() {
            return Ok(());
        }
        // `plan_variable` has already chosen between plaintext and encryption, so that choice counts as explicit.
        writer.check(&variable_writes, Intent::Explicit)
    }

    /// Refuses a reference to a variable that an import has left out. The usual check of references would advise adding
    /// that variable, although it is missing on purpose.
    fn check_left_out_targets(&self) -> Result<(), Status> {
        let left_out: BTreeSet<&str> = (self.results.iter())
            .filter(|result| result.kind() == ResultKind::KeptOut)
            .map(|result| result.name.as_str())
            .collect();
        if left_out.is_empty() {
            return Ok(());
        }

        for pb::VariableResult { name, stored, .. } in &self.results {
            if let Ok(stored) = Stored::parse(stored)
                && let Some(target) = stored.uses().into_iter().find(|target| left_out.contains(target))
            {
                return Err(WriteError::RefersToLeftOut { name, target }.into());
            }
        }
        Ok(())
    }

    /// Adds the records of the deletions. A variable that the store lacks can be deleted too, if one of the hosts'
    /// `holds` may have it.
    pub fn release_deleted(
        &mut self,
        state: &State,
        environment: &Name,
        request: &pb::WriteVariablesRequest,
        holds: &[Laggard],
    ) -> Result<(), Status> {
        let mut keys = Vec::new();
        for (variable, result) in request.variables.iter().zip(&mut self.results) {
            let key = environment.key(&variable.name);
            let is_held = holds.iter().any(|hold| may_hold(hold, &variable.name));
            if is_held && variable.delete && result.kind() == ResultKind::Unchanged {
                // The write of a record passes no rule of protection, and no proposal can have it.
                if !request.proposal.is_empty() {
                    continue;
                }
                let unprotected = state.check_unprotected(KeyRange::Single(key.as_bytes()));
                unprotected.map_err(|error| errors::of_command(error.into()))?;
                result.set_kind(ResultKind::Deleted);
            }
            if result.kind() == ResultKind::Deleted {
                keys.push(key);
            }
        }
        self.releases = hold_records::release(state, keys.iter().map(String::as_str));
        Ok(())
    }

    /// Writes an unchanged variable again if the caller or one of the hosts' `edits` names it. An edit of a dotenv file
    /// lasts until the next write, so that is how a user chooses the stored value.
    pub fn rewrite_edited(
        &mut self,
        state: &State,
        environment: &Name,
        request: &pb::WriteVariablesRequest,
        edits: &[Laggard],
    ) {
        if request.import {
            return;
        }
        for (variable, result) in request.variables.iter().zip(&mut self.results) {
            let key = Bytes::from(environment.key(&result.name));
            if result.kind() == ResultKind::Unchanged
                && (variable.is_edited || edits.iter().any(|edit| is_edit_of(edit, &result.name)))
                && let Some(present) = state.get(&key).map(Record::value)
            {
                result.stored = Bytes::copy_from_slice(present);
                self.writes.insert(key, Some(result.stored.clone()));
            }
        }
    }

    pub fn changes_keys(&self) -> bool {
        !self.writes.is_empty()
    }

    /// Returns whether the plan changes neither a key nor the import's record.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
            && self.releases.is_empty()
            && !self.import_record.as_ref().is_some_and(ImportRecord::has_changed)
    }

    /// Estimates how much the store grows. Each value counts twice, because an import also stores it in its record.
    pub fn cost_bytes(&self) -> usize {
        let puts = self.results.len().max(self.writes.len());
        let value_bytes: usize = self.writes.values().flatten().map(Bytes::len).sum();
        puts * PUT_COST_BYTES + 2 * value_bytes
    }

    /// Returns the command that carries out the plan at once.
    pub fn to_command(&self) -> Result<Command, Status> {
        let no_change_set = None;
        let mut txn = self.base_transaction(no_change_set)?;
        for (key, value) in &self.writes {
            txn.success
                .push(records::put_or_delete(key.clone(), value.clone()));
        }
        txn.success.extend(self.releases.iter().cloned());
        Ok(Command::ServerTxn(txn))
    }

    /// Turns the plan into a new change set. `state` may be newer than the one in which the plan was made.
    pub fn to_change_set(
        &self,
        ctx: &Context,
        state: &State,
        caller: &Caller,
        description: &str,
    ) -> Result<change_sets::PlannedStep, Status> {
        let is_outdated = self
            .revisions
            .iter()
            .any(|(key, revision)| mod_revision_of(state, key) != *revision);
        if is_outdated {
            return Err(contention_error());
        }

        // Each difference pairs a key's proposed value with the value that it replaces.
        let forecast = Forecast::of(state);
        let differences = (self.writes.iter())
            .map(|(key, value)| forecast.difference_to(key, value.clone()))
            .collect();
        let mut draft = ChangeSetDraft::new(ctx, state, caller, description, differences, Intent::Explicit)?;

        let base_txn = self.base_transaction(Some(draft.set.id))?;
        draft.txn.compare.extend(base_txn.compare);
        draft.txn.success.extend(base_txn.success);
        Ok(draft.into_plan())
    }

    /// Returns a transaction with the conditions of the plan, and the put of the import's record. `change_set` is the
    /// id of the proposal, or `None` for a direct write.
    fn base_transaction(&self, change_set: Option<i64>) -> Result<Txn, Status> {
        let compare = (self.revisions.iter())
            .map(|(key, revision)| records::require_revision(key.clone(), *revision))
            .collect();
        let success = match &self.import_record {
            Some(record) => vec![record.to_put(change_set)?],
            None => Vec::new(),
        };
        Ok(Txn {
            compare,
            success,
            failure: Vec::new(),
        })
    }
}

/// Returns the keys to which a change set of this environment gives an encrypted value.
fn proposed_secrets(state: &State, environment: &Name) -> BTreeSet<Bytes> {
    let prefix = environment.prefix();
    records::newest_first(state)
        .filter(|set| set.prefix.starts_with(prefix.as_bytes()))
        .flat_map(|set| records::differences(state, set.id).unwrap_or_default())
        .filter(|difference| difference.proposed.as_deref().is_some_and(is_managed))
        .map(|difference| difference.key)
        .collect()
}

fn mod_revision_of(state: &State, key: &[u8]) -> i64 {
    state.get(key).map_or(0, Record::mod_revision)
}

/// Returns whether the permission to read is enough. The results compare only values that the caller may see.
fn is_preview_of_import(request: &pb::WriteVariablesRequest) -> bool {
    request.import && request.dry_run
}

/// Checks the form of a request, and the caller's permissions on its variables.
fn check_request(writer: &VariableWriter<'_>, request: &pb::WriteVariablesRequest) -> Result<(), Status> {
    let proposes = !request.proposal.is_empty();
    if proposes {
        check_description(&request.proposal)?;
    }

    let mut names = BTreeSet::new();
    for variable in &request.variables {
        let name = &variable.name;
        let key = writer.environment.key(name);
        let key = KeyRange::Single(key.as_bytes());
        if !is_preview_of_import(request) {
            auth::check(writer.state, writer.caller, |access| access.check_write(key))?;
        }
        if proposes || request.import {
            auth::check(writer.state, writer.caller, |access| access.check_read(key))?;
        }
        let is_repeated = !names.insert(name);
        let has_value_or_deletion = variable.template.is_some() != variable.delete;
        if is_repeated || !has_value_or_deletion {
            return Err(WriteError::AmbiguousVariable { name }.into());
        }
    }

    if request.left_out.len() > MAX_VARIABLES {
        return Err(variable_error(Problem::Full.of(writer.environment.as_str())));
    }
    for pb::LeftOutVariable { name, .. } in &request.left_out {
        check_name(name.as_bytes()).map_err(variable_error)?;
    }
    if names.is_empty() {
        return Err(WriteError::NoVariables.into());
    }
    Ok(())
}

/// Checks that a request to an environment that does not exist may create it.
fn check_creation(writer: &VariableWriter<'_>, request: &pb::WriteVariablesRequest) -> Result<(), Status> {
    let VariableWriter {
        state,
        caller,
        environment,
        ..
    } = *writer;
    if !request.create {
        return Err(declaration::not_found_error(state, caller, environment));
    }
    let is_root = auth::check(state, caller, |access| Ok(access.is_root()))?;
    if !is_root && !is_preview_of_import(request) {
        return Err(WriteError::CreationNeedsRoot { environment }.into());
    }
    // Only the errors matter here. The caller creates the environment later.
    declaration::declare_command(state, environment, &Default::default()).map(drop)
}
