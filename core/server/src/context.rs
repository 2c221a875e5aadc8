//! State that all services of a member share, and the path by which they propose commands.
//!
//! Limits that depend on this member's settings, such as `max_txn_ops` and the quota, are checked before a
//! command is proposed and never when it is applied. Exceeding the quota raises an alarm. Alarms are
//! replicated, so all members reject the same commands from the same log entry on.

mod propose;
pub(crate) mod restore_notice;
pub(crate) mod split;
pub(crate) mod term;
mod tree_writes;
pub(crate) mod validation;
pub(crate) mod variables;
mod wording;

use std::sync::Arc;

use cfgstore_host::host::handover::Handover;
use cfgstore_host::net::budget::MemoryBudget;
use cfgstore_proto::etcdserverpb::ResponseHeader;
use cfgstore_replica::{Bootstrap, Member};
use cfgstore_server_base::audit::AuditLog;
use cfgstore_server_base::certificates::Certificates;
use cfgstore_server_base::errors::{self, ClosedReason};
use cfgstore_server_base::metrics::Metrics;
use cfgstore_server_base::stop::Stop;
use cfgstore_server_base::trace::{SpanKind, Tracer};
use cfgstore_server_base::workers::Workers;
use cfgstore_store::{
    Access, Alarm, AlarmChange, AlarmKind, AuthError, Caller, CheckLimits, Command, Outcome, State,
};
use cfgstore_vocabulary::{Finding, Topic, codes, release_0_6};
use futures_util::FutureExt;
use tokio::sync::{Mutex, Semaphore};
use tonic::Status;

use crate::auth::{self, Authenticator};
use crate::config::Config;
use crate::no_data::NoData;
use crate::secrets::Secrets;
use crate::tasks::compaction_hashes::CompactionHashes;
use crate::tasks::compactor;
use crate::tasks::leader_loss::LeaderLoss;
use crate::watch::Hub;
use validation::Validator;

/// Maximum number of attempts when concurrent changes invalidate the validation of a command.
pub(crate) const MAX_PROPOSAL_ATTEMPTS: usize = 10;

/// Estimated quota cost of a put in addition to its key and value (as in etcd).
pub(crate) const PUT_COST_BYTES: usize = 256;

/// Maximum number of snapshots being sent. Each occupies a thread and keeps a version of the state in memory.
const MAX_SNAPSHOTS: usize = 4;

/// Calls that visit more keys run on a worker thread, so that they do not delay other calls.
pub(crate) const INLINE_KEYS: usize = 4_096;

/// Enough for a login. Without this allowance, a stranger who fills the budget would lock out all users.
const LOGIN_BYTES: usize = 2_048;

/// State shared by all services of one server.
pub struct Context {
    /// The result of [`Config::transport_warnings`] at startup.
    pub(crate) transport_warnings: Vec<String>,
    pub(crate) certificates: Arc<Certificates>,
    /// Whether the other members have reached this one since its start.
    pub(crate) was_reached: std::sync::atomic::AtomicBool,
    /// Starts the task that finds that out.
    pub(crate) reachability_wanted: tokio::sync::Notify,
    /// Says that an agent has asked for the role of a web server's user.
    pub(crate) web_role_wanted: tokio::sync::Notify,
    /// The replica of the store.
    pub member: Member,
    /// Why the store serves no data. That ends only with this server.
    pub no_data: Option<NoData>,
    pub(crate) auth: Authenticator,
    pub(crate) audit: AuditLog,
    pub(crate) hub: Hub,
    pub(crate) handover: Arc<Handover>,
    pub(crate) tracer: Tracer,
    pub(crate) stop: Stop,
    pub(crate) metrics: Metrics,
    pub(crate) leader_loss: LeaderLoss,
    /// The settings, with the ports that the system chose.
    pub config: Config,
    pub(crate) validator: Validator,
    pub(crate) secrets: Arc<Secrets>,
    pub(crate) compaction_hashes: CompactionHashes,
    /// Threads for work that takes well under a second.
    pub(crate) short_work: Workers,
    /// Threads for work that takes seconds.
    pub(crate) long_work: Workers,
    /// Builds the watch responses for very large revisions. Each watch of such a revision needs a turn, so these
    /// threads are not shared with other calls.
    pub(crate) watch_work: Workers,
    /// Memory budget for large responses.
    pub(crate) response_budget: MemoryBudget,
    /// Memory budget for the requests of clients without credentials.
    pub(crate) anonymous_requests: MemoryBudget,
    /// Limits the number of snapshots being sent.
    pub(crate) snapshots: Arc<Semaphore>,
    /// Locked while a write compacts history to stay within the quota.
    pub(crate) quota_compaction: Mutex<()>,
    /// Locked from the check of a step that depends on what roles may read until it is applied.
    pub(crate) role_checks: Mutex<()>,
    pub(crate) split: std::sync::Mutex<split::ClusterSplit>,
    /// The id of this member.
    pub member_id: u64,
}

