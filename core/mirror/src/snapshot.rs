//! One generation as a reader sees it.

use std::cmp::Ordering;
use std::num::Wrapping;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use cfgstore_os::StagedFile;

use crate::control::Control;
use crate::encode::{Identity, Image, Item, items_of, overlay};
use crate::file::{Held, Parked, SnapshotFile};
use crate::format::{FLAG_PARTIAL, FLAG_RESTORED, Header, Record};
use crate::hash::{KeyPrefix, hash};
use crate::hold::{self, second_name_number};
use crate::releases;
use crate::sys::Content;
use crate::trust::Directory;
use crate::{Change, GenerationChanges, KeyRanges, PublishError, ReadError};

/// One key and its value, borrowed from a snapshot's mapping, or from the caller's memory when it is to be
/// published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The value.
    pub value: &'a [u8],
    /// Revision at which the key was created.
    pub create_revision: i64,
    /// The revision of the key's last change. Within one [`Snapshot::cluster_id`], an equal `mod_revision`
    /// means an equal value.
    pub mod_revision: i64,
    /// Number of writes since the key was created, starting at 1.
    pub version: i64,
}

/// An immutable view of all keys at one revision. It stays valid regardless of later publishes.
///
/// It may be shared between threads, and is inherited by forked children as it is. Dropping the last `Arc`
/// unmaps it.
#[derive(Debug)]
pub struct Snapshot {
    pub(crate) base: Held,
    pub(crate) delta: Option<Held>,
    /// A record of the [journal](crate::journal), with the changes since these files.
    pub(crate) record: Option<Held>,
    /// The control page of the mirror, if a reader opened this snapshot.
    pub(crate) control: Option<Arc<Control>>,
}

pub(crate) fn generation_path(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("{generation}.snap"))
}

/// Opens a generation's file and checks its mirror id and generation.
fn open_generation(
    directory: &Directory,
    mirror_id: u64,
    generation: u64,
    parks: bool,
) -> Result<SnapshotFile, ReadError> {
    let [path, second] =
        [generation, second_name_number(generation)].map(|number| generation_path(&directory.path, number));
    let opened = hold::open(&path, &second, directory.owner, parks).map_err(|error| match error {
        ReadError::NotFound { path } => ReadError::Missing { path },
        other => other,
    })?;
    let file = SnapshotFile::of(opened, &path)?;
    check_identity(&file, mirror_id, generation)?;
    Ok(file)
}

/// Like `open_generation`, for a copy. Returns `None` if the copy is invalid, so that the caller falls back
/// to the file.
fn take_copy(copy: Vec<u8>, directory: &Directory, mirror_id: u64, generation: u64) -> Option<SnapshotFile> {
    let file = SnapshotFile::validate(
        Content::owned(copy.into()),
        &generation_path(&directory.path, generation),
    )
    .ok()?;
    check_identity(&file, mirror_id, generation).ok()?;
    Some(file)
}

fn check_identity(file: &SnapshotFile, mirror_id: u64, generation: u64) -> Result<(), ReadError> {
    let header = file.header();
    if header.mirror_id != mirror_id {
        return Err(ReadError::damaged(
            file.path(),
            32,
            "it belongs to another mirror",
        ));
    }
    if header.generation != generation {
        return Err(ReadError::damaged(
            file.path(),
            48,
            "it belongs to another generation",
        ));
    }
    Ok(())
}

impl Snapshot {
    /// Opens a generation, using `copy` if it matches, and `mapped` if that is its base.
    pub(crate) fn open_generation(
        directory: &Directory,
        mirror_id: u64,
        generation: u64,
        copy: Option<Vec<u8>>,
        mapped: Option<&Parked>,
        parks: bool,
    ) -> Result<Snapshot, ReadError> {
        let file = Held::new(
            match copy.and_then(|copy| take_copy(copy, directory, mirror_id, generation)) {
                Some(file) => file,
                None => open_generation(directory, mirror_id, generation, parks)?,
            },
        );
        let base_generation = file.header().base_generation;
        if !file.header().is_delta() {
            return Ok(Snapshot::of_base(file));
        }
        let mapped = mapped.filter(|base| base.header().generation == base_generation);
        let base = match mapped.and_then(Parked::hold) {
            Some(base) => base,
            None => Held::new(open_generation(directory, mirror_id, base_generation, parks)?),
        };
        Snapshot::of_delta(base, file)
    }

