//! Reading a snapshot file.

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use cfgstore_store::codec::{self, LeaseView, RecordView, RuleItem};
use cfgstore_store::{Ancestor, AuthItem, LoadError, RecordMeta, StateHeader, StateLoader, Store};
use ring::digest;

use crate::TRAILER_BYTES;
use crate::auth::{self, BUCKET_AUTH, BUCKET_ROLES, BUCKET_USERS};
use crate::bolt::cursor::{Bucket, Entry};
use crate::bolt::file::BoltFile;
use crate::content::{
    BUCKET_CHANGES, BUCKET_KEY, BUCKET_LEASE, BUCKET_META, BUCKET_NODES, BUCKET_RULES, KeyValue,
    META_CLUSTER_ID, META_FINISHED_COMPACTION, META_JUMP, META_SCHEDULED_COMPACTION, RULES_REVISION,
    Revision, decode_lease, decode_revision_key,
};
use crate::error::SnapshotError;

/// Every page size is a multiple of this, so the remainder of the file size reveals a trailing checksum.
const SECTOR_BYTES: u64 = 512;

/// An etcd snapshot file that is open for reading. Pages are validated as they are read.
pub struct SnapshotFile {
    bolt: BoltFile,
    buckets: Vec<(Vec<u8>, Bucket)>,
    file_bytes: u64,
}

/// The values that `snapshot status` reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotStatus {
    /// CRC-32C of all buckets' names, keys and values, as etcdctl computes it.
    pub hash: u32,
    /// The newest revision that has a record, or 0.
    pub revision: i64,
    /// Number of entries in all buckets, including old revisions and metadata, as etcdctl counts them.
    pub total_keys: u64,
    /// Size of the database in bytes, without the checksum.
    pub total_bytes: u64,
}

/// The result of loading a snapshot.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The state.
    pub store: Store,
    /// The source store and its revision at the time of the snapshot.
    pub source: Ancestor,
    /// Number of keys whose lease is missing from the file. They are loaded without a lease.
    pub detached_keys: usize,
    /// Whether the file says that a restore is to skip revisions. Those of etcd, and of releases before 0.7.0, restore
    /// with all their old revisions.
    pub asks_for_jump: bool,
}

impl SnapshotFile {
    /// Opens a file and verifies its checksum. With `skip_hash_check`, the checksum may be wrong or missing,
    /// as in a file copied from etcd's data directory.
    ///
    /// # Errors
    /// [`SnapshotError`].
    pub fn open(path: &Path, skip_hash_check: bool) -> Result<SnapshotFile, SnapshotError> {
        let file = File::open(path).map_err(SnapshotError::io(path))?;
        SnapshotFile::of_file(file, path, skip_hash_check)
    }

    /// Like [`SnapshotFile::open`], for an open file that errors call `path`.
    pub fn of_file(file: File, path: &Path, skip_hash_check: bool) -> Result<SnapshotFile, SnapshotError> {
        let file_bytes = file.metadata().map_err(SnapshotError::io(path))?.len();
        SnapshotFile::of_content(file, file_bytes, path, skip_hash_check)
    }

    /// Like [`SnapshotFile::of_file`], for anything that can be read at an offset.
    pub fn of_content(
        content: impl FileExt + Send + Sync + 'static,
        file_bytes: u64,
        path: &Path,
        skip_hash_check: bool,
    ) -> Result<SnapshotFile, SnapshotError> {
        let has_trailer = file_bytes % SECTOR_BYTES == TRAILER_BYTES;
        let content_bytes = if has_trailer {
            file_bytes - TRAILER_BYTES
        } else {
            file_bytes
        };
        // Check the format first, because its errors are more useful than a checksum mismatch.
        let bolt = BoltFile::open(Box::new(content), path, content_bytes)?;
        if !skip_hash_check {
            if !has_trailer {
                return Err(SnapshotError::HashMissing {
                    path: path.to_owned(),
                });
            }
            if !matches_trailer(bolt.content(), content_bytes).map_err(SnapshotError::io(path))? {
                return Err(SnapshotError::HashMismatch {
                    path: path.to_owned(),
                });
            }
        }
        let buckets = bolt.buckets()?;
        Ok(SnapshotFile {
            bolt,
            buckets,
            file_bytes: content_bytes,
        })
    }

