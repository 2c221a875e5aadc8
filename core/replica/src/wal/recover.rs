//! Recovers the log at startup. It reports an invalid last frame and earlier gaps, which the caller may repair.

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, read_file_into};
use crate::error::{Damage, OpenError};
use crate::wal::format::{
    BaseState, FORMAT_VERSION, FRAME_HEADER_BYTES, Frame, HeaderError, Record, SECTOR_BYTES,
    SEGMENT_HEADER_BYTES, SegmentHeader, decode_record,
};
use crate::wal::index::{Location, SegmentFile, SharedIndex, next_index};
use crate::wal::log::{
    Active, Log, LogSettings, SPARE_SUFFIX, Spare, apply_to_index, apply_to_state, prepare_spare,
    reuse_spare, segment_name,
};
use crate::wal::pages::PageWriter;

/// The bytes after the last valid frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TailCut {
    pub(crate) file: PathBuf,
    pub(crate) offset: u64,
    pub(crate) bytes: u64,
    /// Whether an interrupted write explains them. Otherwise the frame may have been acknowledged.
    pub(crate) is_torn: bool,
}

impl TailCut {
    /// Zeroes the bytes, so that they are never mistaken for data. This must precede any write to the log.
    pub(crate) fn erase(&self, log: &Log) -> Result<(), OpenError> {
        let file = &log.active.file;
        file.write_all_at(&vec![0; self.bytes as usize], self.offset)
            .and_then(|()| file.sync())
            .map_err(OpenError::io("erase the incomplete tail of", &self.file))
    }
}

/// What is wrong with a log that could be read to its end.
#[derive(Default)]
pub(crate) struct Defects {
    pub(crate) cut: Option<TailCut>,
    /// Damage that cost entries which were not purged. The log's index starts after it.
    pub(crate) gap: Option<OpenError>,
    /// Whether the newest vote may have been in a damaged frame before the end.
    pub(crate) lacks_vote: bool,
}

/// Returns whether the directory holds at least one segment.
pub(crate) fn has_segments(disk: &dyn Disk, dir: &Path) -> Result<bool, OpenError> {
    Ok(!segment_ids(disk, dir)?.is_empty())
}

/// Like [`read`], but erases the tail and refuses a gap.
pub(crate) fn open(settings: LogSettings) -> Result<(Log, Option<TailCut>), OpenError> {
    let (log, Defects { cut, gap, .. }) = read(settings)?;
    gap.map_or(Ok(()), Err)?;
    cut.iter().try_for_each(|cut| cut.erase(&log))?;
    Ok((log, cut))
}

/// Reads the log, or creates it in an empty directory.
pub(crate) fn read(settings: LogSettings) -> Result<(Log, Defects), OpenError> {
    let dir = settings.dir.clone();
    let ids = segment_ids(&*settings.disk, &dir)?;
    let mut left: Option<Spare> = None;
    for name in settings.disk.list(&dir).map_err(OpenError::io("list", &dir))? {
        let path = dir.join(&name);
        if !name.ends_with(SPARE_SUFFIX) || left.as_ref().is_some_and(|spare| spare.path == path) {
            continue;
        }
        if left.is_none() {
            left = reuse_spare(&settings, &path).ok();
        }
        if left.as_ref().is_none_or(|spare| spare.path != path) {
            // The file is already gone if it was reused under another name.
            settings
                .disk
                .remove_if_exists(&path)
                .map_err(OpenError::io("remove", &path))?;
        }
    }
    if ids.is_empty() {
        let spare =
            match left {
                Some(spare) => spare,
                None => prepare_spare(&settings, 0, settings.segment_size_bytes, false).map_err(|error| {
                    match error.kind() {
                        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => OpenError::NoSpace {
                            directory: dir.clone(),
                            size_bytes: settings.segment_size_bytes,
                        },
                        _ => OpenError::io("create the first log segment in", &dir)(error),
                    }
                })?,
            };
        let base = BaseState::default();
        let active = Log::start_segment(&settings, spare, 1, 1, base)
            .map_err(OpenError::io("create the first log segment in", &dir))?;
        let index = SharedIndex::default();
        index.lock().add_file(
            active.id,
            SegmentFile {
                file: active.file.clone(),
                salt: active.salt,
            },
        );
        return Ok((Log::new(settings, active, 1, base, index), Defects::default()));
    }
    let (mut log, defects) = read_segments(settings, &ids)?;
    log.spare = left;
    Ok((log, defects))
}

