//! A queue worker's note, which passes to the worker that takes its place.
//!
//! A note whose process has ended shows that nothing has restarted the worker. On a host, a worker has one only from a
//! change until a successor works. Below a container's entrypoint it always has one, by which the entrypoint goes.

use std::io;
use std::path::Path;

use cfgstore_links::Link;
use cfgstore_os::lineage;
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};

use crate::container::MAX_START;
use crate::notes::{Event, Note, Stage, Worker, lock_patiently, notes_in};

/// The note of this process.
pub struct Seat {
    /// The link under which it runs.
    pub link: Link,
    /// What it says.
    pub worker: Worker,
}

impl Seat {
    /// Takes the place of a worker with the same arguments that has left or ended. `dir` has the notes page.
    pub fn take(&mut self, dir: &Path) -> io::Result<()> {
        let page = lock_patiently(dir)?;
        let notes = notes_in(&page)?;
        let of_link = notes.iter().filter(|note| note.is_of(&self.link));
        let vacant = of_link
            .filter_map(|note| Some((note.age(), note.worker()?)))
            .filter(|(_, other)| other.stage == Stage::Left || !is_running(other.process));

        // Nobody is missed after a working one, so any worker may reuse its note.
        let predecessor = vacant
            .filter(|(_, other)| other.arguments == self.worker.arguments || other.stage == Stage::Working)
            .min_by_key(|(_, other)| other.stage == Stage::Working);
        if let Some((age, predecessor)) = predecessor {
            let is_unproven = match predecessor.stage {
                Stage::Left => true,
                Stage::Starting | Stage::Failed => predecessor.is_after_change,
                Stage::Working => false,
            };
            self.worker.is_after_change = is_unproven && age < MAX_START;
            self.worker.seat = predecessor.seat;
            self.worker.predecessor = Some(predecessor.stage);
        } else if self.worker.command.is_none() {
            return Ok(());
        }

        self.note().put_into(&page)
    }

    /// Says that the worker has reached its stage, or still has it. A successor's note stays.
    pub fn announce(&self, dir: &Path) -> io::Result<()> {
        let stage = self.worker.stage;
        let page = lock_patiently(dir)?;
        let notes = notes_in(&page)?;
        let own = self.note();

        let stored = notes.iter().find(|note| note.key() == own.key());
        if let Some(stored) = stored.and_then(Note::worker) {
            let is_confirmed = stage == Stage::Starting && stored.stage == Stage::Working;
            if is_confirmed || stored.process != self.worker.process {
                return Ok(());
            }
        } else if stage != Stage::Left && self.worker.command.is_none() {
            return Ok(());
        }

        if stage == Stage::Working && self.worker.command.is_none() {
            return page.remove(own.key());
        }
        own.put_into(&page)
    }

    /// Ends the start of the worker that has started this process, as Horizon's master has.
    pub fn confirm_ancestors(dir: &Path) -> io::Result<()> {
        let ancestors = Vec::from_iter(lineage(std::process::id()).skip(1));
        let page = lock_patiently(dir)?;

        for mut note in notes_in(&page)? {
            if let Event::Worker(worker) = &mut note.event
                && worker.stage == Stage::Starting
                && ancestors.contains(&worker.process)
            {
                worker.stage = Stage::Working;
                note.put_into(&page)?;
            }
        }
        Ok(())
    }

    fn note(&self) -> Note {
        Note::new(&self.link, Event::Worker(self.worker.clone()))
    }
}

fn is_running(process: u32) -> bool {
    let id = i32::try_from(process).ok().and_then(Pid::from_raw);
    id.is_some_and(|id| test_kill_process(id) != Err(Errno::SRCH))
}
