//! Supplies the host's mirror with the data of remote members, using a single watch.
//!
//! The source loads the readable keys at one revision and then publishes every change. While the members
//! are unreachable, the data stays published but is no longer marked as current, so readers can determine its
//! age. The store is loaded again if the watch misses history or the store is restored from a backup. If no
//! member responds at startup, a [stored copy](super::stored_copy) is served.
//!
//! Nothing is received while the agent's [`rights`] are unconfirmed, so that new values are not
//! published under old permissions.
//!
//! If the agent may read only a part of the store, each change takes one more round trip, in which the member
//! confirms that all ranges are complete. Older releases of etcd can confirm a revision too early. The mirror then
//! lacks changes of that revision until the late events arrive and cause a new load. The first release of a store
//! also causes one. An agent that follows etcd has no candidates of releases.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::{ChangeBatch, ChangeKind, Client, ClusterPin, Error, Watch};
use cfgstore_mirror::{KeyRanges, Origin, Snapshot};
use cfgstore_proto::cfgstore::v1::HostKeys;
use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_server_base::start_error::StartError;
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, OptionFuture};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

use super::AgentConfig;
use super::backlog::{Backlog, publish_changes, publish_copy};
use super::change_lag::ChangeLag;
use super::keys::GrantedKeys;
use super::load::{Loaded, load};
use super::lock_keys::LockKeys;
use super::members::MemberList;
use super::monitor::Upstream;
use super::reporter::{Reporter, Reporting};
use super::rights::{self, Standing};
use super::stored_copy::StoredCopies;
use crate::host::mirror::{MirrorThread, Opening, Source};
use crate::host::mirror_writer::{MirrorProgress, MirrorWriter};
use crate::host::mirrors::{Mirrors, Rights};
use crate::host::report::HostIdentity;
use crate::host::rules::Rules;
use crate::host::saved::RightsSource;
use crate::host::shared::SharedHost;
use crate::host::sync::{Watched, Watcher};

/// Bounds of the exponential backoff between loads.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// How long a host without a mirror waits for the members before a stored copy is published.
const STORED_COPY_DELAY: Duration = Duration::from_millis(500);
/// Maximum number of already received revisions that are combined into one generation.
const MAX_PUBLISHED_REVISIONS: usize = 1024;

/// Whether the mirror follows the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SyncState {
    /// The first copy is being loaded.
    Starting,
    Following,
    /// The mirror is not being updated, for the given reason.
    Failed(String),
    /// The members refuse the agent's credentials, and the mirrors have been emptied.
    Refused(String),
}

/// What the source shares with the services of the agent.
#[derive(Clone)]
pub(super) struct Shared {
    pub cluster: ClusterPin,
    pub keys: Arc<LockKeys>,
    pub sync_state: Watched<SyncState>,
    pub standing: Watched<Standing>,
    /// Signals that a process may wait for a revision that changed no readable key.
    pub catch_up: Arc<Notify>,
    /// Signals each write and lock of a local process.
    pub writes: Arc<Notify>,
    pub upstream: Arc<Upstream>,
    /// Set by each call of a local process.
    pub was_called: Arc<AtomicBool>,
}

impl Default for Shared {
    fn default() -> Shared {
        Shared {
            cluster: ClusterPin::default(),
            keys: Arc::default(),
            sync_state: Watched::new(SyncState::Starting),
            standing: Watched::new(Standing::Unknown),
            catch_up: Arc::default(),
            writes: Arc::default(),
            upstream: Arc::default(),
            was_called: Arc::default(),
        }
    }
}

