//! Keeps the host's mirror up to the member's state, on a thread of its own: from the start, or from when a process of the
//! host first asks for it.

use std::path::PathBuf;
use std::thread::JoinHandle;
use std::time::Instant;

use cfgstore_mirror::{Change, Entry, Origin, PublishError, Published, Publisher, PublisherOptions};
use cfgstore_replica::Member;
use cfgstore_store::{Range, Record, State};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot, watch};

use crate::config::{Config, MirrorUse};
use crate::host::mirror_writer::{self, HEARTBEAT_EVERY, MirrorProgress, Outlet};
use crate::start_error::StartError;

/// Questions that may wait for the thread; further ones wait for a place.
const ASKS: usize = 16;

/// What services know of the mirror. Clones share it.
#[derive(Clone)]
pub(crate) struct Mirror {
    progress: watch::Receiver<MirrorProgress>,
    folder: watch::Receiver<Option<PathBuf>>,
    asks: mpsc::Sender<oneshot::Sender<Result<(), String>>>,
}

impl Mirror {
    /// How far it is.
    pub fn progress(&self) -> &watch::Receiver<MirrorProgress> {
        &self.progress
    }

    /// Its folder; `None` while nobody has asked for it.
    pub fn folder(&self) -> Option<PathBuf> {
        self.folder.borrow().clone()
    }

    /// Sees to it that there is one, and returns once it is published, or why it can't be.
    pub async fn ask(&self) -> Result<(), String> {
        if self.folder.borrow().is_some() {
            return Ok(());
        }
        let ended = || "the mirror's thread has ended".to_owned();
        let (reply, answer) = oneshot::channel();
        self.asks.send(reply).await.map_err(|_| ended())?;
        answer.await.unwrap_or_else(|_| Err(ended()))
    }
}

