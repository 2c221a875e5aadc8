//! The layout of the releases page: the shared file in which workers count their requests during a gradual release.
//!
//! Each worker owns one *slot*, which has two sections. The first has a *row* of counters for each step of a release.
//! The second has *marks*, which say how the request of one user (a *subject*) has ended. A section begins with a
//! checksum and the number of its items. `core/mirror/formats/workers.md` specifies the bytes.

use cfgstore_releases::judge::Counts;
use cfgstore_releases::subjects::{RequestOutcome, Subject, SubjectOutcome};
use cfgstore_releases::{Group, MAX_RELEASES, StepOnHost};

/// The name of the file. It includes the version of the format, because any worker could overwrite a header.
pub(crate) const PAGE_NAME: &str = "releases.1";

pub(super) const SLOTS: usize = 1024;
/// A slot lies within one page of memory, so a worker that is killed writes all of it or nothing.
pub(super) const SLOT_BYTES: usize = 2048;
pub(super) const PAGE_BYTES: usize = SLOTS * SLOT_BYTES;
/// The most rows in a slot. A worker is not told when a step ends, and just evicts its least recently used row. With
/// twice as many rows as releases, that is the row of an ended step.
pub(super) const ROWS: usize = 2 * MAX_RELEASES;
const ROW_WORDS: usize = 11;
const ROW_BYTES: usize = ROW_WORDS * 8;
const SECTION_HEADER_BYTES: usize = 8;
const MARK_BYTES: usize = 16;
/// The most marks in a slot. They follow the rows, with a head of their own.
pub(super) const MARKS: usize = (SLOT_BYTES - 2 * SECTION_HEADER_BYTES - ROWS * ROW_BYTES) / MARK_BYTES;
/// A flag in a row's state word. It says that the high 32 bits of that word are a subject.
const HAS_SUBJECT: u64 = 4;

/// The [series](Row::series) of a row, and a mark that belongs to it.
pub(super) type RowMark = (u64, SubjectOutcome);
/// The content of one worker's slot.
pub(super) type Slot = (Vec<Row>, Vec<RowMark>);

/// One step of one release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StepId {
    /// The id of the release.
    pub release: i64,
    /// Counts from 1.
    pub step: u32,
}

impl From<&StepOnHost> for StepId {
    fn from(step: &StepOnHost) -> StepId {
        StepId {
            release: step.id,
            step: step.step,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Idle,
    /// A request has been assigned to this group, and has not ended.
    Open(Group),
    /// The row counts no further request.
    Retired,
}

/// The counters of one slot for one step. The workers are not trusted, and may have written any numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Row {
    /// A random number that identifies the row, because its position in the slot changes.
    pub series: u64,
    pub id: StepId,
    pub state: State,
    /// The subject of the open request, in a step that follows users.
    pub subject: Option<Subject>,
    /// The time after which the open request is slow.
    pub slow_after_boot_ms: u64,
    /// The requests that have ended, by [`Group`].
    pub ended: [Counts; 2],
}

impl Row {
    fn encode(&self) -> [u64; ROW_WORDS] {
        // The state word has the state in bits 0 and 1, `HAS_SUBJECT` in bit 2, and the subject in its high half.
        let state = match self.state {
            State::Idle => 0,
            State::Open(group) => 1 + group as u64,
            State::Retired => 3,
        };
        let subject_bits = self
            .subject
            .map_or(0, |subject| u64::from(subject.0) << 32 | HAS_SUBJECT);
        let [stable, canary] = self.ended;
        [
            self.series,
            self.id.release.cast_unsigned(),
            self.id.step.into(),
            state | subject_bits,
            self.slow_after_boot_ms,
            stable.requests,
            stable.failed,
            stable.slow,
            canary.requests,
            canary.failed,
            canary.slow,
        ]
    }

