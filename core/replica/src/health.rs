//! Decides whether this member makes progress. Heartbeats cannot show that, because they are small and need no disk.
//!
//! Everything that depends on a member's health asks this module: the age of the mirrors (the local copies of the
//! store), the errors that send clients to another member, the leader's resignation, and the status.
//!
//! A task samples Raft's log indexes at regular intervals. Work that was pending in the oldest sample and is still not
//! done is a [`Stall`].

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::MemberConfig;
use crate::leadership::Leadership;
use crate::membership::lead::Coordinator;
use crate::repair::Repair;
use crate::space::LogSpace;

/// The number of sampling intervals in [`Health::stall_timeout`]. The history thus has one sample more, and its oldest
/// is as old as the limit. Counting samples instead of time keeps a pause of the process from looking like a stall.
const SAMPLE_INTERVALS: usize = 10;

/// Work that has been waiting for five election timeouts, and at least 5 s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stall {
    /// A write to the log has not returned.
    #[error("its disk does not complete writes")]
    Disk,
    /// The member has not applied the entries that the leader has committed.
    #[error("it lags behind the leader")]
    Lag,
    /// The member leads, but no majority has stored its entries.
    #[error("it leads, but cannot replicate to a majority")]
    Replication,
    /// The member cannot forward writes. This is reported after three election timeouts.
    #[error("it receives the leader's messages, but cannot reach the leader's peer port")]
    Link,
    /// The member's last write was damaged. This is reported at once.
    #[error(
        "its log was damaged, so it does not vote until the other members have repaired it; start them all"
    )]
    Repair,
}

/// Log indexes at one moment.
#[derive(Clone, Copy)]
struct Sample {
    /// The leader's commit index, which heartbeats carry.
    committed: u64,
    /// The index of the last log entry if this member leads, otherwise 0.
    proposed: u64,
}

/// Detects the stalls of one member.
pub(crate) struct Health {
    leadership: Leadership,
    space: LogSpace,
    repair: Repair,
    /// The index of the last log entry that the store has applied.
    applied: watch::Receiver<u64>,
    /// Work that waits for this long is a stall.
    stall_timeout: Duration,
    /// Oldest first. It is empty while there is no leader.
    samples: Mutex<VecDeque<Sample>>,
    /// Whether the last sample showed a stall. While it is false, [`Health::is_stalled_by`] takes no lock.
    was_stalled: AtomicBool,
    /// Whether somebody has asked for the member's progress, so that the disk is probed at the next sample.
    wants_probe: AtomicBool,
}

impl Health {
    pub(crate) fn new(
        config: &MemberConfig,
        leadership: Leadership,
        space: LogSpace,
        repair: Repair,
        applied: watch::Receiver<u64>,
    ) -> Arc<Health> {
        Arc::new(Health {
            leadership,
            space,
            repair,
            applied,
            stall_timeout: Duration::from_millis(5 * config.election_timeout_min_ms.max(1_000)),
            samples: Mutex::default(),
            was_stalled: AtomicBool::new(false),
            wants_probe: AtomicBool::new(false),
        })
    }

    fn take_sample(&self) -> Sample {
        let receiver = self.leadership.raft().metrics();
        let metrics = receiver.borrow_watched();
        let leads = metrics.current_leader == Some(metrics.id);
        Sample {
            committed: metrics.cluster_committed.map_or(0, |log_id| log_id.index),
            proposed: if leads {
                metrics.last_log_index.unwrap_or(0)
            } else {
                0
            },
        }
    }

    /// Returns the sample that is as old as the limit, or `None` if the member has not had a leader for that long.
    fn oldest_sample_if_full(&self) -> Option<Sample> {
        let samples = self.samples.lock().ignore_poison();
        if samples.len() <= SAMPLE_INTERVALS {
            return None;
        }
        samples.front().copied()
    }

    fn has_applied(&self, sample: Sample) -> bool {
        *self.applied.borrow() >= sample.committed
    }