/// Reads the log without changing a file, so another process may have it open. It refuses a gap.
pub(crate) fn inspect(settings: LogSettings) -> Result<Log, OpenError> {
    let ids = segment_ids(&*settings.disk, &settings.dir)?;
    let (log, defects) = read_segments(settings, &ids)?;
    defects.gap.map_or(Ok(log), Err)
}

fn read_segments(settings: LogSettings, ids: &[u64]) -> Result<(Log, Defects), OpenError> {
    let dir = settings.dir.clone();
    let mut replay = Replay {
        settings: &settings,
        state: BaseState::default(),
        index: SharedIndex::default(),
        sequence: 0,
        gap: None,
        unknown: Unknown::ALL,
    };
    let mut active = None;
    let mut cut = None;
    let mut bytes = Vec::new();
    for (position, id) in ids.iter().enumerate() {
        let path = dir.join(segment_name(*id));
        if position > 0 && *id != ids[position - 1] + 1 {
            replay.skip(damaged(
                &dir.join(segment_name(id - 1)),
                0,
                "this segment, but it is missing",
            ));
        }
        let file = settings.disk.open(&path).map_err(OpenError::io("open", &path))?;
        read_file_into(&*file, &mut bytes).map_err(OpenError::io("read", &path))?;
        let is_last = position + 1 == ids.len();
        let header = match replay.header(&path, *id, &bytes) {
            Err(OpenError::LogDamaged(_) | OpenError::Foreign { .. }) if !is_last => {
                replay.skip(damaged(&path, 0, "a valid segment header that continues the log"));
                // Nothing reads the file, but a purge must remove it.
                replay.index.lock().add_file(*id, SegmentFile { file, salt: 0 });
                continue;
            }
            header => header?,
        };
        if position == 0 && header.base.last.is_some() {
            let expected = format!(
                "log entries {} to {}, which have not been purged",
                next_index(header.base.purged),
                next_index(header.base.last) - 1
            );
            replay.gap = Some(damaged(
                &dir.join(segment_name(id.saturating_sub(1))),
                0,
                &expected,
            ));
        }
        let end = replay.frames(&path, &header, &bytes)?;
        if !is_last && let Err(error) = replay.require_continuation(&path, &header, end) {
            replay.skip(error);
        }
        let segment = SegmentFile {
            file: file.clone(),
            salt: header.salt,
        };
        replay.index.lock().add_file(*id, segment);
        if is_last {
            cut = find_tail(&path, &bytes, end, header.salt);
            // If the process was killed before a sync, the recovered data may exist only in the page cache.
            file.sync().map_err(OpenError::io("sync", &path))?;
            // A file cut short at its unused end is still a valid segment, only a smaller one.
            let size_bytes = header.size_bytes.min(bytes.len() as u64);
            active = Some(Active {
                id: header.id,
                pages: PageWriter::new(&*settings.disk, &path, file.clone(), size_bytes),
                file,
                salt: header.salt,
                size_bytes,
                offset: end as u64,
            });
        }
    }
    settings
        .disk
        .sync_dir(&dir)
        .map_err(OpenError::io("sync", &dir))?;
    let Replay {
        state,
        index,
        sequence,
        mut gap,
        unknown,
        ..
    } = replay;
    if let Some(gap) = gap.take_if(|_| unknown.last) {
        return Err(gap);
    }
    let gap = gap.filter(|_| index.lock().first() > next_index(state.purged));
    let active = active.ok_or_else(|| damaged(&dir, 0, "at least one segment"))?;
    // A crash between a purge and the removal of the files it freed leaves them here; the next purge removes
    // them.
    let log = Log::new(settings, active, sequence, state, index);
    Ok((
        log,
        Defects {
            cut,
            gap,
            lacks_vote: unknown.vote,
        },
    ))
}

