//! Merges the changes of files into the stored values, so that what people have edited in the store stays.
//!
//! Each key has three versions: the *base*, which is its file as it was last applied, the present file, and the *live*
//! value in the store. The base comes from the key's record, or else from --base, or else from the history. Without
//! one, a difference between the file and the store is a conflict.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Client, ErrorKind, KeyDifference, KeyValue, Range};
use cfgstore_documents::{Value, diff};
use cfgstore_flags::unfold_flag;
use cfgstore_promotion::{apply_change, changes_overlap};
use cfgstore_proto::cfgstore::v1::AppliedFile;

use super::partial::add_missing_fields;
use super::record::{self, Base, THIS_REVISION, Version};
use super::source::SourceFiles;
use super::wording::ApplyError;
use super::{history, owner};
use crate::arguments::Apply;
use crate::clients::encrypts_key;
use crate::failure::Failure;
use crate::prefixes::is_promotion_list;
use crate::steps::check::{list_temporary_changes, plaintext_refusal};
use crate::steps::sealed::{Envelopes, require_decrypted};

/// What a merge has found, besides the new values.
#[derive(Default)]
pub struct Merged {
    /// The records to store or delete, by key, or `None` if the server stores none.
    pub records: Option<Vec<AppliedFile>>,
    /// The keys and fields that differ from their files, because their edits stay.
    pub kept_edits: Vec<String>,
    /// The keys without a file that --prune leaves, because no directory has written them.
    pub kept_keys: Vec<String>,
    /// The keys whose new values are exactly their files.
    pub exact_keys: HashSet<Bytes>,
    /// The name of the directory in the records.
    pub directory: String,
}

/// A key that has a file, a record or a value.
#[derive(Default)]
struct Entry<'a> {
    key: String,
    file: Option<Bytes>,
    kv: Option<&'a KeyValue>,
    /// The stored value in the form of the file: decrypted, unless the file is encrypted too.
    live: Option<Bytes>,
    record: Option<&'a AppliedFile>,
    base: Option<Base>,
    is_sealed: bool,
}

/// The inputs of a merge.
pub struct Merge<'a> {
    pub client: &'a Client,
    pub arguments: &'a Apply,
    /// The files of --base.
    pub base_files: Option<&'a SourceFiles>,
    /// The stored keys in their order, decrypted where possible.
    pub stored: &'a [KeyValue],
    pub envelopes: &'a Envelopes,
}

impl<'a> Merge<'a> {
    /// Gives each document of `source` the value to store, and tells it which keys may be pruned. Fails if both sides
    /// have changed a field.
    pub async fn run(&self, source: &mut SourceFiles) -> Result<Merged, Failure> {
        let Merge {
            client, arguments, ..
        } = *self;
        let records = match client.applied_files(arguments.prefix.as_bytes()).await {
            Err(error) if error.kind == ErrorKind::Unsupported => None,
            records => Some(records?),
        };
        let known_records = records.as_deref().unwrap_or_default();
        let mut merged = Merged {
            records: records.as_ref().map(|_| Vec::new()),
            directory: owner::directory_name(arguments, source, known_records),
            ..Merged::default()
        };

        let mut entries = self.collect_entries(source, known_records);
        let mut conflicts = Vec::new();
        if !arguments.overwrite {
            conflicts = self.find_bases(&mut entries, source, &merged.directory).await?;
            self.refuse_temporary_fields(&entries).await?;
            source.removed = Some(BTreeSet::new());
        }
        for (name, entry) in &mut entries {
            if entry.file.is_some() {
                conflicts.extend(self.merge_file(name, entry, source, &mut merged)?);
            } else if source.is_complete {
                conflicts.extend(self.merge_removal(name, entry, source, &mut merged));
            }
        }

        if !conflicts.is_empty() {
            let lacks_base = |entry: &Entry| entry.base.as_ref().is_none_or(|base| !base.is_complete);
            let has_unknown_base = entries.values().any(|entry| {
                entry.file.is_some() && entry.live.is_some() && entry.live != entry.file && lacks_base(entry)
            });
            return Err(ApplyError::MergeConflicts {
                conflicts,
                has_unknown_base,
            }
            .into());
        }
        Ok(merged)
    }

