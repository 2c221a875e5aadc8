//! The public API of a member.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_store::{AlarmKind, Auth, Caller, Command, CommandError, FeatureLevel, Outcome, State};
use futures_util::future::BoxFuture;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::{Mutex, oneshot, watch};
use tokio::task::JoinHandle;

use crate::barrier::Barrier;
use crate::baseline::Baseline;
use crate::disk::{AnchoredDisk, Disk};
use crate::error::{OpenError, ProposeError, ReadError, ShutdownError};
use crate::health::{Health, Stall};
use crate::identity;
use crate::leadership::{Leadership, Mandate};
use crate::lease::requests::{LeaseOperation, LeaseRequests};
use crate::maintenance::Maintenance;
use crate::membership::forward::Changes;
use crate::membership::publish::MembershipStatus;
use crate::membership::{self, Change};
use crate::peer::notices::Notices;
use crate::proposal::deliver::Deliver;
use crate::proposal::queue::{Origin, Proposer, Response};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::Published;
use crate::raft::types::Raft;
use crate::raft_thread::Running;
use crate::space::LogSpace;
use crate::stats::{Counters, InProgress};
use crate::upgrade::UpgradeCheck;
use crate::wal::log::Owner;
use crate::{MemberConfig, MemberInfo, MemberStatus, MembershipError};

/// Result of a command that this member has applied.
#[derive(Debug)]
pub struct Applied {
    /// Result from the state machine. A command that failed has changed nothing.
    pub result: Result<Outcome, CommandError>,
    /// Revision of the store after the command.
    pub revision: i64,
    /// Raft term of the entry that carried it.
    pub term: u64,
    /// When this member began to apply the committed entry, and when it published the resulting state.
    pub applying: Option<Range<Instant>>,
}

/// A running member. Clones are handles to the same member.
///
/// A member has five threads: for Raft and peer traffic, for applying entries, for writing the log, for
/// preparing and removing log files, and for checkpoints and snapshots. Responses are delivered on the tokio
/// runtime that opened the member, which may be a current-thread runtime. A member [without peers](Member::has_no_peers)
/// runs Raft on such a runtime too, so that must keep running until the member has stopped.
///
/// [`Member::shutdown`] stops the member and waits for it. Dropping the last handle stops it in the
/// background.
#[derive(Clone)]
pub struct Member(Arc<Running>);

pub(crate) struct Inner {
    pub(crate) config: MemberConfig,
    pub(crate) owner: Owner,
    pub(crate) counters: Arc<Counters>,
    /// Bound addresses of the peer listeners.
    pub(crate) listening: Vec<SocketAddr>,
    pub(crate) membership_status: MembershipStatus,
    pub(crate) changes: Changes,
    pub(crate) notices: Notices,
    pub(crate) upgrade: UpgradeCheck,
    pub(crate) baseline: Baseline,
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) published: Published,
    pub(crate) proposer: Proposer,
    pub(crate) barrier: Barrier,
    pub(crate) deliver: Deliver,
    pub(crate) maintenance: Maintenance,
    pub(crate) tasks: std::sync::Mutex<Vec<JoinHandle<()>>>,
    /// Result of the shutdown. The mutex makes a second caller wait for the first.
    pub(crate) ended: Mutex<Option<Result<(), ShutdownError>>>,
    pub(crate) health: Arc<Health>,
    pub(crate) space: LogSpace,
    pub(crate) leadership: Leadership,
    pub(crate) lease_requests: LeaseRequests,
}