    /// Computes the status by reading the whole file once.
    ///
    /// # Errors
    /// [`SnapshotError`].
    pub fn status(&self) -> Result<SnapshotStatus, SnapshotError> {
        let mut status = SnapshotStatus {
            hash: 0,
            revision: 0,
            total_keys: 0,
            total_bytes: self.file_bytes,
        };
        for (name, bucket) in &self.buckets {
            status.hash = crc32c::crc32c_append(status.hash, name);
            self.bolt.walk(bucket, |entry| {
                status.hash = crc32c::crc32c_append(status.hash, entry.key);
                if !entry.is_bucket {
                    status.hash = crc32c::crc32c_append(status.hash, entry.value);
                }
                status.total_keys += 1;
                if name == BUCKET_KEY {
                    status.revision = self.revision(&entry)?.0.main;
                }
                Ok(())
            })?;
        }
        Ok(status)
    }

    /// Loads the leases, users, roles, nodes and all revisions that are not compacted. This needs memory
    /// for the state and, temporarily, for two more copies of its keys.
    ///
    /// # Errors
    /// [`SnapshotError`].
    pub fn load(&self) -> Result<Loaded, SnapshotError> {
        let compact_revision = self.compact_revision()?;
        let leases = self.leases()?;
        let survey = self.survey(compact_revision, &leases)?;
        let state_error = |source: LoadError| SnapshotError::State {
            path: self.bolt.path().to_owned(),
            source,
        };
        let mut loader = StateLoader::new(survey.header).map_err(state_error)?;
        let mut ordered: Vec<LeaseView> = leases.values().copied().collect();
        ordered.sort_unstable_by_key(|lease| lease.id);
        for lease in ordered {
            loader.lease(lease).map_err(state_error)?;
        }
        let saved_revision = self.saved_revision()?;
        let has_history = saved_revision == survey.header.revision;
        self.rules(|rule| loader.rule(rule).map_err(state_error), has_history)?;
        for item in self.auth()? {
            loader.rule(RuleItem::Auth(item)).map_err(state_error)?;
        }
        let mut numbering = Numbering::new(compact_revision);
        // Sequence number of each key's newest record so far, which its next record links to.
        let mut newest: HashMap<Box<[u8]>, u64> = HashMap::new();
        self.records(|revision, tombstone, kv| {
            if !survey.keeps(revision, tombstone, kv.key) {
                return Ok(());
            }
            let seq = numbering.next(revision);
            let lease = if survey.detached.get(kv.key) == Some(&revision) {
                0
            } else {
                kv.lease
            };
            let mut meta = RecordMeta {
                mod_revision: revision.main,
                sub: revision.sub,
                tombstone,
                seq,
                prev_seq: newest.insert(kv.key.into(), seq).unwrap_or(0),
                ..RecordMeta::default()
            };
            if !tombstone {
                meta.create_revision = kv.create_revision;
                meta.version = kv.version;
                meta.lease = lease;
            }
            let record = RecordView {
                key: kv.key,
                value: kv.value,
                meta,
            };
            loader.record(record).map_err(state_error)
        })?;
        if let Some(changes) = self.bucket(BUCKET_CHANGES).filter(|_| has_history) {
            self.bolt.walk(changes, |entry| {
                let change =
                    codec::decode_change(entry.value).map_err(|error| self.decode_error(&entry, &error))?;
                loader.change(change).map_err(state_error)
            })?;
        }
        if let Some(nodes) = self.bucket(BUCKET_NODES) {
            let is_current = has_history && survey.detached.is_empty();
            if !is_current {
                loader.derive_nodes().map_err(state_error)?;
            }
            self.bolt.walk(nodes, |entry| {
                let node =
                    codec::decode_node(entry.value).map_err(|error| self.decode_error(&entry, &error))?;
                if is_current {
                    return loader.node(node).map_err(state_error);
                }
                loader.outdated_node(node, saved_revision);
                Ok(())
            })?;
        }
        Ok(Loaded {
            store: loader.finish().map_err(state_error)?,
            source: Ancestor {
                // If etcd has written to this database, it is a different store and the saved id is stale.
                cluster_id: if has_history { self.cluster_id()? } else { 0 },
                revision: survey.header.revision,
                backup: u64::from(self.status()?.hash),
            },
            detached_keys: survey.detached.len(),
            asks_for_jump: has_history && self.has_jump_mark()?,
        })
    }