/// The running thread.
pub(crate) struct MirrorFeed {
    mirror: Mirror,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl MirrorFeed {
    /// Opens the mirror, unless it is to wait until it is asked for; publishes all keys and goes on from there. A mirror that is
    /// only short of space does not keep the server from starting: it is tried again.
    pub async fn start(member: Member, config: &Config) -> Result<MirrorFeed, StartError> {
        let failed = |source| StartError::Thread {
            what: "the mirror's thread",
            source,
        };
        let paths = config.paths();
        // A mirror that an earlier process kept has readers, which may not be able to ask for it again.
        let waits = config.mirror_use == MirrorUse::OnDemand
            && config.mirror_dir.is_none()
            && paths.mirror_link().symlink_metadata().is_err();
        let (progress_sender, progress) = watch::channel(MirrorProgress::default());
        let (folder_sender, folder) = watch::channel(None);
        let (asks, asked) = mpsc::channel(ASKS);
        let (stop, stopped) = oneshot::channel();
        let opening = Opening {
            options: mirror_writer::place(&paths, config.mirror_dir.as_deref()),
            progress: progress_sender,
            folder: folder_sender,
            member,
        };
        // A small one of this thread's own: waiting there must not depend on how busy the server's is.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .map_err(failed)?;
        let (ready_sender, ready) = oneshot::channel();
        let body = move || {
            let mut thread = Thread {
                runtime,
                asked,
                stopped,
            };
            let feed = if waits {
                let _ = ready_sender.send(Ok(()));
                thread.open_when_asked(&opening)
            } else {
                match opening.open() {
                    Ok(feed) => {
                        let _ = ready_sender.send(Ok(()));
                        Some(feed)
                    }
                    Err(error) => {
                        let _ = ready_sender.send(Err(error));
                        None
                    }
                }
            };
            if let Some(feed) = feed {
                thread.run(feed);
            }
        };
        let thread = std::thread::Builder::new()
            .name("cfgstore-mirror".to_owned())
            .spawn(body)
            .map_err(failed)?;
        ready
            .await
            .map_err(|_| failed(std::io::Error::other("it ended at once")))??;
        Ok(MirrorFeed {
            mirror: Mirror {
                progress,
                folder,
                asks,
            },
            stop,
            thread,
        })
    }

    pub fn mirror(&self) -> &Mirror {
        &self.mirror
    }

    /// Publishes what is left and ends the mirror in order.
    pub async fn stop(self) {
        // An error means that the thread has ended already.
        let _ = self.stop.send(());
        let thread = self.thread;
        if tokio::task::spawn_blocking(move || thread.join()).await.is_err() {
            tracing::error!("the mirror's thread did not end in order");
        }
    }
}

/// What opening the mirror takes.
struct Opening {
    options: PublisherOptions,
    progress: watch::Sender<MirrorProgress>,
    folder: watch::Sender<Option<PathBuf>>,
    member: Member,
}

impl Opening {
    fn open(&self) -> Result<Feed, PublishError> {
        let outlet = Outlet::open(self.options.clone(), self.progress.clone(), self.folder.clone())?;
        let mut feed = Feed {
            catching_up: catching_up(&self.member, &outlet),
            member: self.member.clone(),
            outlet,
        };
        // A full copy, whatever is there: a data folder restored from a backup has another history behind its revisions.
        feed.publish(true);
        feed.heartbeat();
        Ok(feed)
    }
}

struct Thread {
    runtime: Runtime,
    asked: mpsc::Receiver<oneshot::Sender<Result<(), String>>>,
    stopped: oneshot::Receiver<()>,
}

enum Woken {
    Applied,
    CaughtUp,
    Tick,
    Asked(oneshot::Sender<Result<(), String>>),
    Stop,
}

impl Thread {
    /// `None`: the server ended before.
    fn open_when_asked(&mut self, opening: &Opening) -> Option<Feed> {
        loop {
            let (asked, stopped) = (&mut self.asked, &mut self.stopped);
            let reply = self.runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = stopped => None,
                    reply = asked.recv() => reply,
                }
            })?;
            // Whoever asked may be gone.
            match opening.open() {
                Ok(feed) => {
                    let _ = reply.send(feed.answer());
                    return Some(feed);
                }
                Err(error) => {
                    tracing::error!(%error, "the mirror that a process of this host asks for can't be opened");
                    let _ = reply.send(Err(error.to_string()));
                }
            }
        }
    }

    /// What is to be done next. The tick comes first when it is due, however fast revisions follow one another: a publish may
    /// take longer than the next revision does, and readers take a mirror without a heartbeat for one that is no longer kept.
    fn next(
        &mut self,
        applied: &mut watch::Receiver<i64>,
        catching_up: &mut Option<BoxFuture<'static, ()>>,
        tick_due: Instant,
    ) -> Woken {
        // The clock is asked here, since a timer of the runtime goes off only while the runtime has nothing else to do.
        if Instant::now() >= tick_due {
            return Woken::Tick;
        }
        let (asked, stopped) = (&mut self.asked, &mut self.stopped);
        let caught_up = async {
            match catching_up {
                Some(catching_up) => catching_up.await,
                None => std::future::pending().await,
            }
        };
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                _ = stopped => Woken::Stop,
                () = caught_up => Woken::CaughtUp,
                // An answer costs next to nothing.
                Some(reply) = asked.recv() => Woken::Asked(reply),
                changed = applied.changed() => if changed.is_ok() { Woken::Applied } else { Woken::Stop },
                () = tokio::time::sleep_until(tick_due.into()) => Woken::Tick,
            }
        })
    }

    fn run(mut self, mut feed: Feed) {
        let mut applied = feed.member.applied();
        let mut tick_due = Instant::now();
        loop {
            match self.next(&mut applied, &mut feed.catching_up, tick_due) {
                // After a failure, each try would cost as much as one that succeeds.
                Woken::Applied if !feed.outlet.may_try() => {}
                Woken::Applied => feed.publish(false),
                Woken::CaughtUp => {
                    feed.catching_up = None;
                    feed.publish(true);
                }
                Woken::Tick => {
                    feed.heartbeat();
                    if feed.outlet.is_failing() && feed.outlet.may_try() {
                        feed.publish(false);
                    }
                    // Counted from the end of this work, so that what was applied meanwhile has its turn before the next tick.
                    tick_due = Instant::now() + HEARTBEAT_EVERY;
                }
                // Asked while it was being opened, or while there is no room for it. Whoever asked may be gone.
                Woken::Asked(reply) => drop(reply.send(feed.answer())),
                Woken::Stop => break,
            }
        }
        feed.publish(false);
        feed.outlet.close();
    }
}

struct Feed {
    member: Member,
    outlet: Outlet,
    /// Set after a restart, while the mirror is newer than this member's state. Until it is done, nothing older is published.
    catching_up: Option<BoxFuture<'static, ()>>,
}

/// A member that was killed does not know that the last entries of its log are committed until a leader says so. What it has published of
/// them was read by others, and must not disappear meanwhile.
fn catching_up(member: &Member, outlet: &Outlet) -> Option<BoxFuture<'static, ()>> {
    // The only member has applied all there is: its data folder was put back from a copy.
    if !is_newer(outlet, member) || member.members().len() == 1 {
        return None;
    }
    // Writes of this host wait for the mirror from now on.
    let generation = outlet.current()?.generation();
    outlet
        .progress()
        .send_modify(|progress| progress.generation = generation);
    let member = member.clone();
    Some(async move { member.ready().await }.boxed())
}

/// Whether what is published is of the member's store, and newer than its state.
fn is_newer(outlet: &Outlet, member: &Member) -> bool {
    outlet.current().is_some_and(|published| {
        published.cluster_id() == member.cluster_id() && published.revision() > member.state().revision()
    })
}

impl Feed {
    /// Brings the mirror up to the member's present state.
    fn publish(&mut self, full: bool) {
        if self.catching_up.is_some() && is_newer(&self.outlet, &self.member) {
            return;
        }
        self.catching_up = None;
        let state = self.member.state();
        let cluster_id = self.member.cluster_id();
        let published = self.outlet.progress().borrow().revision;
        self.outlet.publish(state.revision(), |publisher, is_new| {
            let full = full || is_new || published == 0;
            publish(publisher, cluster_id, &state, (!full).then_some(published))
        });
    }

