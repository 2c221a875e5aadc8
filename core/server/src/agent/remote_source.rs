//! Supplies the host's mirror with the data of remote members, using a single watch.
//!
//! The source loads the whole store at one revision and then publishes every later change. While the members
//! are unreachable, the data stays published but is no longer marked as current, so readers can determine its
//! age. The store is loaded again if the watch misses history or the store is restored from a backup. If no
//! member responds at startup, a [stored copy](super::stored_copy) is served.

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::{ChangeBatch, ChangeKind, Client, ClusterPin, Error, Watch};
use cfgstore_mirror::{Change, Entry, Origin, Snapshot};
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, OptionFuture};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::AgentConfig;
use super::load::{Loaded, load};
use super::lock_keys::LockKeys;
use super::stored_copy::StoredCopies;
use crate::host::mirror::{MirrorThread, Source};
use crate::host::mirror_writer::{self, MirrorWriter, is_public};
use crate::start_error::StartError;

/// Bounds of the exponential backoff between loads.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// How long a host without a mirror waits for the members before a stored copy is published.
const STORED_COPY_DELAY: Duration = Duration::from_millis(500);
/// Maximum number of already received revisions that are combined into one generation.
const MAX_PUBLISHED_REVISIONS: usize = 1024;

/// Maximum size of the keys and values that are buffered while publishing fails.
const MAX_BACKLOG_BYTES: usize = 64 << 20;

/// Whether the mirror follows the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SyncState {
    /// The first copy is being loaded.
    Starting,
    Following,
    /// The mirror is not being updated, for the given reason.
    Failed(String),
}

/// Starts the mirror thread of an agent. Does not wait for the members.
pub(super) async fn start(
    config: &AgentConfig,
    cluster: ClusterPin,
    keys: Arc<LockKeys>,
    sync_state: watch::Sender<SyncState>,
) -> Result<MirrorThread, StartError> {
    let options = mirror_writer::publisher_options(&config.paths(), config.mirror_dir.as_deref());
    let stored = StoredCopies::new(config.paths().last_copy(), config.seed.clone());
    let client = config.client(&cluster)?;
    let new_source = move |writer: &mut MirrorWriter| {
        if let Some(id) = known_cluster(writer, stored.last_copy.path()) {
            cluster.learn(id);
        }
        writer.progress().send_modify(|progress| {
            progress.failing = true;
            if let Some(published) = writer.current() {
                progress.generation = published.generation();
                progress.revision = published.revision();
                progress.cluster_id = published.cluster_id();
            }
        });
        RemoteSource {
            phase: Phase::loading(client.clone(), &keys),
            backlog: Backlog::default(),
            backoff: MIN_BACKOFF,
            client,
            keys,
            stored,
            sync_state,
        }
    };
    MirrorThread::start(options, false, new_source).await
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
    backlog: Backlog,
    /// Delay before the next reload.
    backoff: Duration,
    client: Client,
    keys: Arc<LockKeys>,
    stored: StoredCopies,
    sync_state: watch::Sender<SyncState>,
}

/// The source cycles through these phases. A failed load skips `Following`.
enum Phase {
    Loading {
        load: LocalBoxFuture<'static, Event>,
        /// When to fall back to a stored copy. `None` once that has been tried.
        fallback_at: Option<Instant>,
    },
    Following(Box<Watch>),
    BackingOff {
        until: Instant,
    },
}

impl Phase {
    fn loading(client: Client, keys: &LockKeys) -> Phase {
        let held_before = keys.held();
        let load = async move {
            match load(&client).await {
                Ok((copy, watch)) => Event::Loaded {
                    copy,
                    watch: Box::new(watch),
                    held_before,
                },
                Err(error) => Event::Failed(error),
            }
        };
        Phase::Loading {
            load: load.boxed_local(),
            fallback_at: Some(Instant::now() + STORED_COPY_DELAY),
        }
    }
}