    /// Returns the revision at which cfgstore wrote its own buckets, or 0. They are outdated if etcd has
    /// written to the database since.
    fn saved_revision(&self) -> Result<i64, SnapshotError> {
        let mut revision = 0;
        self.decode_all(BUCKET_RULES, |key, value| {
            if key == RULES_REVISION {
                revision = i64::from_be_bytes(*value.first_chunk()?);
            }
            Some(())
        })?;
        Ok(revision)
    }

    /// Calls `take` for each rule item. `has_history` is whether the saved change log is current.
    fn rules(
        &self,
        mut take: impl FnMut(RuleItem) -> Result<(), SnapshotError>,
        has_history: bool,
    ) -> Result<(), SnapshotError> {
        let Some(rules) = self.bucket(BUCKET_RULES) else {
            return Ok(());
        };
        self.bolt.walk(rules, |entry| {
            if entry.key == RULES_REVISION {
                return Ok(());
            }
            match codec::decode_rule(entry.value).map_err(|error| self.decode_error(&entry, &error))? {
                // Omitting the counters makes the loader mark the history as unknown.
                RuleItem::Numbers { .. } if !has_history => Ok(()),
                // A client that resumed its session would not notice that the store went back in time. The
                // lease stays, so the ephemeral nodes last until their former holder has timed out.
                RuleItem::Session { .. } => Ok(()),
                rule => take(rule),
            }
        })
    }

    /// Returns the users, the roles and the auth status, or nothing if the store has never had any.
    fn auth(&self) -> Result<Vec<AuthItem>, SnapshotError> {
        let (mut enabled, mut revision) = (false, 1);
        self.decode_all(BUCKET_AUTH, |key, value| {
            match key {
                auth::ENABLED => enabled = value != [0],
                auth::REVISION => revision = u64::from_be_bytes(value.try_into().ok()?).max(1),
                _ => {}
            }
            Some(())
        })?;
        let mut items =
            self.decode_all(BUCKET_USERS, |name, user| auth::decode_user(name, user, revision))?;
        items.extend(self.decode_all(BUCKET_ROLES, auth::decode_role)?);
        if enabled || revision > 1 {
            items.push(AuthItem::Status {
                enabled,
                revision,
                token_secret: None,
            });
        }
        Ok(items)
    }

    /// Decodes each key and value of a bucket, which may be missing.
    fn decode_all<T>(
        &self,
        name: &[u8],
        mut decode: impl FnMut(&[u8], &[u8]) -> Option<T>,
    ) -> Result<Vec<T>, SnapshotError> {
        let mut decoded = Vec::new();
        if let Some(bucket) = self.bucket(name) {
            self.bolt.walk(bucket, |entry| {
                decoded.push(decode(entry.key, entry.value).ok_or_else(|| {
                    let (key, name) = (entry.key.escape_ascii(), name.escape_ascii());
                    self.content_error(format!("the entry \"{key}\" of bucket \"{name}\" cannot be read"))
                })?);
                Ok(())
            })?;
        }
        Ok(decoded)
    }

    fn decode_error(&self, entry: &Entry<'_>, error: &codec::DecodeError) -> SnapshotError {
        self.content_error(format!("page {}: {error}", entry.page))
    }

    fn bucket(&self, name: &[u8]) -> Option<&Bucket> {
        let index = self
            .buckets
            .binary_search_by(|(found, _)| found.as_slice().cmp(name));
        index.ok().map(|index| &self.buckets[index].1)
    }

    fn content_error(&self, fault: impl Into<String>) -> SnapshotError {
        SnapshotError::Content {
            path: self.bolt.path().to_owned(),
            fault: fault.into(),
        }
    }

    fn revision(&self, entry: &Entry<'_>) -> Result<(Revision, bool), SnapshotError> {
        decode_revision_key(entry.key).ok_or_else(|| {
            let fault = format!(
                "page {}: {} is not a revision key",
                entry.page,
                entry.key.escape_ascii()
            );
            self.content_error(fault)
        })
    }

    /// Returns the revision of the last finished or scheduled compaction, or -1.
    fn compact_revision(&self) -> Result<i64, SnapshotError> {
        let mut compact_revision = -1;
        let Some(meta) = self.bucket(BUCKET_META) else {
            return Ok(compact_revision);
        };
        self.bolt.walk(meta, |entry| {
            if [META_FINISHED_COMPACTION, META_SCHEDULED_COMPACTION].contains(&entry.key) {
                // Some etcd versions initialize the value with zeros.
                let main = entry.value.first_chunk().map(|main| i64::from_be_bytes(*main));
                let main = main.ok_or_else(|| self.content_error("the compacted revision is truncated"))?;
                compact_revision = compact_revision.max(if main > 0 { main } else { -1 });
            }
            Ok(())
        })?;
        Ok(compact_revision)
    }

