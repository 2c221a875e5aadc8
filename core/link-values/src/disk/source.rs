//! Decides where a program's values come from: the mirror, or a copy on disk that takes its place.
//!
//! A process asks about its saved copy, an agent about its seed, and a container's entrypoint about its exported copy.
//! Each collects the facts itself, and decides how long it waits for better ones.

#[cfg(test)]
mod tests;

use super::DiskCopy;

/// The result of [`choose_source`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueSource {
    /// The mirror serves. If it cannot, its error stands.
    Mirror,
    /// The copy takes the mirror's place.
    Copy,
}

/// The result of an attempt to read the mirror.
#[derive(Clone, Copy)]
pub enum MirrorState<'a> {
    /// It has no values to give until the server or the cluster is back. An untrusted mirror counts as absent too.
    Absent,
    /// It refuses the reader, or fails for another reason than an outage.
    Refusing,
    /// The cluster answers and admits the reader, but has lost the keys of the secrets.
    Locked,
    /// It has content.
    Readable(MirrorFacts<'a>),
}

/// The facts about a mirror that has content.
#[derive(Clone, Copy)]
pub struct MirrorFacts<'a> {
    /// The id of its store.
    pub cluster_id: u64,
    /// Its revision.
    pub revision: i64,
    /// Whether the store has confirmed that revision.
    pub freshness: Freshness,
    /// Whether the environment is among the keys that it may show.
    pub covers_environment: bool,
    /// Whether the server has withdrawn this content, because its readers have lost a permission.
    pub is_withdrawn: bool,
    /// Returns whether it offers the environment's encryption keys. The call reads a file, so it is made only where it
    /// matters.
    pub has_keys: &'a dyn Fn() -> bool,
    /// Returns whether its server runs. This call too is made only where it matters.
    pub is_server_running: &'a dyn Fn() -> bool,
}

impl MirrorFacts<'_> {
    /// Describes a mirror that lacks nothing, although it may be old.
    pub fn intact(cluster_id: u64, revision: i64, freshness: Freshness) -> Self {
        MirrorFacts {
            cluster_id,
            revision,
            freshness,
            covers_environment: true,
            is_withdrawn: false,
            has_keys: &|| true,
            is_server_running: &|| true,
        }
    }
}

/// What is known of a mirror's age.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// The store has never confirmed it, as when a server has filled it from its disk.
    Unconfirmed,
    /// It was current once.
    Stale,
    /// It is known to be current.
    Current,
}

/// The copy that could take the mirror's place.
#[derive(Clone, Copy)]
pub enum Candidate<'a> {
    /// The saved copy of a process's unix user.
    Saved(&'a DiskCopy),
    /// A saved copy that cannot be read. To choose it means to report that.
    Unreadable,
    /// The exported copy of a container.
    Exported {
        /// Its revision.
        revision: i64,
        /// The revision of the last copy that the container's agent has kept, or 0. The agent publishes that by itself.
        revision_in_volume: i64,
    },
    /// The seed of an agent. The mirror is what the agent would publish otherwise: its last copy.
    Seed {
        /// The id of its store.
        cluster_id: u64,
        /// Its revision.
        revision: i64,
    },
}

/// Chooses between the mirror and a copy. The first rule that applies decides.
pub fn choose_source(mirror: MirrorState<'_>, candidate: Candidate<'_>) -> ValueSource {
    use MirrorState::{Absent, Locked, Readable, Refusing};

    let is_copy_better = match (mirror, candidate) {
        // No copy gets around a refusal.
        (Refusing, _) => false,
        // Even an old copy is better than secrets that nobody can decrypt.
        (Locked, _) => true,
        (
            _,
            Candidate::Exported {
                revision,
                revision_in_volume,
            },
        ) if revision <= revision_in_volume => false,
        (Absent, _) => true,
        (Readable(_), Candidate::Unreadable) => false,
        (Readable(mirror), Candidate::Exported { revision, .. }) => {
            mirror.freshness != Freshness::Current && revision > mirror.revision
        }
        (Readable(mirror), Candidate::Seed { cluster_id, revision }) => {
            cluster_id == mirror.cluster_id && revision > mirror.revision
        }
        (Readable(mirror), Candidate::Saved(copy)) => is_saved_copy_better(copy, &mirror),
    };
    if is_copy_better {
        ValueSource::Copy
    } else {
        ValueSource::Mirror
    }
}

fn is_saved_copy_better(copy: &DiskCopy, mirror: &MirrorFacts<'_>) -> bool {
    if copy.stands_in.is_some() {
        return true;
    }
    if !mirror.covers_environment {
        return false;
    }

    let is_same_store = copy.cluster_id == mirror.cluster_id;
    let is_newer = copy.revision > mirror.revision;
    // If the reader's keys were revoked, the mirror is withdrawn, and the copy must not help. Otherwise, a mirror that
    // lacks keys while no server looks after it has lost its file of keys.
    let may_supply_keys = !copy.keys.is_empty() && !mirror.is_withdrawn;
    let lacks_keys = || !(mirror.has_keys)();
    match mirror.freshness {
        // After a power cut, a server may begin with older values, or without the keys that decrypt them.
        Freshness::Unconfirmed => !is_same_store || is_newer || lacks_keys(),
        // The reader may have missed a later mirror.
        Freshness::Stale => is_same_store && (is_newer || (may_supply_keys && lacks_keys())),
        // The server may have stopped since its last heartbeat.
        Freshness::Current => {
            is_same_store && may_supply_keys && !(mirror.is_server_running)() && lacks_keys()
        }
    }
}