/// The result of a command that was applied successfully.
pub struct Done {
    pub(crate) outcome: Outcome,
    /// Header of the response.
    pub(crate) header: ResponseHeader,
}

impl Context {
    pub(crate) fn new(
        member: Member,
        config: Config,
        compaction_hashes: CompactionHashes,
        certificates: Arc<Certificates>,
    ) -> Context {
        let status = member.status();
        let hub = Hub::new(member.state().revision(), config.max_watches);
        let (short_work, long_work) = (Workers::for_short_work(), Workers::for_long_work());
        let role = match config.bootstrap {
            Bootstrap::Alone if config.node.is_none() => "embedded",
            _ => "member",
        };
        let is_standalone = config.peer_urls.is_empty() && member.members().len() == 1;
        Context {
            no_data: NoData::read(&config, &member.state()),
            transport_warnings: config.transport_warnings(),
            was_reached: false.into(),
            reachability_wanted: Default::default(),
            web_role_wanted: Default::default(),
            certificates,
            response_budget: MemoryBudget::new(config.max_pending_response_bytes),
            anonymous_requests: MemoryBudget::with_allowance(config.max_pending_bytes(), LOGIN_BYTES),
            auth: Authenticator::new(&config.auth, &member),
            audit: AuditLog::default(),
            hub,
            handover: Handover::open(&config.data_dir, is_standalone).into(),
            tracer: Tracer::start(&config.otlp, SpanKind::Server),
            stop: Stop::default(),
            metrics: Metrics::new(role, &config.metrics),
            leader_loss: LeaderLoss::default(),
            secrets: Arc::new(Secrets::new(&config)),
            config,
            validator: Validator::new(short_work.clone(), long_work.clone()),
            compaction_hashes,
            short_work,
            long_work,
            watch_work: Workers::for_long_work(),
            snapshots: Arc::new(Semaphore::new(MAX_SNAPSHOTS)),
            quota_compaction: Mutex::new(()),
            role_checks: Mutex::new(()),
            split: Default::default(),
            member_id: status.member_id,
            member,
        }
    }

    /// Returns the id that clients see in response headers and in the mirror. See [`Member::cluster_id`].
    pub(crate) fn cluster_id(&self) -> u64 {
        self.member.cluster_id()
    }

    /// Returns whether every member knows the [`WebRole`](cfgstore_store::WebRole). Until then, no host adds it to a
    /// call, because that would make a write fail which the caller's other roles allow.
    pub(crate) fn all_know_web_role(&self) -> bool {
        self.member.has_no_peers()
            || self.member.state().feature_level() >= cfgstore_store::FeatureLevel::Subtrees
    }

    /// Returns whether this member has been without a leader, or behind it, for several election timeouts.
    pub fn is_cut_off(&self) -> bool {
        !self.member.is_current() && self.leader_loss.lost().now_or_never().is_some()
    }

    /// Returns the code and the reason of this member's stall, if it makes no progress.
    pub(crate) fn stall(&self) -> Option<(&'static str, String)> {
        let stall = self.member.check_progress();
        if self.member.status().no_space {
            return Some((codes::DISK_FULL, release_0_6::DISK_IS_FULL.to_owned()));
        }
        Some((codes::STALLED, stall?.to_string()))
    }

    /// Fails if a client that has a `reason` to be refused is refused now, because authentication is off.
    pub fn check_open(&self, reason: Option<ClosedReason>) -> Result<(), ClosedReason> {
        match reason {
            Some(reason) if !self.member.state().auth().is_enabled() => Err(reason),
            _ => Ok(()),
        }
    }

    /// Reports a store that takes no writes: it serves no data, or is private although the server has
    /// `--require-membership`.
    pub(crate) fn membership_finding(&self) -> Option<Finding> {
        if let Some(no_data) = self.no_data {
            return Some(no_data.finding());
        }
        let message = "this server has --require-membership, but belongs to no cluster";
        let remedy = "run `cfgctl join` here, or `cfgctl cluster create` for a new cluster";
        let is_outside = self.config.require_membership && self.config.peer_urls.is_empty();
        is_outside.then(|| Topic::Member.problem("no_membership", message, remedy))
    }

    /// Returns whether this member refuses most calls, as etcd's learners do. One that has joined serves its host's PHP.
    pub(crate) fn is_passive_learner(&self) -> bool {
        self.config.node.is_none() && self.member.is_learner()
    }

    /// Returns a response header for `revision`.
    pub(crate) fn header(&self, revision: i64) -> ResponseHeader {
        self.header_of_term(revision, self.member.term())
    }

