//! Reads the data directory at startup.

use std::sync::Arc;

use cfgstore_store::Store;

use crate::disk::Disk;
use crate::error::OpenError;
use crate::identity::Identity;
use crate::open::{force_new, restart};
use crate::position::Position;
use crate::snapshot::SnapshotDir;
use crate::wal::index::next_index;
use crate::wal::log::LogSettings;
use crate::{MemberConfig, checkpoint, identity, wal};

/// The data recovered from disk.
pub(super) struct Recovered {
    pub(super) identity: Identity,
    /// The directory was empty.
    pub(super) is_new: bool,
    pub(super) log: wal::log::Log,
    pub(super) snapshots: SnapshotDir,
    pub(super) store: Store,
    pub(super) position: Position,
    pub(super) maintenance: restart::Start,
}

/// Creates the directories and reads the identity. Returns `None` for a new member.
pub(super) fn prepare(disk: &dyn Disk, config: &MemberConfig) -> Result<Option<Identity>, OpenError> {
    let wal_dir = config.data_dir.join("wal");
    for dir in [&config.data_dir, &wal_dir] {
        disk.create_dir(dir).map_err(OpenError::io("create", dir))?;
    }
    checkpoint::make_private(&config.data_dir.join("checkpoint"));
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
    // This detects another member in the directory before the log is changed. Not every file system can lock a
    // directory, so reliable locking is the caller's responsibility.
    let lock = disk.lock_path(&wal_dir);
    let lock = lock.map_err(|_| OpenError::InUse(config.data_dir.clone()))?;
    let owner = identity.owner;
    let settings = LogSettings {
        disk: disk.clone(),
        dir: wal_dir,
        owner,
        segment_size_bytes: config.segment_size_bytes,
    };
    let (mut log, cut) = wal::recover::open(settings.clone())?;
    disk.anchor(&settings.dir.join(wal::log::segment_name(log.active.id)));
    if let Some(cut) = cut {
        tracing::warn!(
            file = %cut.file.display(),
            offset = cut.offset,
            bytes = cut.bytes,
            "discarded an incomplete write at the end of the log; nothing in it was acknowledged"
        );
    }
    let snapshots = SnapshotDir::open(disk, config.data_dir.join("snapshot"), owner.group_id)
        .map_err(OpenError::snapshot)?;
    let (store, position, maintenance) = restart::load(config, owner, &snapshots, &log, lock)?;
    // The state can be ahead of the log after a leader's snapshot was installed. In a single-member cluster
    // it means that the end of the log is lost. The member id is checked because a joining member may have a
    // snapshot that lists only the leader.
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
            directory: settings.dir,
            found_frames: log.next_sequence - 1,
            written_frames: noted - 1,
        });
    }
    if config.force_new_cluster && !is_new {
        let applied = maintenance.progress.applied;
        identity = force_new::force(&*settings.disk, config, identity, &mut log, &position, applied)?;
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