/// Starts the mirror thread of an agent, and on it the reports, which share its connection and login. Does not
/// wait for the members.
pub(super) async fn start(
    config: &AgentConfig,
    rules: &Rules,
    shared: Shared,
) -> Result<(MirrorThread, Reporting), StartError> {
    let host = SharedHost::new(config, rules);
    let stored = StoredCopies::new(config.paths().last_copy(), config.seed.clone());
    let rights_path = config.paths().last_rights();
    let (rules, service_role) = (rules.clone(), config.services.role.clone());
    let client = config.client(&shared.cluster)?;
    let keys_path = config.data_dir.join(cfgstore_os::data_dir::LAST_KEYS);
    let members = MemberList::load(config, &shared.cluster);
    let for_reports = (client.clone(), shared.clone());
    // The mirror of a host that has just joined is still that of its own store.
    shared
        .cluster
        .learn(config.node.as_ref().map_or(0, |node| node.cluster_id));
    let joined = config.node.as_ref().map(|node| node.cluster_id);
    let new_source = move |mirrors: &mut Mirrors| {
        if let Some(id) = known_cluster(&mirrors.main, stored.last_copy.path()) {
            shared.cluster.learn(id);
        }
        let saved = rights::load(&rights_path);
        mirrors
            .host
            .state
            .update(|state| state.agent_rights.clone_from(&saved));
        // The mirrors that a former member has left keep their readers until the cluster says otherwise.
        let was_member = saved.is_none()
            && mirrors
                .main
                .current()
                .is_some_and(|it| Some(it.cluster_id()) == joined);
        let rights = saved.unwrap_or_else(rights::before_first_contact);
        let keys = GrantedKeys::load(keys_path, mirrors);
        let key_reports = Watched::new(HostKeys::default());
        let reported_keys = key_reports.watch();
        if !was_member {
            mirrors.set_rights(&rights, true);
        }
        mirrors.main.progress().update(|progress| {
            if let Some(published) = mirrors.main.current() {
                *progress = MirrorProgress {
                    publish_failed: progress.publish_failed,
                    ..MirrorProgress::of(published)
                };
            }
            progress.failing = true;
        });
        let standing = shared.standing.watch();
        tokio::spawn(rights::follow(
            client.clone(),
            rules,
            service_role,
            shared.standing.clone(),
            key_reports,
            shared.cluster.moves(),
        ));
        tokio::spawn(members.refresh_periodically(client.clone(), standing.clone()));
        RemoteSource {
            phase: Phase::due(),
            silent_members: shared.cluster.silent_members().into(),
            moves: shared.cluster.moves(),
            fallback_at: Some(Instant::now() + STORED_COPY_DELAY),
            backlog: Backlog::default(),
            backoff: MIN_BACKOFF,
            standing,
            rights,
            rights_path,
            keys,
            reported_keys,
            is_paused: true,
            awaits_report: false,
            earlier_connections: 0,
            follows_etcd: false,
            searched_generation: None,
            change_lag: ChangeLag::new(),
            client,
            stored,
            shared,
        }
    };
    let runtime = Arc::new(OnceLock::new());
    let started = runtime.clone();
    let thread = MirrorThread::start(host, Opening::AtStart, move |mirrors| {
        started.get_or_init(Handle::current);
        new_source(mirrors)
    })
    .await?;
    let (client, shared) = for_reports;
    let reporter = Reporter {
        client,
        identity: HostIdentity::new(&config.data_dir, config.node.as_ref(), ""),
        mirror: thread.mirror().clone(),
        shared,
    };
    Ok((
        thread,
        reporter.start(runtime.get().expect("the source has been created")),
    ))
}

/// Returns the id of the cluster that this host has reached before. A seed does not count.
fn known_cluster(writer: &MirrorWriter, last_copy: &Path) -> Option<u64> {
    let published = writer.current().filter(|published| !published.is_restored());
    if let Some(published) = published {
        return Some(published.cluster_id());
    }
    Snapshot::open_file(last_copy)
        .ok()
        .map(|saved| saved.cluster_id())
}

struct RemoteSource {
    phase: Phase,
    silent_members: Watcher<String>,
    moves: watch::Receiver<()>,
    backlog: Backlog,
    /// Delay before the next reload.
    backoff: Duration,
    /// When to fall back to a stored copy. `None` once that has been tried.
    fallback_at: Option<Instant>,
    standing: Watcher<Standing>,
    /// The rights that the mirrors reflect.
    rights: Arc<Rights>,
    rights_path: PathBuf,
    keys: GrantedKeys,
    reported_keys: Watcher<HostKeys>,
    /// Set while the rights are unconfirmed or empty. The phase then makes no progress.
    is_paused: bool,
    /// Set while the loaded copy is of another store than the mirror, until the members have said whether that was
    /// restored.
    awaits_report: bool,
    /// How often the watches before the current one were opened.
    earlier_connections: u64,
    /// Whether the last copy that this process loaded came from etcd.
    follows_etcd: bool,
    /// The generation whose oldest key the pin has.
    searched_generation: Option<u64>,
    change_lag: ChangeLag,
    client: Client,
    stored: StoredCopies,
    shared: Shared,
}

