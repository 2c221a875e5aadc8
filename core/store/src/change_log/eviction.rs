//! Selects the changes that a full *change log*, the store's history of who changed each key, evicts. It applies from
//! [`FeatureLevel::FairHistory`](crate::FeatureLevel) on.
//!
//! Evicting the oldest changes would let one busy key, or a flood of keys, erase everybody's history. So a selection
//! has three steps:
//!
//! 1. It evicts the old changes of keys with very large histories. If that frees enough, it stops.
//! 2. It divides half of the log's limit fairly among key prefixes. A prefix that fits into its share is *exempt* from
//!    the next step.
//! 3. It shortens the longest of the other histories, but keeps the log's newest changes.
//!
//! The selection depends only on the retained changes, so a put needs no extra bookkeeping. It visits the whole log,
//! and therefore makes room for thousands of puts at once. All members must select the same changes, so a change to the
//! algorithm or its constants needs a new feature level.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::FixedState;

use super::{LoggedChange, MAX_CHANGE_LOG_BYTES, Position};
use crate::btree::{Entry, PREFETCH_WIDTH};
use crate::map::Map;
use crate::record::Record;

/// The size of the log after a selection is at most this.
pub(super) const TARGET_LOG_BYTES: u64 = MAX_CHANGE_LOG_BYTES / 8 * 7;
/// The changes of one key beyond this size are evicted first.
const MAX_BYTES_PER_KEY: u64 = MAX_CHANGE_LOG_BYTES / 8;
/// The newest changes always stay, because followers and notifications may not have read them yet.
const RECENT_BYTES: u64 = MAX_CHANGE_LOG_BYTES / 8;
/// The room that is shared among prefixes, so that a flood of keys below one does not displace the others.
const RESERVED_BYTES: u64 = MAX_CHANGE_LOG_BYTES / 2;
/// This many of a key's newest changes are evicted last. It is two, because undoing the last change needs the value of
/// the one before it.
const KEPT_CHANGES_PER_KEY: u32 = 2;

/// A prefix's share of the reserved room is divided among longer prefixes if it has at least this size. A smaller share
/// is divided only to separate a large change or a folder from its neighbours. This and the following limits bound the
/// work, whatever the keys are.
const MIN_SPLIT_SHARE_BYTES: u64 = 256 << 10;
/// The smallest share that is divided to separate a folder.
const MIN_FOLDER_SPLIT_BYTES: u64 = 8 << 10;
/// A change above this size is *large*, and is separated from its neighbours even within a small share.
pub(super) const LARGE_CHANGE_BYTES: u32 = 8 << 10;
/// The most nested splits.
const MAX_SPLIT_DEPTH: usize = 32;
/// The most common bytes that one split skips.
const MAX_SKIPPED_BYTES: usize = 64;

/// No split looks further into a key.
const MAX_COMPARED_BYTES: usize = (MAX_SPLIT_DEPTH + 1) * (MAX_SKIPPED_BYTES + 1);

const EVICTION_BATCH_SIZE: usize = 256;

/// The selected changes. They are evicted in small batches as room is needed, so that no write waits for all of them.
#[derive(Clone, Default)]
pub(crate) struct EvictionQueue {
    sorted: Arc<Vec<Position>>,
    /// How many of the positions have been evicted already.
    taken: usize,
}

impl EvictionQueue {
    /// Selects at least one change of a log that exceeds its limit.
    pub(super) fn of(changes: &Map<Position, LoggedChange>, size_bytes: u64) -> EvictionQueue {
        let mut positions = Vec::new();
        for ((position, _), is_evicted) in changes.iter().zip(select_evictions(changes, size_bytes)) {
            if is_evicted {
                positions.push(*position);
            }
        }
        EvictionQueue::new(positions)
    }

    pub fn new(mut positions: Vec<Position>) -> EvictionQueue {
        positions.sort_unstable();
        positions.dedup();
        EvictionQueue {
            sorted: Arc::new(positions),
            taken: 0,
        }
    }

    pub fn positions(&self) -> &[Position] {
        &self.sorted[self.taken..]
    }

    pub(super) fn take_oldest(&mut self) -> Vec<Position> {
        let oldest = Vec::from_iter(self.positions().iter().copied().take(EVICTION_BATCH_SIZE));
        self.taken += oldest.len();
        oldest
    }
}

