//! The name of the lock that keeps a reader's or writer's lease alive: `…##rwlock/holds/[try-]<read|write>-<random>`.
//!
//! It tells a member to add the caller to its sets in the same commit, and to refuse by a read one that does not wait.
//! Older servers and etcd see an ordinary lock, and leave both to the client.

use super::keys::{HOLDS, PARTICIPANTS, WRITERS};

/// What the caller of a reader-writer lock asks for.
#[derive(Clone, Copy, Debug)]
pub struct ReadWriteClaim {
    /// Whether it excludes readers.
    pub writes: bool,
    /// Whether it waits for its turn.
    pub waits: bool,
}

/// Splits the name of a hold into the prefix of its reader-writer lock and the rest.
fn split(name: &[u8]) -> Option<(&[u8], &[u8])> {
    let (set, own) = name.split_at(name.iter().rposition(|&byte| byte == b'/')? + 1);
    let base = set.strip_suffix(HOLDS.as_bytes())?;
    base.ends_with(b"##rwlock/").then_some((base, own))
}

/// Returns whether the holder of one lock can keep out a caller of the other. Any reader may have become a writer.
pub fn locks_contend(name: &[u8], other: &[u8]) -> bool {
    name == other || split(name).zip(split(other)).is_some_and(|(a, b)| a.0 == b.0)
}

impl ReadWriteClaim {
    /// Returns the claim in the name of a hold, and the prefix of its sets.
    pub fn parse(name: &[u8]) -> Option<(ReadWriteClaim, &[u8])> {
        let (base, own) = split(name)?;
        let kind = own.strip_prefix(b"try-").unwrap_or(own);
        let (writes, waits) = (kind.starts_with(b"write-"), kind == own);
        (writes || kind.starts_with(b"read-")).then_some((ReadWriteClaim { writes, waits }, base))
    }

    pub(super) fn tag(self) -> String {
        let kind = if self.writes { "write-" } else { "read-" };
        [if self.waits { "" } else { "try-" }, kind].concat()
    }

    /// Returns the sets that the caller joins. The first is that of all participants.
    pub fn joins(self) -> &'static [&'static str] {
        &[PARTICIPANTS, WRITERS][..=self.writes.into()]
    }

    /// Returns the set whose older entries keep the caller out.
    pub fn waits_for(self) -> &'static str {
        if self.writes { PARTICIPANTS } else { WRITERS }
    }
}