impl Member {
    /// Opens the member in `config.data_dir`, or creates it there according to `config.bootstrap`.
    ///
    /// Returns once the local state is recovered. A single-member cluster has then applied all acknowledged
    /// writes and accepts new ones. A joining member waits up to 10 minutes until it has received a
    /// membership that lists it. The caller must ensure that no other process uses the directory.
    // The future is boxed so that Raft's code is compiled once here, not in every calling crate.
    pub fn open(config: MemberConfig) -> BoxFuture<'static, Result<Member, OpenError>> {
        Box::pin(Self::open_on(Arc::new(AnchoredDisk::default()), config))
    }

    pub(crate) async fn open_on(disk: Arc<dyn Disk>, config: MemberConfig) -> Result<Member, OpenError> {
        let member = Member(Arc::new(Running::start(disk, config).await?));
        if member.status().is_leader {
            // A single member is thus raised before its first read. A failure is logged, and each write reports it.
            let _ = member.await_baseline().await;
        }
        Ok(member)
    }

    /// Proposes a command and waits until this member has applied it. Durable on a quorum when this returns
    /// `Ok`.
    ///
    /// Commands proposed concurrently share log entries and disk syncs. Dropping the future does not withdraw
    /// the command. The first command of a level above [`FeatureLevel::BASELINE`] needs a response from every member.
    pub async fn propose(&self, caller: Caller, command: Command) -> Result<Applied, ProposeError> {
        let mut applied = self.propose_by(Origin::Client, &caller, &[command]).await?;
        Ok(applied.pop().expect("each command has a result"))
    }

    /// Proposes a group of commands like [`Member::propose`], and returns the result of each.
    ///
    /// The commands are applied in the given order, with no other command between them. They are not a
    /// transaction: if the store refuses one, it still applies the following ones. An error concerns the whole
    /// group, which is written completely or not at all. Together, the commands may not exceed
    /// [`MemberConfig::max_request_bytes`].
    ///
    /// Concurrent groups may be applied in any order, so a client that needs an order waits for each group.
    pub async fn propose_in_order(
        &self,
        caller: &Caller,
        commands: &[Command],
    ) -> Result<Vec<Applied>, ProposeError> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        self.propose_by(Origin::Client, caller, commands).await
    }

    /// Returns a mandate if this member leads and a majority responds to it.
    ///
    /// A task that acts as the leader, for example to compact history, must first get the mandate, then read
    /// the state and decide, and finally call [`Member::propose_in_order_as_leader`].
    pub fn mandate(&self) -> Option<Mandate> {
        self.0.leadership.mandate()
    }

    /// Like [`Member::propose_in_order`], but the commands are written only in the term of `mandate`.
    /// [`ProposeError::NoLeader`] means that they were dropped.
    pub async fn propose_in_order_as_leader(
        &self,
        mandate: Mandate,
        caller: &Caller,
        commands: &[Command],
    ) -> Result<Vec<Applied>, ProposeError> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        self.propose_by(Origin::Leader(mandate.0), caller, commands).await
    }

    /// Returns whether a space alarm forbids a command. The store would refuse it too, but only after it had
    /// used scarce space in every member's log.
    async fn is_forbidden(&self, command: &Command) -> bool {
        let is_raised = || has_space_alarm(&self.state());
        // Another member may have cleared the alarm, so check again after a read barrier.
        command.grows() && is_raised() && self.read_barrier().await.is_ok() && is_raised()
    }

    async fn await_baseline(&self) -> Result<(), ProposeError> {
        let limit = Duration::from_millis(self.0.config.propose_timeout_ms);
        self.0.baseline.reached(limit - limit / 10).await
    }

    /// Checks that the members can apply a command that raises the store to `level`.
    async fn check_support(&self, level: FeatureLevel) -> Result<(), ProposeError> {
        self.read_barrier().await.map_err(|error| match error {
            ReadError::ShuttingDown => ProposeError::ShuttingDown,
            ReadError::TooManyRequests => ProposeError::TooManyRequests,
            _ => ProposeError::NoLeader { leader_id: None },
        })?;
        if self.state().feature_level() >= level {
            return Ok(());
        }
        self.0.upgrade.all_support(level).await
    }

    async fn propose_by(
        &self,
        origin: Origin,
        caller: &Caller,
        commands: &[Command],
    ) -> Result<Vec<Applied>, ProposeError> {
        let (level, has_alarm) = {
            let state = self.state();
            (state.feature_level(), has_space_alarm(&state))
        };
        // Boxing keeps the rare steps out of the future of every write.
        if level < FeatureLevel::BASELINE
            && !commands
                .iter()
                .all(|command| Baseline::is_needless_for(level, caller, command))
        {
            Box::pin(self.await_baseline()).await?;
        }
        let levels = commands
            .iter()
            .map(|command| FeatureLevel::raised_by(caller, command));
        let needed = levels.max().unwrap_or_default();
        if needed > level.max(FeatureLevel::BASELINE) {
            Box::pin(self.check_support(needed)).await?;
        }
        if has_alarm || self.0.space.is_full() {
            Box::pin(self.check_space(commands)).await?;
        }
        // The write would time out with an unknown outcome. After a refusal, the client can use another member.
        for stall in [Stall::Disk, Stall::Lag, Stall::Link] {
            if self.0.health.is_stalled_by(stall) {
                return Err(ProposeError::Stalled(stall));
            }
        }
        let receiver = self.0.proposer.enqueue(caller, commands, origin)?;
        self.await_outcome(receiver).await
    }

    /// A follower forwards a command that does not grow the data even when its own disk is full.
    async fn check_space(&self, commands: &[Command]) -> Result<(), ProposeError> {
        let Inner {
            leadership, space, ..
        } = &**self.0;
        let is_led = leadership
            .newest()
            .is_some_and(|leader| leader.id != leadership.own_id());
        for command in commands {
            if self.is_forbidden(command).await || !is_led && !space.has_space_for(command).await {
                return Err(ProposeError::NoSpace);
            }
            if is_led && command.grows() && space.is_short(true) {
                return Err(ProposeError::FollowerFull);
            }
        }
        Ok(())
    }

    async fn await_outcome(&self, receiver: Response) -> Result<Vec<Applied>, ProposeError> {
        let inner = &self.0;
        let _pending = InProgress::new(&inner.counters.proposals_pending);
        let timeout_ms = inner.config.propose_timeout_ms;
        let outcome = match tokio::time::timeout(Duration::from_millis(timeout_ms), receiver).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Err(ProposeError::Unavailable {
                reason: "the member stopped during the write".to_owned(),
            }),
            Err(_) => Err(ProposeError::Timeout { timeout_ms }),
        };
        if outcome.is_err() {
            inner.counters.proposals_failed.fetch_add(1, Relaxed);
        }
        outcome
    }

    /// Waits until [`Member::state`] holds every write that any client saw acknowledged before this call
    /// (Raft's ReadIndex). Concurrent calls share one round.
    pub async fn read_barrier(&self) -> Result<(), ReadError> {
        if self.0.health.is_stalled_by(Stall::Lag) {
            // Callers that retry must not spin.
            Box::pin(tokio::time::sleep(Duration::from_millis(
                self.0.config.heartbeat_interval_ms,
            )))
            .await;
            return Err(ReadError::Lagging);
        }
        let receiver = self.0.barrier.enqueue(&self.0.deliver)?;
        self.await_response(receiver).await
    }

    async fn await_response<T>(
        &self,
        receiver: oneshot::Receiver<Result<T, ReadError>>,
    ) -> Result<T, ReadError> {
        let timeout_ms = self.0.config.read_timeout_ms;
        match tokio::time::timeout(Duration::from_millis(timeout_ms), receiver).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Err(ReadError::ShuttingDown),
            Err(_) => match self.0.leadership.present() {
                Some(_) => Err(ReadError::Timeout { timeout_ms }),
                None => Err(ReadError::NoLeader { leader_id: None }),
            },
        }
    }

    /// Returns the newest applied state with one atomic load. The state is immutable and may be kept as long
    /// as needed.
    pub fn state(&self) -> Arc<State> {
        self.0.published.state()
    }

    /// Returns the cluster id that clients see. Revisions with different cluster ids cannot be compared. It
    /// equals the Raft group id unless the cluster was restored from a backup. Cheap enough to call for every
    /// response.
    pub fn cluster_id(&self) -> u64 {
        self.0
            .published
            .inspect(|state| state.cluster_id(self.0.owner.group_id))
    }

    /// Subscribes to new revisions. Each is sent after [`Member::state`] contains it, and intermediate
    /// revisions may be skipped. A change of users or roles sends the current revision again.
    pub fn applied(&self) -> watch::Receiver<i64> {
        self.0.published.revision()
    }

    /// Subscribes to the index of the last applied log entry. Unlike [`Member::applied`], it also reports
    /// changes that create no revision, such as the end of a lease without keys.
    pub fn applied_index(&self) -> watch::Receiver<u64> {
        self.0.published.applied_index()
    }

    /// Subscribes to the users and roles. Each version is sent after [`Member::state`] contains it, and
    /// intermediate versions may be skipped.
    pub fn auth_changes(&self) -> watch::Receiver<Arc<Auth>> {
        self.0.published.auth()
    }

    /// Returns whether another member is known to enforce newer users and roles than `auth`. A member that
    /// catches up learns this before it receives the log. It is never the case in a store without users.
    pub fn is_outdated(&self, auth: &Auth) -> bool {
        self.0.published.is_outdated(auth)
    }

    /// Returns the current Raft term. Cheap enough to call for every response.
    pub fn term(&self) -> u64 {
        self.0.leadership.term()
    }

    /// Returns whether there is a live leader: this member with a responding majority, or another member that
    /// was in contact within the maximum election timeout. Cheap enough to call for every request.
    pub fn has_leader(&self) -> bool {
        self.0.leadership.present().is_some()
    }

    /// Returns the id of the [live leader](Member::has_leader).
    pub fn leader_id(&self) -> Option<u64> {
        self.0.leadership.present()
    }

    /// Returns whether there is a live leader, and this member has applied what it had committed a few seconds ago.
    /// A hung disk alone does not make the data old.
    pub fn is_current(&self) -> bool {
        self.0.health.is_current()
    }

    /// Returns why this member makes no progress, if that is so. An idle member also syncs its log, so that a later
    /// call finds a hung disk.
    pub fn check_progress(&self) -> Option<Stall> {
        self.0.health.check_progress()
    }

    /// Returns whether writes have been waiting for this member's disk, its applier or its followers. Unlike
    /// [`Member::check_progress`], it causes no sync.
    pub fn is_stalled(&self) -> bool {
        let stalls = [Stall::Disk, Stall::Lag, Stall::Replication];
        stalls.into_iter().any(|stall| self.0.health.is_stalled_by(stall))
    }

    /// Returns whether this member was added as a learner and has not been promoted. The call is cheap on a
    /// voter.
    ///
    /// Returns `false` for a member that was added as a voter and is still catching up.
    pub fn is_learner(&self) -> bool {
        if self.0.raft.metrics().borrow_watched().state != ServerState::Learner {
            return false;
        }
        let own = self.0.owner.member_id;
        let members = self.members();
        members
            .iter()
            .find(|member| member.id == own)
            .is_none_or(|member| member.is_learner)
    }

    /// Returns the current status.
    pub fn status(&self) -> MemberStatus {
        let inner = &self.0;
        // These calls borrow the metrics, and two borrows must not overlap.
        let is_learner = self.is_learner();
        let leader_id = inner.leadership.present();
        let receiver = inner.raft.metrics();
        let metrics = receiver.borrow_watched();
        let index =
            |log_id: &Option<crate::raft::types::LogId>| log_id.as_ref().map_or(0, |log_id| log_id.index);
        let wal = inner.log.writer().stats();
        MemberStatus {
            group_id: inner.owner.group_id,
            member_id: inner.owner.member_id,
            name: inner.config.name.clone(),
            leader_id,
            is_leader: leader_id == Some(inner.owner.member_id),
            is_learner,
            term: metrics.current_term,
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed_index: index(&metrics.local_committed),
            applied_index: inner.published.position().index(),
            snapshot_index: index(&metrics.snapshot),
            purged_index: index(&metrics.purged),
            data_bytes: inner.published.state().size_bytes(),
            disk_usage: inner.maintenance.disk_usage(),
            log_syncs: wal.frames.load(Relaxed),
            log_bytes_written: wal.bytes.load(Relaxed),
            disk_free_bytes: inner.maintenance.free_bytes(),
            no_space: wal.no_space.load(Relaxed),
        }
    }

    /// Returns the voters whose disks are full, if the reachable voters with free space are not a majority.
    /// Further writes would then use the space that these voters need to recover. The list is empty unless
    /// this member leads.
    pub fn full_voters(&self) -> Vec<u64> {
        self.0.changes.lead.full_voters()
    }

    /// Returns the id of each other member and the number of log entries that it has not confirmed to this
    /// leader. The list is empty unless this member leads.
    pub fn unreplicated_entries(&self) -> Vec<(u64, u64)> {
        self.0.changes.lead.unreplicated_entries()
    }

    /// Renews a lease. Returns its TTL in seconds, or 0 if the lease does not exist.
    pub async fn lease_keep_alive(&self, id: i64) -> Result<i64, ReadError> {
        let ttls_secs = self.renew_leases(vec![id]).await?;
        Ok(ttls_secs.first().copied().unwrap_or(0))
    }

    /// Renews leases with one call to the leader. Returns the TTL of each in seconds, in the order of `ids`.
    /// A renewed lease does not expire until its TTL has passed since the start of this call.
    ///
    /// The TTL is 0 if the lease does not exist or the leader has decided to revoke it. That decision is
    /// dropped if the leader changes first, so only [`Member::state`] shows that a lease is gone for good.
    pub async fn renew_leases(&self, ids: Vec<i64>) -> Result<Vec<i64>, ReadError> {
        let receiver = self.0.lease_requests.request(LeaseOperation::Renew, ids)?;
        self.await_response(receiver).await
    }

    /// Returns the members in the locally applied membership, ordered by id.
    pub fn members(&self) -> Vec<MemberInfo> {
        membership::members(&self.0.published.position().membership)
    }

    /// Returns the version of another member if this one refuses it as too old.
    pub fn refused_version_of(&self, member_id: u64) -> Option<String> {
        self.0.upgrade.peers.versions().refused_version(member_id)
    }

    /// Adds a learner, or a voter that starts voting once it has caught up. Start the new member with
    /// [`Bootstrap::Existing`](crate::Bootstrap::Existing) afterwards.
    ///
    /// Like every membership change, the request is forwarded to the leader and returns once this member has
    /// applied it.
    pub async fn add_member(
        &self,
        peer_urls: Vec<String>,
        learner: bool,
    ) -> Result<MemberInfo, MembershipError> {
        let id = identity::random_u64().map_err(|_| MembershipError::Busy)?;
        let change = Change::Add {
            id,
            peer_urls: peer_urls.clone(),
            learner,
        };
        self.0.changes.change(change).await?;
        Ok(MemberInfo {
            id,
            peer_urls,
            is_learner: learner,
            ..MemberInfo::default()
        })
    }

    /// Removes a member permanently. Its id is never reused, and [`Member::removed`] returns on it.
    pub async fn remove_member(&self, id: u64) -> Result<(), MembershipError> {
        self.0.changes.change(Change::Remove { id }).await
    }

    /// Replaces the peer URLs of a member.
    pub async fn update_member(&self, id: u64, peer_urls: Vec<String>) -> Result<(), MembershipError> {
        self.0.changes.change(Change::Update { id, peer_urls }).await
    }

    /// Makes a learner a voter, once it has caught up.
    pub async fn promote_member(&self, id: u64) -> Result<(), MembershipError> {
        self.0.changes.change(Change::Promote { id }).await
    }

    /// Transfers leadership to another voter and waits until it leads. As in etcd, this works only on the
    /// leader.
    pub async fn move_leader(&self, id: u64) -> Result<(), MembershipError> {
        self.0.changes.move_leader(id).await
    }

    /// Waits until this member can serve clients: there is a leader, all entries committed before this call
    /// are applied, and the membership has this member's name and addresses. The store is also at
    /// [`FeatureLevel::BASELINE`], unless a key prevents that. Never returns if the member stops first.
    pub async fn ready(&self) {
        let mut published = self.0.membership_status.published.subscribe();
        // The sender lives as long as this handle.
        let _ = published.wait_for(|published| *published).await;
        loop {
            match self.read_barrier().await {
                Ok(()) => return self.0.baseline.attempted().await,
                Err(ReadError::ShuttingDown) => return std::future::pending().await,
                Err(error) => {
                    tracing::debug!(%error, "the cluster is not ready yet");
                    tokio::time::sleep(Duration::from_millis(self.0.config.heartbeat_interval_ms)).await;
                }
            }
        }
    }

    /// Waits until this member learns that it was removed from the cluster. It can no longer serve requests
    /// and should be shut down.
    pub async fn removed(&self) {
        let mut removed = self.0.membership_status.removed.subscribe();
        // The sender lives as long as this handle.
        let _ = removed.wait_for(|removed| *removed).await;
    }

    /// Waits until this member has replaced the files that it wrote before the redaction at `revision`.
    pub async fn scrubbed(&self, revision: i64) {
        self.0.maintenance.wait_until_scrubbed(revision).await;
    }

    /// Checks that the log is still at its path, and returns the file that was removed, moved or replaced if it
    /// is not. The member then stores nothing any more, and should be shut down.
    pub fn displaced_file(&self) -> Option<&Path> {
        self.0.maintenance.disk().displaced()
    }

    /// Makes the member leave its directory alone, because `file` was removed, moved or replaced.
    pub fn displace(&self, file: &Path) {
        self.0.maintenance.disk().displace(file);
    }

    /// Returns the bound addresses of `listen_peers`, with port 0 replaced by the actual port.
    pub fn peer_addresses(&self) -> Vec<SocketAddr> {
        self.0.listening.clone()
    }

    /// See [`MemberConfig::has_no_peers`]. Such a member applies small writes on the runtime that opened it.
    pub fn has_no_peers(&self) -> bool {
        self.0.config.has_no_peers()
    }

    /// Returns the channel for messages to the other members that bypass the log.
    pub fn notices(&self) -> &Notices {
        &self.0.notices
    }

    /// Returns the counters accumulated since the member was opened.
    pub fn stats(&self) -> &Counters {
        &self.0.counters
    }

    /// Queries the leader for the remaining seconds of each lease, rounded up and in the order of `ids`. An
    /// unknown lease yields `None`.
    pub async fn lease_times(&self, ids: &[i64]) -> Result<Vec<Option<i64>>, ReadError> {
        let receiver = self
            .0
            .lease_requests
            .request(LeaseOperation::Times, ids.to_vec())?;
        let responses = self.await_response(receiver).await?;
        Ok(responses
            .into_iter()
            .map(|left| (left >= 0).then_some(left))
            .collect())
    }

    /// Stops the member: rejects new requests, finishes those in flight, writes a checkpoint and closes all
    /// files. Any process can then open the directory again. A second call waits for the first and returns
    /// the same result.
    pub async fn shutdown(&self) -> Result<(), ShutdownError> {
        let mut ended = self.0.ended.lock().await;
        if let Some(result) = &*ended {
            return result.clone();
        }
        let result = self.0.end().await;
        *ended = Some(result.clone());
        result
    }
}

