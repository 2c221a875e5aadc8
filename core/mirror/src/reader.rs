//! The reading side of a mirror.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::control::{CONTROL_NAME, Control};
use crate::file::{Held, Parked};
use crate::format::Header;
use crate::journal::JournalReader;
use crate::recent::CopyReader;
use crate::shared::{Position, Word};
use crate::trust::{self, Directory};
use crate::{GenerationChanges, ReadError, Snapshot};

/// Maximum number of attempts to open the current generation. A retry is needed only if the publisher
/// published twice within two system calls.
const MAX_ATTEMPTS: u32 = 100;

/// A read handle to a mirror.
///
/// It starts no threads and waits for no lock, and a forked child can keep using it. Only a reader that
/// [parks](Reader::allow_parking) keeps descriptors open. Each process follows new generations independently. Use one reader per thread.
#[derive(Clone, Debug)]
pub struct Reader {
    directory: Directory,
    control: Arc<Control>,
    copies: CopyReader,
    journal: JournalReader,
    /// The word that [`Reader::watch`] has chosen.
    watched: Word,
    held: Option<Arc<Snapshot>>,
    /// The state for which the last snapshot was made.
    held_at: Position,
    /// The base, the delta and the journal's record of the last snapshot, while the reader is parked.
    parked: Option<(Parked, Option<Parked>, Option<Parked>)>,
    parks: bool,
    /// The state that [`Reader::preview`] has copied, and that has yet to replace `held`.
    previewed: Option<Position>,
    /// Its file, and a spare buffer, so that a failed preview leaves that intact.
    previews: [Vec<u8>; 2],
    /// The same for its record.
    previewed_records: [Vec<u8>; 2],
}

impl Reader {
    /// Opens the mirror at `path`: its directory, or a symbolic link to it.
    ///
    /// # Errors
    /// Returns `NotFound`, `Denied` or `Untrusted` for the path, and `Foreign`, `OtherVersion`, `Truncated`
    /// or `Damaged` for an invalid control page. A mirror without a generation can be opened, but
    /// [`Reader::snapshot`] then returns `NotPublished`.
    pub fn open(path: &Path) -> Result<Reader, ReadError> {
        let directory = Directory::resolve(path)?;
        let control_path = directory.path.join(CONTROL_NAME);
        let (file, metadata) = trust::open_file(&control_path, Some(directory.owner))?;
        let control = Control::map(&file, &metadata, false, &control_path)?;
        Ok(Reader {
            directory,
            control: Arc::new(control),
            copies: CopyReader::default(),
            journal: JournalReader::default(),
            watched: Word::Generation,
            held: None,
            held_at: Position::default(),
            parked: None,
            parks: false,
            previewed: None,
            previews: Default::default(),
            previewed_records: Default::default(),
        })
    }

    /// Returns the mirror's directory, with links resolved.
    pub fn dir(&self) -> &Path {
        &self.directory.path
    }

