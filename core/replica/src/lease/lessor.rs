//! Lease deadlines. They exist only on the leader and are not replicated, so every lease gets its full TTL
//! again after a restart or leader change. It also does after a loss of the quorum. Only the leases of
//! expiring keys, which nobody renews, [keep their deadlines](super::copies). The
//! revocation of an expired lease is bound to the term in which its deadline passed.
//!
//! The lessor follows the log. It starts the deadlines when the first entry of this member's term is applied,
//! because the state then contains all grants and revocations of earlier leaders. It discards them at the
//! first entry of another term.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::{IgnorePoison, is_key_lease};
use cfgstore_store::State;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::leadership::Leader;

/// Maximum number of leases revoked together, so that a mass expiry does not crowd out other writes.
const REVOKED_AT_ONCE: usize = 256;
/// Delay before a failed revocation is retried.
pub(crate) const RETRY: Duration = Duration::from_millis(500);
/// A timer that is later than this shows that the process was frozen, and could not receive renewals.
const FROZEN: Duration = Duration::from_secs(1);
/// The time that holders then get to renew, if their TTL is not shorter. A full TTL could keep long leases for ever.
const THAW_SECS: i64 = 10;
/// Leases that their keys leave within this time are revoked together, so that each does not cost a sync.
const SWEEP_DELAY: Duration = Duration::from_secs(1);
/// The last revisions, in which a new leader looks for such leases, unless they have too many changes.
const UNSWEPT_REVISIONS: i64 = 10_000;
const MAX_UNSWEPT_CHANGES: usize = 100_000;

#[derive(Clone, Copy)]
struct Deadline {
    at: Instant,
    ttl_secs: i64,
    revoking: bool,
}

#[derive(Default)]
struct Deadlines {
    /// The term to which the deadlines belong, or `None` while another member leads.
    leader: Option<Leader>,
    /// Whether the leader lacks a quorum.
    suspended: bool,
    by_id: HashMap<i64, Deadline>,
    /// The number of leases in `by_id` that belong to one expiring key.
    key_leases: usize,
    /// The latest deadline of the leases that their keys have left.
    sweep_at: Option<Instant>,
    /// Deadlines, earliest first. An element that differs from `by_id` is stale.
    heap: BinaryHeap<Reverse<(Instant, i64)>>,
}

impl Deadlines {
    fn set(&mut self, id: i64, ttl_secs: i64, at: Instant) {
        let deadline = Deadline {
            at,
            ttl_secs,
            revoking: false,
        };
        let is_new = self.by_id.insert(id, deadline).is_none();
        self.key_leases += usize::from(is_new && is_key_lease(id));
        self.heap.push(Reverse((at, id)));
        // Renewals leave stale elements behind. Rebuild the heap when they dominate.
        if self.heap.len() > 64 + 4 * self.by_id.len() {
            self.rebuild_heap();
        }
    }

    /// Lets every lease that has a holder last at least its TTL from now, or `max_secs` if that is less.
    fn prolong_all(&mut self, max_secs: i64) {
        // A revocation that was proposed earlier may still be committed.
        let all = self.by_id.iter_mut();
        for (_, deadline) in all.filter(|(id, deadline)| !deadline.revoking && !is_key_lease(**id)) {
            deadline.at = deadline.at.max(after(deadline.ttl_secs.min(max_secs)));
        }
        self.rebuild_heap();
    }

    fn rebuild_heap(&mut self) {
        self.heap = self
            .by_id
            .iter()
            .map(|(id, deadline)| Reverse((deadline.at, *id)))
            .collect();
    }
}

/// Keeps the deadlines. Clones share them.
#[derive(Clone)]
pub(crate) struct Lessor {
    own_id: u64,
    deadlines: Arc<Mutex<Deadlines>>,
    /// The deadlines of expiring keys that a leader has reported.
    copies: Arc<Mutex<HashMap<i64, Instant>>>,
    changed: Arc<Notify>,
}

fn after(ttl_secs: i64) -> Instant {
    // Limiting the TTL to a century prevents an overflow.
    let secs = u64::try_from(ttl_secs)
        .unwrap_or(0)
        .clamp(1, 100 * 365 * 24 * 3600);
    Instant::now() + Duration::from_secs(secs)
}

