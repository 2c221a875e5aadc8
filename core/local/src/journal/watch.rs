//! The watch of a name, which misses nothing that has changed since its client last knew it, and repeats nothing.
//!
//! It starts at the oldest revision that the client knows of any of its keys, and drops the changes that are no news. If
//! that revision is compacted, it compares the present keys with what the client knows.

use std::collections::{HashSet, VecDeque};
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_client::blocking::{self, Client};
use cfgstore_client::paths::Layers;
use cfgstore_client::{
    Change, ChangeBatch, ChangeKind, Error, ErrorKind, Result, StoreRevision, WatchOptions, cause,
};

use super::SharedJournal;
use super::baseline::{Baseline, Knowledge, OTHER_STORE};
use crate::variable::mark_wrappers;

/// What a watch covers. A watch continues only one with the same subject.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Subject {
    /// The client's prefix, or its first layer.
    pub layer: Vec<u8>,
    pub name: Vec<u8>,
    pub is_prefix: bool,
}

impl Subject {
    pub fn full_name(&self) -> Vec<u8> {
        [&self.layer[..], &self.name].concat()
    }
}

#[derive(Clone)]
pub(super) struct EndedWatch {
    pub baseline: Baseline,
    /// When the program last used the watch, by the journal's clock.
    pub last_use: u64,
    /// Whether the watch has told the program that it cannot go on.
    pub is_lost: bool,
}

/// A watch that has not chosen its start yet. It has what the client knew when it was made.
pub struct WatchPlan {
    journal: Arc<SharedJournal>,
    subject: Subject,
    layers: Layers,
    reads: Knowledge,
    ended: Option<EndedWatch>,
    created_at: u64,
    keeps_wrappers: bool,
}

impl WatchPlan {
    /// Plans the watch of a field, of a key, or with `is_prefix` of all keys that begin with `name`.
    pub fn new(journal: &Arc<SharedJournal>, layers: &Layers, name: &[u8], is_prefix: bool) -> WatchPlan {
        let subject = Subject {
            layer: layers.prefixes()[0].clone(),
            name: name.to_vec(),
            is_prefix,
        };
        let known = journal.with(|journal| {
            let ended = journal.ended_watches.get(&subject).cloned();
            (journal.knowledge_of(&subject), ended)
        });
        let (reads, ended) = known.unwrap_or_default();
        WatchPlan {
            journal: journal.clone(),
            subject,
            layers: layers.clone(),
            reads,
            ended,
            created_at: journal.now(),
            keeps_wrappers: false,
        }
    }

    /// Lets the changes have the stored form of secrets and variables, for a client whose reads return that.
    pub fn keeping_wrappers(mut self, keeps_wrappers: bool) -> WatchPlan {
        self.keeps_wrappers = keeps_wrappers;
        self
    }

    /// Returns whether the last watch of this name has failed with [`ErrorKind::Compacted`]. The next one must then get
    /// the server's current revision as its base.
    pub fn follows_loss(&self) -> bool {
        self.ended.as_ref().is_some_and(|ended| ended.is_lost)
    }

    /// Starts with the changes of a revision. `cluster_id` is its store, or 0 if that is unknown.
    pub fn start_at(self, client: &Client, revision: i64, cluster_id: u64) -> Result<NameWatch> {
        let known = StoreRevision {
            cluster_id,
            revision: revision.saturating_sub(1),
        };
        let mut baseline = Baseline::at(&self.subject.name, known);
        baseline.pass(known.revision);
        let watch = client.watch(self.options().from_revision(revision).of_cluster(cluster_id))?;
        Ok(NameWatch::new(watch, baseline, self, None))
    }

    /// Starts with the changes that the client does not know. Keys that it has never read count as known at `base`.
    /// `is_current` says that this is the server's current revision.
    pub fn start_with_news(
        self,
        client: &Client,
        base: StoreRevision,
        is_current: bool,
    ) -> Result<NameWatch> {
        let start = DefaultStart {
            client: client.clone(),
            base,
            is_current,
        };
        let (watch, baseline) = self.open(&start)?;
        Ok(NameWatch::new(watch, baseline, self, Some(start)))
    }