    /// See [`Member::is_current`](crate::Member::is_current). A member that has just found a leader gets no grace
    /// period, because it may have been away for hours.
    pub(crate) fn is_current(&self) -> bool {
        // `present` returns the id of the present leader, or `None` if there is none.
        match self.leadership.present() {
            None => false,
            Some(id) if id == self.leadership.own_id() => !self.has_stall(Stall::Lag),
            Some(_) => {
                let now = self.take_sample();
                let mut samples = self.samples.lock().ignore_poison();
                // A follower is current once it has applied the entries that were committed at the oldest sample. Under
                // constant writes, it would never reach the newest sample.
                if samples.is_empty() {
                    samples.push_back(now);
                }
                self.has_applied(samples[0])
            }
        }
    }

    fn has_stall(&self, stall: Stall) -> bool {
        match stall {
            // A full disk has its own alarm.
            Stall::Disk => self.space.log.writer().busy_for() >= self.stall_timeout && !self.space.is_full(),
            Stall::Link => self.leadership.blocked().is_some(),
            // `None` stands for a candidate with an empty log, which is refused only
            // while a repair restricts its vote.
            Stall::Repair => !self.repair.may_vote_for(None),
            Stall::Lag => self
                .oldest_sample_if_full()
                .is_some_and(|then| !self.has_applied(then)),
            // The entries that this member had proposed at the old sample are still uncommitted. `proposed` is 0 for a
            // follower, so the minimum makes this false unless the member led then and leads now.
            Stall::Replication => self.oldest_sample_if_full().is_some_and(|then| {
                let now = self.take_sample();
                now.committed < then.proposed.min(now.proposed)
            }),
        }
    }

    /// Returns whether the member has this stall. It is cheap enough for every request.
    pub(crate) fn is_stalled_by(&self, stall: Stall) -> bool {
        self.was_stalled.load(Relaxed) && self.has_stall(stall)
    }

    /// Returns the present stall. Of several, it returns the one that may cause the others.
    fn current_stall(&self) -> Option<Stall> {
        let by_priority = [
            Stall::Disk,
            Stall::Lag,
            Stall::Replication,
            Stall::Repair,
            Stall::Link,
        ];
        by_priority.into_iter().find(|stall| self.has_stall(*stall))
    }

    /// See [`Member::check_progress`](crate::Member::check_progress).
    pub(crate) fn check_progress(&self) -> Option<Stall> {
        self.wants_probe.store(true, Relaxed);
        self.current_stall()
    }

    /// Appends a sample, and drops the oldest if the history is full. Without a leader, it clears the history instead.
    fn record_sample(&self) {
        let sample = self.leadership.present().map(|_| self.take_sample());
        let mut samples = self.samples.lock().ignore_poison();
        if sample.is_none() {
            samples.clear();
        } else if samples.len() > SAMPLE_INTERVALS {
            samples.pop_front();
        }
        samples.extend(sample);
    }

    /// Takes the samples, and ends this member's leadership if the others would do better. Runs as a task.
    pub(crate) async fn run(self: Arc<Self>, coordinator: Coordinator) {
        let mut previous_stall = None;
        let mut rounds_unchanged = 0;
        loop {
            tokio::time::sleep(self.stall_timeout / SAMPLE_INTERVALS as u32).await;
            if self.wants_probe.swap(false, Relaxed) {
                self.space.log.writer().probe();
            }
            self.record_sample();
            let stall = self.current_stall();
            self.was_stalled.store(stall.is_some(), Relaxed);

            if stall != previous_stall {
                previous_stall = stall;
                rounds_unchanged = 0;
                match stall {
                    Some(stall) => tracing::warn!("this member is stalled: {stall}"),
                    None => tracing::info!("this member is no longer stalled"),
                }
            }

            coordinator.hand_over_if_unreachable().await;
            rounds_unchanged += 1;
            // A leader gives up only if the same stall has lasted for another half of the limit.
            if rounds_unchanged < SAMPLE_INTERVALS / 2 {
                continue;
            }
            match stall {
                // Hand over only if an entry was committed that this member has not stored, which proves that the
                // others' disks work.
                Some(Stall::Disk) if !self.space.log.is_durable(self.take_sample().committed) => {
                    coordinator.hand_over().await
                }
                Some(Stall::Replication) => coordinator.step_down_if_links_fail(2 * self.stall_timeout).await,
                _ => {}
            }
        }
    }
}
