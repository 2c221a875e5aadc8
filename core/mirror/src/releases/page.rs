//! Collects the counts of a host's workers during gradual releases. This is the publisher's side of the releases page.
//!
//! Each worker owns a slot of that shared file, with a row of running totals for each step of a release. A scan
//! compares the rows with those of the last scan, and returns the difference. It also notices a request that is still
//! open although it is overdue, or although its worker has died and so lost the lock on its slot.
//!
//! A row is *open* while a request runs, and is identified by a random number, its *series*. A *mark* says how the
//! request of one user (a *subject*) has ended.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use cfgstore_releases::Group;
use cfgstore_releases::judge::{Counts, Tally};
use cfgstore_releases::responses::Response;
use cfgstore_releases::subjects::{RequestOutcome, Subject, SubjectOutcome};
use rustix::fs::{SeekFrom, seek};

use super::format::{self, PAGE_BYTES, PAGE_NAME, Row, RowMark, SLOT_BYTES, SLOTS, State, StepId, offset_of};
use super::responses::{RESPONSES_NAME, ResponseRings};
use crate::workers::{open_page, restore_size};
use crate::{PublishError, PublisherOptions, sys};

const SLOTS_PER_READ: usize = 32;
/// The time limit for testing the slots' locks. A worker could make each test slow by taking very many locks on the
/// file. After this time, a scan assumes that the owners of the remaining slots are alive.
const MAX_LOCK_TEST_TIME: Duration = Duration::from_millis(100);

/// Reads what the workers count. It never maps the file, which a worker may truncate at any time.
#[derive(Debug)]
pub struct Page {
    file: File,
    /// The rows of each slot that have been accounted for. An unreadable slot keeps them until it is readable again.
    slots: BTreeMap<usize, Vec<SeenRow>>,
    /// The marks of each slot that have been accounted for.
    marks: BTreeMap<usize, Vec<RowMark>>,
    new_marks: Vec<(StepId, SubjectOutcome)>,
    /// The second shared file, with each worker's latest HTTP responses.
    response_rings: ResponseRings,
    new_responses: Vec<(StepId, Response)>,
}

/// A row at the last scan.
#[derive(Clone, Copy, Debug)]
struct SeenRow {
    row: Row,
    /// The open request was counted as slow before its end.
    is_slow: bool,
    /// The open request was counted as failed, because its worker had died.
    is_dead: bool,
}

impl SeenRow {
    fn is_running(&self) -> bool {
        matches!(self.row.state, State::Open(_)) && !self.is_dead
    }

    /// Returns the counts of the row, including its open request if that is already known to be slow or dead.
    fn tally(&self) -> Tally {
        let [stable, canary] = self.row.ended;
        let of_open = |group| {
            if self.row.state != State::Open(group) {
                return Counts::default();
            }
            Counts {
                requests: self.is_dead.into(),
                failed: self.is_dead.into(),
                slow: self.is_slow.into(),
            }
        };
        Tally { stable, canary }
            + Tally {
                stable: of_open(Group::Stable),
                canary: of_open(Group::Canary),
            }
    }

    /// Returns the marks that an open request with a subject has already earned, by being slow or dead.
    fn marks(self) -> impl Iterator<Item = RowMark> {
        let troubles = [
            (RequestOutcome::Failed, self.is_dead),
            (RequestOutcome::Slow, self.is_slow),
        ]
        .into_iter();
        troubles.filter_map(move |(trouble, applies)| {
            if !applies {
                return None;
            }
            Some((self.row.series, (self.row.subject?, trouble)))
        })
    }

    /// Returns the new state of a `row` that the last scan saw as `before`.
    ///
    /// `was_unlocked` must have been determined before `row` was read. Otherwise a worker that ended its request and
    /// then exited would look like one that died in it.
    fn updated(before: Option<&SeenRow>, row: Row, was_unlocked: bool, now_boot_ms: u64) -> SeenRow {
        // If nothing in the row has changed, any open request is still the same one.
        let same_request = before.filter(|before| before.row == row);
        let is_dead = same_request.is_some_and(|before| before.is_dead || was_unlocked);
        let was_slow = same_request.is_some_and(|before| before.is_slow);
        SeenRow {
            row,
            is_slow: was_slow || (!is_dead && now_boot_ms > row.slow_after_boot_ms),
            is_dead,
        }
    }
}

impl Page {
    /// Opens or creates the page in the directory of a publisher with these options, and lets the mirror's readers
    /// write to it. The first scan includes what they have counted while no publisher ran.
    pub fn open(dir: &Path, options: &PublisherOptions) -> Result<Page, PublishError> {
        let open = |name| open_page(&dir.join(name), PAGE_BYTES, options.reader, options.page_access());
        Ok(Page {
            file: open(PAGE_NAME)?,
            slots: BTreeMap::new(),
            marks: BTreeMap::new(),
            new_marks: Vec::new(),
            response_rings: ResponseRings::new(open(RESPONSES_NAME)?),
            new_responses: Vec::new(),
        })
    }

