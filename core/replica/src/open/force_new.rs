//! Turns a member into a single-member cluster after the majority is permanently lost (etcd's
//! `--force-new-cluster`).
//!
//! A membership that lists only this member is appended to the log. All earlier entries are kept, even those
//! not known to be committed, because the lost members may have acknowledged them. The member also gets a new
//! incarnation. Former members that come back therefore refuse it, and it never belongs to two clusters.

use std::collections::BTreeSet;

use openraft::EntryPayload;

use crate::MemberConfig;
use crate::bootstrap::single_member;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::identity::{self, Identity};
use crate::position::Position;
use crate::raft::log_store::encode_entry;
use crate::raft::types::{Membership, new_entry};
use crate::wal::format::{LogId, Record, Vote};
use crate::wal::index::next_index;
use crate::wal::log::Log;

/// Durably rewrites the log and identity of a member that is not running. `position` is the recovered state,
/// and `applied` is the last entry known to have been applied.
///
/// An interrupted call must be repeated, because the other members may already refuse this member.
pub(crate) fn force(
    disk: &dyn Disk,
    config: &MemberConfig,
    identity: Identity,
    log: &mut Log,
    position: &Position,
    applied: Option<LogId>,
) -> Result<Identity, OpenError> {
    // A snapshot from a leader may be ahead of the log.
    let is_behind = next_index(position.log_id) > next_index(log.state.last);
    let last = if is_behind {
        position.log_id
    } else {
        log.state.last
    };
    if next_index(applied) > next_index(last) {
        // No other member is left to supply the missing entries.
        return Err(OpenError::LogTooShort {
            applied_index: applied.map_or(0, |log_id| log_id.index),
            last_index: last.map_or(0, |log_id| log_id.index),
        });
    }
    let own_id = identity.owner.member_id;
    let term = log.state.vote.map_or(0, |vote| vote.term);
    let entry = LogId {
        term: term.max(last.map_or(0, |log_id| log_id.term)) + 1,
        leader: own_id,
        index: next_index(last),
    };
    let identity = Identity::new(identity.owner, entry.index)?;
    identity::write(disk, &config.data_dir, identity)?;

    let membership = Membership::new(vec![BTreeSet::from([own_id])], single_member(config, identity))
        .map_err(OpenError::raft)?;
    let mut records = Vec::new();
    records.extend(last.filter(|_| is_behind).map(Record::Purge));
    records.push(Record::Vote(Vote {
        term: entry.term,
        member: own_id,
        committed: true,
    }));
    let entry = new_entry(entry, EntryPayload::Membership(membership));
    records.push(Record::Entry(encode_entry(&entry)));
    log.commit_without_writer(&records)
        .map_err(OpenError::io("write the log in", &config.data_dir))?;
    tracing::warn!(
        index = entry.log_id.index,
        "this member is now the only member of its cluster. Remove the data directories of the other \
         members before they rejoin, and start this member without --force-new-cluster from now on"
    );
    Ok(identity)
}