/// The source cycles through these phases. A failed load skips `Following`.
enum Phase {
    Loading(LocalBoxFuture<'static, Event>),
    Following(Box<Watch>),
    BackingOff { until: Instant },
}

impl Phase {
    /// Returns a phase that starts to load without a delay.
    fn due() -> Phase {
        Phase::BackingOff {
            until: Instant::now(),
        }
    }

    fn loading(client: Client, ranges: KeyRanges, shared: &Shared) -> Phase {
        let (held_before, catch_up) = (shared.keys.held(), shared.catch_up.clone());
        let load = async move {
            match load(&client, ranges, catch_up).await {
                Ok((copy, watch)) => Event::Loaded {
                    copy,
                    watch: Box::new(watch),
                    held_before,
                },
                Err(error) => Event::Failed(error),
            }
        };
        Phase::Loading(load.boxed_local())
    }

    async fn next_event(&mut self) -> Event {
        match self {
            Phase::Loading(load) => load.await,
            Phase::Following(watch) => match watch.next().await {
                Ok(first) => {
                    let (batches, error) = drain_ready(watch, first);
                    Event::Changes(batches, error)
                }
                Err(error) => Event::Failed(error),
            },
            Phase::BackingOff { until } => {
                sleep_until(*until).await;
                Event::BackoffElapsed
            }
        }
    }
}

enum Event {
    Standing(Standing),
    Keys(HostKeys),
    /// Writes have left this member. The watch must follow, or the host would not read them.
    Silent(String),
    /// Writes go to the leader now, and the watch follows them.
    Moved,
    LoadIsSlow,
    Loaded {
        copy: Loaded,
        watch: Box<Watch>,
        /// Keys of the locks that were held when loading started.
        held_before: HashSet<Bytes>,
    },
    /// New changes, and the error that ended the watch after them, if any.
    Changes(Vec<ChangeBatch>, Option<Error>),
    Failed(Error),
    BackoffElapsed,
}

impl Source for RemoteSource {
    type Event = Event;

    fn runtime() -> io::Result<Runtime> {
        cfgstore_server_base::runtime::runtime()
    }

    async fn next_event(&mut self) -> Option<Event> {
        Some(tokio::select! {
            biased;
            Some(keys) = self.reported_keys.next() => Event::Keys(keys),
            Some(standing) = self.standing.next() => Event::Standing(standing),
            Some(member) = self.silent_members.next() => Event::Silent(member),
            Ok(()) = self.moves.changed() => Event::Moved,
            event = self.phase.next_event(), if !self.is_paused => event,
            Some(()) = OptionFuture::from(self.fallback_at.map(sleep_until)) => Event::LoadIsSlow,
        })
    }

    fn handle(&mut self, event: Event, mirrors: &mut Mirrors) {
        if let Err(reason) = self.try_handle(event, mirrors) {
            self.schedule_reload(reason, mirrors);
        }
        self.report_upstream();
    }

    fn is_current(&self) -> bool {
        matches!(&self.phase, Phase::Following(watch) if watch.has_caught_up())
            && self.backlog.is_empty()
            && !self.is_paused
    }

    fn after_heartbeat(&mut self, was_removed: bool, mirrors: &mut Mirrors) {
        // The agent may have moved while the watch was being opened.
        self.follow_move();
        self.report_upstream();
        if std::mem::take(&mut mirrors.has_own_changes) {
            self.stored.last_copy.note_full_copy();
        }
        // The first failure was logged.
        let has_failed = self.keys.save().is_err() || self.stored.last_copy.has_failed;
        self.stored
            .last_copy
            .save_if_due(mirrors.main.current(), &self.rights);
        mirrors.host.state.update(|state| {
            state.fails_to_save_last_copy = has_failed;
            state.last_copy_complete_at = Some(self.stored.last_copy.complete_at);
        });
        // A backlog was received under confirmed rights, so it is published even during a pause.
        if self.is_paused && self.backlog.is_empty() {
            if mirrors.main.current().is_none() && mirrors.main.may_try() {
                self.reload();
                let standing = self.standing.see();
                self.handle_standing(standing, mirrors);
            }
            return;
        }
        let Phase::Following(watch) = &self.phase else {
            return;
        };
        if was_removed || (mirrors.main.current().is_none() && self.backlog.is_empty()) {
            self.schedule_reload("the mirror directory was removed".to_owned(), mirrors);
        } else if let Some(reason) = mirrors.main.last_error().filter(|_| self.backlog.is_empty()) {
            // The files could not follow the journal, and no backlog is left to publish again.
            if mirrors.main.may_try() {
                self.schedule_reload(reason, mirrors);
            } else {
                self.report_failure(reason, mirrors);
            }
        } else if !self.backlog.is_empty() {
            if let Err(reason) = self.publish_backlog(mirrors) {
                self.schedule_reload(reason, mirrors);
            }
        } else if watch.has_caught_up() {
            self.report_following(mirrors);
        } else if watch.is_open() {
            self.report_failure(
                "the latest changes have not arrived; if this lasts, check the network's MTU".to_owned(),
                mirrors,
            );
        } else if let Some(error) = watch.last_error() {
            self.report_failure(error.to_owned(), mirrors);
        }
    }

