//! The rule by which workers balance shared work without a coordinator. Each worker applies it to the [`Board`] that it
//! has read, and changes only its own entries.
//!
//! The work is split into a fixed number of parts. Each part has a queue of entries, at most one for each worker. The
//! first entry is the part's owner, or primary, and the others are standbys, which are next in line. Workers are
//! identified by their leases.
//!
//! A worker with too little work makes a *claim*: it joins a queue, and may ask an older entry for its role. The moves
//! with which the workers then serve that request, or *handover*, are their *duties*. Nobody gives up a role unasked,
//! so a worker that makes no calls attracts no work, and no part moves back and forth. For example, with two standbys,
//! C gets A's part like this:
//!
//! ```text
//! [A, B, C]  C asks for A's role, prepares as a standby, and says that it is ready.
//! [A, C, B]  B has moved behind C.
//! [C, B, A]  A has stepped down, so C is the primary.
//! ```

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::board::{Board, QueueEntry, RoleRequest};

/// A change of a worker's entry in one queue.
#[derive(Debug, Clone, Copy)]
pub(super) enum Move {
    /// Creates the entry at the end of the queue, or rewrites it in its place. Its value is the request, or empty for
    /// `None`.
    Write { request: Option<RoleRequest> },
    /// Removes the entry.
    Leave,
    /// Moves the entry to the end of its queue.
    Requeue,
}

/// The request that is being served in a queue.
struct Handover {
    request: RoleRequest,
    /// The position of the entry that is asked for its role.
    from: usize,
    /// The position of the entry that asks.
    to: usize,
}

/// Returns the position of a worker's entry in a queue.
pub(super) fn position(queue: &[QueueEntry], worker: i64) -> Option<usize> {
    queue.iter().position(|entry| entry.worker == worker)
}