    /// Returns the entries by their keys without the prefix.
    fn collect_entries<'e>(
        &self,
        source: &SourceFiles,
        records: &'e [AppliedFile],
    ) -> BTreeMap<String, Entry<'e>>
    where
        'a: 'e,
    {
        let prefix = &self.arguments.prefix;
        let name_of = |key: &[u8]| String::from_utf8(key[prefix.len()..].to_vec()).ok();
        let mut entries = BTreeMap::<String, Entry>::new();
        for (name, document) in &source.documents {
            entries.entry(name.clone()).or_default().file = Some(document.value.clone());
        }
        for (name, kv) in self.stored.iter().filter_map(|kv| Some((name_of(&kv.key)?, kv))) {
            entries.entry(name).or_default().kv = Some(kv);
        }
        for (name, record) in records
            .iter()
            .filter_map(|record| Some((name_of(&record.key)?, record)))
        {
            entries.entry(name).or_default().record = Some(record);
        }

        for (name, entry) in &mut entries {
            entry.key = format!("{prefix}{name}");
            let envelope = self.envelopes.get(entry.key.as_bytes());
            // An export without a keyring leaves a secret encrypted in its file.
            let is_sealed_in_file = entry.file.as_deref().is_some_and(is_envelope);
            entry.live = match envelope {
                Some(envelope) if is_sealed_in_file => Some(envelope.clone()),
                _ => entry.kv.map(|kv| normalize_formatting(&kv.value, &entry.file)),
            };
            entry.is_sealed =
                envelope.is_some() || is_sealed_in_file || encrypts_key(self.client, &entry.key);
        }
        entries
    }

    /// Finds the base of each key that has a file, or had one in this directory. Returns the keys without a file of
    /// which nothing can tell whether --prune should delete them.
    async fn find_bases(
        &self,
        entries: &mut BTreeMap<String, Entry<'_>>,
        source: &SourceFiles,
        directory: &str,
    ) -> Result<Vec<String>, Failure> {
        let is_own = |entry: &Entry| entry.record.is_some_and(|record| record.directory == directory);
        let has_records = entries.values().any(is_own);
        if let Some(files) = self.base_files
            && !files.documents.is_empty()
            && self.stored.is_empty()
            && !has_records
        {
            let prefix = &self.arguments.prefix;
            return Err(ApplyError::BaseNotApplied { prefix }.into());
        }

        for (name, entry) in entries.iter_mut() {
            let is_foreign = entry.file.is_none() && entry.record.is_some() && !is_own(entry);
            if is_foreign {
                continue;
            }
            if let Some(record) = entry.record {
                let reader = if entry.file.as_deref().is_some_and(is_envelope) {
                    &self.client.as_stored()
                } else {
                    self.client
                };
                entry.base = record::decode(reader, record, entry.live_version().as_ref()).await?;
            }
            // A record says that a key without one never had a file here, or has been pruned since.
            let is_decided = match &entry.base {
                Some(base) => base.is_complete,
                None => entry.record.is_none() && entry.file.is_none() && has_records,
            };
            if !is_decided && let Some(document) = self.base_files.and_then(|files| files.documents.get(name))
            {
                entry.use_base_file(&document.value, self.envelopes);
            }
        }

        if has_records || self.base_files.is_some() {
            return Ok(Vec::new());
        }
        self.find_bases_in_history(entries, source, directory).await
    }

    /// Like [`Merge::find_bases`], for a directory that has neither records nor --base.
    async fn find_bases_in_history(
        &self,
        entries: &mut BTreeMap<String, Entry<'_>>,
        source: &SourceFiles,
        directory: &str,
    ) -> Result<Vec<String>, Failure> {
        let unchanged = entries.values().filter(|entry| entry.live == entry.file);
        let imports: HashSet<i64> = unchanged
            .filter_map(|entry| Some(entry.kv?.create_revision))
            .collect();
        let is_undecided = |name: &str, entry: &Entry| {
            let may_have_had_file = source.is_complete && entry.is_prunable() && !source.is_skipped(name);
            entry.record.is_none() && entry.live != entry.file && (entry.file.is_some() || may_have_had_file)
        };
        let mut undecided = Vec::new();
        for (name, entry) in entries.iter_mut() {
            if !self.stored.is_empty() && is_undecided(name, entry) {
                undecided.push(entry);
            }
        }

        let keys = Vec::from_iter(undecided.iter().map(|entry| entry.key.as_str()));
        let Some(changes) = history::read(self.client, &self.arguments.prefix, &keys).await? else {
            undecided.retain(|entry| entry.file.is_none() && self.arguments.prune);
            return Ok(undecided.iter().map(|entry| entry.key.clone()).collect());
        };
        let mark = history::mark(directory);
        for entry in undecided {
            let changes = changes.get(entry.key.as_bytes()).map_or(&[][..], Vec::as_slice);
            entry.base = history::find_base(changes, &entry.file, &mark, |revision| {
                imports.contains(&revision)
            });
        }
        Ok(Vec::new())
    }

    /// Fails if a file changes a field that a temporary change set has written, because its end would undo that.
    async fn refuse_temporary_fields(&self, entries: &BTreeMap<String, Entry<'_>>) -> Result<(), Failure> {
        let prefix = self.arguments.prefix.as_str();
        for (id, change) in list_temporary_changes(self.client, &Range::prefix(prefix), None).await? {
            let KeyDifference {
                key, before, after, ..
            } = &change;
            let name = key.strip_prefix(prefix.as_bytes()).map(String::from_utf8_lossy);
            let Some(entry) = name.and_then(|name| entries.get(name.as_ref())) else {
                continue;
            };
            let is_left_alone = entry.file.is_none() && !self.arguments.prune;
            if !is_left_alone && changes_overlap(key, [[&entry.base_value(), &entry.file], [before, after]]) {
                return Err(ApplyError::TemporaryFieldChanged { key: &entry.key, id }.into());
            }
        }
        Ok(())
    }

    /// Gives the document of a key that has a file its merged value. Returns the conflicts.
    fn merge_file(
        &self,
        name: &str,
        entry: &mut Entry<'_>,
        source: &mut SourceFiles,
        merged: &mut Merged,
    ) -> Result<Vec<String>, Failure> {
        // A setting that --skip-code has left out has not changed.
        let mut wanted = entry.file.clone();
        if source.is_partial(name) {
            if entry.base.is_some() {
                entry.file = with_missing_fields(&entry.file, &entry.base_value());
                wanted.clone_from(&entry.file);
            } else {
                wanted = with_missing_fields(&entry.file, &entry.live);
            }
        }

        let result = if self.arguments.overwrite || entry.live.is_none() && entry.base.is_none() {
            wanted.clone()
        } else {
            self.require_readable(entry)?;
            let mut base = entry.base_value();
            if name.rsplit('/').next() == Some("env") {
                // Without a base, a difference in type alone is still no conflict.
                let earlier = base.clone().or_else(|| wanted.clone());
                let retyped = base_with_stored_types(&earlier, &wanted, &entry.live);
                if base.is_some() || retyped == entry.live {
                    base = retyped.or(base);
                }
            }
            let live = entry.live.as_ref().map(|live| normalize_formatting(live, &base));
            let overwrites_conflicts = false;
            let outcome = apply_change(
                entry.key.as_bytes(),
                [&base, &wanted],
                &live,
                overwrites_conflicts,
            );
            if !outcome.conflicts.is_empty() && base.is_none() {
                return Ok(entry.differing_names(&wanted, &live));
            } else if !outcome.conflicts.is_empty() {
                return Ok(entry.names(outcome.conflicts));
            }
            // A value that stays keeps its formatting.
            if outcome.value == live {
                entry.live.clone()
            } else {
                outcome.value
            }
        };

        if result == wanted {
            merged.exact_keys.insert(entry.key.clone().into());
        } else {
            merged.kept_edits.extend(entry.differing_names(&wanted, &result));
        }
        // One file says nothing about the directory to which its key belongs.
        let directory = match entry.record {
            Some(record) if !source.is_complete => record.directory.clone(),
            _ => merged.directory.clone(),
        };
        self.record(entry, entry.file.as_ref(), &result, directory, merged);

        match (result, source.documents.get_mut(name)) {
            (Some(value), Some(document)) => document.value = value,
            // The key was deleted in the store, and stays deleted.
            _ => drop(source.documents.remove(name)),
        }
        Ok(Vec::new())
    }

    /// Fails if a file has changed, and the stored value cannot be decrypted to merge that change.
    fn require_readable(&self, entry: &Entry<'_>) -> Result<(), Failure> {
        let Some(kv) = entry.kv else { return Ok(()) };
        let base = entry.base_value();
        if entry.file.as_deref().is_some_and(is_envelope) || base == entry.file || base == entry.live {
            return Ok(());
        }
        if is_envelope(&kv.value) && !encrypts_key(self.client, &kv.key) {
            return Err(plaintext_refusal(&kv.key).into());
        }
        Ok(require_decrypted(kv)?)
    }

    /// Decides whether a key without a file may be pruned. Returns it as a conflict if it was edited, and its file
    /// removed.
    fn merge_removal(
        &self,
        name: &str,
        entry: &Entry<'_>,
        source: &mut SourceFiles,
        merged: &mut Merged,
    ) -> Option<String> {
        let Apply { prune, overwrite, .. } = *self.arguments;
        let has_own_record = entry
            .record
            .is_some_and(|record| record.directory == merged.directory);
        let is_own = has_own_record || entry.base.is_some();
        if entry.kv.is_none() {
            if has_own_record || (prune && overwrite) {
                merged.forget(entry);
            }
            return None;
        }
        if !entry.is_prunable() || source.is_skipped(name) {
            return None;
        }

        let base = entry.base_value();
        if !prune {
            // A later --prune needs to know that the key had a file.
            if entry.record.is_none() && is_own {
                self.record(
                    entry,
                    base.as_ref(),
                    &entry.live,
                    merged.directory.clone(),
                    merged,
                );
            }
            return None;
        }
        if !is_own && !overwrite {
            if entry.record.is_none() {
                merged.kept_keys.push(entry.key.clone());
            }
            return None;
        }
        let live = entry.live.as_ref().map(|live| normalize_formatting(live, &base));
        if !overwrite && live != base {
            return Some(entry.key.clone());
        }
        if let Some(removed) = &mut source.removed {
            removed.insert(entry.key.clone().into());
        }
        merged.forget(entry);
        None
    }

    /// Adds the record of a file, unless it is stored already. `result` is the key's value after the write.
    fn record(
        &self,
        entry: &Entry<'_>,
        file: Option<&Bytes>,
        result: &Option<Bytes>,
        directory: String,
        merged: &mut Merged,
    ) {
        let (Some(records), Some(file)) = (&mut merged.records, file) else {
            return;
        };
        let mut versions = Vec::new();
        if let Some(value) = result.clone().filter(|_| *result != entry.live) {
            let revision = THIS_REVISION;
            versions.push(Version { revision, value });
        }
        versions.extend(entry.live_version());
        versions.extend(entry.base.iter().flat_map(|base| base.versions.clone()));

        // A role with a permission on `/` may read the records, but no key that lacks a leading slash.
        let hides_all = entry.is_sealed || !entry.key.starts_with('/');
        let record = AppliedFile {
            directory,
            ..record::encode(self.client, &entry.key, file, &versions, hides_all)
        };
        let is_stored = entry.record.is_some_and(|stored| {
            (&stored.directory, &stored.content, &stored.secrets)
                == (&record.directory, &record.content, &record.secrets)
        });
        if !is_stored {
            records.push(record);
        }
    }
}

