//! Reads the data directory at startup.

use std::sync::Arc;

use cfgstore_os::data_dir;
use cfgstore_store::Store;

use crate::disk::Disk;
use crate::error::OpenError;
use crate::identity::Identity;
use crate::open::{force_new, replay, restart};
use crate::position::Position;
use crate::repair::{self, Repair};
use crate::snapshot::SnapshotDir;
use crate::wal::format::Record;
use crate::wal::index::next_index;
use crate::wal::log::{Log, LogSettings};
use crate::wal::recover::Defects;
use crate::{MemberConfig, checkpoint, identity, wal};

/// The data recovered from disk.
pub(super) struct Recovered {
    pub(super) identity: Identity,
    /// The directory was empty.
    pub(super) is_new: bool,
    pub(super) log: Log,
    pub(super) repair: Repair,
    pub(super) snapshots: SnapshotDir,
    pub(super) store: Store,
    pub(super) position: Position,
    pub(super) maintenance: restart::Start,
}

/// Creates the directories and reads the identity. Returns `None` for a new member.
pub(super) fn prepare(disk: &dyn Disk, config: &MemberConfig) -> Result<Option<Identity>, OpenError> {
    let wal_dir = config.data_dir.join(data_dir::WAL);
    for dir in [&config.data_dir, &wal_dir] {
        disk.create_dir(dir).map_err(OpenError::io("create", dir))?;
    }
    checkpoint::make_private(&config.data_dir.join(data_dir::CHECKPOINT));
    let has_log = wal::recover::has_segments(disk, &wal_dir)?;
    identity::read(disk, &config.data_dir, has_log)
}

/// Recovers the log and the state, and checks that they are consistent.
pub(super) fn recover(
    disk: Arc<dyn Disk>,
    config: &MemberConfig,
    identity: Identity,
    is_new: bool,
) -> Result<Recovered, OpenError> {
    let wal_dir = config.data_dir.join(data_dir::WAL);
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
    let (mut log, mut defects) = wal::recover::read(settings.clone())?;
    disk.anchor(&settings.dir.join(wal::log::segment_name(log.active.id)));
    let snapshots = SnapshotDir::open(disk, config.data_dir.join(data_dir::SNAPSHOT), owner.group_id)
        .map_err(OpenError::snapshot)?;
    let (store, position, maintenance) = restart::load(config, owner, &snapshots, &log, lock)
        .map_err(|error| defects.gap.take().unwrap_or(error))?;
    let repair = check_end(config, &mut log, &defects, &position, &maintenance)?;
    let is_ahead = next_index(position.log_id) > next_index(log.state.last);
    if defects.gap.is_some() || defects.cut.is_some() && is_ahead {
        // The state may come from the checkpoint, which must never be the only copy.
        snapshots.write(&position).map_err(OpenError::snapshot)?;
        log.commit_without_writer(position.log_id.map(Record::Purge).as_slice())
            .map_err(OpenError::io("write the log in", &config.data_dir))?;
    }
    if let Some(OpenError::LogDamaged(damage)) = defects.gap {
        tracing::warn!(
            "{damage}. Nothing is lost, because a snapshot covers that part of the log; check the disk"
        );
    }
    let mut recovered = Recovered {
        identity,
        is_new,
        log,
        repair,
        snapshots,
        store,
        position,
        maintenance,
    };
    if config.force_new_cluster && !is_new {
        force_new::force(config, &mut recovered)?;
    }
    Ok(recovered)
}

/// Makes the log writable. If its last frame or its vote may be lost, the other voters must repair it. A refusal
/// leaves the log unchanged.
fn check_end(
    config: &MemberConfig,
    log: &mut Log,
    defects: &Defects,
    position: &Position,
    start: &restart::Start,
) -> Result<Repair, OpenError> {
    let failed = || OpenError::io("repair the log in", &config.data_dir);
    let lost_frames = start.progress.next_frame.saturating_sub(log.next_sequence);
    let is_damaged = lost_frames > 0 || defects.cut.as_ref().is_some_and(|cut| !cut.is_torn);
    let needs_repair = (is_damaged || defects.lacks_vote) && replay::has_other_voters(log, position)?;
    // The state can be ahead of the log after a leader's snapshot was installed. In a single-member cluster
    // it means that the end of the log is lost. The member id is checked because a joining member may have a
    // snapshot that lists only the leader.
    let members = position.membership.membership();
    let alone = members.nodes().count() == 1 && members.get_node(&start.owner.member_id).is_some();
    let applied = position.log_id.max(start.progress.applied);
    // A sole voter loses nothing with its last frame if its state or the rest of its log has all that it applied.
    let kept = next_index(position.log_id).max(next_index(log.state.last));
    let is_redundant =
        !needs_repair && lost_frames == 1 && defects.cut.is_some() && next_index(applied) <= kept;
    let may_lose_frame = needs_repair || is_redundant;
    // An interrupted `--force-new-cluster` also leaves its snapshot ahead of the log.
    if alone
        && !may_lose_frame
        && !config.force_new_cluster
        && next_index(applied) > next_index(log.state.last)
    {
        return Err(OpenError::LogTooShort {
            applied_index: applied.map_or(0, |log_id| log_id.index),
            last_index: log.state.last.map_or(0, |log_id| log_id.index),
        });
    }
    // More than one lost frame suggests an old copy of the directory, whose membership cannot be trusted.
    if lost_frames > u64::from(may_lose_frame) {
        return Err(OpenError::LogEndLost {
            directory: log.settings.dir.clone(),
            found_frames: log.next_sequence - 1,
            written_frames: start.progress.next_frame - 1,
        });
    }
    if needs_repair {
        repair::create_repair_file(log, &config.data_dir).map_err(failed())?;
    }
    if let Some(cut) = &defects.cut {
        cut.erase(log)?;
        let what = match is_damaged {
            true if is_redundant => {
                "a damaged write at the end of the log, which is not needed; check the disk"
            }
            true => "a damaged write at the end of the log, which may have been acknowledged; check the disk",
            false => "an incomplete write at the end of the log",
        };
        tracing::warn!(file = %cut.file.display(), offset = cut.offset, bytes = cut.bytes, "discarded {what}");
    }
    if defects.lacks_vote {
        repair::enter_term(log, repair::safe_term(log)).map_err(failed())?;
    }
    Repair::resume(log, &config.data_dir).map_err(failed())
}
