//! Starts a member: binds its listeners, reads or creates its identity, recovers its data and starts its
//! parts.

mod force_new;
mod monitor;
mod recover;
mod replay;
pub(crate) mod restart;
pub(crate) mod stored;

use std::sync::Arc;
use std::time::Duration;

use cfgstore_store::Store;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Config, LogIdOptionExt, SnapshotPolicy};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use crate::barrier::{Barrier, BarrierTask};
use crate::baseline::{Baseline, Rise};
use crate::disk::Disk;
use crate::error::OpenError;
use crate::failover::Failover;
use crate::health::Health;
use crate::identity::Identity;
use crate::leadership::{Contact, Leadership};
use crate::lease::lessor::Lessor;
use crate::lease::requests::{LeaseRequests, LeaseService, LeaseTask};
use crate::lease::{copies, expiry};
use crate::maintenance::Maintenance;
use crate::member::Inner;
use crate::membership::forward::Changes;
use crate::membership::lead::Coordinator;
use crate::membership::publish;
use crate::membership::publish::MembershipStatus;
use crate::open::recover::{Recovered, prepare, recover};
use crate::peer::handshake::Refused;
use crate::peer::link::Peers;
use crate::peer::notices::Notices;
use crate::peer::server::{Listeners, Services};
use crate::position::Position;
use crate::proposal::append::Appender;
use crate::proposal::deliver::Deliver;
use crate::proposal::forward::Forward;
use crate::proposal::pending::Pending;
use crate::proposal::queue::{Proposer, QueueLimits};
use crate::raft::applier::{Applier, Observers};
use crate::raft::log_store::LogStore;
use crate::raft::network::Network;
use crate::raft::state_machine::{Published, StateMachine};
use crate::raft::types::Raft;
use crate::repair::Repair;
use crate::snapshot::SnapshotDir;
use crate::snapshot::transfer;
use crate::space::DiskSpace;
use crate::space::LogSpace;
use crate::stats::Counters;
use crate::upgrade::UpgradeCheck;
use crate::wal::format::LogId;
use crate::wal::index::next_index;
use crate::wal::log::Log;
use crate::wal::writer::Writer;
use crate::{Bootstrap, MemberConfig, bootstrap, identity, peer, platform};

/// Timeout of each wait for the member to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(600);

/// Opens a member. All files except those of sled are accessed through `disk`.
pub(crate) async fn open(
    disk: Arc<dyn Disk>,
    mut config: MemberConfig,
    deliver: Deliver,
) -> Result<Arc<Inner>, OpenError> {
    config.validate()?;
    config.fatal = config.fatal.unless_displaced(disk.clone());
    let listeners = Listeners::bind(&config)?;
    if let Some(bound) = &config.bound {
        let _ = bound.send(listeners.addresses());
    }
    let settings = config.clone();
    let worker_disk = disk.clone();
    let identity = blocking(move || prepare(&*worker_disk, &settings)).await?;
    let is_new = identity.is_none();
    let identity = match identity {
        Some(identity) => identity,
        None => {
            let identity = bootstrap::identity(&config).await?;
            let (worker_disk, dir) = (disk.clone(), config.data_dir.clone());
            blocking(move || identity::write(&*worker_disk, &dir, identity)).await?;
            identity
        }
    };
    let settings = config.clone();
    let recovered = blocking(move || recover(disk, &settings, identity, is_new)).await?;
    start(config, recovered, listeners, deliver).await
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, OpenError> + Send + 'static,
) -> Result<T, OpenError> {
    platform::blocking(work).await.map_err(OpenError::raft)?
}

