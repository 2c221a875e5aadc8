//! One machine: a disk, a clock, and the process of a member, which can be paused, killed or lose its power
//! at any moment.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::runtime::{Builder, Runtime};

use super::clock::{self, Turn};
use super::{network, workload};
use crate::disk::sim::{SimDisk, Survival};
use crate::fatal::FatalHook;
use crate::{Member, MemberConfig, MemberStatus};

/// Lifecycle stage of a process.
#[derive(Clone, Default)]
pub(super) enum Stage {
    #[default]
    Starting,
    Serving(Member),
    /// The process was shut down cleanly.
    Ended,
    /// The member was removed from the cluster.
    Removed,
    /// The process failed to start or aborted.
    Failed(String),
}

#[derive(Clone, Default)]
pub(super) struct Process(Arc<Mutex<Stage>>);

impl Process {
    pub(super) fn stage(&self) -> Stage {
        self.0.lock().ignore_poison().clone()
    }

    fn set(&self, stage: Stage) {
        let before = std::mem::replace(&mut *self.0.lock().ignore_poison(), stage);
        drop(before);
    }
}

pub(super) struct Host {
    pub(super) number: usize,
    pub(super) disk: SimDisk,
    running: Option<(Runtime, Process)>,
    /// Time on the machine's clock.
    local_ms: u64,
    /// Fraction of a millisecond not yet added to `local_ms`, in millionths.
    remainder: u64,
    /// How much faster its clock runs than the world's, in millionths.
    pub(super) drift_ppm: i64,
    pub(super) date_ahead_ms: i64,
    pub(super) sync_ms: u64,
    /// World time until which the process is paused.
    pub(super) paused_until_ms: u64,
    was_paused: bool,
}

impl Host {
    pub(super) fn new(number: usize) -> Host {
        Host {
            number,
            disk: SimDisk::default(),
            running: None,
            local_ms: 0,
            remainder: 0,
            drift_ppm: 0,
            date_ahead_ms: 0,
            sync_ms: 1,
            paused_until_ms: 0,
            was_paused: false,
        }
    }

    fn turn(&self, world_ms: u64) -> Turn {
        Turn {
            host: self.number,
            world_ms,
            local_ms: self.local_ms,
            date_ahead_ms: self.date_ahead_ms,
            sync_ms: self.sync_ms,
        }
    }

    /// Returns the stage of the process, or `None` if no process exists.
    pub(super) fn stage(&self) -> Option<Stage> {
        self.running.as_ref().map(|(_, process)| process.stage())
    }

    pub(super) fn member(&self) -> Option<Member> {
        match self.stage()? {
            Stage::Serving(member) => Some(member),
            _ => None,
        }
    }

    pub(super) fn status(&self, world_ms: u64) -> Option<MemberStatus> {
        self.inspect(world_ms, Member::status)
    }

    /// Queries the member with its machine's clock.
    pub(super) fn inspect<T>(&self, world_ms: u64, query: impl FnOnce(&Member) -> T) -> Option<T> {
        let member = self.member()?;
        clock::take_turn(self.turn(world_ms));
        let result = query(&member);
        clock::take_world_turn(world_ms);
        Some(result)
    }

    /// Starts the process.
    pub(super) fn start(&mut self, mut config: MemberConfig, world_ms: u64) {
        assert!(self.running.is_none(), "one process at a time");
        clock::take_turn(self.turn(world_ms));
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build();
        let runtime = runtime.expect("building a runtime without I/O cannot fail");
        let process = Process::default();
        let disk = self.disk.clone();
        config.fatal = FatalHook::new({
            let (process, disk) = (process.clone(), disk.clone());
            move |reason| {
                // A real process would have aborted, so its further actions must have no effect.
                clock::die();
                disk.cut_at(0);
                process.set(Stage::Failed(reason.to_owned()));
            }
        });
        let opening = process.clone();
        runtime.spawn(async move {
            match Member::open_on(Arc::new(disk), config).await {
                Ok(_) if clock::is_dead() => {}
                Ok(member) => {
                    workload::start(&member);
                    opening.set(Stage::Serving(member.clone()));
                    member.removed().await;
                    opening.set(Stage::Removed);
                }
                Err(error) => opening.set(Stage::Failed(error.to_string())),
            }
        });
        self.running = Some((runtime, process));
        clock::take_world_turn(world_ms);
    }

    /// Spawns a task in the process.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        if let Some((runtime, _)) = &self.running {
            runtime.spawn(work);
        }
    }

    /// Starts a clean shutdown.
    pub(super) fn shut_down(&self) {
        let Some((runtime, process)) = &self.running else {
            return;
        };
        let Stage::Serving(member) = process.stage() else {
            return;
        };
        let process = process.clone();
        runtime.spawn(async move {
            // The next start recovers from a failed shutdown.
            let _ = member.shutdown().await;
            process.set(Stage::Ended);
        });
    }

    /// Kills the process. Its writes stay visible.
    pub(super) fn kill(&mut self, world_ms: u64) {
        let disk = self.disk.kill();
        self.end(world_ms, disk);
    }

    /// Cuts the power. Unsynced writes may be lost.
    pub(super) fn cut_power(&mut self, survival: Survival, world_ms: u64) {
        network::set_power(self.number, false);
        let disk = self.disk.crash(survival, &mut StdRng::from_rng(&mut rand::rng()));
        self.end(world_ms, disk);
    }

    fn end(&mut self, world_ms: u64, disk: SimDisk) {
        // Destructors of the tasks must not affect the disk.
        self.disk.cut_at(0);
        self.disk = disk;
        clock::take_turn(self.turn(world_ms));
        clock::die();
        if let Some((runtime, process)) = self.running.take() {
            process.set(Stage::Ended);
            drop(runtime);
        }
        clock::take_world_turn(world_ms);
        self.paused_until_ms = 0;
    }

    /// Runs the machine for `millis`, starting at `world_ms`.
    pub(super) fn run(&mut self, world_ms: u64, millis: u64) {
        let passed = millis * (1_000_000_i64 + self.drift_ppm) as u64 + self.remainder;
        let turn = self.turn(world_ms);
        self.local_ms += passed / 1_000_000;
        self.remainder = passed % 1_000_000;
        if self.paused_until_ms > world_ms {
            self.was_paused = true;
            return;
        }
        let Some((runtime, _)) = &self.running else { return };
        clock::take_turn(turn);
        let until = clock::instant(self.local_ms);
        let jumps = std::mem::take(&mut self.was_paused);
        runtime.block_on(async {
            clock::set_in_runtime(true);
            if jumps {
                // All timers that expired during the pause fire together.
                let missed = until - tokio::time::Instant::now();
                tokio::time::advance(missed.saturating_sub(Duration::from_millis(1))).await;
            }
            tokio::time::sleep_until(until).await;
            clock::set_in_runtime(false);
        });
        clock::take_world_turn(world_ms);
    }
}

/// Corrupts the byte at `offset`, if the file is that long.
pub(super) fn damage(disk: &SimDisk, path: &Path, offset: usize) {
    let mut content = disk.content(path);
    if let Some(byte) = content.get_mut(offset) {
        *byte ^= 0x55;
        disk.set_content(path, content);
    }
}