/// One change that might be evicted. It is small and has no pointer, because writes wait for the selection, and most of
/// its time goes to cache misses.
struct Candidate {
    /// The index of its [`KeyHistory`].
    history: u32,
    bytes: u32,
    /// How much newer history its key has, by which a key's changes are ordered. It is 0 for the newest change, and 1
    /// for the second newest ([`KEPT_CHANGES_PER_KEY`]). For any older change, it is the total size of the newer ones
    /// in bytes, which is always larger.
    newer_history: u32,
}

impl Candidate {
    /// A lower rank is evicted earlier. The rank falls by one each time that `newer_history` doubles.
    fn rank(&self) -> usize {
        self.newer_history.leading_zeros() as usize
    }
}

/// The totals of one key's changes.
struct KeyHistory<'a> {
    record: &'a Record,
    bytes: u32,
    count: u32,
    /// The number of changes above [`LARGE_CHANGE_BYTES`].
    large_changes: u32,
    /// Whether its prefix fits into its share of the reserved room.
    is_exempt: bool,
}

/// Returns for each change whether to evict it. No change is evicted without the older ones of its key.
fn select_evictions(changes: &Map<Position, LoggedChange>, mut size_bytes: u64) -> Vec<bool> {
    let (all, mut histories) = collect_candidates(changes);
    let mut evicted = vec![false; all.len()];

    // First go the oldest changes of the keys whose histories are too large by themselves.
    let is_excess = |change: &Candidate| {
        u64::from(change.newer_history + change.bytes) > MAX_BYTES_PER_KEY
            && change.newer_history >= KEPT_CHANGES_PER_KEY
    };
    let mut excess = Vec::from_iter((0..all.len()).filter(|&index| is_excess(&all[index])));
    excess.sort_by_key(|&index| Reverse(all[index].newer_history));
    for index in excess {
        let Candidate { history, bytes, .. } = all[index];
        evicted[index] = true;
        histories[history as usize].bytes -= bytes;
        histories[history as usize].large_changes -= u32::from(bytes > LARGE_CHANGE_BYTES);
        size_bytes -= u64::from(bytes);
        if size_bytes <= TARGET_LOG_BYTES {
            return evicted;
        }
    }

    exempt_prefixes_within_quota(&mut histories);
    evict_by_rank(&all, &histories, &mut evicted, size_bytes);
    evicted
}

