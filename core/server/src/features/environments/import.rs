//! Records the values that an application's `.env` files had at the last `cfgctl env import` into an environment.
//!
//! Variables may be edited in the store between two imports. With this record, the next import can tell those edits
//! from changes of the files, as a three-way merge does.
//!
//! Each file has a *precedence*, such as `.env.local` above `.env`. A value from a file of high precedence is never
//! replaced from a file of lower precedence. For example, the first import sees `.env.local` on a server, and later
//! ones see only the committed `.env`: they must not undo the local values.
//!
//! A variable is *left out* if an import has kept it out of the store, because the application keeps getting it from
//! elsewhere. The precedence of that source is recorded and respected in the same way.
//!
//! Values are compared as *templates*, in which references such as `${HOST}` are unresolved.
//!
//! The record is a JSON object with an [`ImportedVariable`] for each name. It contains secrets, so the environment's
//! key encrypts it.
//!
//! An import either writes its values, or proposes them for review in a *change set*. The *live* value of a variable is
//! the one that the store has now.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::environment::{MAX_VARIABLES, Name, Problem, Stored, precedence};
use cfgstore_client::seal::Keyring;
use cfgstore_common::namespace::IMPORTED_PREFIX;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{KeyRange, TxnOp};
use pb::variable_result::Kind as ResultKind;
use serde::{Deserialize, Serialize};
use tonic::Status;

use crate::auth;
use crate::context::variables::{VariableWriter, variable_error};
use crate::features::change_sets::records;

/// A value that was never imported ranks like an ordinary `.env`, and so above a file of defaults.
const PRECEDENCE_OF_EDITS: u32 = precedence::DOTENV;
/// Bounds the size of the record. If an even earlier proposal is published, its value counts as an edit.
const MAX_EARLIER_PROPOSALS: usize = 8;
/// Takes the place of a redacted template. It is invalid, so it equals no variable's template.
const REDACTED: &str = "${";

pub fn record_key(environment: &Name) -> Bytes {
    format!("{IMPORTED_PREFIX}{environment}").into()
}

/// A variable as a file had it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct FileLine {
    pub template: String,
    pub precedence: u32,
    pub is_secret: bool,
}

/// The record's entry for one variable.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct ImportedVariable {
    /// The line that was last imported.
    imported: Option<FileLine>,
    /// The id of a change set, and the line that it proposes. The line counts as imported once that change set is
    /// published, or the store has its template.
    proposed: Option<(i64, FileLine)>,
    /// The proposals of earlier imports, newest first. A reviewer may publish one of them instead.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    proposed_earlier: Vec<EarlierProposal>,
    /// If an import has left the variable out, this is the precedence of the source that still supplies it. It matters
    /// only while the store lacks the variable.
    #[serde(skip_serializing_if = "Option::is_none")]
    left_out: Option<u32>,
}

type VariablesByName = BTreeMap<String, ImportedVariable>;

/// A proposed line without its template. If the change set is published, the template is read from the store.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct EarlierProposal {
    change_set: i64,
    precedence: u32,
    is_secret: bool,
}

impl ImportedVariable {
    /// Counts a proposal that has been published since the last import as imported.
    fn apply_published_proposals(&mut self, writer: &VariableWriter<'_>, name: &str) {
        let Some((newest_id, newest_line)) = &self.proposed else {
            return;
        };
        let published = |id: i64| {
            records::get(writer.state, id).filter(|set| set.state() == pb::change_set::State::Published)
        };
        let live = live_template(writer, name);
        let live_record = writer.state.get(writer.environment.key(name).as_bytes());

        // An earlier proposal has no template of its own, so it counts only if its publication wrote the live value.
        // That value then supplies the template.
        let wrote_live_value = |proposal: &mut EarlierProposal| {
            published(proposal.change_set)
                .zip(live_record)
                .is_some_and(|(set, record)| set.published_revision == record.mod_revision())
        };
        let published_earlier = self.proposed_earlier.extract_if(.., wrote_live_value).next();

        // Both cases can apply. The earlier proposal then wins, because it was published last.
        if published(*newest_id).is_some() || live.as_ref() == Some(&newest_line.template) {
            self.set_imported(newest_line.clone());
        }
        if let Some((proposal, template)) = published_earlier.zip(live) {
            self.imported = Some(FileLine {
                template,
                precedence: proposal.precedence,
                is_secret: proposal.is_secret,
            });
        }
    }

