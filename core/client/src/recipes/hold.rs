//! The name of the lock that keeps a reader's or writer's lease alive: `…##rwlock/holds/[try-]<read|write>-<random>`.
//!
//! It tells a member to add the caller to its sets in the same commit, and to refuse by a read one that does not wait.
//! Older servers and etcd see an ordinary lock, and leave both to the client. `…##queue/holds/take-<random>` enters a
//! worker into its queue in the same way.

use super::keys::{HOLDS, PARTICIPANTS, WAITING, WRITERS};

pub(super) const WORKER_TAG: &str = "take-";
const READ_WRITE: &[u8] = b"##rwlock/";

/// What the caller of a reader-writer lock asks for.
#[derive(Clone, Copy, Debug)]
pub struct ReadWriteClaim {
    /// Whether it excludes readers.
    pub writes: bool,
    /// Whether it waits for its turn.
    pub waits: bool,
}

/// Splits the name of a hold into the prefix of its recipe, which must be of this kind, and the rest.
fn split<'a>(name: &'a [u8], kind: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let (set, own) = name.split_at(name.iter().rposition(|&byte| byte == b'/')? + 1);
    let base = set.strip_suffix(HOLDS.as_bytes())?;
    base.ends_with(kind).then_some((base, own))
}

/// Returns the sets that the caller of a lock joins with it, and their prefix.
pub fn sets_of_hold(name: &[u8]) -> Option<(&'static [&'static str], &[u8])> {
    match split(name, b"##queue/") {
        Some((base, own)) if own.starts_with(WORKER_TAG.as_bytes()) => Some((&[PARTICIPANTS, WAITING], base)),
        _ => ReadWriteClaim::parse(name).map(|(claim, base)| (claim.joins(), base)),
    }
}

/// Returns whether the holder of one lock can keep out a caller of the other. Any reader may have become a writer.
pub fn locks_contend(name: &[u8], other: &[u8]) -> bool {
    name == other
        || split(name, READ_WRITE)
            .zip(split(other, READ_WRITE))
            .is_some_and(|(a, b)| a.0 == b.0)
}

impl ReadWriteClaim {
    /// Returns the claim in the name of a hold, and the prefix of its sets.
    pub fn parse(name: &[u8]) -> Option<(ReadWriteClaim, &[u8])> {
        let (base, own) = split(name, READ_WRITE)?;
        let kind = own.strip_prefix(b"try-").unwrap_or(own);
        let (writes, waits) = (kind.starts_with(b"write-"), kind == own);
        (writes || kind.starts_with(b"read-")).then_some((ReadWriteClaim { writes, waits }, base))
    }

    pub(super) fn tag(self) -> String {
        let kind = if self.writes { "write-" } else { "read-" };
        [if self.waits { "" } else { "try-" }, kind].concat()
    }

    /// Returns the sets that the caller joins. The first is that of all participants.
    pub(super) fn joins(self) -> &'static [&'static str] {
        &[PARTICIPANTS, WRITERS][..=self.writes.into()]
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
