//! Reports the stages of a queue worker's life: that it starts, works, has left for a change, or has failed.
//!
//! A worker exits when its variables change, and its supervisor should start a successor. The reports go into a
//! [`Seat`], a note that passes from each worker to the next. From it, the host's status and a container's entrypoint
//! learn whether a successor has come, and whether it works with the new values.
//!
//! A *link* gives the worker its variables from the store. The *entrypoint* is `cfgctl entrypoint`, which starts a
//! container's command. Horizon is Laravel's manager of workers, whose *master* process starts the others.

use std::path::PathBuf;
use std::time::Duration;

use cfgstore_common::fnv1a;
use cfgstore_link_usage::Seat;
use cfgstore_link_usage::container::{self, TRIAL};
use cfgstore_link_usage::notes::{Stage, Worker};
use cfgstore_links::frameworks::{self, laravel};
use cfgstore_links::{Command, Link, Place, Role};
use cfgstore_mirror::boot_ms;

use super::{notes, supervision, sys};
use crate::module::globals;

/// A worker counts as working once it has run for this long. One that cannot reach its queue gives up sooner.
pub const PROOF_MS: u64 = 3_000;
/// The interval at which Horizon's master reports again that it is still starting, if it is a container's main worker.
const REPEAT_MS: u64 = 5_000;
/// The exit codes after an exception and a fatal error.
const CRASHES: [i32; 2] = [1, 255];
/// The exit codes of a normal end: 0, and the 12 with which Laravel exits at its memory limit. Any other code may be
/// that of an exception, which Symfony uses as its exit code.
const ORDERLY_EXITS: [i32; 2] = [0, 12];

/// The state of this worker's reports.
pub struct Succession {
    seat: Seat,
    /// Whether this is Horizon's master in a container. It needs no database, so it cannot show that the values work.
    /// One of its workers does that, with [`confirm_master`].
    awaits_confirmation: bool,
    started_ms: u64,
    announced_ms: u64,
    /// Whether the worker has reached its main loop, and is not about to give up.
    is_healthy: bool,
}

impl Succession {
    /// Reports that a worker is starting. Returns `None` for a command that is no worker, that is meant to end soon, or
    /// that Horizon supervises.
    pub fn begin(link: &Link, command: &Command, role: Role) -> Option<Succession> {
        let ends_soon = |argument: &String| laravel::ENDING_OPTIONS.contains(&argument.as_str());
        let is_child_of_horizon = command.subcommand().starts_with("horizon:");
        if !role.is_queue_worker() || is_child_of_horizon || command.arguments.iter().any(ends_soon) {
            return None;
        }

        let position = supervision::examine(role);
        let process = std::process::id();
        let worker = Worker {
            name: frameworks::public_name(command, command.name()),
            // Only 16 bits are kept, because an argument could be a password, which a whole hash would help to guess.
            arguments: fnv1a(command.arguments.join("\0").as_bytes()) % (1 << 16),
            seat: fnv1a(format!("{process} {}", boot_ms()).as_bytes()),
            process,
            stage: Stage::Starting,
            predecessor: None,
            command: position.command,
            is_in_background: position.is_in_background,
            is_main: position.is_main,
            is_after_change: false,
        };
        let mut seat = Seat {
            link: link.clone(),
            worker,
        };

        if let Some(dir) = notes_dir() {
            // Without a note, the status only says less. So a failure is no error.
            let _ = seat.take(&dir);
        }
        Some(Succession {
            awaits_confirmation: matches!(role, Role::Horizon | Role::StayingHorizon)
                && position.command.is_some(),
            seat,
            started_ms: boot_ms(),
            announced_ms: boot_ms(),
            is_healthy: false,
        })
    }

    /// Updates the stage at a sign of life from the worker. It is reported as working once it has lasted for
    /// [`PROOF_MS`].
    ///
    /// `is_in_loop` says whether the sign comes from its main loop, and `is_quitting` whether it is about to give up.
    pub fn observe(&mut self, is_in_loop: bool, is_quitting: bool) {
        if is_in_loop {
            self.is_healthy = !is_quitting;
        }
        if is_quitting || self.seat.worker.stage != Stage::Starting {
            return;
        }

        if self.awaits_confirmation {
            if self.seat.worker.is_main && boot_ms() >= self.announced_ms + REPEAT_MS {
                self.announce(Stage::Starting);
            }
        } else if boot_ms() >= self.started_ms + PROOF_MS {
            self.announce(Stage::Working);
        }
    }

    /// Reports that the worker exits because of a change, so that the status waits for a successor. If the link was
    /// removed, it only deletes its note, because an unlinked successor would never report.
    pub fn leave(&mut self, place: &Place) {
        if self.is_outside_of_entrypoint() {
            // The link may have changed since the worker took its seat. On a host, the stage `Working` deletes the
            // note, so this removes the one under the old link before a new one is written.
            self.announce(Stage::Working);
            let is_linked = globals().env.links.known.borrow().covering(&place.path).is_some();
            if !is_linked && !place.link.is_of_everything() {
                return;
            }
            self.seat.link = place.link.clone();
        }

        self.announce(Stage::Left);
    }

    /// Reports the final stage when the worker exits.
    pub fn end(mut self) {
        let status = sys::cfg_exit_status();
        let is_early = Duration::from_millis(boot_ms() - self.started_ms) < TRIAL;
        let has_finished = self.is_healthy && ORDERLY_EXITS.contains(&status);

        let stage = match self.seat.worker.stage {
            // A successor may have removed the note already.
            Stage::Left if self.is_outside_of_entrypoint() => return,
            // Write the stage again to update its time, which the entrypoint compares with the end of its command.
            Stage::Left => Stage::Left,
            // An early exit is a failure if the worker has neither worked nor finished in good order, or if it has
            // crashed.
            Stage::Starting if is_early && !has_finished => Stage::Failed,
            _ if is_early && CRASHES.contains(&status) => Stage::Failed,
            // Any other exit is normal. `Working` as the last stage means that no successor is expected.
            _ => Stage::Working,
        };
        self.announce(stage);
    }

    /// Returns whether the worker runs on a host, or under `docker exec`.
    fn is_outside_of_entrypoint(&self) -> bool {
        self.seat.worker.command.is_none()
    }

    /// Writes a stage into the worker's note.
    fn announce(&mut self, stage: Stage) {
        // A job may have forked, and its child must not speak for the worker.
        if self.seat.worker.process != std::process::id() {
            return;
        }

        self.announced_ms = boot_ms();
        self.seat.worker.stage = stage;
        if stage == Stage::Working {
            self.seat.worker.is_after_change = false;
        }

        if let Some(dir) = notes_dir() {
            let _ = self.seat.announce(&dir);
        }
    }
}

/// Returns the directory of the notes: the container's, or else that of the host's copy of the store.
fn notes_dir() -> Option<PathBuf> {
    container::notes_dir().or_else(notes::mirror_dir)
}

/// Reports a container's Horizon as working. One of Horizon's workers calls this once it has shown that the values
/// work.
pub fn confirm_master() {
    if let Some(dir) = container::notes_dir() {
        let _ = Seat::confirm_ancestors(&dir);
    }
}