    pub(crate) fn of_base(base: Held) -> Snapshot {
        Snapshot {
            base,
            delta: None,
            record: None,
            control: None,
        }
    }

    pub(crate) fn of_delta(base: Held, delta: Held) -> Result<Snapshot, ReadError> {
        if base.header().is_delta() || base.header().check() != delta.header().base_check {
            return Err(ReadError::damaged(
                delta.path(),
                112,
                "the delta was written for another base",
            ));
        }
        Ok(Snapshot {
            base,
            delta: Some(delta),
            record: None,
            control: None,
        })
    }

    /// Returns the generation's own file.
    #[inline]
    pub(crate) fn newest(&self) -> &SnapshotFile {
        self.delta.as_ref().unwrap_or(&self.base)
    }

    pub(crate) fn base(&self) -> &SnapshotFile {
        &self.base
    }

    pub(crate) fn delta(&self) -> Option<&SnapshotFile> {
        self.delta.as_deref()
    }

    pub(crate) fn record(&self) -> Option<&SnapshotFile> {
        self.record.as_deref()
    }

    /// Returns the record, the delta and the base. Each hides the keys of those after it.
    #[inline(always)]
    fn layers(&self) -> [Option<&SnapshotFile>; 3] {
        [self.record(), self.delta(), Some(self.base())]
    }

    #[inline]
    fn top(&self) -> &SnapshotFile {
        self.record().unwrap_or_else(|| self.newest())
    }

    /// Returns the header of the generation, with the fields that the journal's record changes.
    pub(crate) fn header(&self) -> Header {
        let top = self.top().header();
        Header {
            revision: top.revision,
            live_count: top.live_count,
            published_unix_ms: top.published_unix_ms,
            ..*self.newest().header()
        }
    }

    /// Returns the mirror's id, chosen at random when its control page is created. Generations are comparable
    /// only within one mirror.
    #[inline]
    pub fn mirror_id(&self) -> u64 {
        self.newest().header().mirror_id
    }