enum Event {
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
        crate::runtime()
    }

    async fn next_event(&mut self) -> Option<Event> {
        Some(match &mut self.phase {
            Phase::Loading { load, fallback_at } => tokio::select! {
                biased;
                event = load => event,
                Some(()) = OptionFuture::from(fallback_at.map(sleep_until)) => {
                    *fallback_at = None;
                    Event::LoadIsSlow
                }
            },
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
        })
    }

    fn handle(&mut self, event: Event, writer: &mut MirrorWriter) {
        if let Err(reason) = self.try_handle(event, writer) {
            self.schedule_reload(reason, writer);
        }
    }

    fn is_current(&self) -> bool {
        matches!(&self.phase, Phase::Following(watch) if watch.is_open()) && self.backlog.is_empty()
    }

    fn after_heartbeat(&mut self, was_removed: bool, writer: &mut MirrorWriter) {
        self.stored.last_copy.save_if_due(writer.current());
        let Phase::Following(watch) = &self.phase else {
            return;
        };
        if was_removed {
            self.schedule_reload("the mirror directory was removed".to_owned(), writer);
        } else if !self.backlog.is_empty() {
            if let Err(reason) = self.publish_backlog(writer) {
                self.schedule_reload(reason, writer);
            }
        } else if watch.is_open() {
            self.report_following(writer);
        } else if let Some(error) = watch.last_error() {
            self.report_failure(error.to_owned(), writer);
        }
    }

    fn finish(self, writer: &mut MirrorWriter) {
        self.stored.last_copy.finish(writer.current());
    }
}

impl RemoteSource {
    /// Handles an event. An error is the reason why the store must be loaded again.
    fn try_handle(&mut self, event: Event, writer: &mut MirrorWriter) -> Result<(), String> {
        match event {
            Event::LoadIsSlow => {
                if self.stored.publish_if_mirror_is_empty(writer) {
                    let reason = "no member has answered yet, a stored copy is served";
                    self.report_failure(reason.to_owned(), writer);
                }
                Ok(())
            }
            Event::Loaded {
                copy,
                watch,
                held_before,
            } => {
                self.backoff = MIN_BACKOFF;
                self.keys
                    .keep_only(copy.revision, &held_before, |key| copy.has(key));
                self.phase = Phase::Following(watch);
                self.backlog.copy = Some(copy);
                self.publish_backlog(writer)
            }
            Event::Changes(batches, error) => {
                // Lock holders must be notified immediately, even if publishing fails.
                let changes = batches.iter().flat_map(|batch| &batch.changes);
                for deleted in changes.filter(|change| change.kind == ChangeKind::Delete) {
                    self.keys.deleted(&deleted.key, deleted.revision);
                }
                if !self.backlog.add(batches) {
                    return Err(writer.last_error().unwrap_or_default());
                }
                self.publish_backlog(writer)?;
                error.map_or(Ok(()), |error| Err(error.message))
            }
            Event::Failed(error) => Err(error.message),
            Event::BackoffElapsed => {
                self.phase = Phase::loading(self.client.clone(), &self.keys);
                Ok(())
            }
        }
    }

    fn schedule_reload(&mut self, reason: String, writer: &mut MirrorWriter) {
        self.backlog = Backlog::default();
        self.stored.publish_if_mirror_is_empty(writer);
        let reason = match &self.stored.seed_error {
            Some(seed_error) if writer.current().is_none() => format!("{reason}; {seed_error}"),
            _ => reason,
        };
        self.report_failure(reason, writer);
        self.phase = Phase::BackingOff {
            until: Instant::now() + self.backoff,
        };
        self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
    }

    /// Publishes the backlog, unless the writer is backing off. If publishing fails, the backlog is kept so
    /// that it need not be fetched again. An error is the reason why the store must be loaded again.
    fn publish_backlog(&mut self, writer: &mut MirrorWriter) -> Result<(), String> {
        if !writer.may_try() {
            return Ok(());
        }
        let copy = self.backlog.copy.as_ref();
        if copy.is_none_or(|copy| publish_copy(writer, copy)) {
            let is_new = self.backlog.copy.take().is_some();
            if publish_changes(writer, &self.backlog.changes) {
                self.backlog = Backlog::default();
                self.report_following(writer);
                if is_new {
                    // Readers should not have to wait for the next heartbeat to learn that it is current.
                    writer.heartbeat(true);
                    self.stored.last_copy.save_if_due(writer.current());
                }
                return Ok(());
            }
            if writer.needs_full_copy() {
                return Err(writer.last_error().unwrap_or_default());
            }
        }
        self.report_failure(writer.last_error().unwrap_or_default(), writer);
        Ok(())
    }

