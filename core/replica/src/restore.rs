//! Making the data folder of one first member of a new cluster that begins with a given state.
//!
//! The folder is as if the member had installed a snapshot: a snapshot file that covers entry 1, and a log that is
//! purged up to it. Every member's first entry is the same by construction, as with `Raft::initialize`; that it is not
//! entry 0, with which a cluster without a past begins, lets a member that was not restored find that it lags, and get
//! the state from the others. Members that began with different states refuse each other: see `peer/handshake.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cfgstore_store::Store;

use crate::bootstrap::{InitialCluster, single_member};
use crate::cluster::Bootstrap;
use crate::config::MemberConfig;
use crate::disk::{Disk, RealDisk};
use crate::error::{ConfigError, OpenError};
use crate::identity::{self, Identity};
use crate::position::Position;
use crate::raft::types::{MemberNode, Membership, StoredMembership, from_wal_id};
use crate::snapshot::SnapshotDir;
use crate::wal;
use crate::wal::format::{LogId, Record};
use crate::wal::log::Place;

/// The entry that the restored state stands for. In the order of log ids it comes after the first entry of a member that
/// began without data, which has term 0 and the member's own id as leader, and before every entry that an elected leader made.
const RESTORED: LogId = LogId {
    term: 0,
    leader: u64::MAX,
    index: 1,
};

/// Who a restored member is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoredMember {
    /// Id of the new cluster.
    pub group_id: u64,
    /// Id of the member.
    pub member_id: u64,
}

/// Makes `config.data_dir`, which must be missing or empty, the data folder of a member of a new cluster whose first
/// state is `store`: the cluster of its own or the one that `config.bootstrap` describes. Durable when this returns;
/// [`Member::open`](crate::Member::open) starts from it. Blocks for as long as it takes to write the state.
///
/// Every member of the new cluster must be restored from the same state, which names the store that it continues
/// ([`Store::succeed`]): by that, members that were restored from different backups know each other.
///
/// # Errors
/// [`OpenError`]. A folder that was begun is left behind; a member refuses to start from it.
pub fn restore(config: &MemberConfig, store: &Store) -> Result<RestoredMember, OpenError> {
    restore_on(Arc::new(RealDisk), config, store)
}

pub(crate) fn restore_on(
    disk: Arc<dyn Disk>,
    config: &MemberConfig,
    store: &Store,
) -> Result<RestoredMember, OpenError> {
    config.validate()?;
    let (identity, members) = first_members(config)?;
    let owner = identity.owner;
    let dir = &config.data_dir;

    let wal_dir = dir.join("wal");
    disk.create_dir(dir, false)
        .map_err(OpenError::io("create", dir))?;
    if !disk.list(dir).map_err(OpenError::io("list", dir))?.is_empty() {
        return Err(OpenError::NotEmpty(dir.clone()));
    }
    disk.create_dir(&wal_dir, true)
        .map_err(OpenError::io("create", &wal_dir))?;

    let place = Place {
        disk: disk.clone(),
        dir: wal_dir.clone(),
        owner,
        segment_size_bytes: config.segment_size_bytes,
    };
    let (mut log, _) = wal::recover::open(place)?;
    log.commit_without_writer(&[Record::Purge(RESTORED)])
        .map_err(OpenError::io("write the log in", &wal_dir))?;

    let voters = BTreeSet::from_iter(members.keys().copied());
    let membership = Membership::new(vec![voters], members).map_err(OpenError::raft)?;
    let position = Position {
        log_id: Some(RESTORED),
        membership: Arc::new(StoredMembership::new(Some(from_wal_id(RESTORED)), membership)),
        state: Arc::new(store.state()),
    };
    SnapshotDir::open(disk.clone(), dir.join("snapshot"), owner.group_id)
        .and_then(|snapshots| snapshots.write(&position))
        .map_err(OpenError::snapshot)?;
    // Last: without it, a folder that holds a log is refused.
    identity::write(&*disk, dir, identity)?;
    Ok(RestoredMember {
        group_id: owner.group_id,
        member_id: owner.member_id,
    })
}

/// Who this member is, and all first members.
fn first_members(config: &MemberConfig) -> Result<(Identity, BTreeMap<u64, MemberNode>), OpenError> {
    match &config.bootstrap {
        Bootstrap::Alone => {
            let identity = Identity::random()?;
            Ok((identity, single_member(config, identity)))
        }
        Bootstrap::New { members, token } => {
            let cluster = InitialCluster::new(config, members, token)?;
            Ok((Identity::new(cluster.owner(), 0)?, cluster.members))
        }
        Bootstrap::Discovered(_) => Err(OpenError::Config(ConfigError {
            setting: "bootstrap",
            reason: "a restore makes a new cluster, whose members have to be listed".to_owned(),
        })),
        Bootstrap::Existing { .. } => Err(OpenError::Config(ConfigError {
            setting: "bootstrap",
            reason: "a restore makes a new cluster; a member that joins one gets its data from the others"
                .to_owned(),
        })),
    }
}
