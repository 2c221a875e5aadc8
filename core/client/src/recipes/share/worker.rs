//! The state machine of one worker of shared work. It takes the keys that the worker has read, and decides on the next
//! transaction. It does no I/O.
//!
//! Shared work is a job, such as consuming a partitioned log, that is split into a fixed number of *parts*. The live
//! workers divide the parts among themselves without a coordinator. The *caller* is the application that does the work,
//! and that learns its parts from each call of `Client::rebalance`.
//!
//! ```text
//! state/workers/<lease>                  one key for each worker
//! state/parts/<part>-<lease>-<revision>  one entry of a worker in the queue of a part
//! ```
//!
//! - A part's *queue* is its entries, oldest first. The first belongs to the part's *owner*, or *primary*. The others
//!   belong to its *standbys*, which are next in line.
//! - An entry's *token* is its create revision. The owner uses it as a fencing token.
//! - The *board* is the parsed form of all these keys at one revision.
//! - A *vacancy* is a queue that lacks an owner or a standby.
//! - A *move* changes the worker's own entry in one queue. A *claim* is a move that gets the worker more work, and a
//!   *required move* is one that it must make, mostly so that a handover can go on.
//!
//! `rule.rs` says which moves balance the work. This file makes them safe: a part is handed over only after the caller
//! has been told to stop working on it, and a transaction that commits late does no harm. For example, with one standby
//! for each part, a part passes from worker A to worker B like this:
//!
//! 1. B claims the part: it adds an entry behind A's, whose value asks for A's role.
//! 2. Once B's caller has been told that it is a standby, B rewrites its entry to say that it is ready.
//! 3. A leaves the part out of its next result, but keeps its entry, so that its caller can finish.
//! 4. In its caller's next call, A moves its entry to the end of the queue. B's entry is now the oldest, so B owns the
//!    part.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::etcdserverpb::request_op::Request as Operation;
use cfgstore_proto::mvccpb::KeyValue;
use tokio::time::Instant;

use super::board::{
    self, Board, MAX_WORKERS, QueueEntry, RoleRequest, STATE_PREFIX, ShareConfig, WORKERS_PREFIX,
};
use super::rule::{Move, position};
use crate::data::keyspace::printable;
use crate::error::{Error, ErrorKind, Result};
use crate::recipes::keys::Keys;
use crate::recipes::requests::{Step, delete, none_written_after, put, single};

/// A move has up to two operations, and servers accept 128 in a transaction by default.
const MAX_MOVES_PER_STEP: usize = 60;

pub(super) struct Worker {
    keys: Keys,
    /// The lease to which all keys of this worker are attached. It also serves as the worker's id.
    lease: i64,
    /// The numbers of parts and of standbys.
    config: ShareConfig,
    /// How long this worker leaves a vacancy to less loaded workers before it fills the vacancy itself.
    vacancy_timeout: Duration,
    /// Since when some queue has had a vacancy that this worker could fill.
    vacant_since: Option<Instant>,
    /// The parts for which the caller may have a lock, while their keys exist.
    owned: BTreeMap<usize, OwnedPart>,
    /// For each part, the revision at which the worker last decided to remove its entry as a standby, or 0. That
    /// transaction may still be in flight, so the worker must not rely on an entry that it has not written since.
    removal_decided_at: Vec<i64>,
    /// The roles that the caller has last been told.
    reported: Roles,
}

/// The ownership of one part under one token.
#[derive(Debug, Clone)]
pub(super) struct OwnedPart {
    pub part: usize,
    /// The key of the worker's entry in the part's queue.
    pub key: Bytes,
    pub token: i64,
    /// Set before a request can remove the key, and never cleared, because that request may commit late.
    given_up: Arc<AtomicBool>,
}

impl OwnedPart {
    pub fn is_given_up(&self) -> bool {
        self.given_up.load(SeqCst)
    }

    pub fn give_up(&self) {
        self.given_up.store(true, SeqCst);
    }
}

impl PartialEq for OwnedPart {
    fn eq(&self, other: &OwnedPart) -> bool {
        (self.part, self.token) == (other.part, other.token)
    }
}