    fn set_imported(&mut self, line: FileLine) {
        self.imported = Some(line);
        self.proposed = None;
        self.proposed_earlier.clear();
    }

    /// Records `line` as proposed in the change set `id`. A pending proposal moves to the earlier ones.
    fn set_proposed(&mut self, id: i64, line: FileLine) {
        if let Some((change_set, replaced)) = self.proposed.replace((id, line)) {
            let earlier = EarlierProposal {
                change_set,
                precedence: replaced.precedence,
                is_secret: replaced.is_secret,
            };
            self.proposed_earlier.insert(0, earlier);
            self.proposed_earlier.truncate(MAX_EARLIER_PROPOSALS);
        }
    }
}

/// Returns the template that the store has now, or `None` if the variable is absent or cannot be decrypted.
fn live_template(writer: &VariableWriter<'_>, name: &str) -> Option<String> {
    let text = writer.decrypt(name, writer.stored_value(name)?).ok()?;
    Some(text.template())
}

/// Returns the variables that an import has left to the application, and that no later import has proposed.
pub fn left_out_names(writer: &VariableWriter<'_>) -> BTreeSet<String> {
    let Ok(record) = ImportRecord::read(writer, &Default::default()) else {
        return BTreeSet::new();
    };
    (record.before.into_iter())
        .filter(|(_, variable)| variable.left_out.is_some() && variable.proposed.is_none())
        .map(|(name, _)| name)
        .collect()
}

/// Returns the write that erases old values from the record, for a *redaction*, which erases the history of some
/// variables. A value that is still live stays.
///
/// An erased line keeps its precedence, and a file that still has the erased value conflicts at its next import. `None`
/// means that the record needs no change.
pub fn redact_import_record(
    writer: &VariableWriter<'_>,
    is_redacted: impl Fn(&str, &FileLine) -> bool,
) -> Result<Option<TxnOp>, Status> {
    let key = record_key(writer.environment);
    let Some(record) = writer.state.get(&key) else {
        return Ok(None);
    };

    // If this member cannot decrypt or encrypt the record, delete all of it, so that no redacted value survives.
    let Ok(keyring) = writer.encryption_keys() else {
        return Ok(Some(records::put_or_delete(key, None)));
    };
    let Some(mut variables) = decrypt_record(&keyring, &key, record.value()) else {
        return Ok(Some(records::put_or_delete(key, None)));
    };

    let before = variables.clone();
    for (name, variable) in &mut variables {
        let live = live_template(writer, name);
        let proposed_line = variable.proposed.as_mut().map(|(_, line)| line);
        for line in variable.imported.iter_mut().chain(proposed_line) {
            if is_redacted(name, line) && live.as_ref() != Some(&line.template) {
                line.template = REDACTED.to_owned();
            }
        }
    }
    if variables == before {
        return Ok(None);
    }
    encrypt_record_to_put(&keyring, &key, &variables).map(Some)
}

/// Decrypts and parses the record. Returns `None` if either fails.
fn decrypt_record(keyring: &Keyring, key: &[u8], sealed: &[u8]) -> Option<VariablesByName> {
    serde_json::from_slice(&keyring.open(key, sealed).ok()?).ok()
}

/// Returns the put of the encrypted record.
fn encrypt_record_to_put(
    keyring: &Keyring,
    key: &Bytes,
    variables: &VariablesByName,
) -> Result<TxnOp, Status> {
    let json = serde_json::to_vec(variables).expect("strings and numbers are JSON");
    let sealed = keyring
        .seal(key, &json)
        .map_err(|error| Status::internal(error.to_string()))?;
    Ok(records::put_or_delete(key.clone(), Some(sealed.into())))
}

/// The result of the merge for one variable.
pub enum MergeOutcome {
    /// The file's value wins, and is recorded as imported.
    TakeFile,
    /// The file happens to have the stored value, but its precedence is too low to own that value. The line is not
    /// recorded as imported, because the file could then change the value later.
    EqualButLowerPrecedence,
    /// The store stays as it is, for this reason.
    Keep(ResultKind),
    /// Both the file and the store have changed.
    Conflict,
}

