//! The log itself, synchronous: one commit is one frame, one write, one sync.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::disk::{Disk, DiskFile};
use crate::wal::format::{
    BaseState, FRAME_HEADER_BYTES, FrameBuilder, Record, SEGMENT_HEADER_BYTES, SegmentHeader, frame_bytes,
    record_bytes,
};
use crate::wal::index::{Location, SegmentFile, SharedIndex, next_index};
use crate::wal::pages::PageWriter;

/// The cluster and member that a file belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) group_id: u64,
    pub(crate) member_id: u64,
}

/// Location, owner and segment size of a log.
#[derive(Clone)]
pub(crate) struct LogSettings {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) owner: Owner,
    pub(crate) segment_size_bytes: u64,
}

/// A prepared file that is to become the next segment.
pub(crate) struct Spare {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) path: PathBuf,
    pub(crate) size_bytes: u64,
}

/// Gives the log its next segment file.
pub(crate) trait SpareSource {
    /// Returns an allocated file of at least `size_bytes`. May block until there is space.
    fn take(&mut self, size_bytes: u64) -> io::Result<Spare>;
}

/// Uses the spare file from the previous run if it exists, and otherwise prepares one on demand.
struct OnDemand {
    settings: LogSettings,
    left: Option<Spare>,
}

impl SpareSource for OnDemand {
    fn take(&mut self, size_bytes: u64) -> io::Result<Spare> {
        match self.left.take() {
            Some(left) => Ok(left),
            None => prepare_spare(&self.settings, 0, size_bytes, false),
        }
    }
}

/// A spare file that the caller obtained in advance.
impl SpareSource for Option<Spare> {
    fn take(&mut self, _size_bytes: u64) -> io::Result<Spare> {
        Option::take(self).ok_or_else(|| io::Error::other("no segment was prepared"))
    }
}

/// The segment being written.
pub(crate) struct Active {
    pub(crate) id: u64,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) pages: PageWriter,
    pub(crate) salt: u64,
    pub(crate) size_bytes: u64,
    pub(crate) offset: u64,
}

/// The log. It must not be used after [`Log::commit`] has failed, because the disk contents are then unknown.
/// The only exception is a write that failed on a full disk.
pub(crate) struct Log {
    pub(crate) settings: LogSettings,
    pub(crate) active: Active,
    pub(crate) next_sequence: u64,
    pub(crate) state: BaseState,
    pub(crate) index: SharedIndex,
    /// The spare file from the previous run.
    pub(crate) spare: Option<Spare>,
    /// Initial amount of disk space that the log must leave free.
    pub(crate) reserve_bytes: u64,
    /// How long the last commit's write and sync took.
    pub(crate) last_sync: Duration,
    builder: FrameBuilder,
}

/// Returns the file name of a segment.
pub(crate) fn segment_name(id: u64) -> String {
    format!("{id:016x}.wal")
}

/// File name suffix of spare files.
pub(crate) const SPARE_SUFFIX: &str = ".tmp";

/// Reuses a spare file from the previous run, because the disk may now be too full for a new one.
pub(crate) fn reuse_spare(settings: &LogSettings, path: &Path) -> io::Result<Spare> {
    let file = settings.disk.open(path)?;
    if file.len()? != settings.segment_size_bytes {
        return Err(io::ErrorKind::InvalidData.into());
    }
    // The file may be incomplete. It contains only zeros and possibly a header, which will be overwritten.
    file.allocate(settings.segment_size_bytes)?;
    file.sync()?;
    // Number 0 is free, because new spare files are numbered from 1.
    let kept = settings.dir.join(format!("spare-0{SPARE_SUFFIX}"));
    settings.disk.rename(path, &kept)?;
    Ok(Spare {
        file,
        path: kept,
        size_bytes: settings.segment_size_bytes,
    })
}