fn segment_ids(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, OpenError> {
    let names = disk.list(dir).map_err(OpenError::io("list", dir))?;
    let mut ids: Vec<u64> = names
        .iter()
        .filter_map(|name| name.strip_suffix(".wal"))
        .filter(|stem| stem.len() == 16)
        .filter_map(|stem| u64::from_str_radix(stem, 16).ok())
        .collect();
    ids.sort_unstable();
    Ok(ids)
}

fn damaged(file: &Path, offset: u64, expected: &str) -> OpenError {
    OpenError::LogDamaged(Damage {
        file: file.to_owned(),
        offset,
        expected: format!("expected {expected}"),
    })
}

/// The state of the log as it is read back, segment by segment.
struct Replay<'a> {
    settings: &'a LogSettings,
    state: BaseState,
    index: SharedIndex,
    /// Sequence number of the next frame.
    sequence: u64,
    /// The newest damage that was skipped.
    gap: Option<OpenError>,
    unknown: Unknown,
}

/// The parts of the state that skipped frames may have changed. A segment's header restores all of them.
#[derive(Clone, Copy, Default)]
struct Unknown {
    any: bool,
    last: bool,
    vote: bool,
}

impl Unknown {
    const ALL: Unknown = Unknown {
        any: true,
        last: true,
        vote: true,
    };
}

