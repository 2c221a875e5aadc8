//! Merges the changes of files into the stored values, so that what people have edited in the store stays.
//!
//! Each key has three versions: the *base*, which is its file as it was last applied, the present file, and the *live*
//! value in the store. The base comes from --base, or else from the directory's record of the key, or else from the
//! history. Without one, a difference between the file and the store is a conflict.
//!
//! What another directory has written counts as an edit. A directory without records, such as an export, may *borrow*
//! another one's record as its base. That is a guess, so it may bring a field only a value that the field has never had.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{ChangeKind, Client, ErrorKind, KeyDifference, KeyValue, Range};
use cfgstore_documents::{Value, diff};
use cfgstore_flags::unfold_flag;
use cfgstore_promotion::{apply_change, changes_overlap, is_disabled_flag};
use cfgstore_proto::cfgstore::v1::AppliedFile;

use super::history;
use super::owner::{self, Directory};
use super::partial::add_missing_fields;
use super::record::{self, Base, THIS_REVISION, Version};
use super::source::SourceFiles;
use super::wording::{ApplyError, Conflicts};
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
    /// The keys without a file that --prune leaves, because they may not be this directory's alone.
    pub kept_keys: Vec<String>,
    /// The keys whose new values are exactly their files.
    pub exact_keys: HashSet<Bytes>,
    pub directory: Directory,
    /// Whether the directory has been applied before, but no key with the prefix is left.
    pub starts_anew: bool,
    /// Whether the directory has no records yet.
    pub is_first_run: bool,
    conflicts: Conflicts,
}

