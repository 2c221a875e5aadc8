//! Reports the stages of a queue worker's life: that it starts, works, has left for a change, or has failed.
//!
//! When its variables change, a worker leaves, and its process starts again as its successor. The reports go into a
//! [`WorkerStatus`], a note that passes from each worker to the next. From it, the host's status and a container's
//! entrypoint learn whether a successor has come, and whether it works with the new values.
//!
//! Horizon is Laravel's manager of workers, whose *master* process starts the others.

use std::path::PathBuf;
use std::time::Duration;

use cfgstore_common::fnv1a;
use cfgstore_link_values::notes::{
    EARLY_EXIT_WINDOW, Stage, WorkerStatus, container_dir, mark_ancestors_working,
};
use cfgstore_links::frameworks::{self, laravel};
use cfgstore_links::{Link, LinkedPath, PhpCommand, Role};
use cfgstore_mirror::boot_ms;

use super::restart::Retry;
use super::{notes, supervision, sys};
use crate::module::globals;

/// A worker counts as working once it has run for this long. One that cannot reach its queue gives up sooner.
const MIN_HEALTHY_UPTIME_MS: u64 = 3_000;
/// The interval at which Horizon's master reports again that it is still starting, if it is a container's main worker.
const HEARTBEAT_INTERVAL_MS: u64 = 5_000;
/// The exit codes after an exception and a fatal error.
const CRASH_EXIT_CODES: [i32; 2] = [1, 255];
/// The exit codes of a normal end: 0, and the 12 with which Laravel exits at its memory limit. Any other code may be
/// that of an exception, which Symfony uses as its exit code.
pub const CLEAN_EXIT_CODES: [i32; 2] = [0, 12];

/// The state of this worker's reports.
pub struct WorkerLifecycle {
    /// The link under which the worker has its note.
    link: Link,
    worker: WorkerStatus,
    /// Whether this is Horizon's master. It needs no database, so it cannot show that the values work. One of its
    /// workers does that, with [`mark_horizon_master_working`].
    is_horizon_master: bool,
    started_ms: u64,
    last_report_ms: u64,
    /// Whether the worker has reached its main loop, and is not about to give up.
    is_healthy: bool,
}

impl WorkerLifecycle {
    /// Reports that a worker is starting. Returns `None` for a command that is no worker, that is meant to end soon, or
    /// that Horizon supervises. With a `retry`, the same process has failed before, and keeps its slot.
    pub fn report_start(
        link: &Link,
        command: &PhpCommand,
        role: Role,
        retry: Option<Retry>,
    ) -> Option<WorkerLifecycle> {
        let ends_soon = |argument: &String| laravel::SHORT_LIVED_OPTIONS.contains(&argument.as_str());
        let is_child_of_horizon = command.subcommand().starts_with("horizon:");
        if !role.is_queue_worker() || is_child_of_horizon || command.arguments.iter().any(ends_soon) {
            return None;
        }

        let position = supervision::inspect_process_tree(role);
        let process = std::process::id();
        let mut worker = WorkerStatus {
            name: frameworks::safe_display_name(command, command.name()),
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
            is_awaited: false,
        };

        if let Some(dir) = notes_dir() {
            // Without a note, the status only says less. So a failure is no error.
            if let Some(retry) = retry {
                worker.seat = retry.seat;
                worker.predecessor = Some(Stage::Failed);
                worker.is_after_change = true;
                worker.is_awaited = true;
                let _ = worker.save_stage(link, &dir);
            } else {
                let _ = worker.take_over_slot(link, &dir);
            }
        }
        Some(WorkerLifecycle {
            is_horizon_master: matches!(role, Role::Horizon | Role::ManualRestartHorizon),
            link: link.clone(),
            worker,
            started_ms: boot_ms(),
            last_report_ms: boot_ms(),
            is_healthy: false,
        })
    }

    /// Returns whether the status waits for this worker to come up.
    pub fn is_awaited(&self) -> bool {
        self.worker.is_awaited
    }

    /// Ends that wait. The worker may be about to run a long job, and give no further sign of life for a while.
    pub fn report_come_up(&mut self) {
        if std::mem::take(&mut self.worker.is_awaited) {
            self.report_stage(self.worker.stage);
        }
    }

