//! The reading side of a mirror.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::control::{CONTROL_NAME, Control};
use crate::file::{Held, Parked};
use crate::format::Header;
use crate::recent::CopyReader;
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
    held: Option<Arc<Snapshot>>,
    /// The base and the delta of the last snapshot, while the reader is parked.
    parked: Option<(Parked, Option<Parked>)>,
    parks: bool,
    /// The generation that [`Reader::preview`] has copied, and that has yet to replace `held`.
    previewed: Option<u64>,
    /// Its file, and a spare buffer, so that a failed preview leaves that intact.
    previews: [Vec<u8>; 2],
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
            held: None,
            parked: None,
            parks: false,
            previewed: None,
            previews: Default::default(),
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

    /// Loads the word at [`Reader::generation_ptr`] with acquire ordering.
    #[inline]
    pub fn generation_word(&self) -> u64 {
        self.control.words().word()
    }

    /// Returns the address of the generation word, which must be read with atomic acquire loads. It is valid
    /// until this `Reader` is dropped, also in forked children.
    ///
    /// The word is `generation * 2`, plus 1 once the mirror is retired. A fast path only needs to compare it
    /// with the last value seen, and call [`Reader::is_retired`] and [`Reader::snapshot`] when it differs.
    pub fn generation_ptr(&self) -> *const u64 {
        self.control.words().generation.as_ptr()
    }

    /// Returns the current generation. If it has not changed, this costs one load and returns the same `Arc`.
    /// Otherwise the new file is opened and validated, and an already mapped base is reused. Callers may hold
    /// several generations at once.
    ///
    /// # Errors
    /// Any [`ReadError`]. The generation held before stays available through [`Reader::held`].
    #[inline]
    pub fn snapshot(&mut self) -> Result<Arc<Snapshot>, ReadError> {
        let generation = self.generation();
        match &self.held {
            Some(held) if held.generation() == generation => Ok(held.clone()),
            _ => self.follow(generation),
        }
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
            self.parked = Some((held.base.park(), held.delta.as_ref().map(Held::park)));
        }
        self.parked.is_some()
    }

    /// Returns the snapshot that was parked, at the cost of one system call for each large file. Returns `None` if the
    /// publisher has freed it, which means that there is a newer one.
    pub fn resume(&mut self) -> Option<&Arc<Snapshot>> {
        if let Some((base, delta)) = &self.parked {
            let delta = match delta {
                Some(delta) => Some(delta.resume()?),
                None => None,
            };
            self.held = Some(Arc::new(Snapshot {
                base: base.resume()?,
                delta,
                control: Some(self.control.clone()),
            }));
            self.parked = None;
        }
        self.held.as_ref()
    }

    /// Returns whether the reader is parked at a generation that has been [withdrawn](Snapshot::is_withdrawn).
    pub fn is_parked_and_withdrawn(&self) -> bool {
        (self.parked.as_ref()).is_some_and(|(base, delta)| {
            (self.control.words()).is_withdrawn(delta.as_ref().unwrap_or(base).header().generation)
        })
    }

    /// Secures the current generation, and returns its changes. This is several times cheaper than a snapshot, which a
    /// caller that has cached its keys may never need. [`Reader::open_previewed`] makes that later.
    ///
    /// Returns `None` unless the generation is small and continues the held one.
    #[inline]
    pub fn preview(&mut self) -> Option<GenerationChanges<'_>> {
        let (held, generation) = (self.held.as_ref()?, self.generation());
        let [kept, spare] = &mut self.previews;
        self.copies.read(generation, spare).then_some(())?;
        let header = Header::unchecked(spare.first_chunk()?);
        let distance = generation.checked_sub(self.previewed.unwrap_or(held.generation()))?;
        let continues = (header.mirror_id, header.generation) == (held.mirror_id(), generation)
            && (1..=header.tracked_generations.into()).contains(&distance)
            && (!header.is_delta() || header.base_generation == held.base_generation());
        if !continues || self.control.is_retired() {
            return None;
        }
        std::mem::swap(kept, spare);
        self.previewed = Some(generation);
        Some(GenerationChanges { header, file: kept })
    }

    /// Returns the snapshot of the last [`Reader::preview`], even if that generation is outdated by now, or `None` if
    /// the reader has already made that or a later one.
    #[inline]
    pub fn open_previewed(&mut self) -> Option<Result<Arc<Snapshot>, ReadError>> {
        let generation = self.previewed?;
        Some(self.open_generation(generation, Some(self.previews[0].clone())))
    }

    fn open_generation(
        &mut self,
        generation: u64,
        copy: Option<Vec<u8>>,
    ) -> Result<Arc<Snapshot>, ReadError> {
        let mirror_id = self.control.fixed.mirror_id;
        let parked_base = self.parked.as_ref().map(|(base, _)| base.clone());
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
        (self.parked, self.previewed) = (None, None);
        Ok(self.held.insert(Arc::new(snapshot)).clone())
    }

    #[cold]
    fn follow(&mut self, mut generation: u64) -> Result<Arc<Snapshot>, ReadError> {
        for _ in 0..MAX_ATTEMPTS {
            if generation == 0 {
                return Err(ReadError::NotPublished {
                    path: self.directory.path.clone(),
                });
            }
            let copy = self.copies.find(generation, &self.directory);
            match self.open_generation(generation, copy) {
                Err(error @ ReadError::Missing { .. }) => {
                    // The publisher removes files only after storing a later generation. If the generation is
                    // unchanged, another process removed the file.
                    let now = self.generation();
                    if now == generation {
                        return Err(error);
                    }
                    generation = now;
                }
                result => return result,
            }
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
        self.control.wait(seen_generation, timeout)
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
        assert_eq!(reader.follow(1).unwrap().generation(), 5);
        // Remove the copy as well.
        crate::directory::remove_copies(publisher.dir());
        reader.copies = CopyReader::default();
        // A missing current file is an error, and is not retried.
        std::fs::remove_file(publisher.dir().join("5.snap")).unwrap();
        assert!(matches!(reader.follow(1), Err(ReadError::Missing { .. })));
    }
}