/// Starts the parts of the member. Each step depends on the steps before it.
async fn start(
    config: MemberConfig,
    recovered: Recovered,
    listeners: Listeners,
    deliver: Deliver,
) -> Result<Arc<Inner>, OpenError> {
    let (is_new, log_end) = (recovered.is_new, next_index(recovered.log.state.last));
    let (parts, store, maintenance) = Parts::start(config, recovered, deliver)?;
    let state_machine = parts.start_applier(store)?;
    let (refused, refusals) = mpsc::unbounded_channel();
    let (keep_from, kept_from) = watch::channel(0);
    let (raft, peers) = parts.start_raft(state_machine, refused, kept_from).await?;
    parts.check_cluster(&raft).await?;
    parts.initialize_membership(&raft, is_new).await?;
    let services = parts.services(raft, peers);
    let listening = listeners.addresses();
    let mut tasks = parts.serve_peers(listeners, &services, log_end, is_new).await?;
    let maintenance = parts.start_maintenance(maintenance, keep_from)?;
    let mut member = parts.assemble(&services, listening, maintenance);
    tasks.push(tokio::spawn(monitor::handle_refusals(
        refusals,
        member.membership_status.removed.clone(),
        member.config.fatal.clone(),
    )));
    tasks.extend(parts.spawn_write_tasks(&services));
    tasks.extend(parts.spawn_read_tasks(&services, &member));
    tasks.extend(parts.spawn_cluster_tasks(&services, &member));
    tasks.extend(parts.spawn_background_tasks(&member));
    member.tasks = tasks.into();
    Ok(Arc::new(member))
}

fn thread_error(config: &MemberConfig) -> impl FnOnce(std::io::Error) -> OpenError {
    OpenError::io("start the threads for", &config.data_dir)
}

/// Starts the log writer. `applied` is the last entry known to have been applied before the restart.
fn start_log(
    config: &MemberConfig,
    mut log: Log,
    position: &Position,
    applied: Option<LogId>,
    counters: Arc<Counters>,
) -> Result<LogStore, OpenError> {
    // An applied entry is committed, even if the log has not recorded that yet. This keeps a restart from
    // moving the state backwards.
    let mut state = log.state;
    if next_index(applied) <= next_index(state.last) {
        state.committed = state.committed.max(applied);
    }
    let space = DiskSpace::measure(
        &*log.settings.disk,
        &log.settings.dir,
        &position.state,
        config.segment_size_bytes,
    );
    log.reserve_bytes = space.reserve_bytes();
    let writer = Writer::start(log, counters, config.fatal.clone()).map_err(thread_error(config))?;
    Ok(LogStore::new(writer, state, config.entry_cache_bytes))
}

/// The parts that exist before Raft starts. All later steps share them.
struct Parts {
    config: MemberConfig,
    timing: Timing,
    identity: Identity,
    repair: Repair,
    counters: Arc<Counters>,
    log: LogStore,
    snapshots: SnapshotDir,
    published: Published,
    lessor: Lessor,
    proposer: Proposer,
    pending: Pending,
    deliver: Deliver,
}

impl Parts {
    /// Starts the log and creates the proposal queue. Also returns the inputs of the applier and of the
    /// maintenance worker.
    fn start(
        config: MemberConfig,
        recovered: Recovered,
        deliver: Deliver,
    ) -> Result<(Parts, Store, restart::Start), OpenError> {
        let member_id = recovered.identity.owner.member_id;
        let counters = Arc::new(Counters::default());
        let applied = recovered.maintenance.progress.applied;
        let log = start_log(
            &config,
            recovered.log,
            &recovered.position,
            applied,
            counters.clone(),
        )?;
        let limits = QueueLimits {
            request_bytes: config.max_request_bytes,
            batch_commands: config.max_batch_commands,
            batch_bytes: config.max_batch_bytes,
            queued_commands: config.max_queued_commands,
            queued_bytes: config.max_queued_bytes,
        };
        let proposer = Proposer::new(limits, config.clock, deliver.clone());
        let session = identity::random_id()?;
        let lessor = Lessor::new(member_id);
        lessor.keep_copies(copies::read_deadlines(
            recovered.snapshots.disk(),
            &config.data_dir,
        ));
        let parts = Parts {
            timing: Timing::new(&config),
            config,
            identity: recovered.identity,
            repair: recovered.repair,
            counters,
            log,
            snapshots: recovered.snapshots,
            published: Published::new(recovered.position),
            lessor,
            pending: Pending::new(member_id, session, proposer.clone(), deliver.clone()),
            proposer,
            deliver,
        };
        Ok((parts, recovered.store, recovered.maintenance))
    }

