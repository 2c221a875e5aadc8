//! Publishes small changes to the mirrors on the thread that serves the clients, in a store without peers.
//!
//! A writer gets its response only once the mirror shows its change, and the round trip to the mirror thread would take
//! longer than a record of the journal, or a small file. So the serving thread publishes such changes itself. It leaves
//! anything that might take long to the mirror thread: many or large changes, rewriting a mirror's base file, new rights
//! or encryption keys, and the recovery from a failure.
//!
//! Taking a lock creates a revision, but changes no key of the mirror, so the lock's holder
//! [does not wait](cfgstore_host::host::mirror::Mirror::revision_with_keys_of) for the mirror. Such revisions are batched for a
//! moment, unless a reader [asks](cfgstore_host::host::mirror::Mirror::hurry) for the newest one.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_host::host::lender::Lender;
use cfgstore_host::host::member_changes::{can_append_records, publish_records, small_change_batch};
use cfgstore_host::host::mirrors::Mirrors;
use cfgstore_host::host::sync::{Watched, Watcher};
use cfgstore_replica::Member;
use cfgstore_store::{Record, State};
use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

/// How long the mirror may lack a revision that changes none of its keys.
const MAX_PUBLISH_DELAY: Duration = Duration::from_millis(5);
/// With more mirrors, a publish is not quick. A host has one for each access rule and each user of a site.
const MAX_MIRRORS: usize = 4;

/// The task that sees each new revision first, and either publishes it or passes it on to the mirror thread.
pub(super) struct InlinePublisher {
    member: Member,
    applied: Watcher<i64>,
    /// Signals that a reader waits for the newest revision.
    reader_waiting: Arc<Notify>,
    /// When the files must get the delayed revisions and those of the journal, or `None` if there are none.
    deadline: Option<Instant>,
    /// Passes a revision on to the mirror thread.
    deferred: Watched<i64>,
}

/// How soon the newest revision is needed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Urgency {
    /// It may wait if it changes no key of the mirror.
    MayWait,
    /// A reader waits for it.
    Awaited,
    /// The deadline has passed, so the files must get it.
    Due,
}

/// The outcome of an attempt to publish the member's newest revision.
enum PublishOutcome {
    /// The mirrors show it. If only their journals do, this has the time at which the files are due.
    Published(Option<std::time::Instant>),
    /// It changes no key of the mirror, and waits for further revisions.
    Delayed,
    /// The mirror thread must publish it.
    NeedsMirrorThread,
}

impl InlinePublisher {
    pub fn new(member: Member, reader_waiting: Arc<Notify>) -> InlinePublisher {
        let applied = Watcher::from(member.applied());
        let revision = applied.get();
        InlinePublisher {
            member,
            applied,
            reader_waiting,
            deadline: None,
            deferred: Watched::new(revision),
        }
    }

    /// Subscribes to the revisions that the mirror thread has to publish.
    pub fn subscribe_to_deferred(&self) -> Watcher<i64> {
        self.deferred.watch()
    }

    /// Runs until the mirror thread has ended. `lender` gives access to the mirrors while that thread is idle.
    pub async fn run(mut self, lender: Arc<Lender<Mirrors>>) {
        while let Some(urgency) = self.wait_for_work().await {
            let state = self.member.state();
            let outcome = lender.use_if_idle(|mirrors| self.try_publish(&state, urgency, mirrors));

            // `None` means that the mirror thread is using the mirrors.
            match outcome.unwrap_or(PublishOutcome::NeedsMirrorThread) {
                PublishOutcome::Published(files_due) => self.deadline = files_due.map(Instant::from_std),
                PublishOutcome::Delayed => {
                    self.deadline
                        .get_or_insert_with(|| Instant::now() + MAX_PUBLISH_DELAY);
                }
                PublishOutcome::NeedsMirrorThread => {
                    self.deadline = None;
                    self.deferred.set(state.revision());
                }
            }
        }
    }

    /// Waits until there is something to publish. Returns `None` once the member or the mirror thread has ended.
    async fn wait_for_work(&mut self) -> Option<Urgency> {
        tokio::select! {
            biased;
            () = self.deferred.unwatched() => return None,
            changed = self.applied.changed() => changed?,
            () = self.reader_waiting.notified(), if self.deadline.is_some() => return Some(Urgency::Awaited),
            Some(()) = OptionFuture::from(self.deadline.map(sleep_until)) => return Some(Urgency::Due),
        }

        // Watchers and the holder of a new lock do not wait for the mirror, so their messages go first.
        yield_now().await;

        let is_awaited = self.reader_waiting.notified().now_or_never().is_some();
        let is_due = self.deadline.is_some_and(|deadline| Instant::now() >= deadline);
        if is_due {
            Some(Urgency::Due)
        } else if is_awaited {
            Some(Urgency::Awaited)
        } else {
            Some(Urgency::MayWait)
        }
    }

    fn try_publish(&self, state: &State, urgency: Urgency, mirrors: &mut Mirrors) -> PublishOutcome {
        let published = mirrors.main.progress().get();
        let has_rights = mirrors
            .applied_rights
            .as_ref()
            .is_some_and(|rights| rights.matches(state));
        if published.cluster_id != self.member.cluster_id() || !has_rights {
            return PublishOutcome::NeedsMirrorThread;
        }
        if published.revision == state.revision()
            && (urgency != Urgency::Due || mirrors.files_due().is_none())
        {
            return PublishOutcome::Published(mirrors.files_due());
        }
        if urgency == Urgency::Due {
            mirrors.end_journal_delay();
        }

        let Some(records) = small_change_batch(state, published.revision) else {
            return PublishOutcome::NeedsMirrorThread;
        };
        if records.is_empty() && urgency == Urgency::MayWait {
            return PublishOutcome::Delayed;
        }
        if !can_publish_quickly(mirrors, state, &records) {
            return PublishOutcome::NeedsMirrorThread;
        }

        mirrors
            .metrics
            .known_revision
            .fetch_max(state.revision(), Relaxed);
        if publish_records(mirrors, state, &records) {
            PublishOutcome::Published(mirrors.files_due())
        } else {
            // Cancel the pause after the failure, so that the mirror thread retries at once. It may succeed with a full
            // copy.
            mirrors.main.end_backoff();
            PublishOutcome::NeedsMirrorThread
        }
    }
}

/// Returns whether all mirrors can take these changes without holding up the clients.
fn can_publish_quickly(mirrors: &Mirrors, state: &State, records: &[Record]) -> bool {
    let size_of = |record: &Record| record.key().len() + record.value().len();
    let bytes = records.iter().map(size_of).sum();
    mirrors.synced_writers().count() <= MAX_MIRRORS
        && (can_append_records(mirrors, state, records)
            || mirrors
                .synced_writers()
                .all(|writer| writer.is_quick(records.len(), bytes)))
}