    /// Returns the current generation, or 0 before the first. This is a single acquire load.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.control.generation()
    }

    /// Chooses the word that the publisher will change next, and returns its value. Call this before
    /// [`Reader::snapshot`]. That snapshot is the newest for as long as [`Reader::watched_word`] has this value.
    ///
    /// The value is below 2 until there is a generation, and odd once the mirror is retired. Call this about once a second
    /// even if it stays the same: after a crash, a publisher of release 0.6.0 may take over, which changes another word.
    #[inline]
    pub fn watch(&mut self) -> u64 {
        let newest = self.control.words().newest();
        self.watched = newest.word;
        newest.seen
    }

    /// Loads the word that [`Reader::watch`] has chosen, with acquire ordering.
    #[inline]
    pub fn watched_word(&self) -> u64 {
        self.control.words().get(self.watched).load(Ordering::Acquire)
    }

    /// Returns the address of that word, which must be read with atomic acquire loads. It is valid until this `Reader`
    /// is dropped, also in forked children.
    pub fn watched_ptr(&self) -> *const u64 {
        self.control.words().get(self.watched).as_ptr()
    }

    /// Returns the current generation with the journal's changes. If nothing has changed, this returns the same `Arc`.
    /// Otherwise the new file or record is validated, and already mapped files are reused. Callers may hold
    /// several snapshots at once.
    ///
    /// # Errors
    /// Any [`ReadError`]. The generation held before stays available through [`Reader::held`]. An unreadable journal is no
    /// error, because the next generation has its changes.
    #[inline]
    pub fn snapshot(&mut self) -> Result<Arc<Snapshot>, ReadError> {
        let position = self.position();
        match &self.held {
            Some(held) if self.held_at == position => Ok(held.clone()),
            _ => self.follow(position),
        }
    }

    #[inline]
    fn position(&self) -> Position {
        self.control.words().newest().position
    }

    /// Returns the result of the last successful [`Reader::snapshot`], unless the reader is parked.
    pub fn held(&self) -> Option<&Arc<Snapshot>> {
        self.held.as_ref()
    }

    /// Makes [`Reader::park`] work for the files that are opened from now on, at the cost of a descriptor for each.
    /// The reader and its snapshots must then stay on one thread, and only that thread's forks may use them.
    pub fn allow_parking(&mut self) {
        self.parks = true;
    }

    /// Drops the reader's snapshot but keeps its files mapped. Once they are outdated and no other snapshot uses them, the
    /// publisher frees their memory. Returns `false`, and keeps the snapshot, if that would free nothing.
    pub fn park(&mut self) -> bool {
        let gains =
            |held: &mut Arc<Snapshot>| held.delta.iter().chain([&held.base]).any(Held::gains_by_parking);
        if let Some(held) = self.held.take_if(gains) {
            let [delta, record] = [&held.delta, &held.record].map(|file| file.as_ref().map(Held::park));
            self.parked = Some((held.base.park(), delta, record));
        }
        self.parked.is_some()
    }

    /// Returns the snapshot that was parked, at the cost of one system call for each large file. Returns `None` if the
    /// publisher has freed it, which means that there is a newer one.
    pub fn resume(&mut self) -> Option<&Arc<Snapshot>> {
        if let Some((base, delta, record)) = &self.parked {
            let delta = match delta {
                Some(delta) => Some(delta.resume()?),
                None => None,
            };
            self.held = Some(Arc::new(Snapshot {
                base: base.resume()?,
                delta,
                record: record.as_ref().and_then(Parked::hold),
                control: Some(self.control.clone()),
            }));
            self.parked = None;
        }
        self.held.as_ref()
    }

    /// Returns whether the reader is parked at a generation that has been [withdrawn](Snapshot::is_withdrawn).
    pub fn is_parked_and_withdrawn(&self) -> bool {
        (self.parked.as_ref()).is_some_and(|(base, delta, _)| {
            (self.control.words()).is_withdrawn(delta.as_ref().unwrap_or(base).header().generation)
        })
    }

    /// Secures the current state, and returns the value of the [watched](Reader::watch) word and the changes. This is several
    /// times cheaper than a snapshot, which a caller that has cached its keys may never need. [`Reader::open_previewed`]
    /// makes that later.
    ///
    /// Returns `None` unless the state continues the held one, and a new generation is small.
    #[inline]
    pub fn preview(&mut self) -> Option<(u64, GenerationChanges<'_>)> {
        let (held, words) = (self.held.as_ref()?, self.control.words());
        let (newest, before) = (words.newest(), self.previewed.unwrap_or(self.held_at));
        let Position { generation, record } = newest.position;
        let is_later = (generation, record) > (before.generation, before.record);
        if !is_later || newest.word != self.watched || self.control.is_retired() {
            return None;
        }

        let [kept_record, spare_record] = &mut self.previewed_records;
        let mut record_header = None;
        if record != 0 {
            self.journal
                .read(words, newest.position, spare_record)
                .then_some(())?;
            let header = Header::unchecked(spare_record.first_chunk()?);
            (header.mirror_id == held.mirror_id()).then_some(())?;
            record_header = Some(header);
        }
        let [kept, spare] = &mut self.previews;
        if generation != before.generation {
            self.copies.read(generation, spare).then_some(())?;
            let header = Header::unchecked(spare.first_chunk()?);
            let continues = (header.mirror_id, header.generation) == (held.mirror_id(), generation)
                && generation - before.generation <= header.tracked_generations.into()
                && (!header.is_delta() || header.base_generation == held.base_generation());
            continues.then_some(())?;
            std::mem::swap(kept, spare);
        }
        std::mem::swap(kept_record, spare_record);
        self.previewed = Some(newest.position);

        let (header, file) = if generation == held.generation() {
            (*held.newest().header(), held.newest().bytes())
        } else {
            (Header::unchecked(kept.first_chunk()?), &kept[..])
        };
        let record = record_header.map(|header| (header, &kept_record[..]));
        Some((newest.seen, GenerationChanges { header, file, record }))
    }

    /// Returns the snapshot of the last [`Reader::preview`], even if that is outdated by now, or `None` if
    /// the reader has already made that or a later one.
    #[inline]
    pub fn open_previewed(&mut self) -> Option<Result<Arc<Snapshot>, ReadError>> {
        let position = self.previewed?;
        Some(self.open_copies(position))
    }

    fn open_copies(&mut self, position: Position) -> Result<Arc<Snapshot>, ReadError> {
        let mut snapshot = match self.held_of(position.generation) {
            Some(held) => held,
            None => self.open_generation(position.generation, Some(self.previews[0].clone()))?,
        };
        if position.record != 0 {
            let record = self.previewed_records[0].clone();
            snapshot = Arc::new(snapshot.with_record(record, &self.directory.path)?);
        }
        Ok(self.hold(snapshot, position))
    }

    /// Returns the held snapshot if it has the files of `generation`.
    fn held_of(&self, generation: u64) -> Option<Arc<Snapshot>> {
        self.held
            .as_ref()
            .filter(|held| held.generation() == generation)
            .cloned()
    }

    fn open_generation(&self, generation: u64, copy: Option<Vec<u8>>) -> Result<Arc<Snapshot>, ReadError> {
        let mirror_id = self.control.fixed.mirror_id;
        let parked_base = self.parked.as_ref().map(|(base, ..)| base.clone());
        let base = parked_base.or_else(|| self.held.as_ref().map(|held| held.base.park()));
        let mut snapshot = Snapshot::open_generation(
            &self.directory,
            mirror_id,
            generation,
            copy,
            base.as_ref(),
            self.parks,
        )?;
        snapshot.control = Some(self.control.clone());
        Ok(Arc::new(snapshot))
    }

    fn hold(&mut self, snapshot: Arc<Snapshot>, position: Position) -> Arc<Snapshot> {
        (self.parked, self.previewed, self.held_at) = (None, None, position);
        self.held.insert(snapshot).clone()
    }

    /// Returns `None` if a later generation has replaced the record at `position`.
    fn open_position(&mut self, position: Position) -> Result<Option<Arc<Snapshot>>, ReadError> {
        let generation = position.generation;
        // The record comes first, because it lasts only until the next generation, and opening files may take longer.
        let mut record = None;
        if position.record != 0 {
            record = self.journal.find(self.control.words(), position, &self.directory);
            if record.is_none() && self.position().generation != generation {
                return Ok(None);
            }
        }
        let known = if let Some(held) = self.held_of(generation) {
            held
        } else {
            let copy = self.copies.find(generation, &self.directory);
            self.open_generation(generation, copy)?
        };
        // If the journal is unreadable, the reader waits for the next generation with what it has.
        let with_record = record.and_then(|it| known.with_record(it, &self.directory.path).ok());
        Ok(Some(with_record.map_or(known, Arc::new)))
    }

    #[cold]
    fn follow(&mut self, mut position: Position) -> Result<Arc<Snapshot>, ReadError> {
        for _ in 0..MAX_ATTEMPTS {
            if position.generation == 0 {
                return Err(ReadError::NotPublished {
                    path: self.directory.path.clone(),
                });
            }
            match self.open_position(position) {
                Ok(Some(snapshot)) => return Ok(self.hold(snapshot, position)),
                Ok(None) => {}
                // The publisher removes files only after storing a later generation. If the generation is
                // unchanged, another process removed the file.
                Err(ReadError::Missing { .. }) if self.position().generation != position.generation => {}
                Err(error) => return Err(error),
            }
            position = self.position();
        }
        Err(ReadError::Busy {
            path: self.directory.path.clone(),
            attempts: MAX_ATTEMPTS,
        })
    }

    /// Waits until the generation differs from `seen_generation` or the mirror is retired, and returns true.
    /// Returns false on timeout, or after a signal handler ran on this thread so that the caller can react to
    /// the signal.
    pub fn wait(&self, seen_generation: u64, timeout: Duration) -> bool {
        self.control.wait(Word::Generation, seen_generation << 1, timeout)
    }

    /// Like [`Reader::wait`], until the [watched](Reader::watch) word differs from `seen`. So a record of the journal ends
    /// the wait too.
    pub fn wait_for_change(&self, seen: u64, timeout: Duration) -> bool {
        self.control.wait(self.watched, seen, timeout)
    }

    /// Returns the [`boot_ms`](crate::boot_ms) time at which the publisher last confirmed that the data is up
    /// to date, or 0 if it never has.
    pub fn heartbeat_boot_ms(&self) -> u64 {
        self.control.words().heartbeat_boot_ms()
    }

    /// Returns the age of the last heartbeat. Returns `None` if there has been no heartbeat, or if it lies in
    /// the future because of a reboot or another time namespace.
    pub fn heartbeat_age(&self) -> Option<Duration> {
        // Load the heartbeat before reading the clock, so that it is never the later of the two.
        let heartbeat_ms = self.heartbeat_boot_ms();
        age_of(heartbeat_ms, crate::boot_ms())
    }

    /// Returns the time since the publisher last reported that it is alive, which it does even while its data
    /// may be stale. Returns `None` in the same cases as [`Reader::heartbeat_age`].
    pub fn silence(&self) -> Option<Duration> {
        let alive_ms = self.control.words().alive_boot_ms.load(Ordering::Relaxed);
        age_of(alive_ms, crate::boot_ms())
    }

    /// Returns the publisher's process id in the publisher's own PID namespace.
    pub fn publisher_pid(&self) -> u32 {
        self.control.words().publisher_pid.load(Ordering::Relaxed)
    }

    /// Returns whether the publisher shut down cleanly and has no successor yet. The data stays valid.
    pub fn is_closed(&self) -> bool {
        self.control.words().is_closed()
    }

    /// Returns whether the mirror was retired, in which case the caller should reopen the path. Existing
    /// snapshots stay valid.
    pub fn is_retired(&self) -> bool {
        self.control.is_retired()
    }

    /// Returns whether `path` still leads to this mirror, at the cost of one `stat`. A mirror that another
    /// process removed is not marked as retired, so call this occasionally while the heartbeat is stale.
    pub fn is_current(&self, path: &Path) -> bool {
        self.control.is_at(path).unwrap_or(false)
    }
}