    /// This applies withdrawals, even during an outage. The members' next report brings the new roles.
    fn sites_changed(&mut self, mirrors: &mut Mirrors) {
        self.keys.offer_again(mirrors);
        if !self.rights.is_assumed {
            mirrors.set_rights(&self.rights, true);
        }
    }

    fn finish(self, mirrors: &mut Mirrors) {
        self.stored.last_copy.finish(mirrors.main.current());
    }
}

impl RemoteSource {
    /// Handles an event. An error is the reason why the store must be loaded again.
    fn try_handle(&mut self, event: Event, mirrors: &mut Mirrors) -> Result<(), String> {
        match event {
            Event::Standing(standing) => {
                self.handle_standing(standing, mirrors);
                Ok(())
            }
            Event::Keys(keys) => {
                // The host may lose keys here, and must know whether a restore has taken them.
                self.awaits_report = false;
                if let Standing::Admitted(rights) = self.standing.get() {
                    mirrors.set_restore(rights.restore.clone());
                }
                self.keys.apply_report(keys, mirrors);
                // The rights of the same report must apply first, and the next heartbeat publishes what is left.
                if self.backlog.is_empty() || self.standing.has_changed() {
                    return Ok(());
                }
                self.publish_backlog(mirrors)
            }
            Event::Silent(member) => {
                if let Phase::Following(watch) = &mut self.phase {
                    watch.leave(&member);
                }
                Ok(())
            }
            Event::Moved => {
                self.follow_move();
                Ok(())
            }
            Event::LoadIsSlow => {
                self.fallback_at = None;
                if self
                    .stored
                    .publish_if_mirror_is_empty(mirrors, &self.rights.readable)
                {
                    let reason = "no member has answered yet, a stored copy is served";
                    self.report_failure(reason.to_owned(), mirrors);
                }
                Ok(())
            }
            Event::Loaded {
                copy,
                watch,
                held_before,
            } => {
                self.backoff = MIN_BACKOFF;
                self.follows_etcd = copy.is_etcd;
                self.fallback_at = None;
                self.shared
                    .keys
                    .keep_only(copy.revision, &held_before, |key| copy.has(key));
                self.phase = Phase::Following(watch);
                self.earlier_connections = self.shared.upstream.connections.load(Relaxed);
                self.report_upstream();
                self.check_store_of(&copy, mirrors);
                self.backlog.copy = Some(copy);
                self.publish_backlog(mirrors)
            }
            Event::Changes(batches, error) => {
                // Lock holders must be notified immediately, even if publishing fails.
                let changes = batches.iter().flat_map(|batch| &batch.changes);
                for deleted in changes.filter(|change| change.kind == ChangeKind::Delete) {
                    self.shared.keys.deleted(&deleted.key, deleted.revision);
                }
                let newest = batches.last().map_or(0, |batch| batch.revision);
                mirrors.metrics.known_revision.fetch_max(newest, Relaxed);
                if !self.backlog.add(batches) {
                    return Err(mirrors.main.last_error().unwrap_or_default());
                }
                self.publish_backlog(mirrors)?;
                error.map_or(Ok(()), |error| Err(error.message))
            }
            Event::Failed(error) => Err(error.message),
            Event::BackoffElapsed => {
                self.phase = Phase::loading(self.client.clone(), self.rights.readable.clone(), &self.shared);
                self.fallback_at.get_or_insert(Instant::now() + STORED_COPY_DELAY);
                Ok(())
            }
        }
    }

