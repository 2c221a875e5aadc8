//! Reads the data directory at startup.

use std::sync::Arc;

use cfgstore_store::Store;
use openraft::LogIdOptionExt;

use crate::disk::Disk;
use crate::error::OpenError;
use crate::identity::Identity;
use crate::open::{force_new, restart};
use crate::position::Position;
use crate::snapshot::SnapshotDir;
use crate::wal::index::next_index;
use crate::wal::log::Place;
use crate::{MemberConfig, checkpoint, identity, wal};

/// Everything the disk had to say.
pub(super) struct Recovered {
    pub(super) identity: Identity,
    /// The folder was empty.
    pub(super) is_new: bool,
    pub(super) log: wal::log::Log,
    pub(super) snapshots: SnapshotDir,
    pub(super) store: Store,
    pub(super) position: Position,
    pub(super) maintenance: restart::Start,
}

/// Creates the folders, and reads who this member is; `None` when that is not settled yet.
pub(super) fn prepare(disk: &dyn Disk, config: &MemberConfig) -> Result<Option<Identity>, OpenError> {
    let wal_dir = config.data_dir.join("wal");
    for (dir, private) in [(&config.data_dir, false), (&wal_dir, true)] {
        disk.create_dir(dir, private)
            .map_err(OpenError::io("create", dir))?;
    }
    // A cheap way to notice another process in the same folder before anything is changed. It only helps once that one has
    // opened its checkpoint; keeping others out for good is the caller's duty.
    checkpoint::wait_unlocked(&config.data_dir.join("checkpoint"))
        .map_err(|_| OpenError::InUse(config.data_dir.clone()))?;
    let has_log = wal::recover::has_segments(disk, &wal_dir)?;
    identity::read(disk, &config.data_dir, has_log)
}

/// Recovers the log and the state, and checks that they are consistent.
pub(super) fn recover(
    disk: Arc<dyn Disk>,
    config: &MemberConfig,
    mut identity: Identity,
    is_new: bool,
) -> Result<Recovered, OpenError> {
    let wal_dir = config.data_dir.join("wal");
    let owner = identity.owner;
    let place = Place {
        disk: disk.clone(),
        dir: wal_dir,
        owner,
        segment_size_bytes: config.segment_size_bytes,
    };
    let (mut log, cut) = wal::recover::open(place.clone())?;
    if let Some(cut) = cut {
        tracing::warn!(
            file = %cut.file.display(),
            offset = cut.offset,
            bytes = cut.bytes,
            "cut off an unfinished write at the end of the log; nothing in it was acknowledged"
        );
    }
    let snapshots = SnapshotDir::open(disk, config.data_dir.join("snapshot"), owner.group_id)
        .map_err(OpenError::snapshot)?;
    let (store, position, maintenance) = restart::load(config, owner, &snapshots, &log)?;
    // Only a cluster's member may be ahead of its log: it has installed a leader's snapshot. Alone, its log has lost its
    // end. A member that joins may have a snapshot from when the leader was alone.
    let members = position.membership.membership();
    let alone = members.nodes().count() == 1 && members.get_node(&owner.member_id).is_some();
    let applied = position.log_id.max(maintenance.progress.applied);
    if alone && next_index(applied) > next_index(log.state.last) {
        return Err(OpenError::LogTooShort {
            applied_index: applied.map_or(0, |log_id| log_id.index),
            last_index: log.state.last.map_or(0, |log_id| log_id.index),
        });
    }
    let noted = maintenance.progress.next_frame;
    if log.next_sequence < noted {
        return Err(OpenError::LogEndLost {
            folder: place.dir,
            found_frames: log.next_sequence - 1,
            written_frames: noted - 1,
        });
    }
    if config.force_new_cluster && !is_new {
        let applied = maintenance.progress.applied;
        identity = force_new::force(&*place.disk, config, identity, &mut log, &position, applied)?;
    }
    Ok(Recovered {
        identity,
        is_new,
        log,
        snapshots,
        store,
        position,
        maintenance,
    })
}