/// The parts that the worker owns, and those of which it is a standby. Both lists are sorted by part.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Roles {
    pub primary: Vec<OwnedPart>,
    pub standby: Vec<usize>,
}

/// The worker's next action.
pub(super) enum Decision {
    /// The worker must send this transaction, and read again. If another worker was faster, the transaction's one read
    /// returns a key of that worker.
    Write(Step),
    /// The worker has nothing to change.
    Settled(Roles),
}

impl Worker {
    pub fn new(keys: Keys, lease: i64, config: ShareConfig, ttl: Duration) -> Worker {
        Worker {
            keys,
            lease,
            config,
            vacancy_timeout: ttl / 4,
            vacant_since: None,
            owned: BTreeMap::new(),
            removal_decided_at: vec![0; config.parts],
            reported: Roles::default(),
        }
    }

    /// Returns the roles that the caller has last been told.
    pub fn reported(&self) -> &Roles {
        &self.reported
    }

    /// Records the roles that are being returned to the caller. Later handovers rely on the caller knowing them.
    pub fn report(&mut self, roles: Roles) {
        self.reported = roles;
    }

    /// Returns the transaction that registers this worker in [`WORKERS_PREFIX`], or `None` if `kvs` show it there
    /// already. Fails if the other workers use another [`ShareConfig`], or if there are too many.
    pub fn registration_step(&self, kvs: &[KeyValue], revision: i64) -> Result<Option<Step>> {
        let workers: Vec<_> = board::workers(&self.keys, kvs).collect();
        if workers.iter().any(|kv| kv.lease == self.lease) {
            return Ok(None);
        }

        let label = self.keys.label();
        let config = self.config.text();
        if let Some(other) = workers.iter().find(|kv| kv.value != config) {
            return Err(Error::invalid(
                cause!(
                    "{label}: its workers use {}, not \"{config}\"",
                    printable(&other.value)
                )
                .hint("pass their numbers, or stop all of them first"),
            ));
        }
        if workers.len() >= MAX_WORKERS {
            let message =
                cause!("{label}: it has {MAX_WORKERS} workers, which is the limit").hint("run fewer workers");
            return Err(Error::new(ErrorKind::Exhausted, message));
        }

        let key = self.keys.entry(WORKERS_PREFIX, format!("{:x}", self.lease));
        Ok(Some(self.guarded_step(
            WORKERS_PREFIX,
            revision,
            vec![put(key, config, self.lease)],
        )))
    }

    /// Decides on the next action. `kvs` are the keys of [`STATE_PREFIX`] at `revision`. If `may_claim` is false, the
    /// worker only makes its required moves, and asks for no more work.
    pub fn decide(
        &mut self,
        kvs: &[KeyValue],
        revision: i64,
        now: Instant,
        may_claim: bool,
    ) -> Result<Decision> {
        if let Some(step) = self.registration_step(kvs, revision)? {
            return Ok(Decision::Write(step));
        }

        // Required moves come first. The worker claims more work only if it has none.
        let board = Board::read(&self.keys, self.config, kvs);
        self.drop_lost_parts(&board);
        let (roles, mut moves) = self.update_ownership(&board, revision);
        if moves.is_empty() && may_claim {
            let is_overdue = self.is_vacancy_overdue(&board, now);
            moves = board.claims(self.lease, is_overdue);
        }
        if moves.is_empty() {
            return Ok(Decision::Settled(roles));
        }

        let moves = moves.into_iter().take(MAX_MOVES_PER_STEP);
        let writes = moves
            .flat_map(|(part, change)| self.operations_for_move(&board.queues[part], part, change, revision));
        Ok(Decision::Write(self.guarded_step(
            STATE_PREFIX,
            revision,
            writes.collect(),
        )))
    }

    /// Starts or stops the timer for vacancies, and returns whether the other workers have left one open for too long.
    fn is_vacancy_overdue(&mut self, board: &Board, now: Instant) -> bool {
        let has_vacancy = board
            .queues
            .iter()
            .any(|queue| board.has_vacancy(queue, self.lease));
        if !has_vacancy {
            self.vacant_since = None;
            return false;
        }
        let since = *self.vacant_since.get_or_insert(now);
        now - since >= self.vacancy_timeout
    }