    fn handle_standing(&mut self, standing: Standing, mirrors: &mut Mirrors) {
        let was_paused = std::mem::replace(&mut self.is_paused, true);
        match standing {
            Standing::Unknown => {}
            Standing::Unreachable(reason, _) => self.fall_back(reason.to_string(), mirrors),
            Standing::Refused(reason) => {
                // Members refuse nobody while authentication is off.
                let nothing = Rights {
                    auth_enabled: true,
                    ..Rights::default()
                };
                mirrors.displaced.forget_all();
                self.keys.apply_report(HostKeys::default(), mirrors);
                self.set_rights(Arc::new(nothing), mirrors);
                self.report_failure(reason.clone(), mirrors);
                self.shared.sync_state.set(SyncState::Refused(reason));
            }
            Standing::Admitted(rights) => {
                self.is_paused = rights.readable.is_empty();
                self.set_rights(rights, mirrors);
                if self.is_paused {
                    self.report_failure(
                        "the agent's user may read no key; grant it a role".to_owned(),
                        mirrors,
                    );
                } else if was_paused && !matches!(self.phase, Phase::Following(_)) {
                    self.reload();
                }
            }
        }
    }

    fn set_rights(&mut self, rights: Arc<Rights>, mirrors: &mut Mirrors) {
        mirrors.set_restore(rights.restore.clone());
        mirrors.saved.authority = if rights.readable.is_empty() && mirrors.displaced.lent().is_empty() {
            RightsSource::Refusal
        } else {
            RightsSource::Members
        };
        mirrors.set_rights(&rights, true);
        if rights.readable.is_empty() && mirrors.main.current().is_none() {
            // Readers should be refused instead of waiting for a first copy.
            let origin = Origin {
                cluster_id: 0,
                revision: 0,
                restored: true,
            };
            mirrors.publish_full(origin, &rights.readable, &[]);
        }
        mirrors
            .host
            .state
            .update(|state| state.agent_rights = Some(rights.clone()));
        if rights != self.rights
            && let Err(error) = rights::save(&self.rights_path, &rights)
        {
            tracing::warn!(%error, "the permissions were not saved, so rules grant nothing after a restart until a member responds");
        }
        if rights.readable != self.rights.readable {
            self.stored.last_copy.limit_to(&rights.readable);
            self.reload();
        }
        // The changes that were received so far lack the records of releases, or have ones that do not count.
        if rights.has_releases != self.rights.has_releases {
            self.reload();
        }
        self.rights = rights;
    }

    /// Asks for the rights again if they may be those of the store that `copy` replaces. Rights and values come on
    /// separate streams, and the host must hear of a restore before it publishes the backup's variables.
    fn check_store_of(&mut self, copy: &Loaded, mirrors: &Mirrors) {
        let shown = mirrors.main.current().map_or(0, |shown| shown.cluster_id());
        let restored = mirrors.displaced.restore().map(|restore| restore.cluster_id);
        let is_unexpected = shown != 0 && shown != copy.cluster_id && restored != Some(copy.cluster_id);
        self.awaits_report = is_unexpected && !copy.is_etcd;
        if self.awaits_report {
            mirrors.host.rules.ask_for_rights_again();
        }
    }

    fn follow_move(&mut self) {
        if let Phase::Following(watch) = &mut self.phase {
            watch.follow_move();
        }
    }

    fn reload(&mut self) {
        self.backlog = Backlog::default();
        self.phase = Phase::due();
    }

    /// Reports a failure, and serves a stored copy if the mirror has no data.
    fn fall_back(&mut self, reason: String, mirrors: &mut Mirrors) {
        self.stored
            .publish_if_mirror_is_empty(mirrors, &self.rights.readable);
        let reason = match &self.stored.seed_error {
            Some(seed_error) if mirrors.main.current().is_none() => format!("{reason}; {seed_error}"),
            _ => reason,
        };
        self.report_failure(reason, mirrors);
    }

    fn schedule_reload(&mut self, reason: String, mirrors: &mut Mirrors) {
        self.backlog = Backlog::default();
        self.fall_back(reason, mirrors);
        self.phase = Phase::BackingOff {
            until: Instant::now() + self.backoff,
        };
        self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
    }