impl Replay<'_> {
    fn skip(&mut self, damage: OpenError) {
        (self.gap, self.unknown) = (Some(damage), Unknown::ALL);
    }

    fn header(&mut self, path: &Path, id: u64, bytes: &[u8]) -> Result<SegmentHeader, OpenError> {
        let header = match SegmentHeader::decode(bytes) {
            Ok(header) => header,
            Err(HeaderError::Foreign) if bytes.iter().take(SEGMENT_HEADER_BYTES).any(|byte| *byte != 0) => {
                return Err(OpenError::Foreign {
                    file: path.to_owned(),
                    kind: "log segment",
                });
            }
            Err(HeaderError::Newer(found)) => {
                return Err(OpenError::NewerFormat {
                    file: path.to_owned(),
                    kind: "log segment",
                    found,
                    supported: FORMAT_VERSION,
                });
            }
            Err(HeaderError::Foreign | HeaderError::Damaged) => {
                return Err(damaged(path, 0, "a valid segment header, found a wrong checksum"));
            }
        };
        let owner = self.settings.owner;
        if (header.group_id, header.member_id) != (owner.group_id, owner.member_id) {
            return Err(OpenError::OtherMember {
                file: path.to_owned(),
                found_cluster: header.group_id,
                found_member: header.member_id,
                cluster: owner.group_id,
                member: owner.member_id,
            });
        }
        if header.id != id {
            return Err(damaged(
                path,
                0,
                &format!("segment {id:016x}, found segment {:016x}", header.id),
            ));
        }
        let unknown = std::mem::take(&mut self.unknown);
        if unknown.any {
            if unknown.last || self.state.last != header.base.last {
                self.index.lock().restart_at(next_index(header.base.last));
            }
            self.state = header.base;
            self.sequence = header.first_sequence;
        } else if header.first_sequence != self.sequence || header.base != self.state {
            return Err(damaged(path, 0, "a header that continues the segment before it"));
        }
        Ok(header)
    }

    /// Replays the frames of a segment. Returns the offset after the last valid frame.
    fn frames(&mut self, path: &Path, header: &SegmentHeader, bytes: &[u8]) -> Result<usize, OpenError> {
        let mut offset = SEGMENT_HEADER_BYTES;
        loop {
            let rest = bytes.get(offset..).unwrap_or(&[]);
            match Frame::decode(rest, header.salt) {
                Some(frame) if frame.sequence == self.sequence => {
                    self.frame(path, header, &frame, rest, offset)?;
                    self.sequence += 1;
                    offset += frame.total_bytes();
                }
                Some(frame) => {
                    let expected = format!("frame {}, found frame {}", self.sequence, frame.sequence);
                    return Err(damaged(path, offset as u64, &expected));
                }
                None => match self.skip_to_later_frame(path, header, bytes, offset) {
                    Some(later) => offset = later,
                    None => return Ok(offset),
                },
            }
        }
    }

    /// Replays a frame. Its checksum is valid, so an invalid record in it is damage.
    fn frame(
        &mut self,
        path: &Path,
        header: &SegmentHeader,
        frame: &Frame,
        bytes: &[u8],
        frame_offset: usize,
    ) -> Result<(), OpenError> {
        let end = FRAME_HEADER_BYTES + frame.payload_bytes;
        let mut offset = FRAME_HEADER_BYTES;
        let at = |offset: usize| (frame_offset + offset) as u64;
        for _ in 0..frame.records {
            let Some((record, len)) = decode_record(&bytes[offset..end], header.salt) else {
                return Err(damaged(path, at(offset), "a valid record in a valid frame"));
            };
            self.record(
                &record,
                Location {
                    segment: header.id,
                    offset: at(offset) as u32,
                    len: len as u32,
                },
            )
            .map_err(|error| {
                damaged(
                    path,
                    at(offset),
                    &format!("a record that continues the log; {error}"),
                )
            })?;
            offset += len;
        }
        if offset != end {
            return Err(damaged(path, at(offset), "the end of the frame"));
        }
        Ok(())
    }

    fn record(&mut self, record: &Record, location: Location) -> io::Result<()> {
        let restart = match record {
            Record::Entry(entry) => Some((None, entry.log_id.index)),
            Record::TruncateAfter(after) => Some((*after, next_index(*after))),
            _ => None,
        };
        if let Some((last, next)) = restart
            && std::mem::take(&mut self.unknown.last)
        {
            self.state.last = last;
            self.index.lock().restart_at(next);
        }
        self.unknown.vote &= !matches!(record, Record::Vote(_));
        apply_to_state(&mut self.state, record)?;
        apply_to_index(&mut self.index.lock(), record, location);
        Ok(())
    }

    /// The frame at `offset` is not valid. A frame is written only after the one before it was synced, so at
    /// most the last frame can be unfinished: a valid one behind it means that an acknowledged frame was
    /// damaged.
    fn skip_to_later_frame(
        &mut self,
        path: &Path,
        header: &SegmentHeader,
        bytes: &[u8],
        offset: usize,
    ) -> Option<usize> {
        let mut later = offset + SECTOR_BYTES;
        while later + FRAME_HEADER_BYTES <= bytes.len() {
            if let Some(frame) = Frame::decode(&bytes[later..], header.salt) {
                let expected = format!(
                    "frame {}, found none, but frame {} follows at {later}",
                    self.sequence, frame.sequence
                );
                self.skip(damaged(path, offset as u64, &expected));
                self.sequence = self.sequence.max(frame.sequence);
                return Some(later);
            }
            later += SECTOR_BYTES;
        }
        None
    }

    /// The segment is not the last, so its last frame must be the one before the next segment's first.
    fn require_continuation(
        &self,
        path: &Path,
        header: &SegmentHeader,
        offset: usize,
    ) -> Result<(), OpenError> {
        let next_path = self.settings.dir.join(segment_name(header.id + 1));
        let read = || -> io::Result<Vec<u8>> {
            let file = self.settings.disk.open(&next_path)?;
            let mut bytes = vec![0; SEGMENT_HEADER_BYTES];
            let n = file.read_at(&mut bytes, 0)?;
            bytes.truncate(n);
            Ok(bytes)
        };
        match read().map(|bytes| SegmentHeader::decode(&bytes)) {
            Ok(Ok(next)) if next.first_sequence > self.sequence => {
                let expected = format!(
                    "frame {}, since the next segment starts at {}",
                    self.sequence, next.first_sequence
                );
                Err(damaged(path, offset as u64, &expected))
            }
            // Anything else that is wrong with the next segment is reported when it is read itself.
            _ => Ok(()),
        }
    }
}

fn find_tail(path: &Path, bytes: &[u8], end: usize, salt: u64) -> Option<TailCut> {
    let mut tail = bytes.get(end..).unwrap_or(&[]);
    // Most of a segment is unused, and comparing blocks is far faster than testing each byte.
    while let Some(rest) = tail.strip_suffix(&[0; 4096]) {
        tail = rest;
    }
    let last = tail.iter().rposition(|byte| *byte != 0)?;
    Some(TailCut {
        file: path.to_owned(),
        offset: end as u64,
        bytes: last as u64 + 1,
        is_torn: Frame::is_torn(&bytes[end..], salt),
    })
}
