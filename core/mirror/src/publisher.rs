//! The writing side of a mirror.

mod append;
mod quick;
mod withdraw;
mod write;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::directory::{self, Claimed, NEXT_NAME};
use crate::encode::{Identity, Image, Item, file_size, items_of, overlay, sort};
use crate::file::{Held, SnapshotFile};
use crate::format::{FLAG_DELTA, FLAG_PARTIAL, FLAG_RESTORED, Header, age};
use crate::journal::JournalWriter;
use crate::recent::CopyWriter;
use crate::reclaim::Reclaimer;
use crate::releases::belongs_in_mirror;
use crate::snapshot::generation_path;
use crate::{
    Change, Entry, FileKind, KeyRanges, Location, Origin, PublishError, Published, PublisherOptions,
    ReadError, Snapshot,
};
use write::{Rebase, WrittenFile};

/// A small mirror gets empty deltas after this many heartbeats and publishes without a change. Until then it gets bases,
/// which tell readers of the last changes, and spare them a second file. Two publishes are a lock and its release.
const QUIET_AFTER: u32 = 2;

/// The single writer of a mirror. It holds the directory's lock until it is dropped.
///
/// It keeps no private copy of the data: new generations are built from the published files and the changes.
/// If it is dropped or killed without [`Publisher::close`], readers keep the published data and see the
/// heartbeat age. The next publisher continues in the same directory.
#[derive(Debug)]
pub struct Publisher {
    options: PublisherOptions,
    /// Declared before `claimed`, so that its thread ends while the directory is still locked.
    rebase: Option<Rebase>,
    /// The last background base failed, so none starts before the next heartbeat.
    is_rebase_paused: bool,
    /// The number of the last background base. No generation gets it.
    reserved_generation: u64,
    claimed: Claimed,
    reclaimer: Reclaimer,
    copies: CopyWriter,
    journal: JournalWriter,
    /// Whether the current generation is this publisher's own.
    has_published: bool,
    /// The current generation, with the journal's last record.
    current: Option<Arc<Snapshot>>,
    found_damage: Option<ReadError>,
    /// Total size of the deltas written on the current base.
    delta_bytes_written: u64,
    /// The heartbeats and publishes since a key last changed.
    unchanged_for: u32,
    /// Generations that have a file in the directory.
    on_disk: Vec<u64>,
    /// A heartbeat has passed since the last publish.
    previous_is_old: bool,
    /// The size of the files that only the previous generation uses, and that the next publish removes.
    outdated_bytes: u64,
    is_in_memory: bool,
}

impl Publisher {
    /// Opens or creates the mirror, continuing after the last published generation.
    ///
    /// Removes files left by a crashed publisher, and replaces and retires an unreadable control page. When
    /// it creates a directory for [`Location::Linked`], it also removes this user's abandoned mirrors under the
    /// same root.
    ///
    /// # Errors
    /// `Locked` if the mirror has a publisher; `Unusable`, `NotAMirror`, `Denied`, `NoSpace`, `Io`.
    pub fn open(options: PublisherOptions) -> Result<Publisher, PublishError> {
        if (options.file_mode | options.dir_mode) & 0o022 != 0 {
            let (Location::Linked { link: path, .. } | Location::Directory(path)) = &options.location;
            let why = "its modes give write permission to the group or to others, so readers would reject it";
            return Err(PublishError::Unusable {
                path: path.clone(),
                why,
            });
        }
        let claimed = directory::claim(&options)?;
        let words = claimed.control.words();
        words.publisher_pid.store(std::process::id(), Ordering::Relaxed);
        words.alive_boot_ms.store(crate::boot_ms(), Ordering::Relaxed);
        words.set_closed(false);
        let position = words.newest().position;
        let generation = position.generation;
        if generation != claimed.control.generation() {
            // The last publisher was killed between its two stores.
            claimed.control.set_generation(generation, || ());
        }
        let (mut current, mut found_damage) = (None, None);
        if generation > 0 {
            let mirror_id = claimed.control.fixed.mirror_id;
            let files =
                Snapshot::open_generation(&claimed.directory, mirror_id, generation, None, None, false);
            match files.and_then(|files| append::with_last_record(files, position, &claimed)) {
                Ok(snapshot) => current = Some(Arc::new(snapshot)),
                Err(error) => found_damage = Some(error),
            }
        }
        let on_disk = directory::generations(&claimed.directory.path)?;
        let mut publisher = Publisher {
            options,
            is_in_memory: directory::is_in_memory(&claimed.directory.path),
            copies: CopyWriter::default(),
            journal: JournalWriter::default(),
            has_published: false,
            rebase: None,
            is_rebase_paused: false,
            reserved_generation: 0,
            claimed,
            reclaimer: Reclaimer::default(),
            current,
            found_damage,
            delta_bytes_written: 0,
            unchanged_for: 0,
            on_disk,
            previous_is_old: false,
            outdated_bytes: 0,
        };
        publisher.remove_all_but_current(None)?;
        if position.record == 0 {
            publisher.journal.remove(&publisher.claimed.directory.path);
        }
        publisher.empty_journal();
        Ok(publisher)
    }

