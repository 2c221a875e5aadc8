//! Turns a member into a single-member cluster after the majority is permanently lost (etcd's
//! `--force-new-cluster`).
//!
//! A snapshot whose membership lists only this member replaces the log. It includes all entries, even those
//! not known to be committed, because the lost members may have acknowledged them. The member also gets a new
//! incarnation. Former members that come back therefore refuse it, and it never belongs to two clusters.
//!
//! The lost members may have committed revisions that this member would now use again. The store therefore gets a new
//! cluster id, as in a restore, and skips those revisions, so that etcd's clients notice too and fencing tokens rise.

use std::collections::BTreeSet;
use std::sync::Arc;

use cfgstore_store::{Ancestor, REVISION_BUMP};

use crate::MemberConfig;
use crate::bootstrap::single_member;
use crate::error::OpenError;
use crate::identity::{self, Identity};
use crate::open::recover::Recovered;
use crate::open::replay;
use crate::position::Position;
use crate::raft::types::{Membership, StoredMembership, from_wal_id};
use crate::wal::format::{LogId, Record, Vote};
use crate::wal::index::next_index;

/// Durably rewrites the log and identity of a member that is not running.
///
/// An interrupted call must be repeated, because the other members may already refuse this member.
pub(super) fn force(config: &MemberConfig, recovered: &mut Recovered) -> Result<(), OpenError> {
    let Recovered {
        identity,
        log,
        store,
        position,
        ..
    } = recovered;
    let applied = recovered.maintenance.progress.applied.take();
    // A snapshot from a leader may be ahead of the log.
    let last = std::cmp::max_by_key(position.log_id, log.state.last, |log_id| next_index(*log_id));
    if next_index(applied) > next_index(last) {
        tracing::warn!(
            "the log lacks the last writes that this member applied, and no other member can supply them"
        );
    }
    let own_id = identity.owner.member_id;
    let term = log.state.vote.map_or(0, |vote| vote.term);
    let entry = LogId {
        term: term.max(last.map_or(0, |log_id| log_id.term)) + 1,
        leader: own_id,
        index: next_index(last),
    };
    *identity = Identity::new(identity.owner, entry.index)?;
    identity::write(&*log.settings.disk, &config.data_dir, *identity)?;
    replay::apply_remaining_entries(log, position, store)?;
    // A sole voter has missed nothing.
    if replay::has_other_voters(log, position)? {
        store.succeed(Ancestor {
            cluster_id: store.state().cluster_id(identity.owner.group_id),
            revision: store.revision(),
            // The handshake recognises a forced member by this.
            backup: own_id,
        });
        store.bump_revision(REVISION_BUMP).map_err(OpenError::raft)?;
    }

    let membership = Membership::new(vec![BTreeSet::from([own_id])], single_member(config, *identity))
        .map_err(OpenError::raft)?;
    *position = Position {
        log_id: Some(entry),
        membership: Arc::new(StoredMembership::new(Some(from_wal_id(entry)), membership)),
        state: Arc::new(store.state()),
    };
    // A new member must never see an earlier membership, or it would refuse this member's new incarnation.
    recovered.snapshots.write(position).map_err(OpenError::snapshot)?;
    let vote = Vote {
        term: entry.term,
        member: own_id,
        committed: true,
    };
    log.commit_without_writer(&[Record::Vote(vote), Record::Purge(entry)])
        .map_err(OpenError::io("write the log in", &config.data_dir))?;
    tracing::warn!(
        index = entry.index,
        "this member is now the only member of its cluster. Remove the data directories of the other \
         members before they rejoin, and start this member without --force-new-cluster from now on"
    );
    Ok(())
}
