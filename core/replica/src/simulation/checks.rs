//! The invariants that must hold under all faults:
//!
//! 1. A term has at most one leader.
//! 2. If two logs have an entry with the same index and term, they are identical up to that entry.
//! 3. A committed entry never changes.
//! 4. Members that have applied the same entries have the same state.
//! 5. A lease lasts as long as its holder was promised, and has one holder at a time.
//! 6. A lock has one holder at a time.
//! 7. A watch reports every change in order, on whichever member it resumes.
//! 8. Reads and writes are linearizable. Revisions give the order, so no search is needed: a response must
//!    not be older than any revision that a client saw before the request. A write is applied at most once,
//!    and never if it was refused.
//! 9. The applied writes of a session's connection are a prefix of those that it sent, in whole groups, and
//!    none follows a move of the session. A session ends once, and all its nodes end with it at one revision.
//! 10. A release's candidates and its step exist all or none. Its keys change only when it is published, all in one
//!     revision. It is void for hosts exactly if it came with a backup.
//!
//! The first violation stops the simulation. The `tests` module shows that each check can fail.

mod clients;
mod leases;
mod log;
mod releases;
mod sessions;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash, Hasher};

use cfgstore_store::State;

use super::clock;
pub(super) use clients::{min_revision, new_value, read, refused, watched, wrote};
pub(super) use leases::{locked, promised, returned, unlocked};
pub(super) use log::{leads, logged, members, published, removed, voters};
pub(super) use releases::{
    Changes, LAST_STEP, OUTCOME_KEY, PUBLISHED, planned, refused_as_frozen, release_steps, seen_by_host,
    with_prefix,
};
pub(super) use sessions::{SessionWrite, closing, renewed};

#[derive(Default)]
struct Checks {
    log: log::History,
    clients: clients::History,
    leases: leases::History,
    sessions: sessions::History,
    releases: releases::History,
    counts: Counts,
    violation: Option<String>,
    /// A hash of everything that happened, so that two runs can be compared.
    trace: u64,
}

/// Numbers of checked events.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) leaders: u64,
    pub(super) logged: u64,
    pub(super) applied: u64,
    pub(super) writes: u64,
    pub(super) reads: u64,
    pub(super) leases: u64,
    pub(super) locks: u64,
    pub(super) watched: u64,
    pub(super) session_writes: u64,
    pub(super) sessions_moved: u64,
    pub(super) sessions_ended: u64,
    pub(super) releases_published: u64,
    pub(super) releases_withdrawn: u64,
    pub(super) releases_void: u64,
    pub(super) frozen_writes: u64,
}

thread_local! {
    static CHECKS: RefCell<Checks> = RefCell::default();
}

/// Runs `work` unless the current process has failed, because a failed process has no visible effects.
fn with<T: Default>(work: impl FnOnce(&mut Checks) -> T) -> T {
    if clock::is_dead() {
        T::default()
    } else {
        CHECKS.with_borrow_mut(work)
    }
}

/// Resets the checks for a new cluster with this state.
pub(super) fn begin(state: &State) {
    let before = CHECKS.take();
    CHECKS.set(Checks {
        clients: before.clients.begin(state.revision()),
        releases: before.releases.begin(state),
        counts: before.counts,
        violation: before.violation,
        trace: before.trace,
        ..Checks::default()
    });
}

/// Finishes the checks. Returns the counts and the trace hash.
pub(super) fn end() -> (Counts, u64) {
    let checks = CHECKS.take();
    (checks.counts, checks.trace)
}

pub(super) fn counts() -> Counts {
    CHECKS.with_borrow(|checks| checks.counts)
}

/// Returns the first violation.
pub(super) fn violation() -> Option<String> {
    CHECKS.with_borrow(|checks| checks.violation.clone())
}

/// Reports a violation.
pub(super) fn violated(what: String) {
    with(|checks| checks.violated(what));
}

/// Records a panic as a violation.
pub(super) fn panicked(what: String) {
    // The panic may have occurred while `CHECKS` was borrowed.
    let _ = CHECKS.try_with(|checks| {
        if let Ok(mut checks) = checks.try_borrow_mut()
            && !clock::is_dead()
        {
            checks.violation.get_or_insert(what);
        }
    });
}

/// Adds an event to the trace hash.
pub(super) fn note(what: impl Hash) {
    CHECKS.with_borrow_mut(|checks| checks.note(what));
}

impl Checks {
    fn violated(&mut self, what: String) {
        tracing::error!("violated: {what}");
        self.violation.get_or_insert(what);
    }

    fn note(&mut self, what: impl Hash) {
        self.trace = hash((self.trace, clock::world_ms(), what));
    }
}

fn hash(what: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    what.hash(&mut hasher);
    hasher.finish()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
