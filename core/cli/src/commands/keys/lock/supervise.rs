//! Keeps a job from running while another client may hold its lock.
//!
//! A lock that cannot be renewed counts as lost only when its lease may have ended, which would leave the job no time.
//! So the job gets SIGTERM some time before that, and SIGKILL just before it.

use std::pin::pin;
use std::process::ExitStatus;
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Lock, cause};
use cfgstore_process::Signal;
use libc::SIGTERM;
use tokio::time::{Instant, sleep, sleep_until};

use super::job::Job;
use crate::signals::Signals;
use crate::stderr::say;
use crate::steps::process_group::{self, GROUP_POLL_INTERVAL};
use crate::sys::job_control::{self, WakeUpTimer};

/// The longest time between SIGTERM and SIGKILL.
const MAX_GRACE: Duration = Duration::from_secs(5);
/// The longest time between SIGKILL and the end of the lease.
const MAX_KILL_MARGIN: Duration = Duration::from_millis(500);
/// How often the job's processes are searched for new groups.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);
/// How long the client may take, after a suspension, to read whether the lock has ended meanwhile.
const CATCHING_UP: Duration = Duration::from_millis(100);
/// When the user is told that processes outlast their program.
const NOTE_DELAY: Duration = Duration::from_secs(1);

/// The end of a lock, before that of its job.
struct Loss {
    reason: String,
    /// From this time on, another client may hold the lock.
    free_at: Instant,
}

pub struct Supervisor<'a> {
    lock: &'a Lock,
    /// How long before the end of the lease the job gets SIGTERM.
    notice: Duration,
    /// How long before the end of the lease the job gets SIGKILL.
    kill_margin: Duration,
    /// A job that runs must not be left without this process, so only a suspension of both may stop it for long.
    wake_up: WakeUpTimer,
    sigchld: Signal,
}

impl<'a> Supervisor<'a> {
    pub fn new(lock: &'a Lock, ttl: Duration) -> std::io::Result<Supervisor<'a>> {
        // A lease lasts at least one second.
        let ttl = ttl.max(Duration::from_secs(1));
        Ok(Supervisor {
            lock,
            notice: (ttl / 5).min(MAX_GRACE),
            kill_margin: (ttl / 20).min(MAX_KILL_MARGIN),
            wake_up: WakeUpTimer::new()?,
            sigchld: Signal::new(libc::SIGCHLD)?,
        })
    }

    /// Returns the program's status once the whole job has ended, or ends the job if the lock does not last.
    pub async fn run(mut self, mut job: Job, signals: &mut Signals) -> Result<ExitStatus, Error> {
        let mut lost = pin!(wait_for_loss(self.lock));
        let (loss, is_only_expected) = tokio::select! {
            biased;
            loss = &mut lost => (loss, false),
            followed = self.follow(&mut job, signals) => match followed {
                Ok(status) => return Ok(status),
                Err(expected) => (expected, true),
            },
        };
        if is_only_expected {
            self.end_job(&mut job, loss.free_at, async { drop(lost.await) })
                .await;
        } else {
            self.end_job(&mut job, loss.free_at, std::future::pending()).await;
        }
        let message = cause!(
            "the lock is no longer held, so its job was ended: {}",
            loss.reason
        );
        Err(Error::new(ErrorKind::LockLost, message.hint("run the job again")))
    }

    /// Serves the job until it has ended, or until the lock is about to expire.
    async fn follow(&mut self, job: &mut Job, signals: &mut Signals) -> Result<ExitStatus, Loss> {
        let mut valid_until = self.lock.valid_until();
        let mut checked_at = Instant::now();
        let mut searched_at = Instant::now();
        let mut program_ended_at = None;
        let mut has_noted = false;
        loop {
            self.wake_up.set(self.notice);
            let interval = match program_ended_at {
                Some(_) => GROUP_POLL_INTERVAL,
                None => SEARCH_INTERVAL.min(self.notice / 4),
            };
            let suspension = tokio::select! {
                signal = signals.next() => job.pass_on(signal),
                () = self.sigchld.recv() => job.follow_children(),
                () = sleep(interval) => None,
            };
            if let Some(suspension) = suspension {
                self.wake_up.set(Duration::ZERO);
                job.suspend(&suspension);
                sleep(CATCHING_UP).await;
            }

            if let Some(status) = job.groups.status {
                if job.groups.have_ended() {
                    return Ok(status);
                }
                if program_ended_at.get_or_insert_with(Instant::now).elapsed() >= NOTE_DELAY && !has_noted {
                    has_noted = true;
                    note_remaining_processes();
                }
            }
            if searched_at.elapsed() >= SEARCH_INTERVAL {
                job.groups.search();
                searched_at = Instant::now();
            }

            // While a crashed agent restarts, the lock promises nothing, but the lease lasts as long as it did before.
            valid_until = valid_until.max(self.lock.valid_until());
            let was_paused = checked_at.elapsed() > self.notice;
            checked_at = Instant::now();
            if checked_at + self.notice < valid_until {
                job.thaw();
            } else if was_paused || job.is_frozen() {
                // This process has had no chance to ask. The job waits until the lock is either confirmed or lost.
                job.freeze();
            } else {
                return Err(Loss {
                    reason: "its lease could not be renewed in time".to_owned(),
                    free_at: valid_until,
                });
            }
        }
    }

    /// Ends the job before `free_at`, and at once if `freed_early` completes.
    async fn end_job(&self, job: &mut Job, free_at: Instant, freed_early: impl Future<Output = ()>) {
        let time_left = free_at.saturating_duration_since(Instant::now());
        let grace = time_left.saturating_sub(self.kill_margin).min(MAX_GRACE);
        if grace.is_zero() || job.is_frozen() {
            return process_group::kill(&mut job.groups).await;
        }

        let kill_at = Instant::now() + grace;
        self.wake_up.set(grace);
        let grace_period = async {
            tokio::select! {
                () = sleep_until(kill_at) => {}
                () = freed_early => {}
            }
        };
        process_group::stop(&mut job.groups, SIGTERM, grace_period).await;
    }
}

async fn wait_for_loss(lock: &Lock) -> Loss {
    tokio::select! {
        reason = lock.lease_lost() => Loss { reason, free_at: lock.valid_until() },
        () = lock.key_deleted() => Loss {
            reason: "the lock's key was deleted, or its lease revoked".to_owned(),
            free_at: Instant::now(),
        },
    }
}

fn note_remaining_processes() {
    let note = "note: the program has ended, and the lock is held until the processes that it started have ended \
        too; start a daemon with setsid";
    job_control::despite_background(|| say(note));
}