/// A key that has a file, a record or a value.
#[derive(Default)]
struct Entry<'a> {
    key: String,
    file: Option<Bytes>,
    kv: Option<&'a KeyValue>,
    /// The stored value in the form of the file: decrypted, unless the file is encrypted too.
    live: Option<Bytes>,
    /// This directory's record.
    record: Option<&'a AppliedFile>,
    /// The records of other directories.
    others: Vec<&'a AppliedFile>,
    /// The records of directories whose place this one has taken.
    replaced: Vec<&'a AppliedFile>,
    base: Option<Base>,
    /// If the base is borrowed, the earlier values of the key and of its files.
    earlier: Option<Vec<Bytes>>,
    /// Whether the key has no base, but may have had a file in this directory.
    is_doubtful: bool,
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
            directory: Directory::of(arguments),
            ..Merged::default()
        };

        let mut entries = self.collect_entries(source, known_records, &merged.directory);
        set_aside_replaced_directories(&mut entries, &merged.directory);
        merged.is_first_run = entries.values().all(|entry| entry.record.is_none());
        if self.stored.is_empty() {
            self.start_anew(&mut entries, &mut merged)?;
        } else if !arguments.overwrite {
            self.find_bases(&mut entries, source, &merged.directory).await?;
        }
        if !arguments.overwrite {
            self.refuse_temporary_fields(&entries).await?;
            source.removed = Some(BTreeSet::new());
        }
        for (name, entry) in &mut entries {
            if entry.file.is_some() {
                self.merge_file(name, entry, source, &mut merged)?;
            } else if source.is_complete {
                self.merge_removal(name, entry, source, &mut merged);
            }
        }

        if !merged.conflicts.is_empty() {
            return Err(ApplyError::MergeConflicts(merged.conflicts).into());
        }
        let has_key = entries
            .values()
            .any(|entry| entry.file.is_some() && entry.kv.is_some());
        if !has_key && !merged.kept_edits.is_empty() {
            let keys = &merged.kept_edits;
            return Err(ApplyError::AllKeysDeleted { keys }.into());
        }
        Ok(merged)
    }

    /// Prepares a deployment to a prefix without keys. No key has a base then, and the records there are of no use.
    fn start_anew(
        &self,
        entries: &mut BTreeMap<String, Entry<'_>>,
        merged: &mut Merged,
    ) -> Result<(), Failure> {
        let prefix = &self.arguments.prefix;
        if self.base_files.is_some_and(|files| !files.documents.is_empty()) {
            return Err(ApplyError::BaseNotApplied { prefix }.into());
        }
        for entry in entries.values_mut() {
            merged.starts_anew |= entry.record.is_some() && entry.file.is_some();
            let others = entry.others.drain(..);
            merged.forget(others.filter(|other| owner::prefix_of(&other.directory).starts_with(prefix)));
        }
        Ok(())
    }

    /// Returns the entries by their keys without the prefix.
    fn collect_entries<'e>(
        &self,
        source: &SourceFiles,
        records: &'e [AppliedFile],
        directory: &Directory,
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
            let entry = entries.entry(name).or_default();
            if record.directory == directory.name {
                entry.record = Some(record);
            } else {
                entry.others.push(record);
            }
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

    /// Finds the base of each key that has a file, or had one in this directory.
    async fn find_bases(
        &self,
        entries: &mut BTreeMap<String, Entry<'_>>,
        source: &SourceFiles,
        directory: &Directory,
    ) -> Result<(), Failure> {
        for entry in entries.values_mut() {
            if let Some(record) = entry.record {
                entry.base = self.decode(record, entry).await?;
            }
        }
        if let Some(files) = self.base_files {
            for (name, entry) in entries.iter_mut() {
                match files.documents.get(name) {
                    Some(document) => entry.use_base_file(&document.value, self.envelopes),
                    // The file is new.
                    None if entry.file.is_some() && files.is_complete => entry.base = None,
                    None => {}
                }
            }
            return Ok(());
        }

        let has_records = entries.values().any(|entry| entry.record.is_some());
        if has_records {
            self.prefer_marked_writes(entries, directory).await?;
        }
        // A record that has lost its content still shows that a missing key was deleted, and is not new.
        for entry in entries.values_mut() {
            entry.is_doubtful = entry.record.is_some() && entry.base.is_none() && entry.file.is_some();
        }
        // A directory with records knows that its other files are new. One file says nothing about the others.
        if !has_records || !source.is_complete {
            self.borrow_bases(entries, directory).await?;
            self.find_bases_in_history(entries, source, directory).await?;
        }
        Ok(())
    }

    /// Returns the file of a record, with its secrets in the form that the entry's file has.
    async fn decode(&self, record: &AppliedFile, entry: &Entry<'_>) -> Result<Option<Base>, Failure> {
        let reader = if entry.file.as_deref().is_some_and(is_envelope) {
            &self.client.as_stored()
        } else {
            self.client
        };
        Ok(record::decode(reader, record, entry.live_version().as_ref()).await?)
    }

    /// Replaces the base from a record if the directory has been applied since, through a server that stores none.
    async fn prefer_marked_writes(
        &self,
        entries: &mut BTreeMap<String, Entry<'_>>,
        directory: &Directory,
    ) -> Result<(), Failure> {
        let may_be_newer = |entry: &Entry| match entry.kv {
            Some(kv) => {
                entry.is_newer_than_record(kv) || (entry.record.is_none() && entry.differs_from_file())
            }
            None => entry.record.is_some() && entry.file.is_some(),
        };
        let written = Vec::from_iter(entries.values_mut().filter(|entry| may_be_newer(entry)));
        let keys = Vec::from_iter(written.iter().map(|entry| entry.key.as_str()));
        let history = history::read(self.client, &self.arguments.prefix, &keys).await?;
        let history = history.unwrap_or_default();
        for entry in written {
            let changes = history.get(entry.key.as_bytes()).map_or(&[][..], Vec::as_slice);
            if let Some(marked) = history::find_marked(changes, &directory.mark())
                && entry
                    .record
                    .is_none_or(|record| record.revision < marked.revision)
            {
                entry.base = history::to_base(marked);
            }
        }
        Ok(())
    }

    /// Gives the keys without a base the newest record of a directory that may be this one, or its original.
    async fn borrow_bases(
        &self,
        entries: &mut BTreeMap<String, Entry<'_>>,
        directory: &Directory,
    ) -> Result<(), Failure> {
        let mut lenders = HashSet::new();
        let mut borrowers = Vec::new();
        let mut without_file = Vec::new();
        for entry in entries
            .values_mut()
            .filter(|entry| entry.record.is_none() && entry.base.is_none())
        {
            if entry.file.is_none() {
                without_file.push(entry);
                continue;
            }
            let mut related = entry.others.clone();
            related.retain(|other| directory.may_be(&other.directory));
            lenders.extend(related.iter().map(|other| other.directory.clone()));
            if let Some(newest) = related.into_iter().max_by_key(|other| other.revision)
                && entry.differs_from_file()
            {
                entry.base = self.decode(newest, entry).await?;
                entry.is_doubtful = entry.base.is_none();
                borrowers.push(entry);
            }
        }
        for entry in without_file {
            entry.is_doubtful = entry
                .others
                .iter()
                .any(|other| lenders.contains(&other.directory));
        }

        let keys = Vec::from_iter(borrowers.iter().map(|entry| entry.key.as_str()));
        let history = history::read(self.client, &self.arguments.prefix, &keys).await?;
        let mut history = history.unwrap_or_default();
        for entry in borrowers {
            let changes = history.remove(entry.key.as_bytes()).unwrap_or_default();
            let puts = changes
                .into_iter()
                .filter(|change| change.kind == ChangeKind::Put);
            let mut earlier = Vec::from_iter(puts.map(|put| put.value));
            for other in &entry.others {
                earlier.extend(self.decode(other, entry).await?.map(|file| file.value));
            }
            entry.earlier = Some(earlier);
        }
        Ok(())
    }

    /// Finds the bases of the keys of which no directory has a record.
    async fn find_bases_in_history(
        &self,
        entries: &mut BTreeMap<String, Entry<'_>>,
        source: &SourceFiles,
        directory: &Directory,
    ) -> Result<(), Failure> {
        let unchanged = entries.values().filter(|entry| entry.live == entry.file);
        let imports: HashSet<i64> = unchanged
            .filter_map(|entry| Some(entry.kv?.create_revision))
            .collect();
        let mut undecided = Vec::new();
        for (name, entry) in entries.iter_mut() {
            let may_have_had_file = source.is_complete && entry.is_prunable() && !source.is_skipped(name);
            let is_recorded = entry.record.is_some() || !entry.others.is_empty();
            if !is_recorded && (entry.differs_from_file() || (entry.file.is_none() && may_have_had_file)) {
                undecided.push(entry);
            }
        }

        let keys = Vec::from_iter(undecided.iter().map(|entry| entry.key.as_str()));
        let history = history::read(self.client, &self.arguments.prefix, &keys).await?;
        for entry in undecided {
            let Some(history) = &history else {
                entry.is_doubtful = entry.file.is_none();
                continue;
            };
            let changes = history.get(entry.key.as_bytes()).map_or(&[][..], Vec::as_slice);
            if let Some(marked) = history::find_marked(changes, &directory.mark()) {
                entry.base = history::to_base(marked);
            } else if let Some(import) = history::find_import(changes, |revision| imports.contains(&revision))
            {
                // Without a file, the key may have come from another directory with one file in common.
                if entry.file.is_some() && entry.kv.is_some_and(|kv| kv.mod_revision == import.revision) {
                    entry.base = history::to_base(import);
                }
                entry.is_doubtful = entry.base.is_none();
            }
        }
        Ok(())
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

    /// Gives the document of a key that has a file its merged value, unless there is a conflict.
    fn merge_file(
        &self,
        name: &str,
        entry: &mut Entry<'_>,
        source: &mut SourceFiles,
        merged: &mut Merged,
    ) -> Result<(), Failure> {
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

        let is_new = entry.live.is_none() && entry.base.is_none() && !entry.is_doubtful;
        let result = if self.arguments.overwrite || is_new {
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
            let conflicts = &mut merged.conflicts;
            if (!outcome.conflicts.is_empty() && base.is_none()) || entry.may_undo_edit(&live, &outcome.value)
            {
                conflicts
                    .without_base
                    .extend(entry.differing_names(&wanted, &live));
                return Ok(());
            } else if !outcome.conflicts.is_empty() {
                entry
                    .conflict_list(conflicts)
                    .extend(entry.names(outcome.conflicts));
                return Ok(());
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
        self.record(entry, entry.file.as_ref(), &result, merged);

        match (result, source.documents.get_mut(name)) {
            (Some(value), Some(document)) => document.value = value,
            // The key was deleted in the store, and stays deleted.
            _ => drop(source.documents.remove(name)),
        }
        Ok(())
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

    /// Decides whether a key without a file may be pruned. It is a conflict if the key was edited, and its file removed.
    fn merge_removal(&self, name: &str, entry: &Entry<'_>, source: &mut SourceFiles, merged: &mut Merged) {
        let Apply { prune, overwrite, .. } = *self.arguments;
        if entry.kv.is_some() && (!entry.is_prunable() || source.is_skipped(name)) {
            return;
        }
        if prune && overwrite {
            merged.forget(entry.own_records().chain(entry.others.iter().copied()));
            return;
        }
        if entry.kv.is_none() {
            merged.forget(entry.own_records());
            return;
        }

        let base = entry.base_value();
        if !prune {
            // A later --prune needs to know that the key had a file.
            if entry.record.is_none() {
                self.record(entry, base.as_ref(), &entry.live, merged);
            }
            return;
        }
        // Another directory with a record keeps the key. Before this one has records, --base can say that the other was
        // its earlier place.
        let is_foreign = |other: &&AppliedFile| !merged.directory.may_be(&other.directory);
        let is_shared = entry.record.is_some() && !entry.others.is_empty();
        let has_foreign_file = entry.others.iter().any(is_foreign);
        let is_own = entry.record.is_some() || base.is_some();
        let live = entry.live.as_ref().map(|live| normalize_formatting(live, &base));
        if entry.is_doubtful {
            merged.conflicts.without_owner.push(entry.key.clone());
        } else if !is_own || is_shared || has_foreign_file {
            if is_own || !has_foreign_file {
                merged.kept_keys.push(entry.key.clone());
            }
            merged.forget(entry.own_records());
        } else if live != base {
            entry.conflict_list(&mut merged.conflicts).push(entry.key.clone());
        } else {
            source
                .removed
                .get_or_insert_default()
                .insert(entry.key.clone().into());
            merged.forget(entry.own_records());
        }
    }

    /// Adds the record of a file, unless it is stored already. `result` is the key's value after the write.
    fn record(&self, entry: &Entry<'_>, file: Option<&Bytes>, result: &Option<Bytes>, merged: &mut Merged) {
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
            directory: merged.directory.name.clone(),
            ..record::encode(self.client, &entry.key, file, &versions, hides_all)
        };
        let is_stored = entry
            .record
            .is_some_and(|stored| (&stored.content, &stored.secrets) == (&record.content, &record.secrets));
        // A record must be as new as its key, so that no earlier marked write takes its place.
        let is_outdated = *result != entry.live || entry.kv.is_some_and(|kv| entry.is_newer_than_record(kv));
        if !is_stored || is_outdated {
            records.push(record);
        }
    }
}

impl Merged {
    /// Deletes records.
    fn forget<'r>(&mut self, stored: impl IntoIterator<Item = &'r AppliedFile>) {
        if let Some(records) = &mut self.records {
            records.extend(stored.into_iter().map(record::deletion));
        }
    }
}

/// Finds the directories that were moved to this one, such as an export that went into git, and no longer counts their
/// records as another's. This directory has a newer record for each of their keys.
fn set_aside_replaced_directories(entries: &mut BTreeMap<String, Entry<'_>>, directory: &Directory) {
    let mut in_use = HashSet::new();
    for entry in entries.values() {
        for other in &entry.others {
            let is_replaced = entry.record.is_some_and(|own| own.revision > other.revision);
            if !is_replaced || !directory.may_be(&other.directory) {
                in_use.insert(other.directory.clone());
            }
        }
    }
    for entry in entries.values_mut() {
        let replaced = entry
            .others
            .extract_if(.., |other| !in_use.contains(&other.directory));
        entry.replaced = replaced.collect();
    }
}

impl<'a> Entry<'a> {
    /// Returns the records of this directory, and of its earlier places.
    fn own_records(&self) -> impl Iterator<Item = &'a AppliedFile> {
        self.record.into_iter().chain(self.replaced.clone())
    }

    fn differs_from_file(&self) -> bool {
        self.file.is_some() && self.live != self.file
    }

    fn is_newer_than_record(&self, kv: &KeyValue) -> bool {
        self.record
            .is_some_and(|record| record.revision < kv.mod_revision)
    }

    /// Returns whether a change rests on a guess, and brings back a deleted key, an earlier value or a flag that is off.
    fn may_undo_edit(&self, live: &Option<Bytes>, next: &Option<Bytes>) -> bool {
        let (Some(live_value), Some(next_value), Some(earlier)) = (live, next, &self.earlier) else {
            return self.is_doubtful && live.is_none();
        };
        let key = self.key.as_bytes();
        let turns_on = is_disabled_flag(key, live) && !is_disabled_flag(key, next);
        turns_on || record::restores_field(live_value, next_value, earlier)
    }

    /// Returns the list for the key's conflicts. Only a base that is certain shows that both sides have changed.
    fn conflict_list<'c>(&self, conflicts: &'c mut Conflicts) -> &'c mut Vec<String> {
        if self.earlier.is_none() && self.base.as_ref().is_some_and(|base| base.is_complete) {
            &mut conflicts.changed_twice
        } else {
            &mut conflicts.without_base
        }
    }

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

/// Returns whether a stored value equals a file. A difference in formatting alone does not count.
pub fn is_same_document(stored: &Bytes, file: &Bytes) -> bool {
    stored == file || Value::of_stored(stored).is_ok_and(|value| value.to_json() == *file)
}

/// Returns a stored value as compact JSON if it then equals a file.
fn normalize_formatting(live: &Bytes, file: &Option<Bytes>) -> Bytes {
    let same = file.as_ref().filter(|file| is_same_document(live, file));
    same.unwrap_or(live).clone()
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