    /// Updates the stage at a sign of life from the worker. It is reported as working once it is no longer awaited, and
    /// has lasted for [`MIN_HEALTHY_UPTIME_MS`].
    ///
    /// `is_in_loop` says whether the sign comes from its main loop, and `is_quitting` whether it is about to give up.
    pub fn on_heartbeat(&mut self, is_in_loop: bool, is_quitting: bool) {
        if is_in_loop {
            self.is_healthy = !is_quitting;
        }
        if is_quitting || self.worker.stage != Stage::Starting {
            return;
        }

        if self.is_horizon_master && self.worker.is_below_entrypoint() {
            if self.worker.is_main && boot_ms() >= self.last_report_ms + HEARTBEAT_INTERVAL_MS {
                self.report_stage(Stage::Starting);
            }
        } else if !self.is_awaited() && boot_ms() >= self.started_ms + MIN_HEALTHY_UPTIME_MS {
            self.report_stage(Stage::Working);
        }
    }

    /// Reports that the worker exits because of a change, so that the status waits for a successor. If the link was
    /// removed, it only deletes its note, because an unlinked successor would never report.
    pub fn report_exit_for_change(&mut self, linked_path: &LinkedPath) {
        if !self.worker.is_below_entrypoint() {
            // The link may have changed since the worker took its slot. On a host, the stage `Working` deletes the
            // note, so this removes the one under the old link before a new one is written.
            self.report_stage(Stage::Working);
            let is_linked = globals()
                .env
                .links
                .cached
                .borrow()
                .find_covering(&linked_path.path)
                .is_some();
            if !is_linked && !linked_path.link.covers_all_scripts() {
                return;
            }
            self.link = linked_path.link.clone();
        }

        self.report_stage(Stage::Left);
    }

    /// Reports that the worker has failed after a change, and will try again. Returns the id of its slot.
    pub fn report_failed_trial(mut self) -> u64 {
        self.worker.is_after_change = true;
        // On a host, a worker that has seemed to work has no note any more, and only this stage begins one.
        self.report_stage(Stage::Left);
        self.report_stage(Stage::Failed);
        self.worker.seat
    }

    /// Reports the final stage when the worker exits. `was_stopped` says whether a stop has cancelled its restart.
    pub fn report_exit(mut self, was_stopped: bool) {
        let status = sys::cfg_exit_status();
        let is_early = Duration::from_millis(boot_ms() - self.started_ms) < EARLY_EXIT_WINDOW;
        let has_finished = self.is_healthy && CLEAN_EXIT_CODES.contains(&status);

        let stage = match self.worker.stage {
            Stage::Left if was_stopped => Stage::Working,
            // Write the stage again to update its time, because the successor is due only now.
            Stage::Left => Stage::Left,
            // An early exit is a failure if the worker has neither worked nor finished in good order, or if it has
            // crashed.
            Stage::Starting if is_early && !has_finished => Stage::Failed,
            _ if is_early && CRASH_EXIT_CODES.contains(&status) => Stage::Failed,
            // Any other exit is normal. `Working` as the last stage means that no successor is expected.
            _ => Stage::Working,
        };
        self.report_stage(stage);
    }

    /// Writes a stage into the worker's note.
    fn report_stage(&mut self, stage: Stage) {
        // A job may have forked, and its child must not speak for the worker.
        if self.worker.process != std::process::id() {
            return;
        }

        self.last_report_ms = boot_ms();
        self.worker.stage = stage;
        if stage == Stage::Working {
            self.worker.is_after_change = false;
        }

        if let Some(dir) = notes_dir() {
            let _ = self.worker.save_stage(&self.link, &dir);
        }
    }
}

/// Returns the directory of the notes: the container's, or else that of the host's copy of the store.
fn notes_dir() -> Option<PathBuf> {
    container_dir().or_else(notes::mirror_dir)
}

/// Reports Horizon as working. Each of its workers calls this once it has come up.
pub fn mark_horizon_master_working() {
    if let Some(dir) = notes_dir() {
        let _ = mark_ancestors_working(&dir);
    }
}