    /// Returns the mirror's directory, with links resolved.
    pub fn dir(&self) -> &Path {
        &self.claimed.directory.path
    }

    /// Returns the published generation, or 0 before the first.
    pub fn generation(&self) -> u64 {
        self.claimed.control.generation()
    }

    /// Returns the published snapshot with the journal's changes, or `None` if there is no readable one. Use [`Snapshot::cluster_id`]
    /// and [`Snapshot::revision`] to decide between publishing changes and a full copy.
    pub fn current(&self) -> Option<&Arc<Snapshot>> {
        self.current.as_ref()
    }

    /// Returns the error if the generation found on open was unreadable. The next full copy clears it.
    pub fn found_damage(&self) -> Option<&ReadError> {
        self.found_damage.as_ref()
    }

    /// Publishes all keys as a base. Entries may be in any order, but sorted input is fastest. For duplicate
    /// keys, the last entry wins. The revision may decrease, for example after a restore from a backup.
    ///
    /// # Errors
    /// Returns `NoSpace`, `TooLarge`, `Removed` or `Io`. The previous generation stays current, and a later
    /// call may succeed.
    pub fn publish_full<'a>(
        &mut self,
        origin: Origin,
        entries: impl IntoIterator<Item = Entry<'a>>,
    ) -> Result<Published, PublishError> {
        self.publish_ranges(origin, &KeyRanges::all(), entries)
    }

    /// Like [`Publisher::publish_full`], for a mirror that covers only `ranges`. Other keys are left out, both
    /// here and in later changes. The candidate of a release counts as its key, and every step is kept.
    pub fn publish_ranges<'a>(
        &mut self,
        origin: Origin,
        ranges: &KeyRanges,
        entries: impl IntoIterator<Item = Entry<'a>>,
    ) -> Result<Published, PublishError> {
        let covered = entries
            .into_iter()
            .filter(|entry| belongs_in_mirror(ranges, entry.key));
        self.publish_covered(origin, ranges, sort(covered.map(Item::put).collect()))
    }

    /// Like [`Publisher::publish_ranges`], for the part of `snapshot` that lies in `ranges`.
    pub fn publish_part_of(
        &mut self,
        snapshot: &Snapshot,
        ranges: &KeyRanges,
    ) -> Result<Published, PublishError> {
        let origin = Origin {
            cluster_id: snapshot.cluster_id(),
            revision: snapshot.revision(),
            restored: snapshot.is_restored(),
        };
        let mut items = snapshot.items()?;
        items.retain(|item| belongs_in_mirror(ranges, item.key));
        self.publish_covered(origin, &snapshot.ranges().intersection(ranges), items)
    }

    fn publish_covered(
        &mut self,
        origin: Origin,
        ranges: &KeyRanges,
        items: Vec<Item<'_>>,
    ) -> Result<Published, PublishError> {
        let encoded = ranges.encode();
        let mut items = items;
        let mut flags = if origin.restored { FLAG_RESTORED } else { 0 };
        if !ranges.is_all() {
            flags |= FLAG_PARTIAL;
            let entry = Entry {
                key: b"",
                value: &encoded,
                create_revision: 0,
                mod_revision: 0,
                version: 0,
            };
            items.retain(|item| !item.key.is_empty());
            items.insert(0, Item::put(entry));
        }
        self.rebase = None;
        self.publish_base(
            self.base_identity(origin.cluster_id, origin.revision, flags),
            &items,
        )
    }

    /// Publishes changes on top of the current generation, which must come from the same cluster. For
    /// duplicate keys, the last change wins. An empty list only advances the revision. The new generation also has the
    /// changes of the journal.
    ///
    /// # Errors
    /// After `NoBase` or `RevisionBackwards`, call [`Publisher::publish_full`]. Its errors can also occur
    /// here.
    pub fn publish_changes<'a>(
        &mut self,
        revision: i64,
        changes: impl IntoIterator<Item = Change<'a>>,
    ) -> Result<Published, PublishError> {
        let Some(current) = self.current.clone() else {
            return Err(PublishError::NoBase {
                path: self.dir().to_path_buf(),
            });
        };
        if revision < current.revision() {
            return Err(PublishError::RevisionBackwards {
                given: revision,
                published: current.revision(),
            });
        }
        let covered = changes
            .into_iter()
            .filter(|change| current.is_affected_by(change));
        let generation = self.next_generation();
        let mut changes = journal_items(&current, generation)?;
        changes.extend(covered.map(|change| Item::change(change, generation)));
        let changes = sort(changes);
        let items = delta_items(&current, &changes)?;
        let (old_base, size) = (current.base().header(), file_size(&items, u64::MAX)?);
        let tracked_after = |file: Option<&SnapshotFile>| {
            let before = file.map_or(0, |file| file.header().tracked_generations);
            u32::try_from(u64::from(before) + generation - current.generation()).unwrap_or(u32::MAX)
        };
        let delta = Identity {
            flags: FLAG_DELTA,
            live_count: live_count_after(&current, &changes)?,
            base_generation: old_base.generation,
            base_check: old_base.check(),
            tracked_generations: tracked_after(current.delta()),
            ..self.base_identity(old_base.cluster_id, revision, 0)
        };
        self.unchanged_for = if changes.is_empty() {
            self.unchanged_for.saturating_add(1)
        } else {
            0
        };
        let is_quiet = items.is_empty() && self.unchanged_for > QUIET_AFTER;
        let mut must_rewrite = !is_quiet && self.must_rewrite(old_base, size, self.delta_bytes_written);
        let mut rewrite_deferred = false;
        if let Some(mut rebase) = self.rebase.take_if(|rebase| must_rewrite || rebase.is_finished()) {
            match rebase.finish().map(|base| self.move_to_base(base, delta, &items)) {
                Some(Ok(Some(published))) => return Ok(published),
                Some(Ok(None)) => must_rewrite = true,
                None | Some(Err(PublishError::NoSpace { .. })) => {
                    (self.is_rebase_paused, rewrite_deferred) = (true, true);
                }
                Some(Err(error)) => return Err(error),
            }
        }
        if must_rewrite {
            // A base has no tombstones, so it tells only what has changed since the last deletion.
            let deletions = items.iter().filter(|item| item.is_tombstone);
            let ages = deletions.map(|item| age(item.changed_in, generation));
            let base = Identity {
                tracked_generations: ages.fold(tracked_after(Some(current.newest())), u32::min),
                ..self.base_identity(old_base.cluster_id, revision, old_base.flags & FLAG_PARTIAL)
            };
            match self.publish_base(base, &base_items(&current, &items)?) {
                Err(PublishError::NoSpace { .. }) if size < old_base.file_size => {
                    (self.is_rebase_paused, rewrite_deferred) = (true, true);
                }
                result => return result,
            }
        }
        Ok(Published {
            rewrite_deferred,
            ..self.publish(delta, &items, None)?
        })
    }

    fn next_generation(&self) -> u64 {
        self.generation().max(self.reserved_generation) + 1
    }

    /// Returns whether a publish has to write a base itself, in place of a delta of `delta_size`.
    fn must_rewrite(&self, base: &Header, delta_size: u64, written_before: u64) -> bool {
        let (policy, base_size) = (self.options.rewrite, base.file_size);
        let written = written_before.saturating_add(delta_size);
        base_size.saturating_add(delta_size) <= policy.small_bytes
            || delta_size.saturating_mul(policy.max_delta_divisor) > base_size
            || (base_size <= policy.background_bytes
                && written > base_size.saturating_mul(policy.max_written_factor))
    }

    /// Starts to write the current generation as a base, if its deltas have become expensive.
    fn start_rebase_if_due(&mut self) {
        let Some(current) = self
            .current
            .clone()
            .filter(|_| self.rebase.is_none() && !self.is_rebase_paused)
        else {
            return;
        };
        let (policy, base) = (self.options.rewrite, current.base().header());
        let delta_size = current.size_bytes() - base.file_size;
        let is_large = delta_size > policy.background_bytes / 2
            && delta_size.saturating_mul(policy.max_delta_divisor) > base.file_size / 4;
        if base.file_size > policy.background_bytes
            && (is_large
                || self.delta_bytes_written > base.file_size.saturating_mul(policy.max_written_factor))
        {
            let identity = self.base_identity(base.cluster_id, current.revision(), base.flags & FLAG_PARTIAL);
            self.reserved_generation = identity.generation;
            self.rebase = Rebase::start(current, identity, self.dir(), self.options.clone());
        }
    }

    /// Publishes what `items` have changed since `base` was begun, as a delta on it. Returns `None` if that is too much.
    fn move_to_base(
        &mut self,
        base: WrittenFile,
        delta: Identity,
        items: &[Item<'_>],
    ) -> Result<Option<Published>, PublishError> {
        let header = *base.file.header();
        // The base has the content of the generation before its own number.
        let distance = u32::try_from(delta.generation - (header.generation - 1)).unwrap_or(u32::MAX);
        let is_later = |item: &&Item<'_>| age(item.changed_in, delta.generation) < distance;
        let items = Vec::from_iter(items.iter().filter(is_later).copied());
        if self.must_rewrite(&header, file_size(&items, u64::MAX)?, 0) {
            return Ok(None);
        }
        let delta = Identity {
            base_generation: header.generation,
            base_check: header.check(),
            tracked_generations: delta.tracked_generations.min(distance),
            ..delta
        };
        self.publish(delta, &items, Some(base)).map(Some)
    }

    /// Describes a base without keys that is the next generation.
    fn base_identity(&self, cluster_id: u64, revision: i64, flags: u32) -> Identity {
        let generation = self.next_generation();
        Identity {
            flags,
            live_count: 0,
            mirror_id: self.claimed.control.fixed.mirror_id,
            cluster_id,
            generation,
            base_generation: generation,
            base_check: 0,
            revision,
            published_unix_ms: cfgstore_os::now_unix_ms(),
            tracked_generations: 0,
        }
    }

    fn publish_base(
        &mut self,
        mut identity: Identity,
        items: &[Item<'_>],
    ) -> Result<Published, PublishError> {
        identity.live_count = u32::try_from(items.len()).unwrap_or(u32::MAX);
        self.publish(identity, items, None)
    }

    /// Writes the file, renames it into place and makes it current. A delta is one on `new_base`, or else on the
    /// current base. Readers see nothing before the last step, so a failure has no visible effect.
    fn publish(
        &mut self,
        identity: Identity,
        items: &[Item<'_>],
        new_base: Option<WrittenFile>,
    ) -> Result<Published, PublishError> {
        let image = Image::new(identity, items, self.options.max_bytes)?;
        self.check_still_here()?;
        let temporary = self.dir().join(NEXT_NAME);
        let written = match WrittenFile::new(&image, &temporary, &self.options) {
            Err(PublishError::NoSpace { .. }) => {
                self.make_room();
                WrittenFile::new(&image, &temporary, &self.options)?
            }
            written => written?,
        };
        let (is_delta, keeps_base) = (written.file.header().is_delta(), new_base.is_none());
        let base = match new_base {
            Some(base) => Some(self.install(base)?),
            None => (self.current.as_ref().filter(|_| is_delta)).map(|current| current.base.clone()),
        };
        let snapshot = Arc::new(match base {
            Some(base) => Snapshot::of_delta(base, self.install(written)?)?,
            None => Snapshot::of_base(self.install(written)?),
        });
        let copy = || self.copies.put(identity.generation, snapshot.newest().bytes());
        self.claimed.control.set_generation(identity.generation, copy);
        if std::mem::replace(&mut self.has_published, true) {
            self.journal.clear();
        } else {
            // This is the journal of an earlier publisher, if there is one.
            self.journal.remove(&self.claimed.directory.path);
        }
        self.outdated_bytes = self
            .current
            .as_ref()
            .map_or(0, |previous| quick::bytes_replaced(previous, &snapshot));
        let previous = self.current.replace(snapshot);
        self.found_damage = None;
        self.previous_is_old = false;
        let size = image.file_size();
        self.delta_bytes_written = match (is_delta, keeps_base) {
            // A new base would not make such deltas smaller.
            _ if items.is_empty() => 0,
            (true, true) => self.delta_bytes_written.saturating_add(size),
            (true, false) => size,
            (false, _) => 0,
        };
        // Keep the previous generation for readers that have loaded its number but not opened it yet. The
        // next publish or heartbeat retries failed removals.
        let _ = self.remove_all_but_current(previous.as_deref());
        // Make copies only from the second generation on, because the mirror may never change.
        if previous.is_some() {
            self.copies
                .prepare(size, &self.claimed.directory.path, &self.options);
        }
        self.reclaimer.note_opens();
        self.start_rebase_if_due();
        Ok(Published {
            generation: identity.generation,
            kind: if is_delta { FileKind::Delta } else { FileKind::Base },
            bytes_written: size,
            rewrite_deferred: false,
        })
    }

    fn install(&mut self, written: WrittenFile) -> Result<Held, PublishError> {
        let file = written.install(&self.claimed.directory.path, &mut self.reclaimer)?;
        self.on_disk.push(file.header().generation);
        Ok(file)
    }

    /// Frees everything that the current generation does not need, and waits for that.
    fn make_room(&mut self) {
        self.is_rebase_paused |= self.rebase.take().is_some();
        // During a withdrawal there is no current snapshot, but readers still need its base.
        if self.current.is_some() {
            let _ = self.remove_all_but_current(None);
        }
        self.reclaimer.reclaim();
        self.reclaimer.wait();
    }

    /// Fails if the directory was removed. Its lock then no longer keeps another publisher from using the
    /// same path.
    fn check_still_here(&self) -> Result<(), PublishError> {
        match self.claimed.control.is_at(&self.claimed.public_path) {
            Ok(false) => Err(PublishError::Removed {
                path: self.dir().to_path_buf(),
            }),
            _ => Ok(()),
        }
    }

    /// Returns whether another program has removed a file that new readers need.
    fn lacks_a_file(&self) -> bool {
        let files = |current: &Arc<Snapshot>| [current.generation(), current.base_generation()];
        let mut files = self.current.iter().flat_map(files);
        files.any(|file| matches!(generation_path(self.dir(), file).try_exists(), Ok(false)))
    }

    /// Removes all generation files but those of the current generation and of `also`.
    fn remove_all_but_current(&mut self, also: Option<&Snapshot>) -> Result<(), PublishError> {
        let generation = self.generation();
        let used = |by: &Snapshot, file: u64| by.generation() == file || by.base_generation() == file;
        let mut result = Ok(());
        self.on_disk.retain(|file| {
            let current = self.current.as_deref();
            if *file == generation || current.into_iter().chain(also).any(|by| used(by, *file)) {
                return true;
            }
            let removed = self
                .reclaimer
                .remove(&generation_path(&self.claimed.directory.path, *file));
            let remains = removed.is_err();
            result = std::mem::replace(&mut result, Ok(())).and(removed);
            remains
        });
        result
    }

    /// Records that the publisher is alive at time [`boot_ms`](crate::boot_ms) and, if `is_current`, that the
    /// published data is up to date. Also checks that readers can still find the directory, and removes the
    /// previous generation if nothing was published since the last call. If a base from the background is ready, it
    /// publishes the current revision on it. Call this about once a second.
    ///
    /// # Errors
    /// Returns `Removed` if the directory or a current file is gone, or the link points elsewhere. Call
    /// [`Publisher::retire`] and open a new publisher. Other errors only delay the freeing of memory.
    pub fn heartbeat(&mut self, boot_ms: u64, is_current: bool) -> Result<(), PublishError> {
        let words = self.claimed.control.words();
        words.alive_boot_ms.store(boot_ms, Ordering::Relaxed);
        if is_current {
            words.confirm(boot_ms);
        }
        self.check_still_here()?;
        if self.lacks_a_file() {
            return Err(PublishError::Removed {
                path: self.dir().to_path_buf(),
            });
        }
        if self.claimed.control.words().newest().position.record == 0 && self.journal.is_lost(self.dir()) {
            self.journal.remove(&self.claimed.directory.path);
        }
        self.is_rebase_paused = false;
        self.unchanged_for = self.unchanged_for.saturating_add(1);
        self.reclaimer.note_opens();
        self.reclaimer.reclaim();
        if let Some(current) = &self.current
            && self.rebase.as_ref().is_some_and(Rebase::is_finished)
        {
            self.publish_changes(current.revision(), [])?;
        }
        if self.previous_is_old {
            self.remove_all_but_current(None)?;
            self.outdated_bytes = 0;
        }
        self.previous_is_old = true;
        Ok(())
    }

    /// Shuts down cleanly. Readers keep the published data and can see that the publisher is closed. A new
    /// publisher can continue the mirror.
    pub fn close(mut self) {
        self.empty_journal();
        let control = &self.claimed.control;
        if control.words().newest().position.record == 0 {
            control.words().abandon_journal();
            control.wake_journal_readers();
        }
        control.words().set_closed(true);
    }

    /// Retires the mirror permanently, which signals readers to reopen the path. Their snapshots stay valid.
    pub fn retire(self) {
        self.claimed.control.retire();
    }

    /// Ends a mirror whose link no longer belongs to this publisher. A directory that was created for the link
    /// is retired and removed, because nothing would find it again. Any other is [closed](Publisher::close).
    pub fn discard(mut self) {
        self.rebase = None;
        let control = &self.claimed.control;
        let name = self.dir().file_name().and_then(|name| name.to_str());
        if control.fixed.home.is_none() || !name.is_some_and(|name| name.starts_with(directory::DIR_PREFIX)) {
            return self.close();
        }
        control.retire();
        directory::remove_our_files(self.dir());
    }
}

/// Returns the number of live keys after applying `changes`, whose keys must be distinct.
fn live_count_after(current: &Snapshot, changes: &[Item<'_>]) -> Result<u32, ReadError> {
    let mut count = current.header().live_count;
    for change in changes {
        match (current.contains(change.key)?, change.is_tombstone) {
            (false, false) => count = count.saturating_add(1),
            (true, true) => count = count.saturating_sub(1),
            _ => {}
        }
    }
    // `Image::new` rejects counts that exceed the format's limit.
    Ok(count)
}

/// Returns the changes of the journal as those of `generation`.
fn journal_items(current: &Snapshot, generation: u64) -> Result<Vec<Item<'_>>, ReadError> {
    let changed_in = generation as u32;
    let items = current.record().into_iter().flat_map(items_of);
    items.map(|item| Ok(Item { changed_in, ..item? })).collect()
}

/// Merges the changes into the current delta. Tombstones that hide nothing stay, because they tell readers of
/// the deletion.
fn delta_items<'a>(current: &'a Snapshot, changes: &'a [Item<'a>]) -> Result<Vec<Item<'a>>, ReadError> {
    let before = current.delta().into_iter().flat_map(items_of);
    overlay(before, changes.iter().map(|change| Ok(*change))).collect()
}

/// Merges a delta into the current base.
fn base_items<'a>(current: &'a Snapshot, delta_items: &'a [Item<'a>]) -> Result<Vec<Item<'a>>, ReadError> {
    let mut items = Vec::with_capacity(current.newest().header().live_count as usize);
    for item in overlay(items_of(current.base()), delta_items.iter().map(|item| Ok(*item))) {
        items.extend(Some(item?).filter(|item| !item.is_tombstone));
    }
    Ok(items)
}
