//! Supplies the host's mirror with the state of the member in this process.

use std::io;

use cfgstore_mirror::{Change, Entry, Origin, PublishError, Published, Publisher};
use cfgstore_replica::Member;
use cfgstore_store::{Range, Record, State};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use super::mirror::{MirrorThread, Source};
use super::mirror_writer::{self, MirrorWriter};
use crate::config::{Config, MirrorUse};
use crate::start_error::StartError;

/// Starts the mirror thread of a member. Returns after the first publish, unless the mirror is kept on
/// demand.
pub(crate) async fn start(member: Member, config: &Config) -> Result<MirrorThread, StartError> {
    let paths = config.paths();
    // A mirror left by an earlier process has readers, which may be unable to request it again.
    let on_demand = config.mirror_use == MirrorUse::OnDemand
        && config.mirror_dir.is_none()
        && paths.mirror_link().symlink_metadata().is_err();
    let options = mirror_writer::publisher_options(&paths, config.mirror_dir.as_deref());
    MirrorThread::start(options, on_demand, |writer| MemberSource::new(member, writer)).await
}

struct MemberSource {
    member: Member,
    applied: watch::Receiver<i64>,
    /// Set after a restart while the mirror is newer than the member's state. No older revision is published
    /// until this future completes.
    catching_up: Option<BoxFuture<'static, ()>>,
}

enum Event {
    Applied,
    CaughtUp,
}

impl Source for MemberSource {
    type Event = Event;

    fn runtime() -> io::Result<Runtime> {
        Builder::new_current_thread().enable_time().build()
    }

    async fn next_event(&mut self) -> Option<Event> {
        tokio::select! {
            biased;
            Some(()) = OptionFuture::from(self.catching_up.as_mut()) => Some(Event::CaughtUp),
            changed = self.applied.changed() => changed.is_ok().then_some(Event::Applied),
        }
    }

    fn handle(&mut self, event: Event, writer: &mut MirrorWriter) {
        match event {
            // Respect the backoff: a failed attempt costs as much as a successful one.
            Event::Applied if !writer.may_try() => {}
            Event::Applied => self.publish(writer, false),
            Event::CaughtUp => {
                self.catching_up = None;
                self.publish(writer, true);
            }
        }
    }

    fn is_current(&self) -> bool {
        // A member without a leader may have missed writes.
        self.catching_up.is_none() && self.member.has_leader()
    }

    fn after_heartbeat(&mut self, was_removed: bool, writer: &mut MirrorWriter) {
        if was_removed || (writer.is_failing() && writer.may_try()) {
            self.publish(writer, was_removed);
        }
    }

    fn finish(mut self, writer: &mut MirrorWriter) {
        self.publish(writer, false);
    }
}

impl MemberSource {
    fn new(member: Member, writer: &mut MirrorWriter) -> MemberSource {
        let mut source = MemberSource {
            applied: member.applied(),
            catching_up: catching_up(&member, writer),
            member,
        };
        // Always start with a full copy. If the data directory was restored from a backup, its revision
        // numbers refer to a different history than those of the existing mirror.
        source.publish(writer, true);
        source
    }

    /// Publishes the member's current state.
    fn publish(&mut self, writer: &mut MirrorWriter, full: bool) {
        if self.catching_up.is_some() && is_newer(writer, &self.member) {
            return;
        }
        self.catching_up = None;
        let state = self.member.state();
        let cluster_id = self.member.cluster_id();
        let published = writer.progress().borrow().revision;
        writer.publish(state.revision(), |publisher, is_new| {
            let full = full || is_new || published == 0;
            publish(publisher, cluster_id, &state, (!full).then_some(published))
        });
    }
}

/// Returns a future that completes when the member has caught up, if the existing mirror is ahead of it.
///
/// After a crash, a member learns only from a leader that the last entries of its log are committed. Readers
/// have already seen those entries in the mirror, so they must not disappear in the meantime.
fn catching_up(member: &Member, writer: &MirrorWriter) -> Option<BoxFuture<'static, ()>> {
    // A single member has applied its whole log. If it is behind the mirror, its data directory was restored
    // from a copy.
    if !is_newer(writer, member) || member.members().len() == 1 {
        return None;
    }
    // A nonzero generation makes local writes wait for the mirror.
    let generation = writer.current()?.generation();
    writer
        .progress()
        .send_modify(|progress| progress.generation = generation);
    let member = member.clone();
    Some(async move { member.ready().await }.boxed())
}

/// Returns whether the mirror belongs to the member's store and is ahead of its state.
fn is_newer(writer: &MirrorWriter, member: &Member) -> bool {
    writer.current().is_some_and(|published| {
        published.cluster_id() == member.cluster_id() && published.revision() > member.state().revision()
    })
}

/// Publishes the changes after revision `published`, or a full copy if that is `None`. Also publishes a full
/// copy if the mirror belongs to another store, which happens when an empty member receives the data of a
/// restored cluster.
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
    // Reading the current revision cannot fail.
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

/// Returns the changes after `revision`, oldest first, or `None` if they were compacted.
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

    /// This case arises if the first attempt to publish the other store failed, for example for lack of
    /// space.
    #[test]
    fn changes_are_never_put_on_the_copy_of_another_store() {
        let dir = tempfile::tempdir().unwrap();
        let mut publisher = Publisher::open(PublisherOptions::directory(dir.path().join("mirror"))).unwrap();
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