impl Lessor {
    pub(crate) fn new(own_id: u64) -> Self {
        Self {
            own_id,
            deadlines: Arc::default(),
            copies: Arc::default(),
            changed: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Deadlines> {
        self.deadlines.lock().ignore_poison()
    }

    /// Records that an entry of `leader` is being applied. At the first entry of a term that this member
    /// leads, every lease gets its copied deadline or else its full TTL. The applier calls this before [`Lessor::granted`] and
    /// [`Lessor::revoked`] for the same entry.
    pub(crate) fn follow(&self, leader: Leader, state: impl FnOnce() -> State) {
        let leading = (leader.id == self.own_id).then_some(leader);
        if self.leader() == leading {
            return;
        }
        let mut deadlines = Deadlines {
            leader: leading,
            ..Deadlines::default()
        };
        let state = leading.map(|_| state());
        if let Some(state) = &state {
            let copies = self.copies.lock().ignore_poison();
            for lease in state.leases() {
                let at = copies.get(&lease.id).copied();
                deadlines.set(
                    lease.id,
                    lease.ttl_secs,
                    at.unwrap_or_else(|| after(lease.ttl_secs)),
                );
            }
        }
        self.replace(deadlines);
        if let Some(state) = state {
            let revision = (state.revision() - UNSWEPT_REVISIONS).max(state.compact_revision());
            let changes = state.changes(revision + 1);
            if changes.is_ok_and(|mut changes| changes.nth(MAX_UNSWEPT_CHANGES).is_none()) {
                self.end_abandoned(revision, || state);
            }
        }
    }

    /// Replaces the deadlines with which expiring keys continue if this member begins to lead.
    pub(crate) fn keep_copies(&self, copies: HashMap<i64, Instant>) {
        let before = std::mem::replace(&mut *self.copies.lock().ignore_poison(), copies);
        drop(before);
    }

    /// Discards all deadlines after another leader has sent a snapshot.
    pub(crate) fn follow_another(&self) {
        self.replace(Deadlines::default());
    }

    fn replace(&self, deadlines: Deadlines) {
        // The deadlines are built and dropped outside the lock, because there may be many and the Raft thread
        // takes the lock too.
        let before = std::mem::replace(&mut *self.lock(), deadlines);
        self.changed.notify_one();
        drop(before);
    }

    /// Returns the term for which deadlines are kept. A lease that was renewed in one term may be gone in the
    /// next.
    pub(crate) fn leader(&self) -> Option<Leader> {
        self.lock().leader
    }

    /// Records whether a majority responds to this leader. Nobody can renew a lease without one, so no lease
    /// expires until it returns. Every lease then gets its full TTL, as if a new leader had been elected.
    pub(crate) fn note_quorum(&self, has_quorum: bool) {
        let mut deadlines = self.lock();
        let was_suspended = std::mem::replace(&mut deadlines.suspended, !has_quorum);
        if was_suspended && has_quorum {
            deadlines.prolong_all(i64::MAX);
            drop(deadlines);
            self.changed.notify_one();
        }
    }

    /// Starts the deadline of a granted lease.
    pub(crate) fn granted(&self, id: i64, ttl_secs: i64) {
        let mut deadlines = self.lock();
        // After a restart, the first entry of a term may be applied together with old grants.
        if deadlines.leader.is_some() && !(is_key_lease(id) && deadlines.by_id.contains_key(&id)) {
            deadlines.set(id, ttl_secs, after(ttl_secs));
            drop(deadlines);
            self.changed.notify_one();
        }
    }

    /// Removes the deadline of a revoked lease.
    pub(crate) fn revoked(&self, id: i64) {
        let mut deadlines = self.lock();
        let was_known = deadlines.by_id.remove(&id).is_some();
        deadlines.key_leases -= usize::from(was_known && is_key_lease(id));
    }

    /// Lets the lease of an expiring key end soon if that key was replaced or deleted after `revision`. Other
    /// leases may get new keys, and so may one that has had none yet.
    pub(crate) fn end_abandoned(&self, revision: i64, state: impl FnOnce() -> State) {
        if self.lock().key_leases == 0 {
            return;
        }
        let state = state();
        // After a compaction in the same entry, the leases last until their deadlines.
        let events = state.events(revision + 1).into_iter().flatten();
        let left = events
            .filter_map(|event| Some(event.prev?.lease()))
            .filter(|&id| is_key_lease(id));
        for id in left.filter(|&id| {
            state
                .lease(id)
                .is_some_and(|lease| lease.key_count() == 0 && lease.session().is_none())
        }) {
            let mut deadlines = self.lock();
            if let Some(deadline) = deadlines
                .by_id
                .get(&id)
                .copied()
                .filter(|deadline| !deadline.revoking)
            {
                let now = Instant::now();
                let at = deadlines
                    .sweep_at
                    .filter(|at| *at > now)
                    .unwrap_or(now + SWEEP_DELAY);
                deadlines.sweep_at = Some(at);
                if at < deadline.at {
                    deadlines.set(id, deadline.ttl_secs, at);
                    self.changed.notify_one();
                }
            }
        }
    }

    /// Renews a lease and returns its TTL, or `None` if the lease is unknown or being revoked.
    pub(crate) fn renew(&self, id: i64) -> Option<i64> {
        let mut deadlines = self.lock();
        let deadline = *deadlines.by_id.get(&id).filter(|deadline| !deadline.revoking)?;
        deadlines.set(id, deadline.ttl_secs, after(deadline.ttl_secs));
        Some(deadline.ttl_secs)
    }

    /// Returns the TTL with which a lease was granted.
    pub(crate) fn ttl_secs(&self, id: i64) -> Option<i64> {
        self.lock().by_id.get(&id).map(|deadline| deadline.ttl_secs)
    }

    /// Returns the remaining seconds, rounded up. An expired lease has 0.
    pub(crate) fn remaining_secs(&self, id: i64) -> Option<i64> {
        let deadline = *self.lock().by_id.get(&id)?;
        let left = deadline.at.saturating_duration_since(Instant::now());
        Some(left.as_millis().div_ceil(1000) as i64)
    }

    /// Waits until at least one lease has expired. Returns the current term and the leases to revoke. These
    /// leases can no longer be renewed, and are returned again only after [`Lessor::retry`].
    pub(crate) async fn expired(&self) -> (Leader, Vec<i64>) {
        loop {
            let changed = self.changed.notified();
            let (due, next) = self.take_due(Instant::now());
            if let Some(due) = due {
                return due;
            }
            match next {
                Some(at) => {
                    tokio::select! {
                        () = tokio::time::sleep_until(at) => {}
                        () = changed => {}
                    }
                    if at.elapsed() > FROZEN {
                        self.lock().prolong_all(THAW_SECS);
                    }
                }
                None => changed.await,
            }
        }
    }

    /// Schedules another attempt for a revocation that failed in the term of `leader`. Does nothing if a new
    /// term or a new grant has given the lease a new deadline.
    pub(crate) fn retry(&self, leader: Leader, id: i64) {
        let mut deadlines = self.lock();
        if deadlines.leader != Some(leader) {
            return;
        }
        let Some(deadline) = deadlines.by_id.get_mut(&id).filter(|deadline| deadline.revoking) else {
            return;
        };
        let at = Instant::now() + RETRY;
        deadline.at = at;
        deadlines.heap.push(Reverse((at, id)));
        drop(deadlines);
        self.changed.notify_one();
    }

    /// Returns the expired leases and the next deadline.
    fn take_due(&self, now: Instant) -> (Option<(Leader, Vec<i64>)>, Option<Instant>) {
        let mut deadlines = self.lock();
        let Some(leader) = deadlines.leader.filter(|_| !deadlines.suspended) else {
            return (None, None);
        };
        let (mut due, mut next) = (Vec::new(), None);
        while let Some(Reverse((at, id))) = deadlines.heap.peek().copied() {
            let present = deadlines.by_id.get_mut(&id).filter(|deadline| deadline.at == at);
            let Some(deadline) = present else {
                deadlines.heap.pop();
                continue;
            };
            if at > now || due.len() == REVOKED_AT_ONCE {
                next = Some(at);
                break;
            }
            deadline.revoking = true;
            due.push(id);
            deadlines.heap.pop();
        }
        ((!due.is_empty()).then_some((leader, due)), next)
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Caller, Command, LeaseGrant, Store};

    use super::*;

    const OWN: Leader = Leader { term: 1, id: 7 };

    fn leading() -> Lessor {
        let lessor = Lessor::new(OWN.id);
        lessor.follow(OWN, || Store::new().state());
        lessor
    }

    async fn expired(lessor: &Lessor) -> Vec<i64> {
        lessor.expired().await.1
    }

    #[tokio::test(start_paused = true)]
    async fn leases_expire_in_order_and_renewal_moves_them() {
        let lessor = leading();
        lessor.granted(1, 10);
        lessor.granted(2, 5);
        assert_eq!(lessor.remaining_secs(1), Some(10));
        tokio::time::advance(Duration::from_secs(4)).await;
        assert_eq!(lessor.renew(2), Some(5));
        assert_eq!(lessor.renew(3), None);
        let started = Instant::now();
        assert_eq!(lessor.expired().await, (OWN, vec![2]));
        assert!(started.elapsed() >= Duration::from_secs(5));
        assert_eq!(lessor.renew(2), None, "the lease is being revoked");
        assert_eq!(lessor.remaining_secs(2), Some(0));
        lessor.revoked(2);
        assert_eq!(lessor.remaining_secs(2), None);
        assert_eq!(expired(&lessor).await, [1]);
        lessor.retry(OWN, 1);
        assert_eq!(expired(&lessor).await, [1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_leader_gives_holders_time_to_renew() {
        let lessor = leading();
        lessor.granted(1, 10);
        lessor.granted(2, 10);
        lessor.granted(3, 1_000);
        let mut waiting = std::pin::pin!(expired(&lessor));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        tokio::time::advance(Duration::from_secs(60)).await;
        let resumed = Instant::now();
        assert!(futures_util::poll!(&mut waiting).is_pending());
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(lessor.renew(2), Some(10));
        assert_eq!(waiting.await, [1]);
        assert_eq!(resumed.elapsed().as_secs(), 10);
        assert_eq!(lessor.remaining_secs(3), Some(930));
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_expiry_notices_an_earlier_lease() {
        let lessor = leading();
        lessor.granted(1, 1000);
        let waiting = tokio::spawn({
            let lessor = lessor.clone();
            async move { expired(&lessor).await }
        });
        tokio::task::yield_now().await;
        lessor.granted(2, 1);
        assert_eq!(waiting.await.unwrap(), [2]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_leader_keeps_deadlines() {
        let lessor = leading();
        lessor.granted(1, 10);
        lessor.follow(Leader { term: 2, id: 8 }, || Store::new().state());
        assert_eq!(lessor.leader(), None);
        assert_eq!(lessor.renew(1), None);
        lessor.granted(2, 10);
        assert_eq!(lessor.remaining_secs(2), None);
    }

    /// An expiry from an earlier term must not shorten a lease when this member leads again.
    #[tokio::test(start_paused = true)]
    async fn each_term_starts_with_full_ttls() {
        let mut store = Store::new();
        let grant = Command::LeaseGrant(LeaseGrant { id: 1, ttl_secs: 10 });
        store.apply(0, &Caller::default(), &grant).unwrap();
        let lessor = Lessor::new(OWN.id);
        lessor.follow(OWN, || store.state());
        let (decided_by, ids) = lessor.expired().await;
        assert_eq!((decided_by, ids), (OWN, vec![1]));
        let again = Leader { term: 3, ..OWN };
        lessor.follow(again, || store.state());
        // The revocation from the earlier term is refused.
        lessor.retry(decided_by, 1);
        assert_eq!(lessor.remaining_secs(1), Some(10));
        let started = Instant::now();
        assert_eq!(lessor.expired().await, (again, vec![1]));
        assert!(started.elapsed() >= Duration::from_secs(10));
    }

    #[tokio::test(start_paused = true)]
    async fn an_expiring_key_keeps_its_deadline_where_a_lock_begins_again() {
        let (lock, copied, new) = (
            1,
            cfgstore_common::key_lease_id(1),
            cfgstore_common::key_lease_id(2),
        );
        let mut store = Store::new();
        for id in [lock, copied, new] {
            let grant = Command::LeaseGrant(LeaseGrant { id, ttl_secs: 100 });
            store.apply(0, &Caller::default(), &grant).unwrap();
        }
        let lessor = Lessor::new(OWN.id);
        lessor.keep_copies([(copied, after(40))].into());
        lessor.follow(OWN, || store.state());
        lessor.granted(copied, 100);
        let remaining = || [lock, copied, new].map(|id| lessor.remaining_secs(id).unwrap());
        assert_eq!(remaining(), [100, 40, 100]);
        lessor.note_quorum(false);
        tokio::time::advance(Duration::from_secs(30)).await;
        lessor.note_quorum(true);
        assert_eq!(remaining(), [100, 10, 70]);
    }

    #[tokio::test(start_paused = true)]
    async fn leases_outlast_a_loss_of_the_quorum() {
        let lessor = leading();
        lessor.granted(1, 10);
        lessor.note_quorum(false);
        let outage = Duration::from_secs(60);
        let started = Instant::now();
        let (ids, ()) = tokio::join!(expired(&lessor), async {
            tokio::time::sleep(outage).await;
            lessor.note_quorum(true);
            tokio::time::sleep(Duration::from_secs(5)).await;
            lessor.note_quorum(true);
        });
        assert_eq!(
            (ids, started.elapsed().as_secs()),
            (vec![1], outage.as_secs() + 10)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn renewals_do_not_pile_up() {
        let lessor = leading();
        lessor.granted(1, 10);
        for _ in 0..10_000 {
            lessor.renew(1);
        }
        assert!(lessor.lock().heap.len() < 100);
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_of_another_leader_ends_all_deadlines() {
        let lessor = leading();
        lessor.granted(1, 10);
        lessor.follow_another();
        assert_eq!(lessor.leader(), None);
        assert_eq!(lessor.remaining_secs(1), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_mass_expiry_is_split_into_batches() {
        let lessor = leading();
        for id in 1..=1000 {
            lessor.granted(id, 1);
        }
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(expired(&lessor).await.len(), REVOKED_AT_ONCE);
        assert_eq!(expired(&lessor).await.len(), REVOKED_AT_ONCE);
    }
}
