//! Reads the state of a member from its data directory, and changes nothing there.
//!
//! The member may be running. Its files can then change during the read, which fails and can be repeated.

use std::path::Path;
use std::sync::Arc;

use cfgstore_os::data_dir;
use cfgstore_store::{State, Store};

use crate::disk::{Disk, RealDisk};
use crate::error::OpenError;
use crate::open::replay;
use crate::position::Position;
use crate::restore::RESTORED;
use crate::wal::index::next_index;
use crate::wal::log::{LogSettings, Owner};
use crate::{MemberConfig, identity, snapshot, wal};

/// What a member has on its disk.
pub struct StoredMember {
    /// The state after all entries of its log, whether or not they are committed.
    pub state: State,
    /// The id that clients see.
    pub cluster_id: u64,
    /// The state with which a restore has created the store, for as long as the member has that snapshot.
    pub as_restored: Option<State>,
    /// Whether other members may have committed entries that this one lacks.
    pub has_other_voters: bool,
}

/// Returns what the member of a data directory has stored, or `None` if no member has started there.
///
/// # Errors
///
/// Returns an [`OpenError`] if a file is damaged, or was replaced during the read.
pub fn read_stored(dir: &Path) -> Result<Option<StoredMember>, OpenError> {
    let has_log = false;
    let Some(identity) = identity::read(&RealDisk, dir, has_log)? else {
        return Ok(None);
    };
    let owner = identity.owner;
    let log = wal::recover::inspect(LogSettings {
        disk: Arc::new(RealDisk),
        dir: dir.join(data_dir::WAL),
        owner,
        segment_size_bytes: MemberConfig::new(dir).segment_size_bytes,
    })?;

    let snapshots = dir.join(data_dir::SNAPSHOT);
    let (mut store, position) = load_newest_snapshot(&snapshots, owner);
    let first_entry = log.index.lock().first().max(next_index(log.state.purged));
    if next_index(position.log_id) < first_entry {
        return Err(OpenError::StateMissing {
            purged_index: first_entry - 1,
            found: "no such snapshot can be read".to_owned(),
        });
    }
    replay::apply_remaining_entries(&log, &position, &mut store)?;

    let first_snapshot = snapshots.join(snapshot::file_name(RESTORED));
    let as_restored = snapshot::load(&RealDisk, &first_snapshot, owner.group_id).ok();
    let state = store.state();
    Ok(Some(StoredMember {
        cluster_id: state.cluster_id(owner.group_id),
        state,
        as_restored: as_restored.map(|(store, ..)| store.state()),
        has_other_voters: replay::has_other_voters(&log, &position)?,
    }))
}

/// Returns the newest snapshot that can be read, or else the empty store.
fn load_newest_snapshot(dir: &Path, owner: Owner) -> (Store, Position) {
    // A name begins with the index, in a fixed number of digits.
    let mut names = RealDisk.list(dir).unwrap_or_default();
    names.retain(|name| name.ends_with(".snap"));
    names.sort();
    for name in names.iter().rev() {
        if let Ok((store, log_id, membership)) = snapshot::load(&RealDisk, &dir.join(name), owner.group_id) {
            let position = super::restart::position(&store, Some(log_id), membership);
            return (store, position);
        }
    }
    super::restart::empty()
}
