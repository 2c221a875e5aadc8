//! Builds and parses the names of "holds". A hold is the ordinary lock that keeps the lease of a reader, a writer or a
//! queue's worker alive.
//!
//! The name says what the caller wants:
//!
//! ```text
//! NAME##rwlock/holds/[try-]<read|write>-<random>  for a reader-writer lock; try- means that it does not wait
//! NAME##queue/holds/take-<random>                 for a worker of a queue
//! ```
//!
//! A cfgstore server that sees such a name saves the client two steps. It adds the caller to the right sets of keys in
//! the same commit. And if the lock is taken, it needs only a read to refuse a caller that does not want to wait. etcd
//! sees only an ordinary lock, and leaves both steps to the client.
//!
//! A set is a folder of keys beside `holds/`, such as `participants/` or `writers/`, with one key for each caller.

use super::keys::{HOLDS, PARTICIPANTS, WAITING, WRITERS};
use crate::lock::LockKind;

/// The start of the last part of a hold's name, if the caller is a queue's worker.
pub(super) const WORKER_TAG: &str = "take-";
const RWLOCK_INFIX: &[u8] = b"##rwlock/";
const SEMAPHORE_INFIX: &[u8] = b"##semaphore/";

/// The request of a caller of a reader-writer lock, as the name of its hold encodes it.
#[derive(Clone, Copy, Debug)]
pub struct ReadWriteClaim {
    /// Whether it excludes readers.
    pub writes: bool,
    /// Whether it waits for its turn.
    pub waits: bool,
}

/// Splits the name of a hold into the prefix of its lock or queue, which must end with `kind`, and the last part.
/// `a##rwlock/holds/read-7f` gives `a##rwlock/` and `read-7f`.
fn split_hold_name<'a>(name: &'a [u8], kind: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let last_slash = name.iter().rposition(|&byte| byte == b'/')?;
    let (set, last_part) = name.split_at(last_slash + 1);
    let base = set.strip_suffix(HOLDS.as_bytes())?;
    base.ends_with(kind).then_some((base, last_part))
}

/// Returns the sets to which the caller of the lock `name` must be added, and their common prefix. Returns `None` if
/// the lock is no such hold.
pub fn sets_of_hold(name: &[u8]) -> Option<(&'static [&'static str], &[u8])> {
    match split_hold_name(name, b"##queue/") {
        Some((base, last_part)) if last_part.starts_with(WORKER_TAG.as_bytes()) => {
            Some((&[PARTICIPANTS, WAITING], base))
        }
        _ => ReadWriteClaim::parse(name).map(|(claim, base)| (claim.sets_to_join(), base)),
    }
}

/// Returns whether the holder of one lock can keep out a caller of the other. That is so for the same lock, and for any
/// two holds of one reader-writer lock. Even two readers count, because a reader may have upgraded to a writer.
pub fn locks_contend(name: &[u8], other: &[u8]) -> bool {
    if name == other {
        return true;
    }
    match (
        split_hold_name(name, RWLOCK_INFIX),
        split_hold_name(other, RWLOCK_INFIX),
    ) {
        (Some((base, _)), Some((other_base, _))) => base == other_base,
        _ => false,
    }
}

/// Returns whether the caller of one lock can cause the refusal of the other's for a mismatch. That is so for two kinds
/// of lock with one name, and for two callers of one semaphore, whose numbers of permits may differ.
pub fn locks_may_mismatch(name: &[u8], other: &[u8]) -> bool {
    let (name, kind) = name_and_kind(name);
    let (other_name, other_kind) = name_and_kind(other);
    name == other_name && (kind != other_kind || kind == LockKind::Semaphore)
}

/// Returns the lock to which a hold belongs. Any other name stands for an exclusive lock.
fn name_and_kind(name: &[u8]) -> (&[u8], LockKind) {
    for (infix, kind) in [
        (RWLOCK_INFIX, LockKind::ReadWrite),
        (SEMAPHORE_INFIX, LockKind::Semaphore),
    ] {
        if let Some((base, _)) = split_hold_name(name, infix) {
            return (&base[..base.len() - infix.len()], kind);
        }
    }
    (name, LockKind::Exclusive)
}

impl ReadWriteClaim {
    /// Returns the claim in the name of a hold, and the prefix of its sets.
    pub fn parse(name: &[u8]) -> Option<(ReadWriteClaim, &[u8])> {
        let (base, last_part) = split_hold_name(name, RWLOCK_INFIX)?;
        let waits = !last_part.starts_with(b"try-");
        let kind = last_part.strip_prefix(b"try-").unwrap_or(last_part);
        let writes = kind.starts_with(b"write-");
        if !writes && !kind.starts_with(b"read-") {
            return None;
        }
        Some((ReadWriteClaim { writes, waits }, base))
    }

    /// Returns the start of the last part of the hold's name, such as `try-read-`.
    pub(super) fn tag(self) -> String {
        let kind = if self.writes { "write-" } else { "read-" };
        [if self.waits { "" } else { "try-" }, kind].concat()
    }

    /// Returns the sets that the caller joins. The first is that of all participants.
    pub(super) fn sets_to_join(self) -> &'static [&'static str] {
        if self.writes {
            &[PARTICIPANTS, WRITERS]
        } else {
            &[PARTICIPANTS]
        }
    }

    /// Returns the set of all participants, whose values describe them, and the set of the writers.
    pub fn sets() -> [&'static str; 2] {
        [PARTICIPANTS, WRITERS]
    }

    /// Returns the set whose older entries keep the caller out.
    pub fn waits_for(self) -> &'static str {
        if self.writes { PARTICIPANTS } else { WRITERS }
    }
}
