//! Waits for the changes of a watch, while signal handlers run.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::time::{Duration, Instant};

use cfgstore_client::{Result as ClientResult, WatchOptions, blocking};
use cfgstore_local::Writes;
use cfgstore_local::journal::{NameWatch, WatchPlan};

use super::Change;
use super::readiness::Readiness;
use crate::api::session::Session;
use crate::failure::{Result, invalid};
use crate::interrupts;

/// A signal that arrives just before `poll` does not interrupt it, so each wait is limited.
const MAX_WAIT: Duration = Duration::from_millis(500);

pub struct Changes {
    session: Session,
    queue: RefCell<Queue>,
}

struct Queue {
    source: Source,
    readiness: Option<Readiness>,
}

enum Source {
    /// A name of the script's client.
    Name(Box<NameWatch>),
    /// Keys of cfgstore's own, with the undelivered changes of the last revision that was received.
    Keys(Box<blocking::Watch>, VecDeque<cfgstore_client::Change>),
}

impl Changes {
    /// Creates the watch, which connects on first use. By default it starts with what has changed since the script
    /// read it. For keys that the script has not read, that is its last read of any key.
    pub fn open(session: Session, prefix: &[u8], from_revision: Option<i64>) -> Result<Changes> {
        let store = &session.scope.store;
        let is_prefix = true;
        let plan = WatchPlan::new(&store.journal(), &session.scope.layers, prefix, is_prefix)
            .keeping_wrappers(store.keeps_wrappers);
        let watch = match from_revision {
            None => {
                let is_current = plan.follows_loss();
                if is_current {
                    // The view may belong to a store that has been replaced, and the same start could only fail again.
                    session.catch_up()?;
                    store.refresh()?;
                }
                let base = store.revision_of_unnoted_reads()?;
                session.send(|client| plan.start_with_news(client, base, is_current))?
            }
            Some(revision @ 1..) => {
                session.send(|client| plan.start_at(client, revision, store.request_cluster_id()))?
            }
            Some(revision) => {
                return Err(invalid(format!(
                    "fromRevision is {revision}; revisions begin at 1"
                )));
            }
        };
        Ok(Changes::new(session, Source::Name(Box::new(watch))))
    }

    pub fn with_options(session: Session, options: WatchOptions) -> Result<Changes> {
        let watch = session.send(|client| client.watch(options))?;
        Ok(Changes::new(
            session,
            Source::Keys(Box::new(watch), VecDeque::new()),
        ))
    }

    fn new(session: Session, source: Source) -> Changes {
        let queue = RefCell::new(Queue {
            source,
            readiness: None,
        });
        Changes { session, queue }
    }

    /// Waits for the next change until `deadline`, if there is one. Signal handlers run during the wait.
    pub fn next(&self, deadline: Option<Instant>) -> Result<Option<Change>> {
        Ok(self.wait(deadline)?.map(Change::new))
    }

    /// Like [`Changes::next`], for all changes that have arrived together.
    pub fn next_revision(&self, deadline: Option<Instant>) -> Result<Option<Vec<cfgstore_client::Change>>> {
        let Some(first) = self.wait(deadline)? else {
            return Ok(None);
        };
        let mut changes = vec![first];
        while self.queue.borrow().source.has_pending() {
            changes.extend(self.wait(deadline)?);
        }
        Ok(Some(changes))
    }

    fn wait(&self, deadline: Option<Instant>) -> Result<Option<cfgstore_client::Change>> {
        loop {
            if let Some(change) = interrupts::deferring(|| self.queue.borrow_mut().pop())? {
                self.session.scope.store.record_change(change.revision);
                return Ok(Some(change));
            }
            let mut readable = libc::pollfd {
                fd: self.descriptor()?,
                events: libc::POLLIN,
                revents: 0,
            };
            let left = deadline.map_or(MAX_WAIT, |deadline| deadline.duration_since(Instant::now()));
            if left.is_zero() {
                return Ok(None);
            }
            let wait_ms = left.min(MAX_WAIT).as_micros().div_ceil(1000) as i32;
            // SAFETY: the pointer refers to one valid entry.
            unsafe { libc::poll(&raw mut readable, 1, wait_ms) };
            interrupts::run_pending()?;
        }
    }

    /// See [`NameWatch::note_end`].
    pub fn note_end(&self) {
        if let Source::Name(watch) = &mut self.queue.borrow_mut().source {
            watch.note_end();
        }
    }

    /// Returns a descriptor that is readable while [`Changes::next`] has work to do. It changes after a fork.
    pub fn descriptor(&self) -> Result<RawFd> {
        interrupts::deferring(|| self.queue.borrow_mut().descriptor())
    }

    /// Returns the revision at which another watch would resume without skipping a change.
    pub fn position(&self) -> i64 {
        match &self.queue.borrow().source {
            Source::Name(watch) => watch.position(),
            Source::Keys(watch, pending) => {
                pending.front().map_or(watch.position(), |change| change.revision)
            }
        }
    }
}

impl Source {
    fn take(&mut self) -> ClientResult<Option<cfgstore_client::Change>> {
        match self {
            Source::Name(watch) => watch.next_change(Some(Duration::ZERO)),
            Source::Keys(watch, pending) => {
                if pending.is_empty()
                    && let Some(batch) = watch.next(Some(Duration::ZERO))?
                {
                    pending.extend(batch.changes);
                }
                Ok(pending.pop_front())
            }
        }
    }

    fn has_pending(&self) -> bool {
        match self {
            Source::Name(watch) => watch.has_pending(),
            Source::Keys(_, pending) => !pending.is_empty(),
        }
    }

    fn fd(&mut self) -> ClientResult<BorrowedFd<'_>> {
        match self {
            Source::Name(watch) => watch.fd(),
            Source::Keys(watch, _) => watch.fd(),
        }
    }
}

impl Queue {
    fn pop(&mut self) -> ClientResult<Option<cfgstore_client::Change>> {
        let change = self.source.take()?;
        // A forked child must not change the descriptor that it shares with its parent.
        self.readiness = self.readiness.take().filter(Readiness::is_own);
        if let Some(readiness) = &self.readiness {
            readiness.set_pending(self.source.has_pending());
        }
        Ok(change)
    }

    fn descriptor(&mut self) -> ClientResult<RawFd> {
        let has_pending = self.source.has_pending();
        let watched = self.source.fd()?;
        if let Some(readiness) = self
            .readiness
            .as_ref()
            .filter(|readiness| readiness.watches(watched))
        {
            return Ok(readiness.as_raw_fd());
        }
        let readiness = self.readiness.insert(Readiness::new(watched)?);
        readiness.set_pending(has_pending);
        Ok(readiness.as_raw_fd())
    }
}
