//! A queue worker's *slot*: a note in shared memory that passes to the worker that takes its place.
//!
//! When its variables change, a worker leaves, and its process starts again as its successor. The slot shows whether
//! that has worked. On a host, the steps are:
//!
//! 1. The worker exits for a change, and writes a note with the stage `Left`.
//! 2. Its successor takes the note over, with the stage `Starting`. If the note stays `Left`, no successor has come.
//! 3. The successor removes the note once it is `Working`, or sets it to `Failed`.
//!
//! A worker below a container's entrypoint always has a note, from which the entrypoint learns why its command has
//! ended.

use std::io;
use std::path::Path;
use std::time::Duration;

use cfgstore_links::Link;
use cfgstore_os::process_and_ancestors;
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};

use super::files::{lock_page_or_open, read_notes};
use super::{Event, Note};

/// The longest wait for a worker's start. A limit is needed, because a worker that blocks on its queue never reports
/// that it works. It does not apply to one that is awaited after a change.
pub const WORKER_START_TIMEOUT: Duration = Duration::from_secs(30);
/// A successor starts within this time.
pub const WORKER_RESTART_TIMEOUT: Duration = Duration::from_secs(10);
/// A worker that exits within this time of its start has probably failed because of its variables.
pub const EARLY_EXIT_WINDOW: Duration = Duration::from_secs(60);
/// A failed worker pauses for a minute at most. If its note is much older, another process has got its id.
const LONGEST_RETRY_GAP: Duration = Duration::from_secs(90);

/// A queue worker's report about itself.
#[derive(Clone, Serialize, Deserialize)]
pub struct WorkerStatus {
    /// Its name for people, such as `artisan queue:work`.
    pub name: String,
    /// A hash of its arguments, by which a successor recognises it.
    pub arguments: u64,
    /// The id of its slot.
    pub seat: u64,
    /// Its process.
    pub process: u32,
    /// How far it has come.
    pub stage: Stage,
    /// The last stage of the worker whose slot it has taken, or `None` if it is the first.
    pub predecessor: Option<Stage>,
    /// In a container, the process id of the command that `cfgctl entrypoint` has started. That is the worker itself or
    /// one of its ancestors. It is `None` if no entrypoint is above the worker.
    pub command: Option<u32>,
    /// Whether a script has started it with `&`, and so may go on without it.
    pub is_in_background: bool,
    /// Whether it is the container's command, or a start script waits for it without a supervisor in between.
    pub is_main: bool,
    /// Whether a worker in its slot has left for a change, and none has worked there since.
    pub is_after_change: bool,
    /// Whether it is starting after a change, and its queue has not answered yet. This has no time limit, because a
    /// connection to a wrong address may hang for minutes.
    #[serde(default)]
    pub is_awaited: bool,
}

/// How far a [`WorkerStatus`] has come.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// A value may still make it fail.
    Starting,
    /// It has run its loop for some seconds, or has ended in good order.
    Working,
    /// It has stopped, because its variables have changed.
    Left,
    /// It has given up soon after its start.
    Failed,
}

impl WorkerStatus {
    /// Takes over the slot of a worker with the same arguments that has left or ended, if there is one. `dir` is the
    /// directory of the page with the notes.
    pub fn take_over_slot(&mut self, link: &Link, dir: &Path) -> io::Result<()> {
        let page = lock_page_or_open(dir)?;
        let notes = read_notes(&page)?;
        let notes_of_link = notes.iter().filter(|note| note.belongs_to(link));
        // A slot is vacant if its worker has left, or its process is gone.
        let vacant = notes_of_link
            .filter_map(|note| Some((note.age(), note.worker()?)))
            .filter(|(_, other)| other.stage == Stage::Left || !process_exists(other.process));

        // Prefer the slot of a real predecessor, which has the same arguments and usually the same process. Otherwise
        // reuse any slot whose last stage is `Working`, because that worker has ended in good order and needs no successor.
        let predecessor = vacant
            .filter(|(_, other)| other.arguments == self.arguments || other.stage == Stage::Working)
            .min_by_key(|(_, other)| (other.stage == Stage::Working, other.process != self.process));
        if let Some((age, predecessor)) = predecessor {
            // A change is unverified until some worker has worked with the new values. This worker inherits that duty,
            // unless the note is old.
            let is_unverified = match predecessor.stage {
                Stage::Left => true,
                Stage::Starting | Stage::Failed => predecessor.is_after_change,
                Stage::Working => false,
            };
            self.is_after_change = is_unverified && age < WORKER_START_TIMEOUT;
            self.is_awaited = self.is_after_change;
            self.seat = predecessor.seat;
            self.predecessor = Some(predecessor.stage);
        } else if !self.is_below_entrypoint() {
            // On a host, a worker without a predecessor needs no note.
            return Ok(());
        }

        self.to_note(link).write_to(&page)
    }

    /// Writes the worker's present stage into its note, unless a successor has taken that over.
    pub fn save_stage(&self, link: &Link, dir: &Path) -> io::Result<()> {
        let page = lock_page_or_open(dir)?;
        let notes = read_notes(&page)?;
        let own_note = self.to_note(link);

        let stored = notes.iter().find(|note| note.key() == own_note.key());
        if let Some(stored) = stored.and_then(Note::worker) {
            // Write nothing if a child has already marked this worker as working (see `mark_ancestors_working`), or if
            // a successor has taken the slot.
            let is_marked_working = self.stage == Stage::Starting && stored.stage == Stage::Working;
            if is_marked_working || stored.process != self.process {
                return Ok(());
            }
        } else if self.stage != Stage::Left && !self.is_below_entrypoint() {
            // On a host, only the exit for a change begins a note.
            return Ok(());
        }

        // On a host, the note has done its job once a successor works.
        if self.stage == Stage::Working && !self.is_below_entrypoint() {
            return page.remove(own_note.key());
        }
        own_note.write_to(&page)
    }

    /// Returns whether a container's entrypoint has started the worker, directly or not. Otherwise it runs on a host,
    /// or under `docker exec`.
    pub fn is_below_entrypoint(&self) -> bool {
        self.command.is_some()
    }

    /// Returns whether the worker has failed after a change, and waits for its next attempt. `age` is that of its note.
    pub(crate) fn is_between_attempts(&self, age: Duration) -> bool {
        self.stage == Stage::Failed
            && self.is_after_change
            && age < LONGEST_RETRY_GAP
            && process_exists(self.process)
    }

    fn to_note(&self, link: &Link) -> Note {
        Note::new(link, Event::Worker(self.clone()))
    }
}

/// Marks the starting workers among this process's ancestors as working. A worker of Horizon (Laravel's manager of
/// workers) does so for its master, which cannot test the values itself.
pub fn mark_ancestors_working(dir: &Path) -> io::Result<()> {
    let ancestors = Vec::from_iter(process_and_ancestors(std::process::id()).skip(1));
    let page = lock_page_or_open(dir)?;

    for mut note in read_notes(&page)? {
        if let Event::Worker(worker) = &mut note.event
            && worker.stage == Stage::Starting
            && ancestors.contains(&worker.process)
        {
            worker.stage = Stage::Working;
            if worker.is_below_entrypoint() {
                note.write_to(&page)?;
            } else {
                page.remove(note.key())?;
            }
        }
    }
    Ok(())
}

/// Returns whether a process exists. A refused test signal also shows that it does.
fn process_exists(process: u32) -> bool {
    let id = i32::try_from(process).ok().and_then(Pid::from_raw);
    id.is_some_and(|id| test_kill_process(id) != Err(Errno::SRCH))
}
