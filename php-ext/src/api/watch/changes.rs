//! Delivers changes one at a time. The client core delivers all changes of a revision together.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::os::fd::{AsRawFd, RawFd};
use std::time::{Duration, Instant};

use cfgstore_client::{ErrorKind, Result as ClientResult, WatchOptions, blocking};
use cfgstore_local::Writes;

use super::Change;
use super::readiness::Readiness;
use crate::api::session::Session;
use crate::failure::{Failure, Result, invalid};
use crate::interrupts;

/// A signal that arrives just before `poll` does not interrupt it, so each wait is limited.
const MAX_WAIT: Duration = Duration::from_millis(500);

pub struct Changes {
    session: Session,
    /// The first revision and its cluster, if they come from the last read, with the watched keys.
    start: Option<((i64, u64), WatchOptions)>,
    queue: RefCell<Queue>,
}

struct Queue {
    watch: blocking::Watch,
    /// The undelivered changes of the last revision that was received.
    pending: VecDeque<cfgstore_client::Change>,
    readiness: Option<Readiness>,
}

impl Changes {
    /// Creates the watch, which connects on first use. By default it starts directly after the request's last
    /// read of any key.
    pub fn open(session: Session, prefix: &[u8], from_revision: Option<i64>) -> Result<Changes> {
        let store = &session.scope.store;
        let keys = WatchOptions::prefix(prefix).in_layers(&session.scope.layers);
        let (revision, cluster_id) = match from_revision {
            None => start_after_last_read(&session, &keys)?,
            Some(revision @ 1..) => (revision, store.request_cluster_id()),
            Some(revision) => {
                return Err(invalid(format!(
                    "fromRevision is {revision}; revisions begin at 1"
                )));
            }
        };
        let options = keys
            .clone()
            .from_revision(revision)
            .of_cluster(cluster_id)
            .with_previous();
        let mut changes = Changes::with_options(session, options)?;
        changes.start = from_revision.is_none().then_some(((revision, cluster_id), keys));
        Ok(changes)
    }

    pub fn with_options(session: Session, options: WatchOptions) -> Result<Changes> {
        let watch = session.send(|client| client.watch(options))?;
        let queue = RefCell::new(Queue {
            watch,
            pending: VecDeque::new(),
            readiness: None,
        });
        Ok(Changes {
            session,
            start: None,
            queue,
        })
    }

    /// Waits for the next change until `deadline`, if there is one. Signal handlers run during the wait.
    pub fn next(&self, deadline: Option<Instant>) -> Result<Option<Change>> {
        Ok(self.wait(deadline)?.map(Change::new))
    }

    /// Like [`Changes::next`], for all changes of the next revision.
    pub fn next_revision(&self, deadline: Option<Instant>) -> Result<Option<Vec<cfgstore_client::Change>>> {
        let Some(first) = self.wait(deadline)? else {
            return Ok(None);
        };
        let rest = std::mem::take(&mut self.queue.borrow_mut().pending);
        Ok(Some([first].into_iter().chain(rest).collect()))
    }

    fn wait(&self, deadline: Option<Instant>) -> Result<Option<cfgstore_client::Change>> {
        loop {
            let next = interrupts::deferring(|| self.queue.borrow_mut().pop());
            if let Some((start, keys)) = &self.start
                && matches!(&next, Err(Failure::Store(error)) if error.kind == ErrorKind::Compacted)
            {
                let mut gap = self.session.scope.store.watch_gap.borrow_mut();
                if gap.lost_start != *start {
                    *gap = Default::default();
                    gap.lost_start = *start;
                }
                if !gap.reported.contains(keys) {
                    gap.reported.push(keys.clone());
                }
            }
            if let Some(change) = next? {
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

    /// Returns a descriptor that is readable while [`Changes::next`] has work to do. It changes after a fork.
    pub fn descriptor(&self) -> Result<RawFd> {
        interrupts::deferring(|| self.queue.borrow_mut().descriptor())
    }

    /// Returns the revision at which another watch would resume without skipping a change.
    pub fn position(&self) -> i64 {
        let queue = self.queue.borrow();
        queue
            .pending
            .front()
            .map_or_else(|| queue.watch.position(), |change| change.revision)
    }
}

fn start_after_last_read(session: &Session, keys: &WatchOptions) -> Result<(i64, u64)> {
    let store = &session.scope.store;
    let start = (store.last_read_revision()? + 1, store.cluster_id());
    match &*store.watch_gap.borrow() {
        gap if start == gap.new_start && !gap.reported.contains(keys) => return Ok(gap.lost_start),
        gap if start != gap.lost_start || !gap.reported.contains(keys) => return Ok(start),
        // The script has been told of the gap, and the same start could only fail again.
        _ => {}
    }
    session.catch_up()?;
    store.refresh()?;
    let start = (store.revision() + 1, store.cluster_id());
    store.watch_gap.borrow_mut().new_start = start;
    Ok(start)
}

impl Queue {
    fn pop(&mut self) -> ClientResult<Option<cfgstore_client::Change>> {
        if self.pending.is_empty()
            && let Some(batch) = self.watch.next(Some(Duration::ZERO))?
        {
            self.pending.extend(batch.changes);
        }
        let change = self.pending.pop_front();
        // A forked child must not change the descriptor that it shares with its parent.
        self.readiness = self.readiness.take().filter(Readiness::is_own);
        if let Some(readiness) = &self.readiness {
            readiness.set_pending(!self.pending.is_empty());
        }
        Ok(change)
    }

    fn descriptor(&mut self) -> ClientResult<RawFd> {
        let watched = self.watch.fd()?;
        if let Some(readiness) = self
            .readiness
            .as_ref()
            .filter(|readiness| readiness.watches(watched))
        {
            return Ok(readiness.as_raw_fd());
        }
        let readiness = self.readiness.insert(Readiness::new(watched)?);
        readiness.set_pending(!self.pending.is_empty());
        Ok(readiness.as_raw_fd())
    }
}