    /// Returns the source's cluster id, or 0 if the file does not have one.
    fn cluster_id(&self) -> Result<u64, SnapshotError> {
        let mut cluster_id = 0;
        let Some(meta) = self.bucket(BUCKET_META) else {
            return Ok(cluster_id);
        };
        self.bolt.walk(meta, |entry| {
            if entry.key == META_CLUSTER_ID {
                let found = entry.value.first_chunk().map(|id| u64::from_be_bytes(*id));
                cluster_id = found.ok_or_else(|| self.content_error("the cluster id is truncated"))?;
            }
            Ok(())
        })?;
        Ok(cluster_id)
    }

    fn has_jump_mark(&self) -> Result<bool, SnapshotError> {
        let mut has_mark = false;
        self.decode_all(BUCKET_META, |key, _| {
            has_mark |= key == META_JUMP;
            Some(())
        })?;
        Ok(has_mark)
    }

    fn leases(&self) -> Result<HashMap<i64, LeaseView>, SnapshotError> {
        let mut leases = HashMap::new();
        let Some(bucket) = self.bucket(BUCKET_LEASE) else {
            return Ok(leases);
        };
        self.bolt.walk(bucket, |entry| {
            let lease = decode_lease(entry.value).filter(|lease| entry.key == lease.id.to_be_bytes());
            let lease = lease.ok_or_else(|| {
                self.content_error(format!("page {}: a lease that cannot be read", entry.page))
            })?;
            leases.insert(lease.id, lease);
            Ok(())
        })?;
        Ok(leases)
    }

    /// Calls `take` for every record in order, including those that compaction should have removed.
    fn records(
        &self,
        mut take: impl FnMut(Revision, bool, &KeyValue<'_>) -> Result<(), SnapshotError>,
    ) -> Result<(), SnapshotError> {
        let bucket = self.bucket(BUCKET_KEY).ok_or_else(|| {
            self.content_error("there is no bucket \"key\": it is a database, but not etcd's")
        })?;
        self.bolt.walk(bucket, |entry| {
            let (revision, tombstone) = self.revision(&entry)?;
            // etcd's `--bump-revision` leaves an empty record. The compact revision has the same number.
            if entry.value.is_empty() {
                return Ok(());
            }
            let kv = KeyValue::decode(entry.value).ok_or_else(|| {
                let fault = format!("the record of revision {} cannot be read", revision.main);
                self.content_error(fault)
            })?;
            if !tombstone && kv.mod_revision != revision.main {
                let (main, found) = (revision.main, kv.mod_revision);
                return Err(
                    self.content_error(format!("the record of revision {main} has mod revision {found}"))
                );
            }
            take(revision, tombstone, &kv)
        })
    }

    /// Scans all records to compute the information that loading needs in advance.
    fn survey(
        &self,
        compact_revision: i64,
        leases: &HashMap<i64, LeaseView>,
    ) -> Result<Survey, SnapshotError> {
        let mut survey = Survey {
            header: StateHeader {
                revision: compact_revision.max(1),
                compact_revision,
                next_seq: 1,
            },
            newest_at_compaction: HashMap::new(),
            detached: HashMap::new(),
        };
        let mut later = 0;
        self.records(|revision, tombstone, kv| {
            survey.header.revision = survey.header.revision.max(revision.main);
            if revision.main > compact_revision {
                later += 1;
            } else {
                survey
                    .newest_at_compaction
                    .insert(kv.key.into(), (revision, tombstone));
            }
            if kv.lease != 0 && !tombstone && !leases.contains_key(&kv.lease) {
                survey.detached.insert(kv.key.into(), revision);
            } else {
                survey.detached.remove(kv.key);
            }
            Ok(())
        })?;
        // Only old records can have gaps in their sequence numbers. The later ones just need counting.
        let mut old: Vec<Revision> = survey
            .newest_at_compaction
            .values()
            .filter(|(revision, tombstone)| survey.is_readable(*revision, *tombstone))
            .map(|(revision, _)| *revision)
            .collect();
        old.sort_unstable();
        let mut numbering = Numbering::new(compact_revision);
        for revision in old {
            numbering.next(revision);
        }
        survey.header.next_seq = numbering.last_seq + later + 1;
        if survey.header.revision > 1 && survey.header.next_seq == 1 {
            // All records were deleted and compacted, but they must have used at least one sequence number.
            survey.header.next_seq = 2;
        }
        Ok(survey)
    }
}

struct Survey {
    header: StateHeader,
    /// Each key's newest record up to the compact revision, and whether it is a tombstone. Older records left
    /// by an unfinished etcd compaction are skipped.
    newest_at_compaction: HashMap<Box<[u8]>, (Revision, bool)>,
    /// The keys whose newest record refers to a missing lease, with that record's revision.
    detached: HashMap<Box<[u8]>, Revision>,
}

impl Survey {
    /// Returns whether compaction leaves a record that is the newest of its key at the compacted revision.
    fn is_readable(&self, revision: Revision, tombstone: bool) -> bool {
        !tombstone || revision.main == self.header.compact_revision
    }

