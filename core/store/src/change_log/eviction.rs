//! Selects the changes that a full log evicts, from [`FeatureLevel::FairHistory`](crate::FeatureLevel) on.
//!
//! The selection depends only on the retained changes, so snapshots need no further state, and a put keeps no
//! accounts. It visits the whole log, and therefore frees room for thousands of puts at once. Members must agree
//! on it: a change to its order or its constants needs a new feature level.

use std::cmp::Reverse;
use std::collections::HashMap;

use foldhash::fast::FixedState;

use super::{LoggedChange, MAX_CHANGE_LOG_BYTES, Position};
use crate::btree::Entry;
use crate::map::Map;
use crate::record::Record;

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
const LARGE_CHANGE_BYTES: u32 = 8 << 10;
const MAX_DEPTH: usize = 32;
const MAX_SKIPPED_BYTES: usize = 64;

/// A change. It is small and has no pointer, because writes wait for the pass, and most of its time goes to cache misses.
struct Candidate {
    /// The index of its [`Chain`].
    chain: u32,
    bytes: u32,
    /// The size of the key's newer changes, and their number up to [`LAST_CHANGES`].
    newer_bytes: u32,
    newer: u8,
    is_recent: bool,
}

/// The changes of one key.
struct Chain<'a> {
    record: &'a Record,
    bytes: u64,
    has_large: bool,
    is_spared: bool,
}

/// Returns for each change whether to evict it. No change is evicted without the older ones of its key.
pub(super) fn select(changes: &Map<Position, LoggedChange>, mut size_bytes: u64) -> Vec<bool> {
    let (all, mut chains) = candidates(changes);
    let mut evicted = vec![false; all.len()];
    let is_excess =
        |it: &Candidate| it.newer == LAST_CHANGES && u64::from(it.newer_bytes + it.bytes) > KEY_BYTES;
    let mut excess = Vec::from_iter((0..all.len()).filter(|&at| is_excess(&all[at])));
    excess.sort_by_key(|&at| Reverse(all[at].newer_bytes));
    for at in excess {
        evicted[at] = true;
        size_bytes -= u64::from(all[at].bytes);
        if size_bytes <= MAX_CHANGE_LOG_BYTES / 8 * 7 {
            return evicted;
        }
    }
    let rest = || all.iter().enumerate().filter(|(at, _)| !evicted[*at]);
    for (_, change) in rest() {
        let chain = &mut chains[change.chain as usize];
        chain.bytes += u64::from(change.bytes);
        chain.has_large |= change.bytes > LARGE_CHANGE_BYTES;
    }
    let group = Vec::from_iter(0..chains.len());
    spare_small_prefixes(&mut chains, &group, 0, RESERVED_BYTES, 0);
    // Long histories shrink first, and the oldest changes go first within a rank.
    let mut by_rank = vec![Vec::new(); u32::BITS as usize];
    for (at, change) in rest().filter(|(_, it)| !it.is_recent && !chains[it.chain as usize].is_spared) {
        let rank = match change.newer {
            LAST_CHANGES => change.newer_bytes.ilog2() as usize,
            fewer => fewer.into(),
        };
        by_rank[rank].push(at);
    }
    for at in by_rank.into_iter().rev().flatten() {
        evicted[at] = true;
        size_bytes -= u64::from(all[at].bytes);
        // This step costs more, so it frees more. The spared changes alone are always below this size.
        if size_bytes <= MAX_CHANGE_LOG_BYTES / 4 * 3 {
            break;
        }
    }
    evicted
}

/// Returns the changes in their order, and their chains. It reads no record.
fn candidates(changes: &Map<Position, LoggedChange>) -> (Vec<Candidate>, Vec<Chain<'_>>) {
    let oldest = changes.iter().next().map(|(position, _)| *position);
    let (mut all, mut chains) = (Vec::with_capacity(changes.len()), Vec::new());
    // What a later change has found out about the one at this position. The order of this map is never used.
    let mut expected = HashMap::<Position, (u32, u32, u8), FixedState>::default();
    let mut recent_bytes = 0;
    for (position, change) in changes.iter().rev() {
        let (chain, newer_bytes, newer) = expected.remove(position).unwrap_or_else(|| {
            change.record.prefetch();
            chains.push(Chain {
                record: &change.record,
                bytes: 0,
                has_large: false,
                is_spared: false,
            });
            (chains.len() as u32 - 1, 0, 0)
        });
        let bytes = change.cost_bytes;
        if Some(change.previous) >= oldest {
            expected.insert(
                change.previous,
                (chain, newer_bytes + bytes, LAST_CHANGES.min(newer + 1)),
            );
        }
        recent_bytes += u64::from(bytes);
        all.push(Candidate {
            chain,
            bytes,
            newer_bytes,
            newer,
            is_recent: recent_bytes <= RECENT_BYTES,
        });
    }
    all.reverse();
    (all, chains)
}

/// Splits `group`, whose keys agree before `offset`, at the first byte in which they differ. The parts share the room
/// by max-min fairness. A part that fits into its share is spared, and the others are split again.
fn spare_small_prefixes(all: &mut [Chain<'_>], group: &[usize], offset: usize, mut room: u64, depth: usize) {
    let first = &all[group[0]].record.key()[offset..];
    let mut common = &first[..first.len().min(MAX_SKIPPED_BYTES)];
    for &at in group {
        let pairs = common.iter().zip(&all[at].record.key()[offset..]);
        common = &common[..pairs.take_while(|(a, b)| a == b).count()];
        if common.is_empty() {
            break;
        }
    }
    let offset = offset + common.len();
    // The last part is for the key that ends here.
    let mut parts = vec![(0, Vec::new()); 257];
    for &at in group {
        let (bytes, part) = &mut parts[all[at].record.key().get(offset).map_or(256, |&byte| byte.into())];
        *bytes += all[at].bytes;
        part.push(at);
    }
    parts.retain(|(bytes, _)| *bytes > 0);
    parts.sort_by_key(|(bytes, _)| *bytes);
    for (done, (bytes, part)) in parts.iter().enumerate() {
        let share = room / (parts.len() - done) as u64;
        room -= share.min(*bytes);
        let has_large = || part.len() > 1 && part.iter().any(|&at| all[at].has_large);
        let is_divisible = depth < MAX_DEPTH && all[part[0]].record.key().len() > offset;
        if *bytes <= share {
            part.iter().for_each(|&at| all[at].is_spared = true);
        } else if is_divisible && (share >= MIN_DIVIDED_BYTES || has_large()) {
            spare_small_prefixes(all, part, offset + 1, share, depth + 1);
        }
    }
}
