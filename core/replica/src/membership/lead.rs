//! The leader's side: makes changes, and finishes what only time can finish.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::metrics::RaftMetrics;
use openraft::raft::Precondition;
use openraft::vote::RaftLeaderId;
use openraft::{ChangeMembers, Instant as _};
use tokio::sync::Mutex;

use super::Change;
use super::plan::{Circumstances, Plan, plan, promotion};
use crate::MemberConfig;
use crate::cluster::MembershipError;
use crate::peer::link::Peers;
use crate::peer::removal;
use crate::proposal::append::Appender;
use crate::raft::types::{LogId, MemberNode, Raft, TypeConfig};
use crate::space::Space;
use crate::stats::Counters;

/// Entries that a learner may lag behind the leader when it becomes a voter: what may be under way under load.
const READY_LAG: u64 = 256;
/// A learner is promoted on request once it has this share of the leader's log, in percent (etcd's rule).
const READY_PERCENT: u64 = 90;

/// How long to wait before a step is tried again.
const TRY_AGAIN: Duration = Duration::from_millis(20);

/// A leader whose disk is full for longer than this is not just making room, and lets another member lead.
const MAKING_ROOM: Duration = Duration::from_secs(1);

/// Makes changes of the membership, while this member leads. Clones share it.
#[derive(Clone)]
pub(crate) struct Lead {
    raft: Raft,
    appender: Appender,
    peers: Peers,
    counters: Arc<Counters>,
    /// On this member's own disk.
    space: Space,
    max_learners: usize,
    strict: bool,
    /// A member that has not answered for this long counts as down.
    silence: Duration,
    /// A new leader waits for so long to hear from all before it takes one for down.
    first_word: Duration,
    timeout: Duration,
    /// One change at a time.
    changing: Arc<Mutex<()>>,
}

/// A change that was made: the entry that made it, as far as one was needed.
pub(crate) type Made = Result<u64, MembershipError>;

/// Why a step was not made.
enum Failed {
    /// Nothing was changed, and trying again may help.
    Again(MembershipError),
    For(MembershipError),
}

impl Lead {
    pub(crate) fn new(
        config: &MemberConfig,
        raft: Raft,
        appender: Appender,
        peers: Peers,
        counters: Arc<Counters>,
        space: Space,
    ) -> Self {
        Self {
            raft,
            appender,
            peers,
            counters,
            space,
            max_learners: config.max_learners,
            strict: config.strict_reconfig_check,
            silence: Duration::from_millis(2 * config.election_timeout_max_ms),
            first_word: Duration::from_millis(config.election_timeout_min_ms),
            timeout: Duration::from_millis(config.propose_timeout_ms),
            changing: Arc::default(),
        }
    }

    /// Makes a change; the index of the entry that made it, or of one after which it was so already.
    pub(crate) async fn make(&self, change: &Change) -> Made {
        let timeout = MembershipError::Timeout {
            timeout_ms: self.timeout.as_millis() as u64,
        };
        let mut last = None;
        let making = async {
            let _one = self.changing.lock().await;
            let began = Instant::now();
            loop {
                match self.step(change).await {
                    Ok(index) => return Ok(index),
                    Err(Failed::For(error @ MembershipError::Unhealthy))
                        if began.elapsed() < self.first_word && self.has_yet_to_hear() =>
                    {
                        last = Some(error);
                    }
                    Err(Failed::For(error)) => return Err(error),
                    Err(Failed::Again(error)) => last = Some(error),
                }
                // Not until Raft's metrics change: they do with every question, so the Raft thread would do nothing else.
                tokio::time::sleep(TRY_AGAIN).await;
            }
        };
        match tokio::time::timeout(self.timeout, making).await {
            Ok(made) => made,
            Err(_) => Err(last.unwrap_or(timeout)),
        }
    }

