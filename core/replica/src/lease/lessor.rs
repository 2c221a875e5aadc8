//! Lease deadlines. They live on the leader only and are never replicated: after a restart or a change of leader, every
//! lease has its full time again. The end of a lease is a command that is void if this member no longer leads in the term in
//! which the deadline passed (`expiry`).
//!
//! The log says who leads: deadlines begin when the first entry of this member's term is applied, when the state holds all
//! that its predecessors granted and revoked, and end with the first entry of another term.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_store::State;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::leadership::Leader;

/// Leases revoked in one go, so that a mass expiry leaves room for other writes.
const REVOKED_AT_ONCE: usize = 256;
/// How long after a failed revocation it is tried again.
pub(crate) const RETRY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
struct Deadline {
    at: Instant,
    ttl_secs: i64,
    revoking: bool,
}

#[derive(Default)]
struct Deadlines {
    /// The leadership for which they count; `None` while another member leads.
    leader: Option<Leader>,
    by_id: HashMap<i64, Deadline>,
    /// Earliest first. An element counts only if it is the lease's present deadline; others are leftovers.
    heap: BinaryHeap<Reverse<(Instant, i64)>>,
}

impl Deadlines {
    fn set(&mut self, id: i64, ttl_secs: i64, at: Instant) {
        self.by_id.insert(
            id,
            Deadline {
                at,
                ttl_secs,
                revoking: false,
            },
        );
        self.heap.push(Reverse((at, id)));
        // Renewals leave old elements behind; when they are the majority, start over.
        if self.heap.len() > 64 + 4 * self.by_id.len() {
            self.heap = self
                .by_id
                .iter()
                .map(|(id, deadline)| Reverse((deadline.at, *id)))
                .collect();
        }
    }
}

/// Keeps the deadlines. Clones share them.
#[derive(Clone)]
pub(crate) struct Lessor {
    own_id: u64,
    deadlines: Arc<Mutex<Deadlines>>,
    changed: Arc<Notify>,
}

fn after(ttl_secs: i64) -> Instant {
    // A century is as good as forever, and no overflow.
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
            changed: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Deadlines> {
        self.deadlines.lock().ignore_poison()
    }

    /// An entry of this leader is being applied. With the first one of a term that this member leads, every lease gets its full
    /// time. Called by whoever applies entries, before [`Lessor::granted`] and [`Lessor::revoked`] for the same entry.
    pub(crate) fn follow(&self, leader: Leader, state: impl FnOnce() -> State) {
        let leading = (leader.id == self.own_id).then_some(leader);
        if self.leader() == leading {
            return;
        }
        let mut deadlines = Deadlines {
            leader: leading,
            ..Deadlines::default()
        };
        if leading.is_some() {
            for lease in state().leases() {
                deadlines.set(lease.id, lease.ttl_secs, after(lease.ttl_secs));
            }
        }
        self.replace(deadlines);
    }

    /// Another member leads: it has sent a snapshot.
    pub(crate) fn follow_another(&self) {
        self.replace(Deadlines::default());
    }

    fn replace(&self, deadlines: Deadlines) {
        // Neither filled nor dropped while it is locked: there may be many leases, and Raft's thread asks for them.
        let before = std::mem::replace(&mut *self.lock(), deadlines);
        self.changed.notify_one();
        drop(before);
    }

    /// The leadership for which deadlines are kept. Leases that were renewed under one need not exist under the next.
    pub(crate) fn leader(&self) -> Option<Leader> {
        self.lock().leader
    }

    /// A grant was applied.
    pub(crate) fn granted(&self, id: i64, ttl_secs: i64) {
        let mut deadlines = self.lock();
        if deadlines.leader.is_some() {
            deadlines.set(id, ttl_secs, after(ttl_secs));
            drop(deadlines);
            self.changed.notify_one();
        }
    }

    /// A revocation was applied.
    pub(crate) fn revoked(&self, id: i64) {
        self.lock().by_id.remove(&id);
    }

    /// Gives a lease its full time again; its time to live, or `None` when it is unknown or already being revoked.
    pub(crate) fn renew(&self, id: i64) -> Option<i64> {
        let mut deadlines = self.lock();
        let deadline = *deadlines.by_id.get(&id).filter(|deadline| !deadline.revoking)?;
        deadlines.set(id, deadline.ttl_secs, after(deadline.ttl_secs));
        Some(deadline.ttl_secs)
    }

    /// Whole seconds left, rounded up; 0 for one that has expired and is being revoked.
    pub(crate) fn remaining_secs(&self, id: i64) -> Option<i64> {
        let deadline = *self.lock().by_id.get(&id)?;
        let left = deadline.at.saturating_duration_since(Instant::now());
        Some(left.as_millis().div_ceil(1000) as i64)
    }

    /// Waits until at least one lease has expired; returns those to be revoked now, and the leadership under which that was
    /// decided. They are not renewed any more; each stays marked until [`Lessor::revoked`], or is returned again after
    /// [`Lessor::retry`].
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
                }
                None => changed.await,
            }
        }
    }

    /// The lease was not revoked, though this was decided under `leader`: it is tried again soon. Does nothing for a lease
    /// that has a new deadline since, from another leadership or another grant.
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

    /// What is due, and when to look again if nothing is.
    fn take_due(&self, now: Instant) -> (Option<(Leader, Vec<i64>)>, Option<Instant>) {
        let mut deadlines = self.lock();
        let Some(leader) = deadlines.leader else {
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
        assert_eq!(lessor.renew(2), None, "it is being revoked");
        assert_eq!(lessor.remaining_secs(2), Some(0));
        lessor.revoked(2);
        assert_eq!(lessor.remaining_secs(2), None);
        assert_eq!(expired(&lessor).await, [1]);
        lessor.retry(OWN, 1);
        assert_eq!(expired(&lessor).await, [1]);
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

    /// What was decided before this member was deposed must not shorten the time that a lease gets when it leads again.
    #[tokio::test(start_paused = true)]
    async fn each_leadership_begins_with_full_times_whatever_was_decided_under_the_last() {
        let mut store = Store::new();
        let grant = Command::LeaseGrant(LeaseGrant { id: 1, ttl_secs: 10 });
        store.apply(0, &Caller::default(), &grant).unwrap();
        let lessor = Lessor::new(OWN.id);
        lessor.follow(OWN, || store.state());
        let (decided_by, ids) = lessor.expired().await;
        assert_eq!((decided_by, ids), (OWN, vec![1]));
        let again = Leader { term: 3, ..OWN };
        lessor.follow(again, || store.state());
        // The revocation comes back as refused.
        lessor.retry(decided_by, 1);
        assert_eq!(lessor.remaining_secs(1), Some(10));
        let started = Instant::now();
        assert_eq!(lessor.expired().await, (again, vec![1]));
        assert!(started.elapsed() >= Duration::from_secs(10));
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
    async fn a_mass_expiry_comes_in_parts() {
        let lessor = leading();
        for id in 1..=1000 {
            lessor.granted(id, 1);
        }
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(expired(&lessor).await.len(), REVOKED_AT_ONCE);
        assert_eq!(expired(&lessor).await.len(), REVOKED_AT_ONCE);
    }
}