    fn open(&self, start: &DefaultStart) -> Result<(blocking::Watch, Baseline)> {
        let ended = self.ended.as_ref().map(|ended| &ended.baseline);
        let baseline = Baseline::new(
            &self.subject.name,
            &self.reads,
            ended,
            start.base,
            start.is_current,
        );
        let options = match baseline.oldest() {
            OTHER_STORE => self.options().from_revision(1).with_state(),
            oldest => self.options().from_revision(oldest + 1).with_state_if_compacted(),
        };
        let watch = start.client.watch(options.of_cluster(start.base.cluster_id))?;
        Ok((watch, baseline))
    }

    /// Returns a watch of this name that has ended since the plan was made, but was last used before that.
    fn late_predecessor(&self) -> Option<EndedWatch> {
        let known_use = self.ended.as_ref().map(|ended| ended.last_use);
        self.journal.with(|journal| {
            let ended = journal.ended_watches.get(&self.subject)?;
            let is_predecessor = ended.last_use < self.created_at && Some(ended.last_use) != known_use;
            is_predecessor.then(|| ended.clone())
        })?
    }

    fn options(&self) -> WatchOptions {
        let Subject { name, is_prefix, .. } = &self.subject;
        let keys = if *is_prefix {
            WatchOptions::prefix(name)
        } else {
            WatchOptions::key(name)
        };
        keys.in_layers(&self.layers).with_fields().with_previous()
    }
}

struct DefaultStart {
    client: Client,
    base: StoreRevision,
    is_current: bool,
}

/// Delivers the changes of a name one at a time. When it ends, it leaves its position in the journal.
pub struct NameWatch {
    watch: blocking::Watch,
    baseline: Baseline,
    plan: WatchPlan,
    /// Set until the first use of a watch that has chosen its own start.
    unused_start: Option<DefaultStart>,
    /// The undelivered changes of the last batch.
    pending: VecDeque<PendingChange>,
    /// The position before that batch.
    pending_position: i64,
    /// The keys that the batch has deleted.
    deleted: Vec<Bytes>,
    last_use: u64,
    /// Why the watch cannot go on, if changes are lost.
    loss: Option<Error>,
}

struct PendingChange {
    change: Change,
    /// False if the batch has a further change of this key, in another layer.
    is_last_of_key: bool,
}

impl NameWatch {
    fn new(
        watch: blocking::Watch,
        baseline: Baseline,
        plan: WatchPlan,
        start: Option<DefaultStart>,
    ) -> NameWatch {
        NameWatch {
            watch,
            baseline,
            last_use: plan.created_at,
            plan,
            unused_start: start,
            pending: VecDeque::new(),
            pending_position: 0,
            deleted: Vec::new(),
            loss: None,
        }
    }

    /// Returns the next change, or `None` after the timeout. See [`blocking::Watch::next`].
    pub fn next_change(&mut self, timeout: Option<Duration>) -> Result<Option<Change>> {
        self.begin_use()?;
        if let Some(loss) = &self.loss {
            return Err(loss.clone());
        }
        if self.pending.is_empty() {
            let received = self.receive(timeout);
            self.loss = received
                .clone()
                .err()
                .filter(|error| error.kind == ErrorKind::Compacted);
            if self.loss.is_some() {
                self.note_end();
            }
            received?;
        }

        let Some(PendingChange {
            mut change,
            is_last_of_key,
        }) = self.pending.pop_front()
        else {
            return Ok(None);
        };
        if is_last_of_key {
            self.baseline.record(&change);
        }
        if !self.plan.keeps_wrappers {
            mark_wrappers(&self.plan.layers.prefixes()[change.layer], &mut change);
        }
        Ok(Some(change))
    }

    /// Like [`NameWatch::next_change`], for all changes of the next revision.
    pub fn next_revision(&mut self, timeout: Option<Duration>) -> Result<Option<ChangeBatch>> {
        let Some(first) = self.next_change(timeout)? else {
            return Ok(None);
        };
        let revision = first.revision;
        let mut changes = vec![first];
        while self
            .pending
            .front()
            .is_some_and(|next| next.change.revision == revision)
        {
            changes.extend(self.next_change(timeout)?);
        }
        Ok(Some(ChangeBatch {
            revision,
            changes,
            is_state: false,
        }))
    }