/// Creates, allocates and syncs a spare file. `zeroed` also writes zeros, which takes time now but makes
/// later syncs cheaper because no extent is "unwritten". `number` must be unique since the start, because an
/// earlier spare file may not have been renamed yet.
pub(crate) fn prepare_spare(
    settings: &LogSettings,
    number: u64,
    size_bytes: u64,
    zeroed: bool,
) -> io::Result<Spare> {
    let path = settings.dir.join(format!("spare-{number}{SPARE_SUFFIX}"));
    let file = settings.disk.create(&path)?;
    let fill = || -> io::Result<()> {
        file.allocate(size_bytes)?;
        if zeroed {
            PageWriter::new(&*settings.disk, &path, file.clone(), size_bytes).zero(size_bytes)?;
        }
        file.sync()
    };
    match fill() {
        Ok(()) => Ok(Spare {
            file,
            path,
            size_bytes,
        }),
        Err(error) => {
            // Free the space now. If this fails, the next start cleans up.
            let _ = settings.disk.remove(&path);
            Err(error)
        }
    }
}

impl Log {
    pub(crate) fn new(
        settings: LogSettings,
        active: Active,
        next_sequence: u64,
        state: BaseState,
        index: SharedIndex,
    ) -> Log {
        Log {
            settings,
            active,
            next_sequence,
            state,
            index,
            spare: None,
            reserve_bytes: 0,
            last_sync: Duration::ZERO,
            builder: FrameBuilder::default(),
        }
    }

    /// Durably turns a spare file into segment `id`.
    pub(crate) fn start_segment(
        settings: &LogSettings,
        spare: Spare,
        id: u64,
        first_sequence: u64,
        base: BaseState,
    ) -> io::Result<Active> {
        let salt = crate::identity::random_u64()?;
        let header = SegmentHeader {
            id,
            first_sequence,
            salt,
            group_id: settings.owner.group_id,
            member_id: settings.owner.member_id,
            size_bytes: spare.size_bytes,
            base,
        };
        let path = settings.dir.join(segment_name(id));
        let header_written = spare.file.write_all_at(&header.encode(), 0);
        let named = header_written
            .and_then(|()| synced(spare.file.sync()))
            .and_then(|()| settings.disk.rename(&spare.path, &path));
        if let Err(error) = named {
            // The file contains no log data yet. Another one is prepared when there is space.
            let _ = settings.disk.remove(&spare.path);
            return Err(error);
        }
        settings.disk.anchor(&path);
        synced(settings.disk.sync_dir(&settings.dir))?;
        Ok(Active {
            id,
            pages: PageWriter::new(&*settings.disk, &path, spare.file.clone(), spare.size_bytes),
            file: spare.file,
            salt,
            size_bytes: spare.size_bytes,
            offset: SEGMENT_HEADER_BYTES as u64,
        })
    }

    /// Continues the log in a new segment.
    pub(crate) fn rotate(&mut self, spare: Spare) -> io::Result<()> {
        self.active = Self::start_segment(
            &self.settings,
            spare,
            self.active.id + 1,
            self.next_sequence,
            self.state,
        )?;
        let file = SegmentFile {
            file: self.active.file.clone(),
            salt: self.active.salt,
        };
        self.index.lock().add_file(self.active.id, file);
        Ok(())
    }

    /// Returns the bytes that can still be written to the active segment.
    pub(crate) fn remaining_bytes(&self) -> u64 {
        self.active.size_bytes.saturating_sub(self.active.offset)
    }

    /// Returns the maximum size of the records in a frame that fits in a normal segment.
    pub(crate) fn frame_limit_bytes(&self) -> usize {
        usize::try_from(self.settings.segment_size_bytes).unwrap_or(usize::MAX)
            - SEGMENT_HEADER_BYTES
            - FRAME_HEADER_BYTES
    }

    /// Returns the size of the new segment that these records need, or `None` if they fit in the active
    /// segment.
    pub(crate) fn next_segment_bytes(&self, records: &[Record]) -> Option<u64> {
        let total = frame_bytes(records.iter().map(record_bytes).sum()) as u64;
        let size = total + SEGMENT_HEADER_BYTES as u64;
        (total > self.remaining_bytes()).then(|| size.max(self.settings.segment_size_bytes))
    }

    /// Like [`Log::commit`], for use while no writer runs. It also removes unused segments.
    pub(crate) fn commit_without_writer(&mut self, records: &[Record]) -> io::Result<()> {
        let mut spares = OnDemand {
            settings: self.settings.clone(),
            left: self.spare.take(),
        };
        let unused = self.commit(records, &mut spares);
        self.spare = spares.left;
        remove_segments(&*self.settings.disk, &self.settings.dir, &unused?)
    }