    /// Makes later scans omit everything that has been counted so far.
    pub fn skip_existing_counts(&mut self) {
        // A dead worker is recognized only when a second scan finds its request still open, so scan twice.
        for _ in 0..2 {
            self.scan(|_| true);
        }
    }

    /// Returns the counts that each wanted step has gained since the last scan that wanted it.
    ///
    /// A request that has not ended counts as slow as soon as it is. If its worker has died, it counts as failed at
    /// the second scan that finds it, or once another worker takes the slot. Neither is counted again later.
    pub fn scan(&mut self, is_wanted: impl Fn(StepId) -> bool) -> BTreeMap<StepId, Tally> {
        self.scan_at(is_wanted, sys::boot_ms())
    }

    pub(super) fn scan_at(
        &mut self,
        is_wanted: impl Fn(StepId) -> bool,
        now_boot_ms: u64,
    ) -> BTreeMap<StepId, Tally> {
        let unlocked = self.unlocked_slots();
        let mut deltas = BTreeMap::<StepId, Tally>::new();
        self.new_marks.clear();
        self.new_responses.clear();

        for (slot, (rows, marks)) in self.read_slots() {
            let was_unlocked = unlocked.contains(&slot);
            // Both lists of the slot are rebuilt from the rows that it has now.
            let seen = self.slots.entry(slot).or_default();
            let previous = std::mem::take(seen);
            let seen_marks = self.marks.entry(slot).or_default();
            let previous_marks = std::mem::take(seen_marks);
            let mut changed_rows = Vec::new();

            for row in rows {
                let is_of_row = |(series, _): &&RowMark| *series == row.series;
                let before = previous.iter().find(|before| before.row.series == row.series);
                if !is_wanted(row.id) {
                    // The caller may not know of this step yet. Keep the row's previous state, so that a later scan
                    // that wants the step reports all of its new counts.
                    seen.extend(before);
                    seen_marks.extend(previous_marks.iter().filter(is_of_row));
                    continue;
                }

                let after = SeenRow::updated(before, row, was_unlocked, now_boot_ms);
                let delta = after
                    .tally()
                    .since(before.map(SeenRow::tally).unwrap_or_default());
                if delta != Tally::default() {
                    let sum = deltas.entry(row.id).or_default();
                    *sum = *sum + delta;
                    changed_rows.push(row);
                }

                for mark in marks.iter().filter(is_of_row).copied().chain(after.marks()) {
                    if !previous_marks.contains(&mark) {
                        let (_series, new_mark) = mark;
                        self.new_marks.push((row.id, new_mark));
                    }
                    seen_marks.push(mark);
                }
                seen.push(after);
            }

            if !changed_rows.is_empty() {
                self.response_rings
                    .read(slot, &changed_rows, &mut self.new_responses);
            }
        }
        deltas
    }

    /// Returns the marks that the last scan has added. One may have been returned before.
    pub fn new_marks(&self) -> &[(StepId, SubjectOutcome)] {
        &self.new_marks
    }

    /// Returns the responses that the last scan has added.
    pub fn new_responses(&self) -> &[(StepId, Response)] {
        &self.new_responses
    }

    /// Returns the group and the subject of each request of a step that was slow and still running at the last scan.
    pub fn overdue_requests(&self, id: StepId) -> impl Iterator<Item = (Group, Option<Subject>)> {
        let rows = self.slots.values().flatten();
        rows.filter_map(move |seen| match seen.row.state {
            State::Open(group) if seen.row.id == id && seen.is_slow && !seen.is_dead => {
                Some((group, seen.row.subject))
            }
            _ => None,
        })
    }

    /// Returns the slots that had a running request at the last scan, and have no owner now.
    fn unlocked_slots(&self) -> Vec<usize> {
        let began = Instant::now();
        self.slots
            .iter()
            .filter(|(_, rows)| rows.iter().any(SeenRow::is_running))
            .map(|(slot, _)| *slot)
            .take_while(|_| began.elapsed() < MAX_LOCK_TEST_TIME)
            .filter(|slot| matches!(sys::is_byte_locked(&self.file, offset_of(*slot)), Ok(false)))
            .collect()
    }

    /// Returns the slots that are readable now. It skips the holes of the file, so only used slots cost time.
    fn read_slots(&self) -> Vec<(usize, format::Slot)> {
        // A short file only has fewer slots.
        let _ = restore_size(&self.file, PAGE_BYTES);

        let mut slots = Vec::new();
        let mut buffer = Vec::new();
        let mut next = 0;
        while let Ok(data) = seek(&self.file, SeekFrom::Data(offset_of(next)))
            && data < PAGE_BYTES as u64
        {
            let first = data as usize / SLOT_BYTES;
            buffer.resize(SLOTS_PER_READ * SLOT_BYTES, 0);
            let size = self.file.read_at(&mut buffer, offset_of(first)).unwrap_or(0);
            for (slot, bytes) in (first..SLOTS).zip(buffer[..size].chunks(SLOT_BYTES)) {
                if let Some(content) = format::decode(bytes) {
                    slots.push((slot, content));
                }
            }
            next = first + SLOTS_PER_READ;
        }
        slots
    }
}