    /// Whether there is a member that has never answered this leader, as all when it was just elected.
    fn has_yet_to_hear(&self) -> bool {
        let metrics = self.metrics();
        let answered = |id| metrics.heartbeat.as_ref()?.get(&id)?.as_ref();
        let mut voters = metrics.membership_config.membership().voter_ids();
        voters.any(|id| id != metrics.id && answered(id).is_none())
    }

    fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.raft.metrics().borrow_watched().clone()
    }

    async fn step(&self, change: &Change) -> Result<u64, Failed> {
        let metrics = self.metrics();
        if metrics.running_state.is_err() {
            return Err(Failed::For(MembershipError::ShuttingDown));
        }
        if metrics.current_leader != Some(metrics.id) {
            return Err(Failed::For(MembershipError::NotLeader));
        }
        let stored = &metrics.membership_config;
        if stored.membership().get_joint_config().len() > 1 {
            // A leader ended halfway; what it began is finished first.
            self.flatten(&metrics).await?;
            return Err(Failed::Again(MembershipError::Busy));
        }
        let now = self.circumstances(&metrics);
        match plan(stored.membership(), change, &now).map_err(Failed::For)? {
            Plan::Nothing => Ok(stored.log_id().as_ref().map_or(0, |log_id| log_id.index)),
            Plan::Change(changes) => {
                if *change == (Change::Remove { id: metrics.id })
                    && let Some(successor) = self.successor(&metrics)
                    && self.move_leader(successor).await.is_ok()
                {
                    // Its successor makes the change, so that there is a leader all the time.
                    return Err(Failed::For(MembershipError::NotLeader));
                }
                let index = self.change(&metrics, changes).await?;
                match change {
                    Change::Promote { .. } => {
                        self.counters.learner_promotions.fetch_add(1, Relaxed);
                    }
                    Change::Remove { id } => removal::tell(&self.peers, *id, self.first_word),
                    _ => {}
                }
                Ok(index)
            }
            Plan::MoveLeader(to) => self.move_leader(to).await.map_err(Failed::For),
        }
    }

    fn circumstances(&self, metrics: &RaftMetrics<TypeConfig>) -> Circumstances {
        let heard = metrics.heartbeat.iter().flatten().filter_map(|(id, at)| {
            let at = at.as_ref()?;
            (at.elapsed() < self.silence).then_some(*id)
        });
        let last = metrics.last_log_index.unwrap_or(0);
        let ready = metrics.replication.iter().flatten().filter_map(|(id, matched)| {
            let matched = matched.as_ref()?.index;
            (u128::from(matched) * 100 >= u128::from(last) * u128::from(READY_PERCENT)).then_some(*id)
        });
        Circumstances {
            leader: metrics.id,
            max_learners: self.max_learners,
            strict: self.strict,
            heard: heard.chain([metrics.id]).collect(),
            ready: ready.collect(),
        }
    }

    /// Asks Raft for a change of exactly this membership, by exactly this leader: what it knows of the others is of no use to
    /// the next one.
    async fn change(
        &self,
        seen: &RaftMetrics<TypeConfig>,
        changes: ChangeMembers<u64, MemberNode>,
    ) -> Result<u64, Failed> {
        let preconditions = [
            Precondition::LastMembershipLogId {
                last_membership_log_id: *seen.membership_config.log_id(),
            },
            Precondition::CommittedLeaderId {
                committed_leader_id: seen.vote.leader_id.to_committed(),
            },
        ];
        let changed = self
            .raft
            .change_membership_if(changes, false, preconditions)
            .await;
        match changed {
            Ok(response) => Ok(response.log_id.index),
            Err(error) => Err(failed(&error)),
        }
    }

    /// Finishes a change of voters of which only the first half was made.
    async fn flatten(&self, seen: &RaftMetrics<TypeConfig>) -> Result<u64, Failed> {
        self.change(seen, ChangeMembers::AddVoterIds(BTreeSet::new()))
            .await
    }

    /// Lets another voter lead. A voter that lacks an entry when it is told to campaign ignores that, and nobody leads until
    /// the next election; so it gets all there is before, and nothing new is appended meanwhile.
    async fn move_leader(&self, to: u64) -> Made {
        let ended = MembershipError::ShuttingDown;
        let mut receiver = self.raft.metrics();
        let _pause = self.appender.pause();
        let has_all = async {
            loop {
                {
                    let metrics = receiver.borrow_watched();
                    let last = metrics.last_log_index;
                    if metrics.current_leader != Some(metrics.id) || matched(&metrics, to) == last {
                        return Ok(());
                    }
                }
                receiver.changed().await.map_err(|_| ended.clone())?;
            }
        };
        if let Ok(has_all) = tokio::time::timeout(self.first_word, has_all).await {
            has_all?;
        } else {
            return Err(MembershipError::BadTransferee { id: to });
        }
        let triggered = self.raft.trigger().transfer_leader(to).await;
        triggered.map_err(|_| ended.clone())?;
        loop {
            {
                let metrics = receiver.borrow_watched();
                match metrics.current_leader {
                    Some(leader) if leader == to => return Ok(index(&metrics.last_applied)),
                    Some(leader) if leader != metrics.id => return Err(MembershipError::NotLeader),
                    Some(_) | None => {}
                }
            }
            receiver.changed().await.map_err(|_| ended.clone())?;
        }
    }

    /// Whether the disk of a member is full, as far as this leader was told.
    fn is_full(&self, id: u64) -> bool {
        if id == self.peers.own_id() {
            self.space.is_full()
        } else {
            self.counters.peer(id).no_space.load(Relaxed)
        }
    }

    /// The voters whose disks are full, if those that answer and have room are no majority. None where this member does not lead.
    pub(crate) fn full_voters(&self) -> Vec<u64> {
        let metrics = self.metrics();
        if metrics.current_leader != Some(metrics.id) {
            return Vec::new();
        }
        let heard = self.circumstances(&metrics).heard;
        let has_room = |id: &&u64| heard.contains(*id) && !self.is_full(**id);
        let membership = metrics.membership_config.membership();
        let mut configs = membership.get_joint_config().iter();
        if configs.all(|voters| 2 * voters.iter().filter(has_room).count() > voters.len()) {
            return Vec::new();
        }
        membership.voter_ids().filter(|id| self.is_full(*id)).collect()
    }

    /// The voter that should lead next: one that answers, and of those one that has room on its disk, and most of the log.
    fn successor(&self, metrics: &RaftMetrics<TypeConfig>) -> Option<u64> {
        let heard = self.circumstances(metrics).heard;
        let is_reached = |id: u64| heard.contains(&id) && self.counters.peer(id).active.load(Relaxed);
        let voters = metrics.membership_config.membership().voter_ids();
        voters
            .filter(|id| *id != metrics.id && is_reached(*id))
            .max_by_key(|id| (!self.is_full(*id), matched(metrics, *id)))
    }

    /// Lets another member lead, if this one leads. Before it ends, as nobody would lead until the others miss it; and when its disk is
    /// full, as a leader without room refuses the writes of all.
    pub(crate) async fn hand_over(&self) {
        let metrics = self.metrics();
        if metrics.current_leader != Some(metrics.id) {
            return;
        }
        let Some(successor) = self.successor(&metrics) else {
            return;
        };
        let change = Change::MoveLeader { to: Some(successor) };
        // No longer than an election takes, which follows if this fails.
        match tokio::time::timeout(self.first_word, self.make(&change)).await {
            Ok(Ok(_)) => tracing::info!(member = format!("{successor:016x}"), "another member leads now"),
            Ok(Err(error)) => tracing::info!(%error, "no other member was made the leader"),
            Err(_) => tracing::info!("no other member was made the leader in time"),
        }
    }

    /// Finishes what was begun, for as long as the member lives: changes of which a former leader made only half, and
    /// voters that have caught up. Steps aside when its disk is full. Runs as a task.
    pub(crate) async fn keep_up(self, interval: Duration) {
        let mut had_room = Instant::now();
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let metrics = self.metrics();
            if metrics.running_state.is_err() {
                return;
            }
            if metrics.current_leader == Some(metrics.id) {
                self.finish(&metrics).await;
            }
            if !self.space.is_full() {
                had_room = Instant::now();
            } else if had_room.elapsed() > MAKING_ROOM {
                had_room = Instant::now();
                if self.successor(&metrics).is_some_and(|id| !self.is_full(id)) {
                    self.hand_over().await;
                }
            }
        }
    }

    async fn finish(&self, metrics: &RaftMetrics<TypeConfig>) {
        let stored = &metrics.membership_config;
        let is_joint = stored.membership().get_joint_config().len() > 1;
        let caught_up = || self.caught_up(metrics);
        if !is_joint && caught_up().is_none() {
            return;
        }
        // Whoever makes a change now may be about to finish it by itself.
        let Ok(_one) = self.changing.try_lock() else {
            return;
        };
        let finished = if is_joint {
            self.flatten(metrics).await
        } else if let Some((id, node)) = caught_up() {
            let promoted = self.change(metrics, promotion(id, node)).await;
            if promoted.is_ok() {
                tracing::info!(
                    member = format!("{id:016x}"),
                    "a member has caught up and votes from now on"
                );
            }
            promoted
        } else {
            return;
        };
        if let Err(Failed::For(error) | Failed::Again(error)) = finished {
            tracing::debug!(%error, "a change of the membership is finished later");
        }
    }

    /// A member that was added as a voter, has started, answers, and has all but the newest entries.
    fn caught_up<'a>(&self, metrics: &'a RaftMetrics<TypeConfig>) -> Option<(u64, &'a MemberNode)> {
        let last = metrics.last_log_index.unwrap_or(0);
        let (replication, heard) = (metrics.replication.as_ref()?, metrics.heartbeat.as_ref()?);
        let is_ready = |id: &u64| {
            let matched = replication.get(id).and_then(Option::as_ref);
            let answered = heard.get(id).and_then(Option::as_ref);
            matched.is_some_and(|matched| matched.index + READY_LAG >= last)
                && answered.is_some_and(|at| at.elapsed() < self.silence)
        };
        metrics
            .membership_config
            .membership()
            .nodes()
            .find(|(id, node)| node.promote_when_ready && node.life != 0 && is_ready(id))
            .map(|(id, node)| (*id, node))
    }
}

/// How much of the log a member has, as its leader knows.
fn matched(metrics: &RaftMetrics<TypeConfig>, id: u64) -> Option<u64> {
    let matched = metrics.replication.as_ref()?.get(&id)?.as_ref()?;
    Some(matched.index)
}

fn index(log_id: &Option<LogId>) -> u64 {
    log_id.as_ref().map_or(0, |log_id| log_id.index)
}

fn failed(error: &RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Failed {
    let RaftError::APIError(error) = error else {
        return Failed::For(MembershipError::ShuttingDown);
    };
    match error {
        ClientWriteError::ForwardToLeader(_) => Failed::For(MembershipError::NotLeader),
        // Asking again finds out what became of it.
        ClientWriteError::LogEntryDiscarded(_) => Failed::For(MembershipError::NotLeader),
        ClientWriteError::PreconditionFailed(_) => Failed::Again(MembershipError::Busy),
        ClientWriteError::ChangeMembershipError(error) => match error {
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_) => {
                Failed::Again(MembershipError::Busy)
            }
            // The plan was made for this membership, so none of these is expected.
            other => {
                tracing::error!(error = %other, "a planned change of the membership was refused");
                Failed::For(MembershipError::Busy)
            }
        },
    }
}