    /// Fills `pending`, unless the timeout ends first.
    fn receive(&mut self, timeout: Option<Duration>) -> Result<()> {
        let began = Instant::now();
        loop {
            self.record_position();
            let position = self.watch.position();
            let left = timeout.map(|timeout| timeout.saturating_sub(began.elapsed()));
            let Some(batch) = self.watch.next(left)? else {
                return Ok(());
            };
            if batch.is_state && self.baseline.lacks_keys {
                let message = cause!(
                    "the watch cannot tell what has changed since this client read its keys: that history \
                     is gone, and the keys were too many to remember"
                )
                .hint("read them again, and start a new watch");
                return Err(Error::new(ErrorKind::Compacted, message));
            }
            self.pending_position = if batch.is_state { position } else { batch.revision };

            let has_layers = self.plan.layers.prefixes().len() > 1;
            let mut later_keys = HashSet::new();
            for change in self.baseline.news_in(batch, has_layers).into_iter().rev() {
                if change.kind == ChangeKind::Delete {
                    self.deleted.push(change.key.clone());
                }
                let is_last_of_key = !has_layers || later_keys.insert(change.key.clone());
                self.pending.push_front(PendingChange {
                    change,
                    is_last_of_key,
                });
            }
            if !self.pending.is_empty() {
                return Ok(());
            }
        }
    }

    /// In `$watch = $client->watch()`, the watch in that variable ends only after the new one is made. So the new one
    /// chooses its start again at its first use, unless the two have been in use side by side.
    fn begin_use(&mut self) -> Result<()> {
        self.last_use = self.plan.journal.now();
        let Some(start) = self.unused_start.take() else {
            return Ok(());
        };
        let plan = &mut self.plan;
        if let Some(predecessor) = plan.late_predecessor() {
            plan.ended = Some(predecessor);
            // The predecessor's position may have advanced after `base` was read.
            let start = DefaultStart {
                is_current: false,
                ..start
            };
            (self.watch, self.baseline) = plan.open(&start)?;
        }
        (plan.reads, plan.ended) = Default::default();
        Ok(())
    }

    fn record_position(&mut self) {
        if !self.pending.is_empty() || self.loss.is_some() {
            return;
        }
        // Position 1 says nothing, and is that of a watch which has yet to compare states.
        let position = self.watch.position();
        if position > 1 {
            self.baseline.pass(position - 1);
        }
        if self.baseline.cluster_id == 0 {
            self.baseline.cluster_id = self.watch.cluster_id();
        }
        for key in self.deleted.drain(..) {
            self.baseline.drop_if_deleted(&key);
        }
    }

    /// Lets the next watch of this name go on from here. Call it when a loop over the watch has reached its timeout.
    pub fn note_end(&mut self) {
        self.record_position();
        // A start that the store may not have reached says nothing about what the client knows.
        if self.baseline.cluster_id == 0 || self.baseline.passed() >= self.watch.position() {
            return;
        }
        let mut ended = EndedWatch {
            baseline: self.baseline.clone(),
            last_use: self.last_use,
            is_lost: self.loss.is_some(),
        };
        // The program has been told to read again. Refusing the next watch too would refuse all of them.
        ended.baseline.lacks_keys &= !ended.is_lost;
        let subject = self.plan.subject.clone();
        self.plan.journal.with(|journal| {
            let other = journal.ended_watches.get(&subject);
            if other.is_none_or(|other| other.last_use <= ended.last_use) {
                journal.note_ended_watch(subject, ended);
            }
        });
    }

    /// Returns whether [`NameWatch::next_change`] has a change that [`NameWatch::fd`] does not announce.
    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// See [`blocking::Watch::fd`].
    pub fn fd(&mut self) -> Result<BorrowedFd<'_>> {
        self.begin_use()?;
        self.watch.fd()
    }

    /// Returns the revision at which another watch would resume without skipping a change.
    pub fn position(&self) -> i64 {
        if self.has_pending() {
            return self.pending_position;
        }
        self.watch.position().max(self.baseline.passed() + 1)
    }

    /// See [`blocking::Watch::cluster_id`].
    pub fn cluster_id(&self) -> u64 {
        self.watch.cluster_id()
    }
}

impl Drop for NameWatch {
    fn drop(&mut self) {
        // A watch that was never used must not undo the progress of the one that it was to continue.
        if self.unused_start.is_none() || self.plan.late_predecessor().is_none() {
            self.note_end();
        }
    }
}