    fn start_applier(&self, store: Store) -> Result<StateMachine, OpenError> {
        let observers = Observers {
            published: self.published.clone(),
            lessor: self.lessor.clone(),
            pending: Some(self.pending.clone()),
            counters: self.counters.clone(),
            fatal: self.config.fatal.clone(),
            on_compaction: self.config.on_compaction.clone(),
        };
        Ok(StateMachine {
            applier: Applier::start(store, observers).map_err(thread_error(&self.config))?,
            published: self.published.clone(),
            snapshots: self.snapshots.clone(),
            log: Some(self.log.clone()),
            counters: self.counters.clone(),
            fatal: self.config.fatal.clone(),
        })
    }

    async fn start_raft(
        &self,
        state_machine: StateMachine,
        refused: mpsc::UnboundedSender<Refused>,
        kept_from: watch::Receiver<u64>,
    ) -> Result<(Raft, Peers), OpenError> {
        let owner = self.identity.owner;
        let config = raft_config(&self.config, owner.group_id)?;
        let peers = Peers::new(
            &self.config,
            self.identity,
            self.published.clone(),
            self.counters.clone(),
            refused,
        );
        let network = Network {
            peers: peers.clone(),
            repair: self.repair.clone(),
            kept_from,
            snapshots: transfer::Sender {
                peers: peers.clone(),
                snapshots: self.snapshots.clone(),
                published: self.published.clone(),
            },
            backoff: Duration::from_millis(self.config.heartbeat_interval_ms),
        };
        let raft = Raft::new(owner.member_id, config, network, self.log.clone(), state_machine).await;
        Ok((raft.map_err(OpenError::raft)?, peers))
    }

    /// Refuses a directory whose membership contradicts the settings. Only Raft knows one that is still in the log.
    async fn check_cluster(&self, raft: &Raft) -> Result<(), OpenError> {
        let expects_others = match &self.config.bootstrap {
            Bootstrap::New { members, .. } | Bootstrap::Existing { members } => members.len() > 1,
            Bootstrap::Discovered(_) => true,
            Bootstrap::Alone => false,
        } && !self.config.force_new_cluster;
        if !self.config.refuse_cluster && !expects_others {
            return Ok(());
        }
        let own_id = self.identity.owner.member_id;
        let found = raft.with_raft_state(move |state| {
            let nodes = || state.membership_state.effective().membership().nodes();
            (
                nodes().any(|(_, node)| !node.peer_urls.is_empty()),
                nodes().any(|(id, _)| *id == own_id),
            )
        });
        let (has_peer_urls, is_listed) = found.await.map_err(OpenError::raft)?;
        let dir = self.config.data_dir.clone();
        let error = if has_peer_urls && self.config.refuse_cluster {
            OpenError::ClusterMember(dir)
        } else if !has_peer_urls && is_listed && expects_others {
            // Each of the members would serve its own store, and report no fault.
            OpenError::SingleHostStore(dir)
        } else {
            return Ok(());
        };
        let _ = raft.shutdown().await;
        Err(error)
    }

    /// Writes the first membership to an empty log, unless this member joins an existing cluster.
    async fn initialize_membership(&self, raft: &Raft, is_new: bool) -> Result<(), OpenError> {
        if !raft.is_initialized().await.map_err(OpenError::raft)?
            && let Some(members) = bootstrap::first_members(&self.config, self.identity, is_new).await?
        {
            raft.initialize(members).await.map_err(OpenError::raft)?;
        }
        Ok(())
    }

    /// Creates the parts that serve other members.
    fn services(&self, raft: Raft, peers: Peers) -> Services {
        let (config, member_id) = (&self.config, self.identity.owner.member_id);
        let appender = Appender::new(config.max_batch_bytes);
        let space = LogSpace {
            log: self.log.clone(),
            reserve_bytes: (config.max_request_bytes + config.max_batch_bytes) as u64 + (32 << 10),
        };
        let contact = Contact::new();
        let leadership = Leadership::new(
            raft.clone(),
            member_id,
            contact.clone(),
            self.timing.contact_timeout,
        );
        let lead = Coordinator::new(
            config,
            leadership.clone(),
            appender.clone(),
            peers.clone(),
            self.counters.clone(),
            space.clone(),
        );
        let failover = Failover {
            leadership: leadership.clone(),
            peers: peers.clone(),
            limit: Duration::from_millis(config.heartbeat_interval_ms),
        };
        let lease_service = LeaseService {
            barrier: Barrier::default(),
            lessor: self.lessor.clone(),
            published: self.published.clone(),
            counters: self.counters.clone(),
        };
        Services {
            identity: self.identity,
            raft,
            published: self.published.clone(),
            contact,
            leadership,
            failover,
            repair: self.repair.clone(),
            proposer: self.proposer.clone(),
            appender,
            lease_service,
            space,
            lead,
            notices: Notices::new(peers.clone(), self.published.clone()),
            peers,
            snapshots: self.snapshots.clone(),
            counters: self.counters.clone(),
            keep_alive: self.timing.keep_alive,
        }
    }

