//! Coordination recipes: reader-writer lock, semaphore, leader latch, double barrier, work queue and shared work.
//!
//! All of them rest on one primitive. A [`participant`] has a lease that is kept alive like that of any
//! [`Lock`](crate::Lock), and a key on that lease in one or more *sets*. A set is a key prefix, ordered by
//! create revision. Each recipe is a rule that reads these sets and decides whether its participant may
//! proceed, or else names the keys for which its [`waiter`] watches.
//!
//! No recipe needs to clean up. However a participant ends, its lease ends and removes it from all sets in one
//! revision. The recipes use only etcd's API.
//!
//! With its release, a reader or writer costs 2 writes if the server understands its [`hold`]. Otherwise it costs 3, as a
//! candidate does. A permit costs 4, taking and completing a job 5, and putting one 1. A waiter watches the caller ahead
//! of it, so a release or a new job does not wake all waiters.
//!
//! A caller uses one connection to its agent for the lock and another one while it waits. The agent's metrics count it
//! as a held lock from its arrival, unless it is refused at once.
//!
//! The token of a writer, a leader or an attempt at a job is greater than those of all its predecessors. Readers,
//! permits and parties have distinct tokens in order of arrival, and several of them are valid at once.

mod barrier;
mod hold;
mod holders;
mod keys;
mod latch;
mod listing;
mod mismatch;
mod participant;
mod queue;
mod read_write;
mod requests;
mod semaphore;
mod share;
mod waiter;

pub use barrier::DoubleBarrier;
pub use hold::{ReadWriteClaim, locks_contend, locks_may_mismatch, sets_of_hold};
pub use latch::LeaderLatch;
pub use listing::{ListedLock, LockCaller, LockMode};
pub use queue::Job;
pub use share::{Assignment, Share};