pub(crate) fn has_space_alarm(state: &State) -> bool {
    let has = |kind| state.has_alarm(kind);
    // The corruption alarm takes precedence, so the store reports that error.
    (has(AlarmKind::NoSpace) || has(AlarmKind::DiskFull)) && !has(AlarmKind::Corrupt)
}

impl Inner {
    /// Runs among Raft's tasks.
    pub(crate) async fn end(&self) -> Result<(), ShutdownError> {
        self.changes.lead.hand_over().await;
        self.proposer.close();
        self.barrier.close();
        self.lease_requests.close();
        // The wait is bounded, so that a hanging disk cannot block the shutdown. The remaining writes were
        // never acknowledged.
        let limit = Duration::from_millis(self.config.propose_timeout_ms);
        if self.maintenance.disk().displaced().is_none()
            && tokio::time::timeout(limit, self.proposer.drained())
                .await
                .is_err()
        {
            tracing::warn!("some writes were still in flight when the member stopped");
        }
        for task in self.tasks.lock().ignore_poison().drain(..) {
            task.abort();
        }
        let raft = self.raft.shutdown().await;
        self.proposer.fail_queued();
        let checkpoint = self.maintenance.close(self.published.position()).await;
        self.log.writer().close();
        self.log.writer().ended().await;
        raft.map_err(|error| ShutdownError::Task(format!("the Raft task stopped abnormally: {error}")))?;
        checkpoint.map_err(ShutdownError::Checkpoint)
    }
}

#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod install_tests;
#[cfg(test)]
mod tests;