    /// Gives up the parts whose keys are gone.
    fn drop_lost_parts(&mut self, board: &Board) {
        self.owned.retain(|&part, owned| {
            let exists = board.queues[part]
                .first()
                .is_some_and(|owner| owner.token == owned.token);
            if !exists {
                owned.give_up();
            }
            exists
        });
    }

    /// Goes through the worker's entries, and records in `self` which parts it has gained, which it gives up, and which
    /// entries it is about to remove.
    ///
    /// Returns the worker's roles, and its required moves with their parts. The roles are valid only if no move is
    /// made.
    fn update_ownership(&mut self, board: &Board, revision: i64) -> (Roles, Vec<(usize, Move)>) {
        let mut roles = Roles::default();
        let mut required_moves = Vec::new();
        for (part, queue) in board.queues.iter().enumerate() {
            let Some(at) = position(queue, self.lease) else {
                continue;
            };
            let is_prepared = self.reported.standby.binary_search(&part).is_ok();
            let mut required_move = board.required_move(queue, at, is_prepared);

            let is_owner = at == 0;
            if is_owner && queue[0].mod_revision <= self.removal_decided_at[part] {
                // The worker had decided to remove this entry, and then the deletion of older ones made it the owner.
                // That removal can still commit, so the entry is not safe to use yet. Writing it again, with an empty
                // value, makes the condition of that removal fail (see `guarded_step`). For example, in the queue [A,
                // B], B sends a request to leave, that request is delayed, and A ends.
                required_move = Some(Move::Write { request: None });
            } else if is_owner {
                let owned = self.owned.entry(part).or_insert_with(|| OwnedPart {
                    part,
                    key: queue[0].key.clone(),
                    token: queue[0].token,
                    given_up: Arc::default(),
                });
                if owned.is_given_up() {
                    // The part was released or is being handed over, but its key still exists.
                    required_move = Some(board.step_down_move(queue));
                } else if required_move.is_none() {
                    // No handover needs this worker to step down, so it keeps the part.
                    roles.primary.push(owned.clone());
                    continue;
                } else if self.reported.primary.contains(owned) {
                    // The caller must first learn of its demotion, and have until its next call to act on it.
                    required_move = None;
                } else {
                    // The caller knows that it no longer has the part, so the handover can go ahead.
                    owned.give_up();
                }
            }

            if !is_owner && matches!(required_move, Some(Move::Leave | Move::Requeue)) {
                self.removal_decided_at[part] = revision;
            }
            required_moves.extend(required_move.map(|required_move| (part, required_move)));
            // An owner that is losing the part also gets here, and is reported as a standby.
            if self.config.standbys > 0 {
                roles.standby.push(part);
            }
        }
        (roles, required_moves)
    }

    /// Returns the operations that make a move in the queue of a part.
    fn operations_for_move(
        &self,
        queue: &[QueueEntry],
        part: usize,
        change: Move,
        revision: i64,
    ) -> Vec<Operation> {
        let own_key = position(queue, self.lease).map(|at| queue[at].key.clone());
        let new_key = board::new_entry_key(&self.keys, part, self.lease, revision);
        let remove = own_key.clone().map(|key| delete(single(key))).into_iter();
        match change {
            Move::Write { request } => {
                let value = request.map(RoleRequest::text).unwrap_or_default();
                vec![put(own_key.unwrap_or(new_key), value, self.lease)]
            }
            Move::Leave => remove.collect(),
            Move::Requeue => remove.chain([put(new_key, "", self.lease)]).collect(),
        }
    }

    /// Returns a transaction that applies `writes` only if no key of `set` was written after `revision`.
    ///
    /// That condition puts the decisions of all workers in one order. It also keeps a step that commits late, or twice,
    /// from touching a key that was written after its decision. It does not see deletions.
    fn guarded_step(&self, set: &str, revision: i64, writes: Vec<Operation>) -> Step {
        // This read finds a key that was written after the decision. Its lease shows whether another worker won the
        // race.
        let newer = RangeRequest {
            min_mod_revision: revision + 1,
            limit: 1,
            ..self.keys.all(set)
        };
        Step {
            conditions: vec![none_written_after(self.keys.all(set), revision)],
            writes,
            reads: vec![newer],
        }
    }
}