/// An environment's record while one import is planned.
pub struct ImportRecord {
    key: Bytes,
    keyring: Arc<Keyring>,
    /// The record before this import.
    before: VariablesByName,
    /// The record after this import, except for the `written` lines.
    after: VariablesByName,
    /// The lines that this import writes or proposes. They are added last, when the id of the change set is known.
    written: Vec<(String, FileLine)>,
}

impl ImportRecord {
    /// Reads the record, brings it up to date, and notes the variables that the request leaves out.
    pub fn read(
        writer: &VariableWriter<'_>,
        request: &pb::WriteVariablesRequest,
    ) -> Result<ImportRecord, Status> {
        let key = record_key(writer.environment);
        let keyring = writer.encryption_keys()?;
        // Without a readable record, every difference is a conflict.
        let mut before = writer
            .state
            .get(&key)
            .and_then(|record| decrypt_record(&keyring, &key, record.value()))
            .unwrap_or_default();

        // A variable is forgotten once neither the store nor the files have it.
        before.retain(|name, variable| {
            variable.left_out.is_some()
                || writer.stored_value(name).is_some()
                || request.variables.iter().any(|requested| requested.name == *name)
        });
        for (name, variable) in &mut before {
            variable.apply_published_proposals(writer, name);
        }

        let mut record = ImportRecord {
            key,
            keyring,
            after: before.clone(),
            before,
            written: Vec::new(),
        };
        let left_out = request
            .left_out
            .iter()
            .map(|variable| (&variable.name, variable.precedence));
        record.record_left_out(writer, left_out, request.dry_run)?;
        Ok(record)
    }

    /// Notes variables as left out, each with its precedence. Those that the store has are ignored.
    fn record_left_out<'a>(
        &mut self,
        writer: &VariableWriter<'_>,
        names: impl Iterator<Item = (&'a String, u32)>,
        is_dry_run: bool,
    ) -> Result<(), Status> {
        for (name, precedence) in names {
            if writer.stored_value(name).is_some() {
                continue;
            }
            let key = writer.environment.key(name);
            auth::check(writer.state, writer.caller, |access| {
                let key = KeyRange::Single(key.as_bytes());
                if is_dry_run && access.may_read(key) {
                    return Ok(());
                }
                access.check_write(key)
            })?;
            let variable = self.after.entry(name.clone()).or_default();
            variable.left_out = variable.left_out.max(Some(precedence));
        }

        let left_out = self.after.values().filter(|variable| variable.left_out.is_some());
        if left_out.count() > MAX_VARIABLES {
            return Err(variable_error(Problem::Full.of(writer.environment.as_str())));
        }
        Ok(())
    }

    /// Returns the record for an environment whose variables are copied from `source`.
    ///
    /// Two environments of an application, such as staging and production, share only the files in its repository. So
    /// the copy inherits only the lines from those files. It also leaves out the same variables as `source`.
    pub fn for_copy(
        writer: &VariableWriter<'_>,
        source: &VariableWriter<'_>,
        request: &pb::WriteVariablesRequest,
    ) -> Result<ImportRecord, Status> {
        let mut record = ImportRecord::read(writer, request)?;
        let source_record = ImportRecord::read(source, &Default::default())?;

        for pb::VariableWrite { name, .. } in &request.variables {
            // An imported value could be a secret by now, so it is inherited only while the source has it as plaintext.
            let (Some(line), Some(Stored::Plain(text))) =
                (source_record.imported(name), source.stored_value(name))
            else {
                continue;
            };
            // Files of defaults, and files such as `.env.prod`, are taken to be in the repository. `.env` is not.
            let is_committed =
                line.precedence < PRECEDENCE_OF_EDITS || line.precedence == precedence::APP_ENV_FILE;
            if is_committed && line.template == text.template() && writer.stored_value(name).is_none() {
                let inherited = FileLine {
                    // The copy may have an ordinary `.env` in place of a file such as `.env.prod`.
                    precedence: line.precedence.min(PRECEDENCE_OF_EDITS),
                    ..line.clone()
                };
                record.record_written(name, inherited);
            }
        }

        let left_out = (source_record.before.iter())
            .filter(|(name, _)| source.stored_value(name).is_none())
            .filter_map(|(name, variable)| Some((name, variable.left_out?)));
        record.record_left_out(writer, left_out, request.dry_run)?;
        Ok(record)
    }