    /// The answer to a process that needs the mirror.
    fn answer(&self) -> Result<(), String> {
        self.outlet.last_error().map_or(Ok(()), Err)
    }

    fn heartbeat(&mut self) {
        // Without a leader, others may have written since.
        let is_current = self.catching_up.is_none() && self.member.has_leader();
        if !self.outlet.heartbeat(is_current) {
            self.publish(true);
        }
    }
}

/// Publishes what changed after the revision that is `published`, or, without one, everything; and everything as well if what is
/// published is of another store: a member without data may be sent that of a restored cluster, whose revisions are others.
fn publish(
    publisher: &mut Publisher,
    cluster_id: u64,
    state: &State,
    published: Option<i64>,
) -> Result<Option<Published>, PublishError> {
    let is_of_this_store = publisher
        .current()
        .is_some_and(|current| current.cluster_id() == cluster_id);
    let published = published.filter(|_| is_of_this_store);
    let changes = published.and_then(|published| changed_records(state, published));
    let result = match &changes {
        Some(records) if records.is_empty() && Some(state.revision()) == published => return Ok(None),
        Some(records) => publisher.publish_changes(state.revision(), records.iter().map(change)),
        None => publish_full(publisher, cluster_id, state),
    };
    match result {
        Err(
            PublishError::NoBase { .. } | PublishError::RevisionBackwards { .. } | PublishError::ReadBack(_),
        ) => publish_full(publisher, cluster_id, state).map(Some),
        other => other.map(Some),
    }
}

fn publish_full(
    publisher: &mut Publisher,
    cluster_id: u64,
    state: &State,
) -> Result<Published, PublishError> {
    let every = bytes::Bytes::from_static(b"\0");
    let range = Range {
        key: every.clone(),
        range_end: every,
        ..Default::default()
    };
    // This range is always readable: it asks for the present revision.
    let records = state
        .range(&range)
        .map(|outcome| outcome.records)
        .unwrap_or_default();
    let origin = Origin {
        cluster_id,
        revision: state.revision(),
        restored: false,
    };
    publisher.publish_full(
        origin,
        records.iter().filter(|record| is_public(record)).map(entry),
    )
}

/// What changed after `revision`, oldest first; `None` if that is compacted.
fn changed_records(state: &State, revision: i64) -> Option<Vec<Record>> {
    let changes = state.changes(revision + 1).ok()?;
    Some(changes.filter(is_public).collect())
}

fn is_public(record: &Record) -> bool {
    mirror_writer::is_public(record.key())
}

fn change(record: &Record) -> Change<'_> {
    if record.is_tombstone() {
        Change::Delete {
            key: record.key(),
            mod_revision: record.mod_revision(),
        }
    } else {
        Change::Put(entry(record))
    }
}

fn entry(record: &Record) -> Entry<'_> {
    Entry {
        key: record.key(),
        value: record.value(),
        create_revision: record.create_revision(),
        mod_revision: record.mod_revision(),
        version: record.version(),
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_mirror::PublisherOptions;
    use cfgstore_store::{Caller, Command, Put, Store};

    use super::*;

    #[test]
    fn the_heartbeat_does_not_wait_until_writes_pause() {
        let (_stop, stopped) = oneshot::channel();
        let (_asks, asked) = mpsc::channel(ASKS);
        let (revision, mut applied) = watch::channel(1);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        let mut thread = Thread {
            runtime,
            asked,
            stopped,
        };
        revision.send_replace(2);
        let now = Instant::now();
        assert!(matches!(thread.next(&mut applied, &mut None, now), Woken::Tick));
        let later = now + std::time::Duration::from_secs(3600);
        assert!(matches!(
            thread.next(&mut applied, &mut None, later),
            Woken::Applied
        ));
    }

    fn store_with(keys: &[&'static str]) -> Store {
        let mut store = Store::new();
        for key in keys {
            let put = Put {
                key: (*key).into(),
                value: "v".into(),
                ..Default::default()
            };
            store.apply(0, &Caller::default(), &Command::Put(put)).unwrap();
        }
        store
    }

    /// The first try to publish the other store may have failed, for lack of space, say.
    #[test]
    fn changes_are_never_put_on_the_copy_of_another_store() {
        let dir = tempfile::tempdir().unwrap();
        let mut publisher = Publisher::open(PublisherOptions::folder(dir.path().join("mirror"))).unwrap();
        let (old, new) = (store_with(&["old"]), store_with(&["new", "newer"]));
        publish(&mut publisher, 1, &old.state(), None).unwrap().unwrap();
        let published = old.state().revision();
        publish(&mut publisher, 2, &new.state(), Some(published))
            .unwrap()
            .unwrap();
        let current = publisher.current().unwrap();
        assert_eq!(current.cluster_id(), 2);
        let keys: Vec<_> = current.iter().map(|entry| entry.unwrap().key.to_vec()).collect();
        assert_eq!(keys, [b"new".to_vec(), b"newer".to_vec()]);
    }
}