    fn header_of_term(&self, revision: i64, term: u64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.cluster_id(),
            member_id: self.member_id,
            revision,
            raft_term: term,
        }
    }

    /// Returns a response header for this member's current revision.
    pub(crate) fn current_header(&self) -> ResponseHeader {
        self.header(self.member.state().revision())
    }

    /// Runs a permission check. A refusal is confirmed on a current state, because the right may have been
    /// granted at another member a moment ago.
    pub(crate) async fn permit(&self, check: impl Fn(&State) -> Result<(), Status>) -> Result<(), Status> {
        let checked = check(&self.member.state());
        if !checked.as_ref().is_err_and(errors::is_auth_refusal) {
            return checked;
        }
        Box::pin(self.linearizable()).await?;
        check(&self.member.state())
    }

    /// Returns the state for a read that accepts stale data. If this member knows that its users and roles are
    /// outdated, it catches up first.
    pub(crate) async fn serializable(&self) -> Result<Arc<State>, Status> {
        let state = self.member.state();
        if !self.member.is_outdated(state.auth()) {
            return Ok(state);
        }
        drop(state);
        self.linearizable().await?;
        Ok(self.member.state())
    }

    /// Like [`serializable`](Context::serializable), for calls that require the root role. The gate's check is
    /// not enough, because a client can delay its request until it has lost the role.
    pub(crate) async fn serializable_as_root(&self, caller: &Caller) -> Result<Arc<State>, Status> {
        let state = self.serializable().await?;
        auth::check(&state, caller, |access| access.check_root())?;
        Ok(state)
    }

    /// Returns the state for a linearizable read, if `caller` passes `check` in it.
    pub(crate) async fn read(
        &self,
        caller: &Caller,
        check: impl FnOnce(&Access<'_>) -> Result<(), AuthError>,
    ) -> Result<Arc<State>, Status> {
        self.linearizable().await?;
        let state = self.member.state();
        auth::check(&state, caller, check)?;
        Ok(state)
    }

    /// Like [`read`](Context::read), for calls that require the root role.
    pub(crate) async fn read_as_root(&self, caller: &Caller) -> Result<Arc<State>, Status> {
        self.read(caller, |access| access.check_root()).await
    }

    /// Builds the response to an applied write, on a worker if it covers many keys. Unlike a read, it waits for the
    /// worker without a timeout, because a rejection would imply that nothing was written.
    pub(crate) async fn build_write_response<T: Send + 'static>(
        &self,
        keys: usize,
        build: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        if keys <= INLINE_KEYS {
            return build();
        }
        self.short_work.run_when_free(build).await?
    }

    /// Returns the limits for commands from clients.
    pub(crate) fn limits(&self) -> CheckLimits {
        CheckLimits {
            max_txn_ops: self.config.max_txn_ops,
        }
    }

    /// Waits until this member has applied every write that was acknowledged anywhere before the call.
    pub(crate) async fn linearizable(&self) -> Result<(), Status> {
        self.member.read_barrier().await.map_err(errors::of_read)
    }

    /// Checks that `cost_bytes` more bytes fit in the quota, compacting first unless all history is kept. If they
    /// do not fit, raises the alarm, which makes every member reject such writes until it is disarmed.
    pub(crate) async fn check_quota(&self, cost_bytes: usize) -> Result<(), Status> {
        if self.fits_quota(&self.member.state(), cost_bytes) {
            return Ok(());
        }
        Box::pin(self.make_room(cost_bytes)).await
    }

    async fn make_room(&self, cost_bytes: usize) -> Result<(), Status> {
        let fits = |state: &State| self.fits_quota(state, cost_bytes);
        if self
            .config
            .auto_compaction
            .may_compact_early(&self.member.state())
        {
            compactor::compact_until(self, fits).await;
            if fits(&self.member.state()) {
                return Ok(());
            }
        }
        self.raise_quota_alarm().await;
        Err(errors::no_space())
    }

    fn fits_quota(&self, state: &State, cost_bytes: usize) -> bool {
        state.size_bytes().saturating_add(cost_bytes as u64) <= self.config.quota_backend_bytes
    }

    /// Raises the `NoSpace` alarm. A failure is only logged, because the next write over the quota retries.
    async fn raise_quota_alarm(&self) {
        let alarm = Alarm {
            kind: AlarmKind::NoSpace,
            member_id: self.member_id,
        };
        if self.member.state().alarms().contains(&alarm) {
            return;
        }
        let raise = Command::Alarm(AlarmChange { alarm, raised: true });
        match self.propose(Caller::internal(), raise).await {
            Ok(_) => tracing::warn!("the data has reached its quota, and an alarm is raised"),
            Err(error) => tracing::warn!(%error, "cannot raise the quota alarm"),
        }
    }
}

/// Opens a member in `dir` and returns its context, without starting any service.
#[cfg(test)]
pub(crate) async fn open(dir: &tempfile::TempDir) -> Arc<Context> {
    let config = Config::new(dir.path());
    let member = Member::open(config.member_config()).await.unwrap();
    Arc::new(Context::new(
        member,
        config,
        CompactionHashes::default(),
        Arc::default(),
    ))
}
