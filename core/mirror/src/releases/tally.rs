//! Counts a worker's requests during gradual releases. This is a worker's side of the releases page.
//!
//! The worker locks one slot of that shared file, with a row of totals for each step of a release. When a request is
//! assigned its group (canary or stable), the row is *open*. The request's end closes the row and adds to its totals.
//! The slot is written both times, so the publisher also sees a request whose worker dies.
//!
//! Some steps assign groups by user, the request's *subject*. The slot then also has *marks*, which say how each such
//! user's request has ended.
//!
//! Other users may be able to truncate the page, so a worker never maps it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use cfgstore_releases::responses::Class;
use cfgstore_releases::subjects::{RequestOutcome, Subject};
use cfgstore_releases::{Group, StepOnHost};

use super::format::{
    self, MARKS, PAGE_BYTES, PAGE_NAME, ROWS, Row, RowMark, SLOT_BYTES, SLOTS, State, StepId, offset_of,
};
use super::responses::{self, RESPONSES_NAME};
use crate::sys;

/// Counts the requests of one thread that read a key of a release.
///
/// A request that is still open when the tally is dropped, or when the process dies, counts as a failed request.
#[derive(Debug)]
pub struct WorkerTally {
    /// The releases page. The open file keeps the slot's lock.
    file: File,
    /// The position of the slot in the page.
    offset: u64,
    mirror_dir: PathBuf,
    /// Opened at the first response.
    responses: Option<File>,
    /// The row that was opened last comes first.
    rows: Vec<Row>,
    /// How the requests of single users have ended. The latest mark comes first.
    marks: Vec<RowMark>,
    /// The id (*series*) of the newest row. It starts at a random number.
    last_series: u64,
    /// The process's count of forks at the claim, by which a child recognises its parent's tally.
    forks: u32,
}

impl WorkerTally {
    /// Takes a slot in the page of a mirror. Claim anew after a fork, and when the mirror was replaced.
    ///
    /// # Errors
    /// Fails if the page is missing, read-only or full, or if the process may not write files of its size.
    pub fn claim(mirror_dir: &Path) -> io::Result<WorkerTally> {
        cfgstore_os::start_counting_forks();
        let file = open_page_file(mirror_dir, PAGE_NAME)?;
        let offset = (0..SLOTS)
            .map(offset_of)
            .find(|offset| sys::lock_byte(&file, *offset).is_ok())
            .ok_or_else(|| io::Error::other(format!("all {SLOTS} slots of {PAGE_NAME} are taken")))?;

        let mut slot = [0; SLOT_BYTES];
        let size = file.read_at(&mut slot, offset)?;
        let (rows, marks) = format::decode(&slot[..size]).unwrap_or_default();
        let mut tally = WorkerTally {
            file,
            offset,
            mirror_dir: mirror_dir.to_owned(),
            responses: None,
            rows,
            marks,
            last_series: sys::random_u64()?,
            forks: cfgstore_os::fork_count(),
        };
        tally.fail_inherited_requests(sys::boot_ms());
        // This also allocates the slot, so that a full file system fails here and not at the end of a request.
        tally.write()?;
        Ok(tally)
    }

    /// Counts as failed the requests that the last owner of the slot left open.
    fn fail_inherited_requests(&mut self, now_boot_ms: u64) {
        for row in &mut self.rows {
            // The publisher may already have counted an overdue request as slow, but the row records it only as failed.
            // The next slow request in this row would then seem to be counted already. So the row is retired, and later
            // requests get a new one.
            let is_overdue = now_boot_ms > row.slow_after_boot_ms;
            let has_failed = true;
            let is_slow = false;
            let was_open = close_row(row, &mut self.marks, has_failed, is_slow);
            if was_open && is_overdue {
                row.state = State::Retired;
            }
        }
    }

    /// Returns `false` in a forked child, where the other methods do nothing. The child should drop the tally soon,
    /// because its copy of the lock hides the death of the parent.
    #[inline]
    pub fn is_own(&self) -> bool {
        self.forks == cfgstore_os::fork_count()
    }

    /// Records the group of the running request, which began at the [`boot_ms`](crate::boot_ms) `began_boot_ms`. Call
    /// it at the first read of a key of the release. A further call for the same step does nothing.
    pub fn begin_request(&mut self, step: &StepOnHost, group: Group, began_boot_ms: u64) {
        self.open_row(step, State::Open(group), None, began_boot_ms);
    }

    /// Like [`WorkerTally::begin_request`], in a step that follows users.
    pub fn begin_sticky_request(&mut self, step: &StepOnHost, subject: Subject, began_boot_ms: u64) {
        self.open_row(step, State::Open(subject.group()), Some(subject), began_boot_ms);
    }

    /// Records that the running request has set its subject too late for a step. The request is not counted.
    pub fn note_late_subject(&mut self, step: &StepOnHost) {
        // No request is opened, so there is neither a subject nor a time of its start.
        self.open_row(step, State::Idle, None, 0);
    }