    /// Returns the generation number, starting at 1. The journal's changes leave it alone, so use
    /// [`GenerationChanges::generation_id`] to tell snapshots apart.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.newest().header().generation
    }

    /// Returns the generation of the base file. It equals [`Snapshot::generation`] unless this generation is
    /// a delta.
    #[inline]
    pub fn base_generation(&self) -> u64 {
        self.newest().header().base_generation
    }

    /// Returns the store revision of this snapshot.
    pub fn revision(&self) -> i64 {
        self.top().header().revision
    }

    /// Returns the revision of the generation, without the journal's changes.
    pub fn files_revision(&self) -> i64 {
        self.newest().header().revision
    }

    /// Returns the id of the source cluster. When it changes, caches keyed by `mod_revision` must be cleared.
    pub fn cluster_id(&self) -> u64 {
        self.newest().header().cluster_id
    }

    /// Returns the time of publication, in milliseconds since the Unix epoch.
    pub fn published_unix_ms(&self) -> u64 {
        self.top().header().published_unix_ms
    }

    /// Returns whether the content comes from the last copy on disk and no member has confirmed it yet.
    pub fn is_restored(&self) -> bool {
        self.newest().header().flags & FLAG_RESTORED != 0
    }

    /// Returns the key ranges that this snapshot covers.
    pub fn ranges(&self) -> KeyRanges {
        self.base.ranges().cloned().unwrap_or_else(KeyRanges::all)
    }

    /// Returns whether the snapshot has `key` if it exists in the store.
    #[inline]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.base
            .ranges()
            .is_none_or(|ranges| !key.is_empty() && ranges.contains(key))
    }

    /// Returns whether `change` belongs in a later generation of this mirror.
    pub(crate) fn is_affected_by(&self, change: &Change<'_>) -> bool {
        let (Change::Put(Entry { key, .. }) | Change::Delete { key, .. }) = change;
        (self.base.ranges()).is_none_or(|ranges| !key.is_empty() && releases::belongs_in_mirror(ranges, key))
    }

    /// Returns whether the snapshot [covers](Snapshot::covers) every key that starts with `prefix`.
    pub fn covers_prefix(&self, prefix: &[u8]) -> bool {
        self.base
            .ranges()
            .is_none_or(|ranges| ranges.contains_prefix(prefix))
    }

    /// Returns whether the snapshot can list `prefix`. Folders inside it that are closed to its readers, such as another
    /// site's environment, are left out.
    pub fn lists_prefix(&self, prefix: &[u8]) -> bool {
        self.base
            .ranges()
            .is_none_or(|ranges| ranges.spans_prefix(prefix))
    }

    /// Returns whether readers have lost a permission since this generation, and must no longer use it.
    #[inline]
    pub fn is_withdrawn(&self) -> bool {
        (self.control.as_ref()).is_some_and(|control| control.words().is_withdrawn(self.generation()))
    }

    /// Returns the shared word that [`Snapshot::is_withdrawn`] compares with the generation. It is read-only.
    #[inline]
    pub fn withdrawn_before(&self) -> &AtomicU64 {
        static NEVER: AtomicU64 = AtomicU64::new(0);
        self.control
            .as_ref()
            .map_or(&NEVER, |control| &control.words().withdrawn_before)
    }

    /// Returns the number of keys, without the [records of releases](releases::is_release_record).
    pub fn len(&self) -> usize {
        let records = releases::PREFIXES.map(|prefix| self.iter_prefix(prefix).count());
        let hidden = self.base.hidden_entries() as usize + records.iter().sum::<usize>();
        (self.top().header().live_count as usize).saturating_sub(hidden)
    }

    /// Returns whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the total size of this generation's files in bytes. This measures address space, not resident
    /// memory.
    pub fn size_bytes(&self) -> u64 {
        self.base.header().file_size + self.delta().map_or(0, |delta| delta.header().file_size)
    }

    /// Returns the file, record and stored key of the live entry that has this hash and that `is_key` accepts.
    #[inline(always)]
    fn find(&self, hash: u64, is_key: impl Fn(&[u8]) -> bool + Copy) -> Result<Option<Found<'_>>, ReadError> {
        for changes in [self.record(), self.delta()] {
            if let Some(changes) = changes
                && let Some((record, key)) = changes.find_by(hash, is_key)?
            {
                return Ok((!record.is_tombstone()).then_some((changes, record, key)));
            }
        }
        Ok(self
            .base
            .find_by(hash, is_key)?
            .filter(|(_, key)| !key.is_empty() || self.base.hidden_entries() == 0)
            .map(|(record, key)| (&*self.base, record, key)))
    }

    /// Looks up `key` without allocating or making a system call. A value's checksum is verified on its first
    /// read through any snapshot that shares its file.
    ///
    /// # Errors
    /// `Damaged` if the value does not match its checksum. Other keys stay readable.
    #[inline]
    pub fn get(&self, key: &[u8]) -> Result<Option<Entry<'_>>, ReadError> {
        match self.find(hash(key), |stored| stored == key)? {
            Some((file, record, key)) => entry_of(file, &record, key).map(Some),
            None => Ok(None),
        }
    }

    /// Like [`Snapshot::get`], for the key that consists of `prefix` and `rest`.
    pub fn get_below(&self, prefix: &KeyPrefix, rest: &[u8]) -> Result<Option<Entry<'_>>, ReadError> {
        match self.find(prefix.hash_with(rest), |stored| prefix.joins_to(rest, stored))? {
            Some((file, record, key)) => entry_of(file, &record, key).map(Some),
            None => Ok(None),
        }
    }

    /// Like [`Snapshot::get_below`], and marks the entry for [`Snapshot::try_get_marked_below`]. The mark is private to
    /// this reader. A later write of the key has none, and a later snapshot may lose it.
    pub fn get_and_mark_below(
        &self,
        prefix: &KeyPrefix,
        rest: &[u8],
    ) -> Result<Option<Entry<'_>>, ReadError> {
        let Some((file, record, key)) =
            self.find(prefix.hash_with(rest), |stored| prefix.joins_to(rest, stored))?
        else {
            return Ok(None);
        };
        let entry = entry_of(file, &record, key)?;
        file.mark(&record);
        Ok(Some(entry))
    }

    /// Returns the result of [`Snapshot::get_below`] in the usual cases, and faster. It returns `None` at the first
    /// read of a value, for a key that a delta has deleted, and for damage.
    #[inline(always)]
    pub fn try_get_below(&self, prefix: &KeyPrefix, rest: &[u8]) -> Option<Option<Entry<'_>>> {
        let needs_mark = false;
        self.try_get_verified(prefix, rest, needs_mark)
    }

    /// Like [`Snapshot::try_get_below`], and as fast, but also returns `None` for an entry without a mark.
    #[inline(always)]
    pub fn try_get_marked_below(&self, prefix: &KeyPrefix, rest: &[u8]) -> Option<Option<Entry<'_>>> {
        let needs_mark = true;
        self.try_get_verified(prefix, rest, needs_mark)
    }

    #[inline(always)]
    fn try_get_verified(
        &self,
        prefix: &KeyPrefix,
        rest: &[u8],
        needs_mark: bool,
    ) -> Option<Option<Entry<'_>>> {
        // The first candidate is nearly always the key. Comparing it once, outside the loops that probe, keeps
        // their state in registers.
        let hash = prefix.hash_with(rest);
        let changed = match self.record().and_then(|record| candidate_in_record(record, hash)) {
            None => self
                .delta()
                .and_then(|delta| Some((delta, delta.first_candidate(hash)?))),
            in_record => in_record,
        };
        let (file, position) = match changed {
            Some(candidate) => candidate,
            None => match self.base.first_candidate(hash) {
                Some(position) => (&*self.base, position),
                None => return Some(None),
            },
        };
        let entry = file.verified_entry(position, needs_mark)?;
        (!rest.is_empty() && prefix.joins_to(rest, entry.key)).then_some(Some(entry))
    }

    /// Returns whether `key` exists, without reading its value.
    #[inline]
    pub fn contains(&self, key: &[u8]) -> Result<bool, ReadError> {
        Ok(self.find(hash(key), |stored| stored == key)?.is_some())
    }

    /// Iterates over the entries whose key starts with `prefix`, in bytewise key order. The
    /// [records of releases](releases::is_release_record) appear only if `prefix` selects nothing else.
    pub fn iter_prefix<'a>(&'a self, prefix: &'a [u8]) -> Entries<'a> {
        Entries {
            prefix,
            skips_releases: (releases::PREFIXES.iter())
                .any(|own| own.len() > prefix.len() && own.starts_with(prefix)),
            cursors: Cursors::new(self, prefix),
        }
    }

    /// Returns the first key that is not less than `from`, without reading any value.
    pub fn first_key_from(&self, from: &[u8]) -> Result<Option<&[u8]>, ReadError> {
        Ok(Cursors::new(self, from).next(b"")?.map(|(_, _, key)| key))
    }

    /// Returns a number that changes with every write of a key from `start` to before `end`. It reads no value.
    pub fn digest(&self, start: &[u8], end: &[u8]) -> Result<u64, ReadError> {
        // Revisions repeat after a restore, so the checksum counts too. The sum is the same for a base and a delta.
        let term = |record: Record| {
            let word = record.mod_revision.cast_unsigned().rotate_left(32) ^ u64::from(record.value_crc);
            let mixed = word.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            Wrapping(mixed ^ (mixed >> 32))
        };
        let mut sum = Wrapping(0);
        for number in self.base.lower_bound(start)?..self.base.lower_bound(end)? {
            sum += term(self.base.record(number)?.0);
        }
        let layers = self.layers();
        for (index, changes) in layers[..2].iter().enumerate() {
            let Some(changes) = changes else { continue };
            for number in changes.lower_bound(start)?..changes.lower_bound(end)? {
                let (record, key) = changes.record(number)?;
                let mut below = layers[index + 1..].iter().flatten();
                let replaced =
                    below.find_map(|file| file.find_by(hash(key), |stored| stored == key).transpose());
                if let Some((replaced, _)) = replaced.transpose()?
                    && !replaced.is_tombstone()
                {
                    sum -= term(replaced);
                }
                if !record.is_tombstone() {
                    sum += term(record);
                }
            }
        }
        Ok(sum.0)
    }

    /// Iterates over all keys in order.
    pub fn iter(&self) -> Entries<'_> {
        self.iter_prefix(b"")
    }

    /// Returns what this generation tells about its changes.
    #[inline]
    pub fn changed(&self) -> GenerationChanges<'_> {
        GenerationChanges {
            header: *self.newest().header(),
            file: self.newest().bytes(),
            record: self.record().map(|record| (*record.header(), record.bytes())),
        }
    }

    /// Returns all live items in key order, without verifying their values.
    pub(crate) fn items(&self) -> Result<Vec<Item<'_>>, ReadError> {
        let mut items = Vec::with_capacity(self.newest().header().live_count as usize);
        let [record, delta] = [self.record(), self.delta()].map(|file| file.into_iter().flat_map(items_of));
        for item in overlay(items_of(&self.base), overlay(delta, record)) {
            items.extend(Some(item?).filter(|item| !item.is_tombstone));
        }
        Ok(items)
    }

    /// Verifies every value and saves this generation as one self-contained file with mode 0600. The write is
    /// atomic and durable (temporary file, fsync, rename, directory fsync), so an existing file is never left
    /// partly written. The file has no release, because a withdrawal could not reach it.
    ///
    /// This blocks on disk I/O and may be called from any thread.
    pub fn save_to(&self, path: &Path) -> Result<(), PublishError> {
        self.save_with(path, |path, mode| StagedFile::with_suffix(path, ".tmp", mode))
    }

    /// Like [`Snapshot::save_to`], with the temporary file that `stage` creates for a path and a mode.
    pub fn save_with(
        &self,
        path: &Path,
        stage: impl FnOnce(&Path, u32) -> std::io::Result<StagedFile>,
    ) -> Result<(), PublishError> {
        for entry in self.iter() {
            entry?;
        }
        let mut items = self.items()?;
        items.retain(|item| !releases::is_release_record(item.key));
        let newest = &self.header();
        let identity = Identity {
            flags: (newest.flags & FLAG_RESTORED) | (self.base.header().flags & FLAG_PARTIAL),
            live_count: u32::try_from(items.len()).unwrap_or(u32::MAX),
            ..Identity::base_like(newest)
        };
        let image = Image::new(identity, &items, u64::MAX)?;
        let parent = path
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        let mut staged = stage(path, 0o600).map_err(|error| PublishError::io(path, "create", error))?;
        image.write_to(&mut staged.file, parent)?;
        staged
            .commit()
            .map_err(|error| PublishError::io(path, "replace", error))
    }
}

