//! The path of a write, from [`Member::propose`](crate::Member::propose) to its response.
//!
//! 1. [`queue`] collects the commands of this member's clients into batches. The next batch fills while
//!    earlier batches are in flight, so batching needs no timer.
//! 2. [`forward`] sends each batch to the leader, which may be this member. [`pending`] tracks the batch
//!    from then on.
//! 3. [`append`] runs on the leader. It merges the batches of all members into one log entry and hands the
//!    entry to Raft, which replicates and commits it.
//! 4. Every member applies the entry ([`crate::raft::applier`]). The member that proposed a batch finds it
//!    in [`pending`] and completes it.
//! 5. [`deliver`] moves the responses of the whole batch to the callers' runtime in one message.
//!
//! # Invariants
//!
//! No command is applied twice. A batch is proposed for one term, and the leader either appends it in that
//! term or refuses it. A batch is proposed again only when it is certain that it was not written, and only
//! while its clients still wait. In all other cases the error reports that the outcome is unknown
//! ([`ProposeError::maybe_committed`](crate::ProposeError::maybe_committed)), and the caller decides what to
//! do.
//!
//! A batch that is proposed again may be applied after a later batch of the same member. Only the commands
//! within one batch keep their order, which [`Member::propose_in_order`](crate::Member::propose_in_order) uses.

pub(crate) mod append;
pub(crate) mod deliver;
pub(crate) mod forward;
pub(crate) mod pending;
pub(crate) mod queue;

/// Maximum number of batches (per member) or entries (on the leader) in flight: one is synced while the next
/// is handed to the log.
const MAX_IN_FLIGHT: usize = 2;

/// An entry with this number of commands shows that many clients write.
pub(crate) const MANY_COMMANDS: usize = 8;
