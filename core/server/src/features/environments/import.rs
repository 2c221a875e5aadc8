//! What the files held at the last import, so that the next one can tell their changes from edits in the store.
//!
//! Later imports usually see fewer files than the first, so a variable's precedence never falls, even if it was left out.
//!
//! The record is a JSON object with an [`Entry`] for each name. It contains secrets, so the environment's key seals it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::environment::{MAX_VARIABLES, Name, Problem, Stored, precedence};
use cfgstore_client::seal::Keyring;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{KeyRange, TxnOp};
use pb::variable_result::Kind;
use serde::{Deserialize, Serialize};
use tonic::Status;

use crate::auth;
use crate::context::variables::{Writer, refusal};
use crate::features::change_sets::records;

/// A value that was never imported ranks like an ordinary `.env`, and so above a file of defaults.
const PRECEDENCE_OF_EDITS: u32 = precedence::DOTENV;
/// Bounds the record. The value of a proposal before these counts as an edit.
const MAX_EARLIER_PROPOSALS: usize = 8;
/// No variable has this template.
const REDACTED: &str = "${";

pub fn record_key(environment: &Name) -> Bytes {
    format!("/_cfgstore/env/imported/{environment}").into()
}

/// A variable as a file had it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Line {
    pub template: String,
    pub precedence: u32,
    pub is_secret: bool,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Entry {
    imported: Option<Line>,
    /// It counts as imported once the change set with this id is published, or the store has its template.
    proposed: Option<(i64, Line)>,
    /// The proposals of earlier imports, newest first. A reviewer may publish one of them instead.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    proposed_earlier: Vec<Proposal>,
    /// The precedence of the place where an import left the variable. It counts while the store lacks that.
    #[serde(skip_serializing_if = "Option::is_none")]
    left_out: Option<u32>,
}

/// A proposed line without its template, which the store has once the change set is published.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Proposal {
    change_set: i64,
    precedence: u32,
    is_secret: bool,
}

impl Entry {
    /// Counts a proposal that has been published since the last import as imported.
    fn follow_proposals(&mut self, writer: &Writer<'_>, name: &str) {
        let Some((id, line)) = &self.proposed else { return };
        let published = |id: &i64| {
            records::get(writer.state, *id).filter(|it| it.state() == pb::change_set::State::Published)
        };
        let live = live_template(writer, name);
        let record = writer.state.get(writer.environment.key(name).as_bytes());
        let has_written = |it: &mut Proposal| {
            published(&it.change_set)
                .zip(record)
                .is_some_and(|(set, record)| set.published_revision == record.mod_revision())
        };
        let earlier = self.proposed_earlier.extract_if(.., has_written).next();
        if published(id).is_some() || live.as_ref() == Some(&line.template) {
            self.import(line.clone());
        }
        if let Some((earlier, template)) = earlier.zip(live) {
            self.imported = Some(Line {
                template,
                precedence: earlier.precedence,
                is_secret: earlier.is_secret,
            });
        }
    }

    fn import(&mut self, line: Line) {
        (self.imported, self.proposed) = (Some(line), None);
        self.proposed_earlier.clear();
    }

    fn propose(&mut self, id: i64, line: Line) {
        if let Some((change_set, line)) = self.proposed.replace((id, line)) {
            let earlier = Proposal {
                change_set,
                precedence: line.precedence,
                is_secret: line.is_secret,
            };
            self.proposed_earlier.insert(0, earlier);
            self.proposed_earlier.truncate(MAX_EARLIER_PROPOSALS);
        }
    }
}

/// Returns `None` if the variable is absent, or cannot be decrypted.
fn live_template(writer: &Writer<'_>, name: &str) -> Option<String> {
    Some(writer.open(name, writer.stored(name)?).ok()?.template())
}

/// Returns the variables that an import has left to the application, and that no later import has proposed.
pub fn left_out(writer: &Writer<'_>) -> BTreeSet<String> {
    let stored = Base::read(writer, &Default::default()).map(|base| base.stored);
    (stored.into_iter().flatten())
        .filter(|(_, entry)| entry.left_out.is_some() && entry.proposed.is_none())
        .map(|(name, _)| name)
        .collect()
}