    /// Starts the peer server and waits until the member is ready. `log_end` is the index after the last
    /// recovered entry.
    ///
    /// The first membership must already be in the log: an earlier vote would prevent its initialization.
    async fn serve_peers(
        &self,
        listeners: Listeners,
        services: &Services,
        log_end: u64,
        is_new: bool,
    ) -> Result<Vec<JoinHandle<()>>, OpenError> {
        let member_id = self.identity.owner.member_id;
        if log_end > 0 {
            // This must finish before peers can call. After `--force-new-cluster` the log lists only this
            // member, while the last saved state still accepts the former members.
            become_ready(&services.raft, member_id, log_end).await?;
        }
        let versions = services.peers.versions().clone();
        versions.await_all(member_id, &self.published);
        let mut tasks = peer::server::serve(listeners, services)?;
        tasks.push(tokio::spawn(
            versions.ask_when_needed(self.config.clone(), self.published.clone()),
        ));
        become_ready(&services.raft, member_id, log_end).await?;
        // Programs read from a member that has joined with a token, and must not see a half-received log after a crash.
        let is_behind =
            self.config.chooses_voters && !self.identity.was_member_by(self.published.position().index());
        if (is_new || is_behind) && matches!(self.config.bootstrap, Bootstrap::Existing { .. }) {
            joined(&self.published, member_id).await?;
        }
        Ok(tasks)
    }

    fn start_maintenance(
        &self,
        start: restart::Start,
        keep_from: watch::Sender<u64>,
    ) -> Result<Maintenance, OpenError> {
        Maintenance::start(
            &self.config,
            start,
            self.snapshots.clone(),
            self.published.clone(),
            self.log.clone(),
            self.counters.clone(),
            keep_from,
        )
        .map_err(thread_error(&self.config))
    }

    /// Builds the member, still without its tasks.
    fn assemble(
        &self,
        services: &Services,
        listening: Vec<std::net::SocketAddr>,
        maintenance: Maintenance,
    ) -> Inner {
        let changes = Changes::new(
            &self.config,
            services.lead.clone(),
            services.raft.clone(),
            services.peers.clone(),
            self.published.clone(),
            Handle::current(),
        );
        Inner {
            config: self.config.clone(),
            owner: self.identity.owner,
            counters: self.counters.clone(),
            listening,
            membership_status: MembershipStatus::default(),
            changes,
            notices: services.notices.clone(),
            upgrade: UpgradeCheck {
                peers: services.peers.clone(),
                published: self.published.clone(),
                runtime: Handle::current(),
                timeout: Duration::from_millis(self.config.propose_timeout_ms / 2),
            },
            baseline: Baseline::default(),
            raft: services.raft.clone(),
            log: self.log.clone(),
            published: self.published.clone(),
            proposer: self.proposer.clone(),
            barrier: services.lease_service.barrier.clone(),
            deliver: self.deliver.clone(),
            maintenance,
            tasks: Default::default(),
            ended: tokio::sync::Mutex::new(None),
            health: Health::new(
                &self.config,
                services.leadership.clone(),
                services.space.clone(),
                self.repair.clone(),
                self.published.applied_index(),
            ),
            space: services.space.clone(),
            leadership: services.leadership.clone(),
            lease_requests: LeaseRequests::default(),
        }
    }

    fn spawn_write_tasks(&self, services: &Services) -> Vec<JoinHandle<()>> {
        let forward = Forward {
            leadership: services.leadership.clone(),
            peers: services.peers.clone(),
            proposer: self.proposer.clone(),
            appender: services.appender.clone(),
            pending: self.pending.clone(),
            published: self.published.clone(),
            deliver: self.deliver.clone(),
            leader_timeout: self.timing.leader_timeout,
            backoff: self.timing.backoff,
        };
        vec![
            tokio::spawn(forward.run()),
            tokio::spawn(
                services
                    .appender
                    .clone()
                    .run(services.raft.clone(), self.timing.call),
            ),
        ]
    }