    fn decode(bytes: &[u8; ROW_BYTES]) -> Option<Row> {
        let word = |index: usize| u64::from_le_bytes(bytes.as_chunks().0[index]);
        Some(Row {
            series: word(0),
            id: StepId {
                release: word(1).cast_signed(),
                step: word(2).try_into().ok()?,
            },
            subject: (word(3) & HAS_SUBJECT != 0).then(|| Subject((word(3) >> 32) as u32)),
            state: match word(3) & 3 {
                0 => State::Idle,
                1 => State::Open(Group::Stable),
                2 => State::Open(Group::Canary),
                _ => State::Retired,
            },
            slow_after_boot_ms: word(4),
            ended: [5, 8].map(|index| Counts {
                requests: word(index),
                failed: word(index + 1),
                slow: word(index + 2),
            }),
        })
    }
}

/// Writes at most [`ROWS`] rows and [`MARKS`] marks into `slot`, and returns the part that they use.
pub(super) fn encode<'a>(rows: &[Row], marks: &[RowMark], slot: &'a mut [u8; SLOT_BYTES]) -> &'a [u8] {
    let mut end = put_section(slot, 0, rows.len(), rows.iter().flat_map(Row::encode));
    if !marks.is_empty() {
        let words = |(series, (subject, trouble)): &RowMark| {
            [
                toggle_stored_series(*series, *trouble),
                u64::from(subject.0) << 32 | *trouble as u64,
            ]
        };
        end = put_section(slot, end, marks.len(), marks.iter().flat_map(words));
    }
    &slot[..end]
}

/// Converts between a mark's series and its stored form, in either direction.
///
/// The marks other than `Failed` and `Slow` are stored with the bits of their series inverted.
fn toggle_stored_series(series: u64, trouble: RequestOutcome) -> u64 {
    match trouble {
        RequestOutcome::Failed | RequestOutcome::Slow => series,
        RequestOutcome::None | RequestOutcome::Late => !series,
    }
}

/// Writes a section of `count` items at `start`, and returns its end.
fn put_section(slot: &mut [u8], start: usize, count: usize, words: impl Iterator<Item = u64>) -> usize {
    slot[start + 4..start + SECTION_HEADER_BYTES].copy_from_slice(&(count as u32).to_le_bytes());
    let mut end = start + SECTION_HEADER_BYTES;
    for word in words {
        slot[end..end + 8].copy_from_slice(&word.to_le_bytes());
        end += 8;
    }
    let crc = crc32c::crc32c(&slot[start + 4..end]);
    slot[start..start + 4].copy_from_slice(&crc.to_le_bytes());
    end
}

/// Returns the items of the section at the start of `bytes`. Returns `None` if the section is unused or damaged, or was
/// being written while it was read.
fn read_section<const BYTES: usize>(bytes: &[u8], max_items: usize) -> Option<&[[u8; BYTES]]> {
    let (crc, rest) = bytes.split_first_chunk()?;
    let count = u32::from_le_bytes(*rest.first_chunk()?) as usize;
    if count > max_items {
        return None;
    }

    let checked = rest.get(..4 + count * BYTES)?;
    if crc32c::crc32c(checked).to_le_bytes() != *crc {
        return None;
    }
    Some(checked[4..].as_chunks().0)
}

/// Parses a slot. Returns `None` if its rows are unusable. Unusable marks count as none.
pub(super) fn decode(slot: &[u8]) -> Option<Slot> {
    let rows = read_section(slot, ROWS)?;
    let marks = read_section::<MARK_BYTES>(&slot[SECTION_HEADER_BYTES + rows.len() * ROW_BYTES..], MARKS)
        .unwrap_or_default();
    let mark = |bytes: &[u8; MARK_BYTES]| {
        let [series, word] = [0, 1].map(|index| u64::from_le_bytes(bytes.as_chunks().0[index]));
        let trouble = [
            RequestOutcome::Failed,
            RequestOutcome::Slow,
            RequestOutcome::None,
            RequestOutcome::Late,
        ][word as usize & 3];
        (
            toggle_stored_series(series, trouble),
            (Subject((word >> 32) as u32), trouble),
        )
    };
    Some((
        rows.iter().map(Row::decode).collect::<Option<_>>()?,
        marks.iter().map(mark).collect(),
    ))
}

pub(super) fn offset_of(slot: usize) -> u64 {
    (slot * SLOT_BYTES) as u64
}
