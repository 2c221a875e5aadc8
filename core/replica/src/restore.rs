//! Creates the data directory of an initial member from a given state.
//!
//! The directory looks as if the member had installed a snapshot: a snapshot covers entry 1, and the log is
//! purged up to it. This entry is identical on all restored members. An empty cluster starts at entry 0, so a
//! member that was not restored appears to lag and receives the state, unless a majority has already started
//! without data. Members that were restored from different backups refuse each other (`peer::handshake`).

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use cfgstore_os::data_dir;
use cfgstore_store::Store;

use crate::bootstrap::{InitialCluster, single_member};
use crate::cluster::Bootstrap;
use crate::config::MemberConfig;
use crate::disk::{Disk, RealDisk};
use crate::error::{ConfigError, OpenError};
use crate::identity::{self, Identity};
use crate::position::Position;
use crate::raft::types::{MemberNode, Membership, StoredMembership, from_wal_id};
use crate::snapshot::{self, SnapshotDir};
use crate::wal;
use crate::wal::format::{LogId, Record};
use crate::wal::log::LogSettings;

/// Log id of the restored state. It sorts after the first entry of an empty member (term 0, with that member
/// as the leader) and before every entry of an elected leader.
pub(crate) const RESTORED: LogId = LogId {
    term: 0,
    leader: u64::MAX,
    index: 1,
};

/// The ids of a restored member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoredMember {
    /// Id of the new Raft group. Clients see a different id, the cluster id.
    pub group_id: u64,
    /// Id of the member.
    pub member_id: u64,
}

/// Durably creates `config.data_dir` for a member of a new cluster whose initial state is `store`. The
/// directory must be missing or empty, and `config.bootstrap` describes the cluster.
/// [`Member::open`](crate::Member::open) can then start from it. Blocks until the state is written.
///
/// All members must be restored from the same state. The state records its ancestor ([`Store::succeed`]),
/// which lets members detect that they were restored from different backups.
///
/// # Errors
///
/// Returns an [`OpenError`]. A partly written directory is left behind, and a member refuses to start from
/// it.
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

    let wal_dir = dir.join(data_dir::WAL);
    disk.create_dir(dir).map_err(OpenError::io("create", dir))?;
    // The directory may be the root of a file system.
    let entries = disk.list(dir).map_err(OpenError::io("list", dir))?;
    if entries.iter().any(|name| name != "lost+found") {
        return Err(OpenError::NotEmpty(dir.clone()));
    }
    disk.create_dir(&wal_dir)
        .map_err(OpenError::io("create", &wal_dir))?;

    let settings = LogSettings {
        disk: disk.clone(),
        dir: wal_dir.clone(),
        owner,
        segment_size_bytes: config.segment_size_bytes,
    };
    let (mut log, _) = wal::recover::open(settings)?;
    log.commit_without_writer(&[Record::Purge(RESTORED)])
        .map_err(OpenError::io("write the log in", &wal_dir))?;

    let position = restored_position(members, store)?;
    SnapshotDir::open(disk.clone(), dir.join(data_dir::SNAPSHOT), owner.group_id)
        .and_then(|snapshots| snapshots.write(&position))
        .map_err(OpenError::snapshot)?;
    // The identity is written last, so that an incomplete restore is refused at startup.
    identity::write(&*disk, dir, identity)?;
    Ok(RestoredMember {
        group_id: owner.group_id,
        member_id: owner.member_id,
    })
}

/// Encodes the snapshot that [`restore`] writes, and loads it as a member's first start does. Nothing reaches a disk.
///
/// # Errors
///
/// Returns an [`OpenError`] if a member could not start from this state.
pub fn rehearse_restore(store: Store) -> Result<Store, OpenError> {
    let name = Path::new("the restored snapshot");
    let (identity, members) = first_members(&MemberConfig::new(name))?;
    let group_id = identity.owner.group_id;

    let mut content: Vec<u8> = Vec::new();
    let position = restored_position(members, &store)?;
    snapshot::encode(group_id, &position, &mut |bytes| content.write_all(bytes))
        .map_err(OpenError::io("write", name))?;
    drop((position, store));

    let (loaded, ..) = snapshot::decode(&content, name, group_id).map_err(OpenError::snapshot)?;
    Ok(loaded)
}

fn restored_position(members: BTreeMap<u64, MemberNode>, store: &Store) -> Result<Position, OpenError> {
    let voters = BTreeSet::from_iter(members.keys().copied());
    let membership = Membership::new(vec![voters], members).map_err(OpenError::raft)?;
    Ok(Position {
        log_id: Some(RESTORED),
        membership: Arc::new(StoredMembership::new(Some(from_wal_id(RESTORED)), membership)),
        state: Arc::new(store.state()),
    })
}

/// Returns this member's identity and the initial members.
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
            reason: "a restore creates a new cluster, whose members have to be listed".to_owned(),
        })),
        Bootstrap::Existing { .. } => Err(OpenError::Config(ConfigError {
            setting: "bootstrap",
            reason:
                "a restore creates a new cluster; a member that joins a cluster gets its data from the leader"
                    .to_owned(),
        })),
    }
}