/// Returns a pseudo-random number for a part and a worker, computed with SplitMix64. The standard library's hash is not
/// used, because it can change with the compiler, and the seeded tests would change with it.
fn hash(part: usize, worker: i64) -> u64 {
    let state = (worker as u64).wrapping_add((part as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

impl Board {
    /// Returns the move that the entry at position `at` must make now for the handover in its queue, if any.
    /// `is_prepared` says whether its worker has been told that it is a standby of this part.
    pub fn duty(&self, queue: &[QueueEntry], at: usize, is_prepared: bool) -> Option<Move> {
        let Handover { request, from, to } = self.handover(queue)?;

        // First the asking worker prepares as a standby, and says that it is ready.
        if !request.is_ready {
            if at != to || !is_prepared {
                return None;
            }
            let ready = RoleRequest {
                is_ready: true,
                ..request
            };
            return Some(Move::Write { request: Some(ready) });
        }

        // Then the standbys between the primary and the asking worker move behind that worker.
        if request.for_primary && 0 < at && at < to {
            return Some(Move::Requeue);
        }

        // The asked entry steps down. A primary waits until the asking worker is next in line, so that the part passes
        // directly to the worker that asked for it.
        let is_asker_next = !request.for_primary || to == 1;
        (at == from && is_asker_next).then(|| self.step_down(queue))
    }

    /// Returns how an entry gives up its role. It stays as a standby if the queue needs one.
    pub fn step_down(&self, queue: &[QueueEntry]) -> Move {
        if self.is_overfull(queue) {
            Move::Leave
        } else {
            Move::Requeue
        }
    }

    /// Returns whether the queue lacks an owner or a standby, and `me` could be that.
    pub fn has_vacancy(&self, queue: &[QueueEntry], me: i64) -> bool {
        queue.len() < self.full_length() && position(queue, me).is_none()
    }

    /// Returns the entries with which `me` gets its share of the work. If `is_overdue`, it also fills the vacancies
    /// that are meant for other workers.
    pub fn claims(&self, me: i64, is_overdue: bool) -> Vec<(usize, Move)> {
        // The candidates are all parts that this worker does not own.
        let mut open: Vec<usize> = (0..self.queues.len())
            .filter(|&part| position(&self.queues[part], me) != Some(0))
            .collect();
        // Parts without an owner come first, and then those of which the worker is a standby. The hash gives each
        // worker its own order of the remaining parts. So the parts of one owner get different standbys, and are spread
        // over many workers if that owner ends.
        open.sort_by_cached_key(|&part| {
            let queue = &self.queues[part];
            (!queue.is_empty(), position(queue, me).is_none(), hash(part, me))
        });

        // A worker looks for roles as a standby only when it has enough parts of its own.
        let BoardLoads {
            primaries,
            entry_counts,
        } = self.loads();
        let claims = self.claim_primaries(me, &open, primaries, is_overdue);
        if !claims.is_empty() {
            return claims;
        }
        open.retain(|&part| !self.queues[part].is_empty() && position(&self.queues[part], me).is_none());
        self.claim_standbys(me, &open, entry_counts, is_overdue)
    }

    /// While `me` has less than its fair share, it takes parts without an owner, and asks for those whose owner has too
    /// many. `open` has the candidates, the best first.
    fn claim_primaries(&self, me: i64, open: &[usize], loads: Loads, is_overdue: bool) -> Vec<(usize, Move)> {
        let mut surplus = self.surplus(loads);
        let mut claims = Vec::new();
        for &part in open {
            let queue = &self.queues[part];
            let has_too_few = surplus.of(me) < 0;
            let request = match queue.first() {
                // Nobody owns the part, so a new entry becomes its owner without a request.
                None if has_too_few || is_overdue => None,
                Some(owner)
                    if has_too_few && surplus.of(owner.worker) > 0 && self.handover(queue).is_none() =>
                {
                    surplus.add(owner.worker, -1);
                    Some(RoleRequest {
                        for_primary: true,
                        token: owner.token,
                        // Without standbys, there is no phase of preparation.
                        is_ready: self.standbys == 0,
                    })
                }
                _ => continue,
            };
            surplus.add(me, 1);
            claims.push((part, Move::Write { request }));
        }
        claims
    }

    /// Evens out the number of entries that each worker has. `open` has the queues that `me` could join, the best
    /// first.
    fn claim_standbys(
        &self,
        me: i64,
        open: &[usize],
        mut entry_counts: Loads,
        is_overdue: bool,
    ) -> Vec<(usize, Move)> {
        // With an even spread, every worker has between `floor` and `ceiling` entries.
        let total = self.queues.len() * self.full_length();
        let floor = (total / self.workers.len()) as isize;
        let ceiling = total.div_ceil(self.workers.len()) as isize;
        let mut claims = Vec::new();

        // Fill vacancies, unless a worker with fewer entries could do so.
        for &part in open {
            let queue = &self.queues[part];
            let mine = entry_counts.of(me);
            let is_better_placed =
                |&other: &i64| entry_counts.of(other) < mine && position(queue, other).is_none();
            if self.has_vacancy(queue, me)
                && (is_overdue || mine < floor || !self.workers.iter().any(is_better_placed))
            {
                entry_counts.add(me, 1);
                claims.push((part, Move::Write { request: None }));
            }
        }

        // In a full queue, ask for the role of a standby that has clearly more entries. That standby must have at least
        // two more than this worker, or the move would only swap their loads.
        for &part in open {
            let queue = &self.queues[part];
            let mine = entry_counts.of(me);
            if mine < ceiling
                && queue.len() == self.standbys + 1
                && self.handover(queue).is_none()
                && let Some(busiest) = queue[1..]
                    .iter()
                    .max_by_key(|entry| entry_counts.of(entry.worker))
                && entry_counts.of(busiest.worker) > floor.max(mine + 1)
            {
                entry_counts.add(busiest.worker, -1);
                entry_counts.add(me, 1);
                let request = RoleRequest {
                    for_primary: false,
                    token: busiest.token,
                    is_ready: false,
                };
                claims.push((
                    part,
                    Move::Write {
                        request: Some(request),
                    },
                ));
            }
        }
        claims
    }

    /// Counts each worker's parts, and its entries of either role, as they are after the present handovers.
    fn loads(&self) -> BoardLoads {
        let mut primaries = Loads::default();
        let mut entry_counts = Loads::default();
        for queue in self.queues.iter().filter(|queue| !queue.is_empty()) {
            for entry in queue {
                entry_counts.add(entry.worker, 1);
            }
            // This is the position of the entry that owns the part after the handover.
            let mut primary = 0;
            if let Some(Handover { request, from, to }) = self.handover(queue) {
                if request.for_primary {
                    primary = to;
                }
                if self.is_overfull(queue) {
                    entry_counts.add(queue[from].worker, -1);
                }
            }
            primaries.add(queue[primary].worker, 1);
        }
        BoardLoads {
            primaries,
            entry_counts,
        }
    }

    /// Returns how many parts each worker has beyond its share, which may be negative. If the parts do not divide
    /// evenly, the remainder stays with the workers that have most, which saves moves.
    fn surplus(&self, mut primaries: Loads) -> Loads {
        let mut ranking = self.workers.clone();
        ranking.sort_by_key(|&worker| Reverse(primaries.of(worker)));
        let each = self.queues.len() / ranking.len();
        let remainder = self.queues.len() % ranking.len();
        for (rank, worker) in ranking.into_iter().enumerate() {
            primaries.add(worker, -((each + usize::from(rank < remainder)) as isize));
        }
        primaries
    }

    /// Returns the request that a queue serves, which is the most recently written one that is still valid.
    ///
    /// A request is valid only while the asked entry stands before the asking one, and still has the wanted role. A
    /// request for a standby's role also needs an overfull queue. Otherwise there is room for both entries, and nobody
    /// has to leave.
    fn handover(&self, queue: &[QueueEntry]) -> Option<Handover> {
        let requests = queue.iter().enumerate().filter_map(|(to, entry)| {
            let request = entry.request?;
            let from = queue[..to]
                .iter()
                .position(|asked| asked.token == request.token)?;
            let is_open = if request.for_primary {
                from == 0
            } else {
                from > 0 && self.is_overfull(queue)
            };
            is_open.then_some(Handover { request, from, to })
        });
        requests.max_by_key(|handover| queue[handover.to].written)
    }

    /// Returns the length of a queue with its primary and all standbys. A worker is in a queue only once.
    fn full_length(&self) -> usize {
        self.workers.len().min(self.standbys + 1)
    }

    /// Returns whether the queue has more entries than a primary and its standbys, as it may during a handover.
    fn is_overfull(&self, queue: &[QueueEntry]) -> bool {
        queue.len() > self.standbys + 1
    }
}

/// How much work each worker has.
struct BoardLoads {
    /// The parts that it owns.
    primaries: Loads,
    /// Its entries, as the primary or as a standby.
    entry_counts: Loads,
}

/// A number for each worker.
#[derive(Default)]
struct Loads(BTreeMap<i64, isize>);

impl Loads {
    fn of(&self, worker: i64) -> isize {
        self.0.get(&worker).copied().unwrap_or(0)
    }

    fn add(&mut self, worker: i64, change: isize) {
        *self.0.entry(worker).or_default() += change;
    }
}