    fn report_following(&self, writer: &MirrorWriter) {
        match *self.sync_state.borrow() {
            SyncState::Following => return,
            SyncState::Failed(_) => tracing::info!("the mirror follows the members again"),
            SyncState::Starting => {}
        }
        self.sync_state.send_replace(SyncState::Following);
        if !writer.is_failing() {
            writer.progress().send_modify(|progress| progress.failing = false);
        }
    }

    fn report_failure(&self, reason: String, writer: &MirrorWriter) {
        match &*self.sync_state.borrow() {
            SyncState::Failed(previous) if *previous == reason => return,
            SyncState::Failed(_) => tracing::debug!(%reason, "the mirror does not follow the members yet"),
            _ => {
                tracing::error!(%reason, "the mirror does not follow the members; readers keep the last copy")
            }
        }
        self.sync_state.send_replace(SyncState::Failed(reason));
        writer.progress().send_modify(|progress| progress.failing = true);
    }
}

/// Data received from the members but not yet published. It accumulates only while publishing fails.
#[derive(Default)]
struct Backlog {
    copy: Option<Loaded>,
    /// The changes after `copy`, or after the published revision.
    changes: Vec<ChangeBatch>,
    changes_bytes: usize,
}

impl Backlog {
    fn is_empty(&self) -> bool {
        self.copy.is_none() && self.changes.is_empty()
    }

    /// Appends changes. Returns `false` if the backlog is now so large that reloading is better.
    fn add(&mut self, batches: Vec<ChangeBatch>) -> bool {
        let changes = batches.iter().flat_map(|batch| &batch.changes);
        self.changes_bytes += changes
            .map(|change| change.key.len() + change.value.len())
            .sum::<usize>();
        let is_first = self.changes.is_empty();
        self.changes.extend(batches);
        is_first || self.changes_bytes <= MAX_BACKLOG_BYTES
    }
}

fn publish_copy(writer: &mut MirrorWriter, loaded: &Loaded) -> bool {
    let served = writer.current().map(|served| served.cluster_id());
    if served.is_some_and(|cluster_id| cluster_id != loaded.cluster_id) {
        tracing::warn!(
            cluster = format!("{:016x}", loaded.cluster_id),
            "the members have a different store than the mirror: theirs was restored from a \
             backup of it, or the mirror came from a seed"
        );
    }
    let origin = Origin {
        cluster_id: loaded.cluster_id,
        revision: loaded.revision,
        restored: false,
    };
    let entries = loaded.configuration().map(|kv| Entry {
        key: &kv.key,
        value: &kv.value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
    });
    writer.publish(loaded.revision, |publisher, _| {
        publisher.publish_full(origin, entries).map(Some)
    })
}

fn publish_changes(writer: &mut MirrorWriter, batches: &[ChangeBatch]) -> bool {
    let Some(revision) = batches.last().map(|batch| batch.revision) else {
        return true;
    };
    let all = batches.iter().flat_map(|batch| &batch.changes);
    let changes = all.filter(|change| is_public(&change.key)).map(|change| {
        if change.kind == ChangeKind::Delete {
            return Change::Delete {
                key: &change.key,
                mod_revision: change.revision,
            };
        }
        Change::Put(Entry {
            key: &change.key,
            value: &change.value,
            create_revision: change.create_revision,
            mod_revision: change.revision,
            version: change.version,
        })
    });
    writer.publish(revision, |publisher, is_new| {
        if is_new {
            // The directory was just recreated, so there is no base for these changes.
            return Err(cfgstore_mirror::PublishError::NoBase {
                path: publisher.dir().to_path_buf(),
            });
        }
        publisher.publish_changes(revision, changes).map(Some)
    })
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