    /// Spawns the tasks that serve read barriers and lease requests.
    fn spawn_read_tasks(&self, services: &Services, member: &Inner) -> Vec<JoinHandle<()>> {
        let reads = BarrierTask {
            leadership: services.leadership.clone(),
            peers: services.peers.clone(),
            published: self.published.clone(),
            deliver: self.deliver.clone(),
            counters: self.counters.clone(),
            limit: self.timing.call,
            backoff: self.timing.backoff,
        };
        let leases = LeaseTask {
            leadership: services.leadership.clone(),
            peers: services.peers.clone(),
            lease_service: services.lease_service.clone(),
            deliver: self.deliver.clone(),
            limit: self.timing.call,
            backoff: self.timing.backoff,
        };
        vec![
            tokio::spawn(member.barrier.clone().run(reads)),
            tokio::spawn(member.lease_requests.clone().run(leases)),
        ]
    }

    /// Spawns the tasks that maintain leadership and membership.
    fn spawn_cluster_tasks(&self, services: &Services, member: &Inner) -> Vec<JoinHandle<()>> {
        let (leadership, peers, timing) = (&services.leadership, &services.peers, &self.timing);
        let heartbeat = Duration::from_millis(self.config.heartbeat_interval_ms);
        let lessor = self.lessor.clone();
        let note_quorum = move |has_quorum| lessor.note_quorum(has_quorum);
        vec![
            tokio::spawn(monitor::count_leaders(leadership.clone(), self.counters.clone())),
            tokio::spawn(
                leadership
                    .clone()
                    .send_heartbeats(heartbeat, self.counters.clone(), note_quorum),
            ),
            tokio::spawn(member.health.clone().run(services.lead.clone())),
            tokio::spawn(self.repair.clone().run(
                services.raft.clone(),
                peers.clone(),
                self.log.clone(),
                timing.call / 2,
            )),
            tokio::spawn(services.failover.clone().run()),
            tokio::spawn(services.lead.clone().run(heartbeat)),
            tokio::spawn(peer::removal::probe_while_leaderless(
                peers.clone(),
                leadership.clone(),
                self.published.clone(),
                timing.contact_timeout,
            )),
            tokio::spawn(peer::ping::check_leader(
                peers.clone(),
                leadership.clone(),
                self.published.clone(),
                Duration::from_millis(self.config.election_timeout_min_ms.max(1_000)),
            )),
            tokio::spawn(peer::ping::run(
                peers.clone(),
                timing.contact_timeout,
                timing.call,
            )),
            tokio::spawn(publish::run(
                self.config.clone(),
                self.identity,
                self.published.clone(),
                member.changes.clone(),
                member.membership_status.clone(),
            )),
        ]
    }

    fn spawn_background_tasks(&self, member: &Inner) -> Vec<JoinHandle<()>> {
        vec![
            tokio::spawn(Rise::new(member).run()),
            tokio::spawn(expiry::run(
                self.lessor.clone(),
                self.published.clone(),
                self.proposer.clone(),
                member.counters.clone(),
            )),
            tokio::spawn(copies::copy_deadlines_periodically(
                self.lessor.clone(),
                self.published.clone(),
                member.lease_requests.clone(),
                self.snapshots.clone(),
                self.config.data_dir.clone(),
            )),
            tokio::spawn(
                member
                    .maintenance
                    .clone()
                    .run(member.raft.clone(), self.proposer.clone()),
            ),
            tokio::spawn(monitor::watch_raft(
                member.raft.clone(),
                self.config.fatal.clone(),
            )),
        ]
    }
}

/// Timeouts derived from the settings.
struct Timing {
    /// A leader that is silent for this long is considered lost. Elections start earlier.
    contact_timeout: Duration,
    /// Timeout of a small peer call. It allows several round trips on a high-latency link.
    call: Duration,
    /// Keep-alive interval and timeout of incoming peer connections. It is long because a peer may be sending
    /// much data over a slow link.
    keep_alive: Duration,
    /// Delay before a retry.
    backoff: Duration,
    /// How long a proposal waits for a leader. It is shorter than the caller's timeout, so the caller learns
    /// that nothing was written.
    leader_timeout: Duration,
}