/// A snapshot rarely has a record, so this stays out of the code of each lookup.
#[cold]
#[inline(never)]
fn candidate_in_record(record: &SnapshotFile, hash: u64) -> Option<(&SnapshotFile, u64)> {
    Some((record, record.first_candidate(hash)?))
}

#[inline]
fn entry_of<'a>(file: &'a SnapshotFile, record: &Record, key: &'a [u8]) -> Result<Entry<'a>, ReadError> {
    Ok(Entry {
        key,
        value: file.value(record)?,
        create_revision: record.create_revision,
        mod_revision: record.mod_revision,
        version: record.version,
    })
}

/// A position in a file's sorted entries. It stops at the first error in the tables.
#[derive(Debug)]
struct Cursor<'a> {
    file: &'a SnapshotFile,
    next: u32,
    failed: Option<ReadError>,
}

impl<'a> Cursor<'a> {
    fn new(file: &'a SnapshotFile, prefix: &[u8]) -> Self {
        match file.lower_bound(prefix) {
            Ok(next) => Cursor {
                file,
                next: next.max(file.hidden_entries()),
                failed: None,
            },
            Err(error) => Cursor {
                file,
                next: file.header().entry_count,
                failed: Some(error),
            },
        }
    }

    /// Returns the current record and key if the key starts with `prefix`.
    fn peek(&mut self, prefix: &[u8]) -> Result<Option<(Record, &'a [u8])>, ReadError> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        if self.next >= self.file.header().entry_count {
            return Ok(None);
        }
        match self.file.record(self.next) {
            Ok(found) => Ok(Some(found).filter(|(_, key)| key.starts_with(prefix))),
            Err(error) => {
                self.next = self.file.header().entry_count;
                Err(error)
            }
        }
    }
}