    /// Durably writes the records as one frame. Returns the unused segments, oldest first, which the caller
    /// must pass to [`remove_segments`].
    ///
    /// A copy-on-write file system needs free space even to write to an allocated segment. An out-of-space
    /// error ([`is_out_of_space`](cfgstore_os::is_out_of_space)) leaves the log unchanged, and the commit can
    /// be retried.
    pub(crate) fn commit(
        &mut self,
        records: &[Record],
        spares: &mut dyn SpareSource,
    ) -> io::Result<Vec<u64>> {
        let total = frame_bytes(records.iter().map(record_bytes).sum()) as u64;
        if let Some(size) = self.next_segment_bytes(records) {
            self.rotate(spares.take(size)?)?;
        }

        self.builder.reset();
        let mut state = self.state;
        let mut locations = Vec::with_capacity(records.len());
        for record in records {
            apply_to_state(&mut state, record)?;
            let (start, len) = self.builder.push(record, self.active.salt);
            locations.push((start as u64, len));
        }
        let frame = self.builder.finish(self.next_sequence, self.active.salt);
        assert_eq!(frame.len() as u64, total);
        // A direct write waits for the disk itself, and may leave nothing to the sync.
        let started = Instant::now();
        self.active.pages.append(frame, self.active.offset)?;
        synced(self.active.file.sync())?;
        self.last_sync = started.elapsed();

        let frame_offset = self.active.offset;
        self.active.offset += total;
        self.next_sequence += 1;
        self.state = state;
        let mut index = self.index.lock();
        let mut purged = false;
        for (record, (start, len)) in records.iter().zip(locations) {
            let location = Location {
                segment: self.active.id,
                offset: (frame_offset + start) as u32,
                len: len as u32,
            };
            apply_to_index(&mut index, record, location);
            purged |= matches!(record, Record::Purge(_));
        }
        Ok(if purged {
            index.take_unused_files(self.active.id)
        } else {
            Vec::new()
        })
    }
}

/// Erases the kind of a sync error, so that it is never retried as a full disk. After a failed sync, the disk
/// contents are unknown.
fn synced(result: io::Result<()>) -> io::Result<()> {
    result.map_err(io::Error::other)
}

/// Removes the files of segments that are no longer needed. The directory is synced after each, so that after
/// a crash the remaining segments are consecutive.
pub(crate) fn remove_segments(disk: &dyn Disk, dir: &Path, ids: &[u64]) -> io::Result<()> {
    for id in ids {
        disk.remove_if_exists(&dir.join(segment_name(*id)))?;
        disk.sync_dir(dir)?;
    }
    Ok(())
}

/// Applies a record to the state. Fails if the record would leave a gap or truncate purged entries.
pub(crate) fn apply_to_state(state: &mut BaseState, record: &Record) -> io::Result<()> {
    let refuse = |what: String| Err(io::Error::new(io::ErrorKind::InvalidInput, what));
    match record {
        Record::Entry(entry) => {
            let expected = next_index(state.last);
            // An empty log may start anywhere.
            if entry.log_id.index != expected && state.last.is_some() {
                return refuse(format!(
                    "entry {} does not follow the log, which continues at {expected}",
                    entry.log_id.index
                ));
            }
            state.last = Some(entry.log_id);
        }
        Record::Vote(vote) => state.vote = Some(*vote),
        Record::TruncateAfter(after) => {
            if next_index(*after) < next_index(state.purged) || next_index(*after) > next_index(state.last) {
                return refuse(format!(
                    "cannot truncate after {after:?}: purged {:?}, last {:?}",
                    state.purged, state.last
                ));
            }
            // Truncating down to the purged entry leaves that one as the last.
            state.last = *after;
        }
        Record::Purge(upto) => {
            if next_index(Some(*upto)) > next_index(state.purged) {
                state.purged = Some(*upto);
            }
            if next_index(state.last) < next_index(state.purged) {
                state.last = state.purged;
            }
        }
        Record::Committed(upto) => state.committed = Some(*upto),
    }
    Ok(())
}

/// Applies a record to the index.
pub(crate) fn apply_to_index(index: &mut super::index::Index, record: &Record, location: Location) {
    match record {
        Record::Entry(entry) => index.push(entry.log_id.index, location),
        Record::TruncateAfter(after) => index.truncate(next_index(*after)),
        Record::Purge(upto) => index.purge(upto.index),
        Record::Vote(_) | Record::Committed(_) => {}
    }
}
