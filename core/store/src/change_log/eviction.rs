//! Selects the changes that a full log evicts, from [`FeatureLevel::FairHistory`](crate::FeatureLevel) on.
//!
//! The selection depends only on the retained changes, so snapshots need no further state, and a put keeps no
//! accounts. It visits the whole log, and therefore frees room for thousands of puts at once. Members must agree
//! on it: a change to its order or its constants needs a new feature level.

use std::cmp::Reverse;

use super::{LoggedChange, MAX_CHANGE_LOG_BYTES, Position};
use crate::btree::Entry;
use crate::map::Map;

/// The changes of one key beyond this size are evicted first.
const KEY_BYTES: u64 = MAX_CHANGE_LOG_BYTES / 8;
/// The newest changes always stay, because followers and notifications may not have read them yet.
const RECENT_BYTES: u64 = MAX_CHANGE_LOG_BYTES / 8;
/// The room that is shared among prefixes, so that a flood of keys below one does not displace the others.
const RESERVED_BYTES: u64 = MAX_CHANGE_LOG_BYTES / 2;
/// Undoing a key's last change needs the one before it too.
const LAST_CHANGES: u8 = 2;

/// These bound the work of dividing the reserved room, whatever the keys are. A share below the minimum is divided
/// only to separate a large change from its neighbours.
const MIN_DIVIDED_BYTES: u64 = 256 << 10;
const LARGE_CHANGE_BYTES: u64 = 8 << 10;
const MAX_DEPTH: usize = 32;
const MAX_SKIPPED_BYTES: usize = 64;

const PREFETCH_DISTANCE: usize = 16;

#[derive(Default)]
struct Candidate<'a> {
    key: &'a [u8],
    bytes: u64,
    /// The size of the key's newer changes, and their number up to [`LAST_CHANGES`].
    newer_bytes: u64,
    newer: u8,
    is_spared: bool,
}

/// Returns for each change whether to evict it. No change is evicted without the older ones of its key.
pub(super) fn select(changes: &Map<Position, LoggedChange>, mut size_bytes: u64) -> Vec<bool> {
    let mut keys = Vec::new();
    let mut all = candidates(changes, &mut keys);
    let mut evicted = vec![false; all.len()];
    let is_excess = |it: &Candidate<'_>| it.newer == LAST_CHANGES && it.newer_bytes + it.bytes > KEY_BYTES;
    let mut excess = Vec::from_iter((0..all.len()).filter(|&at| is_excess(&all[at])));
    excess.sort_by_key(|&at| Reverse(all[at].newer_bytes));
    for at in excess {
        evicted[at] = true;
        size_bytes -= all[at].bytes;
        if size_bytes <= MAX_CHANGE_LOG_BYTES / 8 * 7 {
            return evicted;
        }
    }
    let rest = Vec::from_iter((0..all.len()).filter(|&at| !evicted[at]));
    spare_small_prefixes(&mut all, &rest, 0, RESERVED_BYTES, 0);
    // Long histories shrink first, and the oldest changes go first within a rank.
    let mut by_rank = vec![Vec::new(); u64::BITS as usize];
    for at in rest.into_iter().filter(|&at| !all[at].is_spared) {
        let rank = match all[at].newer {
            LAST_CHANGES => all[at].newer_bytes.ilog2() as usize,
            fewer => fewer.into(),
        };
        by_rank[rank].push(at);
    }
    for at in by_rank.into_iter().rev().flatten() {
        evicted[at] = true;
        size_bytes -= all[at].bytes;
        // This step costs more, so it frees more. The spared changes alone are always below this size.
        if size_bytes <= MAX_CHANGE_LOG_BYTES / 4 * 3 {
            break;
        }
    }
    evicted
}

/// The keys are copied to `keys`, because each visit to a record misses the processor's caches.
fn candidates<'a>(changes: &Map<Position, LoggedChange>, keys: &'a mut Vec<u8>) -> Vec<Candidate<'a>> {
    // Unlike pairs, numbers are searched without branches.
    let number = |(revision, sub): Position| i128::from(revision) << 32 | i128::from(sub);
    let positions = Vec::from_iter(changes.iter().map(|(position, _)| number(*position)));
    let mut ahead = changes.iter().skip(PREFETCH_DISTANCE);
    let sizes = Vec::from_iter(changes.iter().map(|(_, change)| {
        ahead.next().inspect(|(_, later)| later.record.prefetch());
        let start = keys.len();
        keys.extend_from_slice(change.record.key());
        (start..keys.len(), change.cost_bytes())
    }));
    let keys = &keys[..];
    let mut all = Vec::from_iter(sizes.into_iter().map(|(key, bytes)| Candidate {
        key: &keys[key],
        bytes,
        ..Candidate::default()
    }));
    let mut recent_bytes = 0;
    for (at, (_, change)) in changes.iter().enumerate().rev() {
        recent_bytes += all[at].bytes;
        all[at].is_spared = recent_bytes <= RECENT_BYTES;
        if number(change.previous) >= positions[0]
            && let Ok(previous) = positions.binary_search(&number(change.previous))
        {
            all[previous].newer = LAST_CHANGES.min(all[at].newer + 1);
            all[previous].newer_bytes = all[at].newer_bytes + all[at].bytes;
        }
    }
    all
}

/// Splits `group`, whose keys agree before `offset`, at the first byte in which they differ. The parts share the room
/// by max-min fairness. A part that fits into its share is spared, and the others are split again.
fn spare_small_prefixes(
    all: &mut [Candidate<'_>],
    group: &[usize],
    offset: usize,
    mut room: u64,
    depth: usize,
) {
    let first = &all[group[0]].key[offset..];
    let mut common = &first[..first.len().min(MAX_SKIPPED_BYTES)];
    for &at in group {
        let pairs = common.iter().zip(&all[at].key[offset..]);
        common = &common[..pairs.take_while(|(a, b)| a == b).count()];
        if common.is_empty() {
            break;
        }
    }
    let offset = offset + common.len();
    // The last part is for the key that ends here.
    let mut parts = vec![(0, Vec::new()); 257];
    for &at in group {
        let (bytes, part) = &mut parts[all[at].key.get(offset).map_or(256, |&byte| byte.into())];
        *bytes += all[at].bytes;
        part.push(at);
    }
    parts.retain(|(bytes, _)| *bytes > 0);
    parts.sort_by_key(|(bytes, _)| *bytes);
    for (done, (bytes, part)) in parts.iter().enumerate() {
        let share = room / (parts.len() - done) as u64;
        room -= share.min(*bytes);
        let has_large = || part.len() > 1 && part.iter().any(|&at| all[at].bytes > LARGE_CHANGE_BYTES);
        let is_divisible = depth < MAX_DEPTH && all[part[0]].key.len() > offset;
        if *bytes <= share {
            part.iter().for_each(|&at| all[at].is_spared = true);
        } else if is_divisible && (share >= MIN_DIVIDED_BYTES || has_large()) {
            spare_small_prefixes(all, part, offset + 1, share, depth + 1);
        }
    }
}