impl Merged {
    /// Deletes the record of a key.
    fn forget(&mut self, entry: &Entry<'_>) {
        if let (Some(records), Some(record)) = (&mut self.records, entry.record) {
            records.push(AppliedFile {
                key: record.key.clone(),
                ..AppliedFile::default()
            });
        }
    }
}

impl Entry<'_> {
    fn base_value(&self) -> Option<Bytes> {
        self.base.as_ref().map(|base| base.value.clone())
    }

    fn live_version(&self) -> Option<Version> {
        Some(Version {
            revision: self.kv?.mod_revision,
            value: self.live.clone()?,
        })
    }

    /// Makes a file of --base the base.
    fn use_base_file(&mut self, file: &Bytes, envelopes: &Envelopes) {
        // An encrypted file that the store still has stands for its plaintext.
        let is_stored = envelopes.get(self.key.as_bytes()) == Some(file);
        let value = self.live.as_ref().filter(|_| is_stored).unwrap_or(file).clone();
        let versions = self.base.take().map_or_else(Vec::new, |base| base.versions);
        self.base = Some(Base {
            value,
            is_complete: true,
            versions,
        });
    }

    /// Returns whether the key exists, and is a setting. Keys with a lease and the lists of `cfgctl promote` are none.
    fn is_prunable(&self) -> bool {
        self.kv
            .is_some_and(|kv| kv.lease == 0 && !is_promotion_list(&kv.key, &kv.value))
    }

    /// Returns the key with each path. The names of a secret's fields are secret too, so a secret has only its key.
    fn names(&self, paths: Vec<String>) -> Vec<String> {
        if self.is_sealed || paths.is_empty() || paths.iter().any(String::is_empty) {
            return vec![self.key.clone()];
        }
        paths.iter().map(|path| format!("{}.{path}", self.key)).collect()
    }

    /// Returns the names of the fields in which two values of the key differ.
    fn differing_names(&self, one: &Option<Bytes>, other: &Option<Bytes>) -> Vec<String> {
        let parse = |value: &Option<Bytes>| Value::of_stored(&unfold_flag(value.as_ref()?)).ok();
        let (Some(one), Some(other)) = (parse(one), parse(other)) else {
            return vec![self.key.clone()];
        };
        self.names(
            diff(&one, &other)
                .into_iter()
                .map(|difference| difference.path)
                .collect(),
        )
    }
}