impl Timing {
    fn new(config: &MemberConfig) -> Self {
        let millis = Duration::from_millis;
        let propose = config.propose_timeout_ms;
        Self {
            contact_timeout: millis(config.election_timeout_max_ms),
            call: millis(config.election_timeout_max_ms),
            keep_alive: millis(5 * config.election_timeout_min_ms),
            backoff: millis((config.heartbeat_interval_ms / 2).clamp(1, 50)),
            leader_timeout: millis(propose - (propose / 10).min(500)),
        }
    }
}

fn raft_config(config: &MemberConfig, group_id: u64) -> Result<Arc<Config>, OpenError> {
    let raft = Config {
        cluster_name: format!("{group_id:016x}"),
        // A follower first waits for openraft's maximum (the leader lease), and then for a random time
        // between the minimum and the maximum. The sum stays within `election_timeout_max_ms`.
        election_timeout_min: config.election_timeout_max_ms * 3 / 10,
        election_timeout_max: config.election_timeout_max_ms / 2,
        // openraft also uses this as the heartbeat timeout, so it limits the link latency.
        // `Leadership::send_heartbeats` sends heartbeats more often.
        heartbeat_interval: config.election_timeout_max_ms / 4,
        // Snapshots and purges are decided by the maintenance thread.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 256,
        // A full channel blocks Raft and its heartbeats, so it must hold everything that is committed while a
        // slow command is applied.
        state_machine_channel_size: Some(1 << 20),
        install_snapshot_timeout: 60_000,
        enable_pre_vote: Some(true),
        // A restarted leader must be elected again, because its log may lack entries that the other members
        // committed.
        enable_leader_restore: Some(false),
        // A follower whose last write was damaged may mistake it for an incomplete one, and must get it again.
        allow_log_reversion: Some(true),
        ..Config::default()
    };
    raft.validate().map(Arc::new).map_err(OpenError::raft)
}

/// Waits until Raft knows its membership. A single voter also elects itself immediately and applies all
/// entries before `next_index`.
async fn become_ready(raft: &Raft, member_id: u64, next_index: u64) -> Result<(), OpenError> {
    let mut receiver = raft.metrics();
    let mut elected = false;
    let ready = async {
        loop {
            let (known, alone, leader, applied) = {
                let metrics = receiver.borrow_watched();
                metrics.running_state.as_ref().map_err(OpenError::raft)?;
                let mut voters = metrics.membership_config.voter_ids();
                let first = voters.next();
                let alone = first == Some(member_id) && voters.next().is_none();
                let applied = metrics.last_applied.next_index();
                // The metrics are empty until the Raft task has run once.
                (
                    first.is_some(),
                    alone,
                    metrics.current_leader == Some(member_id),
                    applied,
                )
            };
            // With several voters, only the leader knows whether the end of the log is committed.
            if known && (!alone || (leader && applied >= next_index.max(1))) {
                return Ok(());
            }
            if alone && !leader && !elected {
                elected = true;
                raft.trigger().elect(false).await.map_err(OpenError::raft)?;
            }
            receiver.changed().await.map_err(OpenError::raft)?;
        }
    };
    match tokio::time::timeout(READY_TIMEOUT, ready).await {
        Ok(ready) => ready,
        Err(_) => Err(OpenError::NotReady {
            waited_ms: READY_TIMEOUT.as_millis() as u64,
            state: raft.metrics().borrow_watched().to_string(),
        }),
    }
}

/// Waits until a joining member has applied a membership that lists it.
async fn joined(published: &Published, member_id: u64) -> Result<(), OpenError> {
    let mut applied = published.applied_index();
    let joined = applied.wait_for(|_| {
        let membership = published.position().membership;
        membership.membership().get_node(&member_id).is_some()
    });
    match tokio::time::timeout(READY_TIMEOUT, joined).await {
        Ok(_) => Ok(()),
        Err(_) => Err(OpenError::NotReady {
            waited_ms: READY_TIMEOUT.as_millis() as u64,
            state: "the leader has not sent a membership that lists this member".to_owned(),
        }),
    }
}