    /// Opens the row of a step for the running request. With [`State::Idle`], the row only gets the mark of a late
    /// subject.
    fn open_row(&mut self, step: &StepOnHost, state: State, subject: Option<Subject>, began_boot_ms: u64) {
        let id = StepId::from(step);
        let is_open = |row: &Row| matches!(row.state, State::Open(_));
        let known = self
            .rows
            .iter()
            .position(|row| row.id == id && row.state != State::Retired);
        // Do nothing in a forked child, if the step's row is open already, or if a new row would evict an open one.
        // Without a known row, the last possible position is tested: open rows come first, so it is open only if all
        // are.
        if !self.is_own() || self.rows.get(known.unwrap_or(ROWS - 1)).is_some_and(is_open) {
            return;
        }

        let (series, ended) = match known.map(|index| self.rows.remove(index)) {
            Some(row) => (row.series, row.ended),
            None => {
                self.rows.truncate(ROWS - 1);
                self.last_series = self.last_series.wrapping_add(1);
                (self.last_series, Default::default())
            }
        };

        let row = Row {
            series,
            id,
            state,
            subject,
            slow_after_boot_ms: began_boot_ms.saturating_add(step.slow_ms),
            ended,
        };
        // An idle row goes behind the open ones.
        if state == State::Idle {
            self.rows.insert(self.rows.partition_point(is_open), row);
            // A late mark belongs to no user, so its subject is a dummy.
            add_mark(&mut self.marks, (series, (Subject(0), RequestOutcome::Late)));
        } else {
            self.rows.insert(0, row);
        }
        // The counters are totals, so the next write makes up for a failed one.
        let _ = self.write();
    }

    /// Records the response of the running request, just before its [end](WorkerTally::end).
    pub fn record_response(&mut self, class: Class) {
        if !self.has_open_request() {
            return;
        }
        if self.responses.is_none() {
            self.responses = open_page_file(&self.mirror_dir, RESPONSES_NAME).ok();
        }
        if let Some(file) = &self.responses {
            // An error is ignored, because the release's judge waits if too few responses arrive.
            let _ = responses::write(file, self.offset, &self.rows, class);
        }
    }

    #[inline]
    fn has_open_request(&self) -> bool {
        self.rows
            .first()
            .is_some_and(|row| matches!(row.state, State::Open(_)))
            && self.is_own()
    }

    /// Ends the running request in all steps in which it has a group. Without one, this makes no system call.
    #[inline]
    pub fn end(&mut self, has_failed: bool) {
        if self.has_open_request() {
            self.end_at(has_failed, sys::boot_ms());
        }
    }

    pub(super) fn end_at(&mut self, has_failed: bool, now_boot_ms: u64) {
        for row in &mut self.rows {
            let is_slow = now_boot_ms > row.slow_after_boot_ms;
            close_row(row, &mut self.marks, has_failed, is_slow);
        }
        let _ = self.write();
    }

    fn write(&self) -> io::Result<()> {
        let mut slot = [0; SLOT_BYTES];
        self.file
            .write_all_at(format::encode(&self.rows, &self.marks, &mut slot), self.offset)
    }
}

/// Counts the open request of a row, and returns whether there was one.
fn close_row(row: &mut Row, marks: &mut Vec<RowMark>, has_failed: bool, is_slow: bool) -> bool {
    let State::Open(group) = row.state else {
        return false;
    };
    let counts = &mut row.ended[group as usize];
    counts.requests = counts.requests.wrapping_add(1);
    counts.failed = counts.failed.wrapping_add(has_failed.into());
    counts.slow = counts.slow.wrapping_add(is_slow.into());
    row.state = State::Idle;

    let Some(subject) = row.subject.take() else {
        return true;
    };
    for (trouble, applies) in [
        (RequestOutcome::Failed, has_failed),
        (RequestOutcome::Slow, is_slow),
        (RequestOutcome::None, !has_failed && !is_slow),
    ] {
        if applies {
            add_mark(marks, (row.series, (subject, trouble)));
        }
    }
    true
}

/// Puts a mark first, unless it is there already. A full list drops its oldest success, or else its oldest mark.
fn add_mark(marks: &mut Vec<RowMark>, mark: RowMark) {
    if marks.contains(&mark) {
        return;
    }
    if marks.len() == MARKS {
        // The many successes must not push out a failure before the publisher has read it.
        let success = marks
            .iter()
            .rposition(|(_, (_, trouble))| *trouble == RequestOutcome::None);
        marks.remove(success.unwrap_or(MARKS - 1));
    }
    marks.insert(0, mark);
}

fn open_page_file(mirror_dir: &Path, name: &str) -> io::Result<File> {
    crate::workers::open_as_reader(mirror_dir, name, PAGE_BYTES)
}