/// Returns the write that takes the old values of some variables out of the record. They keep their precedence, and a
/// file that still has such a value conflicts at its next import.
pub fn redaction(
    writer: &Writer<'_>,
    is_redacted: impl Fn(&str, &Line) -> bool,
) -> Result<Option<TxnOp>, Status> {
    let key = record_key(writer.environment);
    let Some(record) = writer.state.get(&key) else {
        return Ok(None);
    };
    let keyring = writer.sealing_keys().ok();
    let Some((mut entries, keyring)) = keyring.and_then(|it| Some((decode(&it, &key, record.value())?, it)))
    else {
        return Ok(Some(records::write(key, None)));
    };
    let before = entries.clone();
    for (name, entry) in &mut entries {
        let live = live_template(writer, name);
        for line in entry
            .imported
            .iter_mut()
            .chain(entry.proposed.as_mut().map(|it| &mut it.1))
        {
            if is_redacted(name, line) && live.as_ref() != Some(&line.template) {
                line.template = REDACTED.to_owned();
            }
        }
    }
    (entries != before)
        .then(|| encode(&keyring, &key, &entries))
        .transpose()
}

fn decode(keyring: &Keyring, key: &[u8], sealed: &[u8]) -> Option<BTreeMap<String, Entry>> {
    serde_json::from_slice(&keyring.open(key, sealed).ok()?).ok()
}

fn encode(keyring: &Keyring, key: &Bytes, entries: &BTreeMap<String, Entry>) -> Result<TxnOp, Status> {
    let json = serde_json::to_vec(entries).expect("strings and numbers are JSON");
    let sealed = keyring
        .seal(key, &json)
        .map_err(|it| Status::internal(it.to_string()))?;
    Ok(records::write(key.clone(), Some(sealed.into())))
}

/// What an import does with one variable.
pub enum Verdict {
    Take,
    /// A lower file has the stored value too, which gives it no right to change that later.
    Coincides,
    Keep(Kind),
    Conflict,
}

pub struct Base {
    key: Bytes,
    keyring: Arc<Keyring>,
    stored: BTreeMap<String, Entry>,
    next: BTreeMap<String, Entry>,
    /// The lines that this import writes or proposes.
    written: Vec<(String, Line)>,
}

impl Base {
    pub fn read(writer: &Writer<'_>, request: &pb::WriteVariablesRequest) -> Result<Base, Status> {
        let (key, keyring) = (record_key(writer.environment), writer.sealing_keys()?);
        // Without the record, every difference is a conflict.
        let mut stored = writer
            .state
            .get(&key)
            .and_then(|it| decode(&keyring, &key, it.value()))
            .unwrap_or_default();
        stored.retain(|name, entry| {
            entry.left_out.is_some()
                || writer.stored(name).is_some()
                || request.variables.iter().any(|it| it.name == *name)
        });
        for (name, entry) in &mut stored {
            entry.follow_proposals(writer, name);
        }
        let mut base = Base {
            key,
            keyring,
            next: stored.clone(),
            stored,
            written: Vec::new(),
        };
        base.leave_out(
            writer,
            request.left_out.iter().map(|it| (&it.name, it.precedence)),
        )?;
        Ok(base)
    }

    fn leave_out<'a>(
        &mut self,
        writer: &Writer<'_>,
        names: impl Iterator<Item = (&'a String, u32)>,
    ) -> Result<(), Status> {
        for (name, precedence) in names.filter(|it| writer.stored(it.0).is_none()) {
            let key = writer.environment.key(name);
            auth::check(writer.state, writer.caller, |it| {
                it.check_write(KeyRange::Single(key.as_bytes()))
            })?;
            let entry = self.next.entry(name.clone()).or_default();
            entry.left_out = entry.left_out.max(Some(precedence));
        }
        if self.next.values().filter(|it| it.left_out.is_some()).count() > MAX_VARIABLES {
            return Err(refusal(Problem::Full.of(writer.environment.as_str())));
        }
        Ok(())
    }

