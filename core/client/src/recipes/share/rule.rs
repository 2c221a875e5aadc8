//! The rule by which workers balance shared work without a coordinator. Each worker applies it to the [`Board`] that it
//! has read, and changes only its own entries.
//!
//! The work is split into a fixed number of parts. Each part has a queue of entries, at most one for each worker. The
//! first entry is the part's owner, or primary, and the others are standbys, which are next in line. Workers are
//! identified by their leases.
//!
//! A worker with too little work makes a *claim*: it joins a queue, and may ask an older entry for its role. The moves
//! with which the workers then serve that request, or *handover*, are *required moves*. Nobody gives up a role unasked,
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
    asked_position: usize,
    /// The position of the entry that asks.
    asking_position: usize,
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
    pub fn required_move(&self, queue: &[QueueEntry], at: usize, is_prepared: bool) -> Option<Move> {
        let Handover {
            request,
            asked_position,
            asking_position,
        } = self.current_handover(queue)?;

        // First the asking worker prepares as a standby, and says that it is ready.
        if !request.is_ready {
            if at != asking_position || !is_prepared {
                return None;
            }
            let ready = RoleRequest {
                is_ready: true,
                ..request
            };
            return Some(Move::Write { request: Some(ready) });
        }

        // Then the standbys between the primary and the asking worker move behind that worker.
        if request.for_primary && 0 < at && at < asking_position {
            return Some(Move::Requeue);
        }

        // The asked entry steps down. A primary waits until the asking worker is next in line, so that the part passes
        // directly to the worker that asked for it.
        let is_asker_next = !request.for_primary || asking_position == 1;
        (at == asked_position && is_asker_next).then(|| self.step_down_move(queue))
    }

    /// Returns how an entry gives up its role. It stays as a standby if the queue needs one.
    pub fn step_down_move(&self, queue: &[QueueEntry]) -> Move {
        if self.is_overfull(queue) {
            Move::Leave
        } else {
            Move::Requeue
        }
    }

    /// Returns whether the queue lacks an owner or a standby, and `this_worker` could be that.
    pub fn has_vacancy(&self, queue: &[QueueEntry], this_worker: i64) -> bool {
        queue.len() < self.full_length() && position(queue, this_worker).is_none()
    }

    /// Returns the entries with which `this_worker` gets its share of the work. If `is_overdue`, it also fills the
    /// vacancies that are meant for other workers.
    pub fn claims(&self, this_worker: i64, is_overdue: bool) -> Vec<(usize, Move)> {
        // The candidates are all parts that this worker does not own.
        let mut candidates: Vec<usize> = (0..self.queues.len())
            .filter(|&part| position(&self.queues[part], this_worker) != Some(0))
            .collect();
        // Parts without an owner come first, and then those of which the worker is a standby. The hash gives each
        // worker its own order of the remaining parts. So the parts of one owner get different standbys, and are spread
        // over many workers if that owner ends.
        candidates.sort_by_cached_key(|&part| {
            let queue = &self.queues[part];
            (
                !queue.is_empty(),
                position(queue, this_worker).is_none(),
                hash(part, this_worker),
            )
        });

        // A worker looks for roles as a standby only when it has enough parts of its own.
        let WorkerLoads {
            primaries,
            entry_counts,
        } = self.loads();
        let claims = self.claim_primaries(this_worker, &candidates, primaries, is_overdue);
        if !claims.is_empty() {
            return claims;
        }
        candidates.retain(|&part| {
            !self.queues[part].is_empty() && position(&self.queues[part], this_worker).is_none()
        });
        self.claim_standbys(this_worker, &candidates, entry_counts, is_overdue)
    }

    /// While `this_worker` has less than its fair share, it takes parts without an owner, and asks for those whose
    /// owner has too many. `candidates` has the best parts first.
    fn claim_primaries(
        &self,
        this_worker: i64,
        candidates: &[usize],
        loads: CountByWorker,
        is_overdue: bool,
    ) -> Vec<(usize, Move)> {
        let mut surplus = self.surplus(loads);
        let mut claims = Vec::new();
        for &part in candidates {
            let queue = &self.queues[part];
            let has_too_few = surplus.of(this_worker) < 0;
            let request = match queue.first() {
                // Nobody owns the part, so a new entry becomes its owner without a request.
                None if has_too_few || is_overdue => None,
                Some(owner)
                    if has_too_few
                        && surplus.of(owner.worker) > 0
                        && self.current_handover(queue).is_none() =>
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
            surplus.add(this_worker, 1);
            claims.push((part, Move::Write { request }));
        }
        claims
    }

    /// Evens out the number of entries that each worker has. `candidates` has the queues that `this_worker` could join,
    /// the best first.
    fn claim_standbys(
        &self,
        this_worker: i64,
        candidates: &[usize],
        mut entry_counts: CountByWorker,
        is_overdue: bool,
    ) -> Vec<(usize, Move)> {
        // With an even spread, every worker has between `floor` and `ceiling` entries.
        let total = self.queues.len() * self.full_length();
        let floor = (total / self.workers.len()) as isize;
        let ceiling = total.div_ceil(self.workers.len()) as isize;
        let mut claims = Vec::new();

        // Fill vacancies, unless a worker with fewer entries could do so.
        for &part in candidates {
            let queue = &self.queues[part];
            let own_count = entry_counts.of(this_worker);
            let is_better_placed =
                |&other: &i64| entry_counts.of(other) < own_count && position(queue, other).is_none();
            if self.has_vacancy(queue, this_worker)
                && (is_overdue || own_count < floor || !self.workers.iter().any(is_better_placed))
            {
                entry_counts.add(this_worker, 1);
                claims.push((part, Move::Write { request: None }));
            }
        }

        // In a full queue, ask for the role of a standby that has clearly more entries. That standby must have at least
        // two more than this worker, or the move would only swap their loads.
        for &part in candidates {
            let queue = &self.queues[part];
            let own_count = entry_counts.of(this_worker);
            if own_count < ceiling
                && queue.len() == self.standbys + 1
                && self.current_handover(queue).is_none()
                && let Some(busiest) = queue[1..]
                    .iter()
                    .max_by_key(|entry| entry_counts.of(entry.worker))
                && entry_counts.of(busiest.worker) > floor.max(own_count + 1)
            {
                entry_counts.add(busiest.worker, -1);
                entry_counts.add(this_worker, 1);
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
    fn loads(&self) -> WorkerLoads {
        let mut primaries = CountByWorker::default();
        let mut entry_counts = CountByWorker::default();
        for queue in self.queues.iter().filter(|queue| !queue.is_empty()) {
            for entry in queue {
                entry_counts.add(entry.worker, 1);
            }
            // This is the position of the entry that owns the part after the handover.
            let mut primary = 0;
            if let Some(Handover {
                request,
                asked_position,
                asking_position,
            }) = self.current_handover(queue)
            {
                if request.for_primary {
                    primary = asking_position;
                }
                if self.is_overfull(queue) {
                    entry_counts.add(queue[asked_position].worker, -1);
                }
            }
            primaries.add(queue[primary].worker, 1);
        }
        WorkerLoads {
            primaries,
            entry_counts,
        }
    }

    /// Returns how many parts each worker has beyond its share, which may be negative. If the parts do not divide
    /// evenly, the remainder stays with the workers that have most, which saves moves.
    fn surplus(&self, mut primaries: CountByWorker) -> CountByWorker {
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
    fn current_handover(&self, queue: &[QueueEntry]) -> Option<Handover> {
        let requests = queue.iter().enumerate().filter_map(|(asking_position, entry)| {
            let request = entry.request?;
            let asked_position = queue[..asking_position]
                .iter()
                .position(|asked| asked.token == request.token)?;
            let is_valid = if request.for_primary {
                asked_position == 0
            } else {
                asked_position > 0 && self.is_overfull(queue)
            };
            is_valid.then_some(Handover {
                request,
                asked_position,
                asking_position,
            })
        });
        requests.max_by_key(|handover| queue[handover.asking_position].mod_revision)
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
struct WorkerLoads {
    /// The parts that it owns.
    primaries: CountByWorker,
    /// Its entries, as the primary or as a standby.
    entry_counts: CountByWorker,
}

/// A number for each worker.
#[derive(Default)]
struct CountByWorker(BTreeMap<i64, isize>);

impl CountByWorker {
    fn of(&self, worker: i64) -> isize {
        self.0.get(&worker).copied().unwrap_or(0)
    }

    fn add(&mut self, worker: i64, change: isize) {
        *self.0.entry(worker).or_default() += change;
    }
}