    fn imported(&self, name: &str) -> Option<&FileLine> {
        self.before.get(name)?.imported.as_ref()
    }

    /// Returns whether a variable was a secret at its last import.
    pub fn had_secret(&self, name: &str) -> bool {
        self.imported(name).is_some_and(|line| line.is_secret)
    }

    /// Returns whether a variable's value comes from a source of higher precedence than `precedence`. `exists` says
    /// whether the store has the variable.
    pub fn has_higher_precedence(&self, name: &str, precedence: u32, exists: bool) -> bool {
        match self.imported(name) {
            Some(line) => precedence < line.precedence,
            None => exists && precedence < PRECEDENCE_OF_EDITS,
        }
    }

    /// Merges one variable: it compares a file's line with the last import, and with `live`, the template that the
    /// store has now, if any. `overwrites` lets the file win a conflict.
    pub fn merge_variable(
        &self,
        name: &str,
        line: &FileLine,
        live: Option<&str>,
        overwrites: bool,
    ) -> MergeOutcome {
        let last_imported = self.imported(name).map(|last| last.template.as_str());
        let is_overridden = self.has_higher_precedence(name, line.precedence, live.is_some());

        // A variable that was left out for a source of higher precedence stays out of the store.
        let left_out = self.before.get(name).and_then(|variable| variable.left_out);
        if live.is_none() && left_out.is_some_and(|left_out_precedence| line.precedence < left_out_precedence)
        {
            return MergeOutcome::Keep(ResultKind::KeptOut);
        }

        // The file and the store agree.
        if live == Some(&line.template) {
            // A file of defaults must not adopt a value that somebody has set by hand.
            let is_default = line.precedence < PRECEDENCE_OF_EDITS;
            if is_overridden || (is_default && live != last_imported) {
                return MergeOutcome::EqualButLowerPrecedence;
            }
            return MergeOutcome::TakeFile;
        }

        // A value is replaced neither by a file of lower precedence, nor by a secret that is empty or `null`.
        let is_placeholder = line.is_secret && matches!(&*line.template, "" | "null");
        if is_overridden || (is_placeholder && live.is_some()) {
            return MergeOutcome::Keep(ResultKind::KeptValue);
        }

        // Otherwise, the side that has changed since the last import wins.
        let was_never_set = last_imported.is_none() && live.is_none_or(str::is_empty);
        let is_store_unchanged = was_never_set || live == last_imported;
        let is_file_unchanged = last_imported == Some(&line.template);
        if is_store_unchanged {
            MergeOutcome::TakeFile
        } else if is_file_unchanged {
            MergeOutcome::Keep(ResultKind::KeptEdit)
        } else if overwrites {
            MergeOutcome::TakeFile
        } else {
            MergeOutcome::Conflict
        }
    }

    /// Notes a line that this import writes or proposes.
    pub fn record_written(&mut self, name: &str, line: FileLine) {
        self.written.push((name.to_owned(), line));
    }

    /// Notes a line whose value the store has already.
    pub fn record_unchanged(&mut self, name: &str, line: FileLine) {
        self.after.entry(name.to_owned()).or_default().imported = Some(line);
    }

    pub fn has_changed(&self) -> bool {
        self.after != self.before || !self.written.is_empty()
    }

    /// Returns the put of the new record. If the import is only proposed, `change_set` is the id of the proposal.
    pub fn to_put(&self, change_set: Option<i64>) -> Result<TxnOp, Status> {
        let mut variables = self.after.clone();
        for (name, line) in self.written.iter().cloned() {
            let variable = variables.entry(name).or_default();
            match change_set {
                Some(id) => variable.set_proposed(id, line),
                None => variable.set_imported(line),
            }
        }
        encrypt_record_to_put(&self.keyring, &self.key, &variables)
    }
}