/// A live entry whose value has not been read: its file, its record and its key.
type Found<'a> = (&'a SnapshotFile, Record, &'a [u8]);

/// A position in each of a snapshot's [layers](Snapshot::layers).
#[derive(Debug)]
struct Cursors<'a>([Option<Cursor<'a>>; 3]);

impl<'a> Cursors<'a> {
    fn new(snapshot: &'a Snapshot, from: &[u8]) -> Self {
        Cursors(snapshot.layers().map(|file| Some(Cursor::new(file?, from))))
    }

    /// Takes the next live entry, if its key starts with `prefix`.
    #[inline]
    fn next(&mut self, prefix: &[u8]) -> Result<Option<Found<'a>>, ReadError> {
        loop {
            let mut least: Option<Found<'a>> = None;
            // The layers that are at that key, as bits.
            let mut at_least = 0u8;
            for (index, layer) in self.0.iter_mut().enumerate() {
                let Some(cursor) = layer else { continue };
                let Some((record, key)) = cursor.peek(prefix)? else {
                    *layer = None;
                    continue;
                };
                match least.as_ref().map_or(Ordering::Less, |least| key.cmp(least.2)) {
                    Ordering::Less => (least, at_least) = (Some((cursor.file, record, key)), 1 << index),
                    Ordering::Equal => at_least |= 1 << index,
                    Ordering::Greater => {}
                }
            }
            for (index, layer) in self.0.iter_mut().enumerate() {
                if let Some(cursor) = layer {
                    cursor.next += u32::from(at_least >> index & 1);
                }
            }
            if least.as_ref().is_none_or(|(_, record, _)| !record.is_tombstone()) {
                return Ok(least);
            }
        }
    }
}

/// An iterator over a snapshot's entries in key order. A damaged value yields an `Err`, after which iteration
/// can continue.
#[derive(Debug)]
pub struct Entries<'a> {
    prefix: &'a [u8],
    skips_releases: bool,
    cursors: Cursors<'a>,
}

impl<'a> Entries<'a> {
    fn advance(&mut self) -> Result<Option<Entry<'a>>, ReadError> {
        let found = self.cursors.next(self.prefix)?;
        found
            .map(|(file, record, key)| entry_of(file, &record, key))
            .transpose()
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = Result<Entry<'a>, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.advance() {
                Ok(Some(entry)) if self.skips_releases && releases::is_release_record(entry.key) => {}
                other => return other.transpose(),
            }
        }
    }
}