/// Divides [`RESERVED_BYTES`] among the prefixes of all keys, and marks the histories that fit.
fn exempt_prefixes_within_quota(histories: &mut [KeyHistory<'_>]) {
    // Copy all keys into one buffer. Each split reads them again, which is much quicker if they lie side by side.
    let mut key_buffer = Vec::new();
    let mut ends = vec![0];
    for chunk in histories.chunks(PREFETCH_WIDTH) {
        chunk.iter().for_each(|history| history.record.prefetch());
        for key in chunk.iter().map(|history| history.record.key()) {
            key_buffer.extend_from_slice(&key[..key.len().min(MAX_COMPARED_BYTES)]);
            ends.push(key_buffer.len());
        }
    }

    let keys = Vec::from_iter(ends.windows(2).map(|bounds| &key_buffer[bounds[0]..bounds[1]]));
    let group = Vec::from_iter(0..histories.len());
    let (offset, depth) = (0, 0);
    exempt_small_prefixes(histories, &keys, &group, offset, RESERVED_BYTES, depth);
}

/// Evicts changes that are neither recent nor exempt, until a log of `size_bytes` is small enough.
fn evict_by_rank(all: &[Candidate], histories: &[KeyHistory<'_>], evicted: &mut [bool], mut size_bytes: u64) {
    let mut recent_bytes = 0;
    let recent = all.iter().rev().take_while(|change| {
        recent_bytes += u64::from(change.bytes);
        recent_bytes <= RECENT_BYTES
    });
    let older = &all[..all.len() - recent.count()];

    // Long histories shrink first, and the oldest changes go first within a rank.
    let mut by_rank = vec![Vec::new(); u32::BITS as usize + 1];
    for (at, change) in older.iter().enumerate() {
        if !evicted[at] && !histories[change.history as usize].is_exempt {
            by_rank[change.rank()].push(at as u32);
        }
    }

    // First evict until the log is down to three quarters of its limit. That is always possible, because the exempt and
    // recent changes take less. Then go on, up to one rank beyond the last one needed, and stop at a large change or at
    // one of a key's last changes. These extra changes would be evicted next, so selecting them now saves a pass.
    let mut needed_rank = 0;
    for at in by_rank.into_iter().flatten() {
        let change = &all[at as usize];
        if size_bytes > MAX_CHANGE_LOG_BYTES / 4 * 3 {
            needed_rank = change.rank();
        } else if change.bytes > LARGE_CHANGE_BYTES
            || change.newer_history < KEPT_CHANGES_PER_KEY
            || change.rank() > needed_rank + 1
        {
            break;
        }
        evicted[at as usize] = true;
        size_bytes -= u64::from(change.bytes);
    }
}

/// Returns the changes in their order, and their histories. It reads no record.
fn collect_candidates(changes: &Map<Position, LoggedChange>) -> (Vec<Candidate>, Vec<KeyHistory<'_>>) {
    let mut all = Vec::with_capacity(changes.len());
    let mut histories = Vec::new();
    let oldest = changes.iter().next().map(|(position, _)| *position);

    // The log is read from the newest change to the oldest, and each change has the position of its key's previous one.
    // `expected` maps each such position to its history, so that no keys need to be compared. A change at any other
    // position starts a new history. The map is never iterated, so its order cannot differ between members.
    let mut expected = HashMap::<Position, u32, FixedState>::default();
    for (position, change) in changes.iter().rev() {
        let index = expected.remove(position).unwrap_or_else(|| {
            histories.push(KeyHistory {
                record: &change.record,
                bytes: 0,
                count: 0,
                large_changes: 0,
                is_exempt: false,
            });
            histories.len() as u32 - 1
        });
        if Some(change.previous) >= oldest {
            expected.insert(change.previous, index);
        }

        let history = &mut histories[index as usize];
        let bytes = change.cost_bytes;
        all.push(Candidate {
            history: index,
            bytes,
            newer_history: if history.count < KEPT_CHANGES_PER_KEY {
                history.count
            } else {
                history.bytes
            },
        });
        history.bytes += bytes;
        history.count += 1;
        history.large_changes += u32::from(bytes > LARGE_CHANGE_BYTES);
    }
    all.reverse();
    (all, histories)
}

/// Splits `group`, whose keys agree before `offset`, at the first byte in which they differ. The parts share the room
/// equally, and any room that a part does not need goes to the larger ones. A part that fits into its share is exempt,
/// and the others are split again. `group` has indexes into both `all` and `keys`.
fn exempt_small_prefixes(
    all: &mut [KeyHistory<'_>],
    keys: &[&[u8]],
    group: &[usize],
    offset: usize,
    mut room: u64,
    depth: usize,
) {
    // Skip the bytes that all keys of the group have in common.
    let first = &keys[group[0]][offset..];
    let mut common = &first[..first.len().min(MAX_SKIPPED_BYTES)];
    for &at in group {
        let pairs = common.iter().zip(&keys[at][offset..]);
        common = &common[..pairs.take_while(|(one, other)| one == other).count()];
        if common.is_empty() {
            break;
        }
    }
    let offset = offset + common.len();

    // There is a part for each value of the next byte, and a last one for the key that ends here.
    let mut parts = vec![(0, Vec::new()); 257];
    for &at in group {
        let (bytes, part) = &mut parts[keys[at].get(offset).map_or(256, |&byte| byte.into())];
        *bytes += u64::from(all[at].bytes);
        part.push(at);
    }
    parts.retain(|(bytes, _)| *bytes > 0);

    // The smallest parts come first, so that the larger ones get the room that those leave.
    parts.sort_by_key(|(bytes, _)| *bytes);
    for (done, (bytes, part)) in parts.iter().enumerate() {
        let share = room / (parts.len() - done) as u64;
        room -= share.min(*bytes);
        // A part that is too large is split further if its share is large, or if it mixes several keys with a large
        // change or with a subfolder. Otherwise none of its keys is exempt.
        let has_large = || part.len() > 1 && part.iter().any(|&at| all[at].large_changes > 0);
        let has_folder = || {
            share >= MIN_FOLDER_SPLIT_BYTES
                && part.len() > 1
                && part.iter().any(|&at| keys[at][offset..].contains(&b'/'))
        };
        let is_divisible = depth < MAX_SPLIT_DEPTH && keys[part[0]].len() > offset;
        if *bytes <= share {
            part.iter().for_each(|&at| all[at].is_exempt = true);
        } else if is_divisible && (share >= MIN_SPLIT_SHARE_BYTES || has_large() || has_folder()) {
            exempt_small_prefixes(all, keys, part, offset + 1, share, depth + 1);
        }
    }
}