    fn keeps(&self, revision: Revision, tombstone: bool, key: &[u8]) -> bool {
        if revision.main > self.header.compact_revision {
            return true;
        }
        let newest = self.newest_at_compaction.get(key);
        newest.is_some_and(|(newest, _)| *newest == revision) && self.is_readable(revision, tombstone)
    }
}

/// Assigns sequence numbers, which etcd does not have. Below the compact revision, numbers are skipped for
/// missing sub-revisions. From the compact revision onwards, they are consecutive.
struct Numbering {
    compact_revision: i64,
    last: Option<Revision>,
    last_seq: u64,
}

impl Numbering {
    fn new(compact_revision: i64) -> Numbering {
        Numbering {
            compact_revision,
            last: None,
            last_seq: 0,
        }
    }

    fn next(&mut self, revision: Revision) -> u64 {
        let missing = match self.last {
            _ if revision.main >= self.compact_revision => 0,
            Some(last) if last.main == revision.main => revision.sub.saturating_sub(last.sub + 1),
            _ => revision.sub,
        };
        self.last = Some(revision);
        self.last_seq += u64::from(missing) + 1;
        self.last_seq
    }
}

fn matches_trailer(file: &dyn FileExt, content_bytes: u64) -> std::io::Result<bool> {
    let mut hash = digest::Context::new(&digest::SHA256);
    let mut buffer = vec![0; 1 << 20];
    let mut offset = 0;
    while offset < content_bytes {
        let len = buffer
            .len()
            .min(usize::try_from(content_bytes - offset).unwrap_or(usize::MAX));
        file.read_exact_at(&mut buffer[..len], offset)?;
        hash.update(&buffer[..len]);
        offset += len as u64;
    }
    let mut trailer = [0; TRAILER_BYTES as usize];
    file.read_exact_at(&mut trailer, content_bytes)?;
    Ok(hash.finish().as_ref() == trailer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bolt::write::{Layout, Pages, Tree};
    use crate::content::encode_revision_key;

    /// Writes what etcd has after a restore with `--bump-revision 1000` of a store with one put.
    fn write_bumped(mut pages: Pages<'_>) -> std::io::Result<Layout> {
        let revision_key = |main| {
            let mut key = Vec::new();
            encode_revision_key(Revision { main, sub: 0 }, false, &mut key);
            key
        };
        let mut put = Vec::new();
        let kv = KeyValue {
            key: b"k",
            create_revision: 2,
            mod_revision: 2,
            version: 1,
            ..KeyValue::default()
        };
        kv.encode(&mut put);
        let mut records = Tree::new();
        records.push(&mut pages, &revision_key(2), &put)?;
        records.push(&mut pages, &revision_key(1002), b"")?;
        let records = records.finish(&mut pages)?;
        let mut meta = Tree::new();
        meta.push(&mut pages, META_SCHEDULED_COMPACTION, &revision_key(1002))?;
        let meta = meta.finish(&mut pages)?;
        pages.finish(&[(BUCKET_KEY, records), (BUCKET_META, meta)])
    }

    #[test]
    fn the_empty_record_of_a_bump_by_etcd_is_no_key() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        let layout = write_bumped(Pages::counted()).unwrap();
        write_bumped(Pages::written(&mut file, &layout).unwrap()).unwrap();
        let loaded = SnapshotFile::open(file.path(), true).unwrap().load().unwrap();
        let state = loaded.store.state();
        assert_eq!(
            (state.revision(), state.compact_revision(), state.key_count()),
            (1002, 1002, 1)
        );
    }
}