    /// Publishes the backlog, unless the writer is backing off. If publishing fails, the backlog is kept so
    /// that it need not be fetched again. An error is the reason why the store must be loaded again.
    fn publish_backlog(&mut self, mirrors: &mut Mirrors) -> Result<(), String> {
        if !mirrors.main.may_try() || self.awaits_report || self.keys.must_wait_for_key(&self.backlog) {
            return Ok(());
        }
        let copy = self.backlog.copy.as_ref();
        // The rights may still be those of a store that etcd has replaced.
        let has_releases = self.rights.has_releases && !self.follows_etcd;
        if copy.is_none_or(|copy| publish_copy(mirrors, copy, has_releases)) {
            let is_new = self.backlog.copy.take().is_some();
            if is_new {
                self.stored.last_copy.note_full_copy();
            }
            if publish_changes(mirrors, &self.backlog.changes, has_releases) {
                self.stored.last_copy.note_changes(&self.backlog.changes);
                self.change_lag
                    .sample(&self.backlog.changes, &self.client, &mirrors.metrics);
                self.backlog = Backlog::default();
                self.report_following(mirrors);
                if is_new {
                    // Readers should not have to wait for the next heartbeat to learn that it is current.
                    mirrors.heartbeat(!self.is_paused);
                    self.stored
                        .last_copy
                        .save_if_due(mirrors.main.current(), &self.rights);
                }
                return Ok(());
            }
            if mirrors.main.needs_full_copy() {
                return Err(mirrors.main.last_error().unwrap_or_default());
            }
        }
        self.report_failure(mirrors.main.last_error().unwrap_or_default(), mirrors);
        Ok(())
    }

    fn report_upstream(&self) {
        let upstream = &self.shared.upstream;
        let mut is_connected = false;
        if let Phase::Following(watch) = &self.phase {
            is_connected = watch.is_open() && !self.is_paused;
            upstream
                .connections
                .store(self.earlier_connections + watch.times_opened(), Relaxed);
        }
        upstream.is_connected.store(is_connected, Relaxed);
    }

    fn report_following(&self, mirrors: &Mirrors) {
        match self.shared.sync_state.get() {
            _ if self.is_paused => return,
            SyncState::Following => return,
            SyncState::Failed(_) | SyncState::Refused(_) => {
                tracing::info!("the mirror follows the members again")
            }
            SyncState::Starting => {}
        }
        self.shared.sync_state.set(SyncState::Following);
        if !mirrors.main.is_failing() {
            mirrors
                .main
                .progress()
                .update(|progress| progress.failing = false);
        }
    }

    /// Lets the pin recognise a restored etcd. This reads all keys, so it waits until the members are lost.
    fn offer_oldest_key(&mut self, mirrors: &Mirrors) {
        let Some(copy) = mirrors.main.current().filter(|_| self.follows_etcd) else {
            return;
        };
        if self.searched_generation.replace(copy.generation()) == Some(copy.generation())
            || copy.cluster_id() != self.shared.cluster.id()
        {
            return;
        }
        let oldest = copy.iter().flatten().min_by_key(|entry| entry.create_revision);
        self.shared.cluster.set_oldest_key(oldest.map(|entry| KeyValue {
            key: Bytes::copy_from_slice(entry.key),
            value: Bytes::copy_from_slice(entry.value),
            create_revision: entry.create_revision,
            version: entry.version,
            ..KeyValue::default()
        }));
    }

    fn report_failure(&mut self, reason: String, mirrors: &Mirrors) {
        self.offer_oldest_key(mirrors);
        match self.shared.sync_state.get() {
            SyncState::Failed(previous) if previous == reason => return,
            SyncState::Failed(_) => {
                tracing::debug!(%reason, "the mirror does not follow the members yet")
            }
            _ => {
                tracing::error!(%reason, "the mirror does not follow the members; readers keep the last copy")
            }
        }
        self.shared.sync_state.set(SyncState::Failed(reason));
        mirrors.main.progress().update(|progress| progress.failing = true);
    }
}

/// Returns `first` with the batches that have already arrived after it, and the error if the watch has
/// failed.
fn drain_ready(watch: &mut Watch, first: ChangeBatch) -> (Vec<ChangeBatch>, Option<Error>) {
    let mut batches = vec![first];
    // This loop never waits, so all batches come from the same connection.
    while batches.len() < MAX_PUBLISHED_REVISIONS {
        match watch.next().now_or_never() {
            Some(Ok(batch)) => batches.push(batch),
            Some(Err(error)) => return (batches, Some(error)),
            None => break,
        }
    }
    (batches, None)
}