/// Tolerated difference between clock readings on different CPUs.
const CLOCK_SKEW_MS: u64 = 1_000;

fn age_of(heartbeat_ms: u64, now_ms: u64) -> Option<Duration> {
    if heartbeat_ms == 0 || heartbeat_ms > now_ms + CLOCK_SKEW_MS {
        return None;
    }
    Some(Duration::from_millis(now_ms.saturating_sub(heartbeat_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Origin, Publisher, PublisherOptions};

    #[test]
    fn a_heartbeat_of_another_clock_has_no_age() {
        let ms = |ms| Some(Duration::from_millis(ms));
        assert_eq!(age_of(0, 5_000), None);
        assert_eq!(age_of(4_000, 5_000), ms(1_000));
        assert_eq!(age_of(6_000, 5_000), ms(0));
        assert_eq!(age_of(6_001, 5_000), None);
    }

    /// Simulates a reader that pauses between loading the generation and opening its file.
    #[test]
    fn follows_a_generation_that_was_removed_meanwhile() {
        let dir = tempfile::tempdir().unwrap();
        let mut publisher = Publisher::open(PublisherOptions::directory(dir.path().join("m"))).unwrap();
        let mut reader = Reader::open(publisher.dir()).unwrap();
        let first = Position {
            generation: 1,
            record: 0,
        };
        for revision in 2..7 {
            publisher
                .publish_full(
                    Origin {
                        cluster_id: 1,
                        revision,
                        restored: false,
                    },
                    [],
                )
                .unwrap();
        }
        assert_eq!(reader.follow(first).unwrap().generation(), 5);
        // Remove the copy as well.
        crate::directory::remove_copies(publisher.dir());
        (reader.copies, reader.held) = (CopyReader::default(), None);
        // A missing current file is an error, and is not retried.
        std::fs::remove_file(publisher.dir().join("5.snap")).unwrap();
        assert!(matches!(reader.follow(first), Err(ReadError::Missing { .. })));
    }
}