    /// Returns the record of a copy. It shares only the committed files with its source, and has other files of its own.
    pub fn of_copy(
        writer: &Writer<'_>,
        source: &Writer<'_>,
        request: &pb::WriteVariablesRequest,
    ) -> Result<Base, Status> {
        let (mut base, theirs) = (
            Base::read(writer, request)?,
            Base::read(source, &Default::default())?,
        );
        for pb::VariableWrite { name, .. } in &request.variables {
            // An earlier value could be a secret by now.
            if let (Some(line), Some(Stored::Plain(text))) = (theirs.imported(name), source.stored(name))
                && (line.precedence < PRECEDENCE_OF_EDITS || line.precedence == precedence::APP_ENV_FILE)
                && line.template == text.template()
                && writer.stored(name).is_none()
            {
                // The copy may have an ordinary `.env` in place of that file.
                let precedence = line.precedence.min(PRECEDENCE_OF_EDITS);
                base.take(
                    name,
                    Line {
                        precedence,
                        ..line.clone()
                    },
                    true,
                );
            }
        }
        let absent = theirs.stored.iter().filter(|it| source.stored(it.0).is_none());
        base.leave_out(writer, absent.filter_map(|(name, it)| Some((name, it.left_out?))))?;
        Ok(base)
    }

    fn imported(&self, name: &str) -> Option<&Line> {
        self.stored.get(name)?.imported.as_ref()
    }

    pub fn had_secret(&self, name: &str) -> bool {
        self.imported(name).is_some_and(|it| it.is_secret)
    }

    /// Returns whether a variable has its value from a higher place than a file of this precedence.
    pub fn outranks(&self, name: &str, precedence: u32, exists: bool) -> bool {
        self.imported(name)
            .map_or(exists && precedence < PRECEDENCE_OF_EDITS, |it| {
                precedence < it.precedence
            })
    }

    /// Compares a file's line with the last import and with the template in the store.
    pub fn judge(&self, name: &str, line: &Line, live: Option<&str>, overwrites: bool) -> Verdict {
        let last = self.imported(name);
        let last_template = last.map(|it| it.template.as_str());
        let is_unset = last.is_none() && live.is_none_or(str::is_empty);
        let is_default = line.precedence < PRECEDENCE_OF_EDITS;
        let is_lower = self.outranks(name, line.precedence, live.is_some());
        let left_out = self.stored.get(name).and_then(|it| it.left_out);
        if live.is_none() && left_out.is_some_and(|it| line.precedence < it) {
            Verdict::Keep(Kind::KeptOut)
        } else if live == Some(&line.template) {
            match is_lower || is_default && live != last_template {
                true => Verdict::Coincides,
                false => Verdict::Take,
            }
        } else if line.is_secret && live.is_some() && matches!(&*line.template, "" | "null") || is_lower {
            Verdict::Keep(Kind::KeptValue)
        } else if is_unset || live == last_template {
            Verdict::Take
        } else if last_template == Some(&line.template) {
            Verdict::Keep(Kind::KeptEdit)
        } else if overwrites {
            Verdict::Take
        } else {
            Verdict::Conflict
        }
    }

    /// Notes a line that the store has already, or that the import writes.
    pub fn take(&mut self, name: &str, line: Line, is_written: bool) {
        match is_written {
            true => self.written.push((name.to_owned(), line)),
            false => self.next.entry(name.to_owned()).or_default().imported = Some(line),
        }
    }

    pub fn has_changed(&self) -> bool {
        self.next != self.stored || !self.written.is_empty()
    }

    pub fn put(&self, change_set: Option<i64>) -> Result<TxnOp, Status> {
        let mut next = self.next.clone();
        for (name, line) in self.written.iter().cloned() {
            let entry = next.entry(name).or_default();
            match change_set {
                Some(id) => entry.propose(id, line),
                None => entry.import(line),
            }
        }
        encode(&self.keyring, &self.key, &next)
    }
}
