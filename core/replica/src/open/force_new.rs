//! Makes a member the only one of its cluster, for when the majority is lost for good (etcd's `--force-new-cluster`).
//!
//! Its log gets one more entry: a membership that names this member alone. Everything the log holds is kept, even what this member does
//! not know to be committed, since it may have been acknowledged by members that are gone. The member also gets a new life: should
//! others come back, they refuse it, so that it never is part of two clusters.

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

/// Changes the log and the identity of a member that is not running. `position` is the state found on disk, `applied` the last entry that
/// this member is known to have applied before. Durable when this returns.
///
/// If it is interrupted, the others refuse this member already, and it has to be done again.
pub(crate) fn force(
    disk: &dyn Disk,
    config: &MemberConfig,
    identity: Identity,
    log: &mut Log,
    position: &Position,
    applied: Option<LogId>,
) -> Result<Identity, OpenError> {
    // A state that came from a leader may be ahead of the log.
    let is_behind = next_index(position.log_id) > next_index(log.state.last);
    let last = if is_behind {
        position.log_id
    } else {
        log.state.last
    };
    if next_index(applied) > next_index(last) {
        // With the others, what is missing would come from them.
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
        "this member is the only one of its cluster now. Remove the data folders of the others before they join again, and start this \
         one without --force-new-cluster from now on"
    );
    Ok(identity)
}