/// Returns a file with the members that only `other` has.
fn with_missing_fields(file: &Option<Bytes>, other: &Option<Bytes>) -> Option<Bytes> {
    let [Some(mut document), Some(other)] = [file, other].map(|value| Value::of_stored(value.as_ref()?).ok())
    else {
        return file.clone();
    };
    add_missing_fields(other, &mut document);
    Some(document.to_json().into())
}

/// Returns a stored value as compact JSON if it then equals a file, because formatting alone is no edit.
fn normalize_formatting(live: &Bytes, file: &Option<Bytes>) -> Bytes {
    match file {
        Some(file) if file != live && Value::of_stored(live).is_ok_and(|value| value.to_json() == *file) => {
            file.clone()
        }
        _ => live.clone(),
    }
}

/// Returns the `old` version of a `.env` file, in which each variable has its stored form if that differs from a file
/// only in its type. `cfgctl set` stores the number 30 where the file gives the string "30", and that is no edit.
/// Returns `None` unless all three versions are objects.
fn base_with_stored_types(old: &Option<Bytes>, new: &Option<Bytes>, live: &Option<Bytes>) -> Option<Bytes> {
    let [
        Some(Value::Object(mut old)),
        Some(Value::Object(new)),
        Some(Value::Object(live)),
    ] = [old, new, live].map(|version| Value::of_stored(version.as_ref()?).ok())
    else {
        return None;
    };

    for (name, value) in live {
        if matches!(value, Value::String(_)) {
            continue;
        }
        let as_in_file = (name.clone(), Value::String(value.to_json()));
        if new.contains(&as_in_file) || old.contains(&as_in_file) {
            match old.iter_mut().find(|(old_name, _)| *old_name == name) {
                Some((_, old_value)) => *old_value = value,
                None => old.push((name, value)),
            }
        }
    }
    Some(Value::Object(old).to_json().into())
}
