//! The backups that `cfgstored` writes and `cfgctl` restores: their format, their names, their [`Restore`], and
//! the messages that both programs exchange about them.
//!
//! `open` also reads a snapshot file in etcd's format. Restoring one prefix is an ordinary write of `cfgctl`.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

mod archive;
mod error;
mod file;
mod fingerprint;
pub mod first_member;
mod join_records;
mod keys;
mod load;
mod merge;
mod present;
mod restore;
mod sealed;
mod substitute;
mod wording;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use cfgstore_join::MissingMachine;
use chrono::{DateTime, NaiveDateTime};
use serde::{Deserialize, Serialize};

pub use archive::Manifest;
pub use cfgstore_os::data_dir::default_backup_dir as default_dir;
pub use error::OpenError;
pub use file::{is_sealed, open, open_file, read_manifest, write};
pub use fingerprint::{access_hash, kept_hash, notifications_hash};
pub use keys::{Keys, read_recovery_key};
pub use load::{LoadedBackup, load, load_file};
pub use merge::{Kept, KeptChange};
pub use present::{Present, Unreadable, keys_changed_after};
pub use restore::{Restore, RevisionJump};
pub use sealed::key_ids;

/// Starts each warning about backups in a member's status.
pub const WARNING_PREFIX: &str = "backups: ";
/// The [`Backup::kind`] of the automatic backups that are taken soon after variables or encryption keys change.
pub const VARIABLES_BACKUP_KIND: &str = "variables";
/// The [`Backup::kind`] of those that are taken soon after users, rights or tokens change.
pub const ACCESS_BACKUP_KIND: &str = "access";
const TIME_FORMAT: &str = "%Y%m%dT%H%M%S%.3fZ";

/// A file named `cfgstore-TIME-STORE-KIND.tar.gz`.
#[derive(Clone, Serialize, Deserialize)]
pub struct Backup {
    /// Its path.
    pub file: PathBuf,
    /// When it was taken, in Unix milliseconds.
    pub time_ms: i64,
    /// The cluster id, in hexadecimal.
    pub store: String,
    /// Why it was taken.
    pub kind: String,
}

impl Backup {
    /// Returns whether it was taken only to save a change that a restore keeps anyway, if it can. Such a backup may have
    /// captured a mistake within seconds.
    pub fn follows_change(&self) -> bool {
        [VARIABLES_BACKUP_KIND, ACCESS_BACKUP_KIND].contains(&self.kind.as_str())
    }
}

/// The state of this host's server, which `cfgctl` needs before it takes or restores a backup. It is the response of
/// the call `backups` on the server's unix socket.
#[derive(Default, Serialize, Deserialize)]
pub struct StoreOverview {
    /// The directory of the store.
    pub data_dir: PathBuf,
    /// The directory of the backups.
    pub backup_dir: PathBuf,
    /// The newest backup, if the running store serves no data because it has started empty beside it.
    pub orphan: Option<PathBuf>,
    /// The running member's cluster id, or 0.
    pub cluster_id: u64,
    /// The running member's revision, or 0.
    pub revision: i64,
    /// The members' peer URLs, if this member has a leader.
    pub members: Vec<String>,
    /// The peer URLs of the voters among them.
    pub voters: Vec<String>,
    /// The names of the running member's environments.
    #[serde(default)]
    pub environments: Vec<String>,
    /// The names of its cluster's application hosts, which are the machines that read the store and are no members.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// The members and hosts for which a restored cluster would wait, by their names.
    #[serde(default)]
    pub machines: BTreeMap<String, MissingMachine>,
    /// The names of the other members that have started.
    #[serde(default)]
    pub other_members: Vec<String>,
    /// The running member's [`kept_hash`].
    #[serde(default)]
    pub kept_hash: Option<u64>,
    /// Whether the member has a master key with which it would seal its backups, if somebody showed a copy of it.
    #[serde(default)]
    pub awaits_recovery_key: bool,
    /// Whether the running member reaches no majority.
    #[serde(default)]
    pub is_cut_off: bool,
}

/// The request of the call `backup/confirm-copy` on the server's unix socket.
#[derive(Serialize, Deserialize)]
pub struct ConfirmCopyRequest {
    /// The path of the backup. Only its last part counts.
    pub file: String,
}

/// Returns the name of a [`Backup`].
pub fn file_name(time_ms: i64, store: &str, kind: &str) -> String {
    let time = DateTime::from_timestamp_millis(time_ms).unwrap_or_default();
    format!("cfgstore-{}-{store}-{kind}.tar.gz", time.format(TIME_FORMAT))
}

/// Returns the backups in a directory, the newest first. Those dated in the future come last.
pub fn list_backups(dir: &Path) -> io::Result<Vec<Backup>> {
    if !dir.try_exists()? {
        return Ok(Vec::new());
    }
    // Below /tmp, another unix user could have created the directory, and planted backups in it.
    cfgstore_client::trust::check(dir).map_err(io::Error::other)?;

    let mut backups = Vec::from_iter(
        dir.read_dir()?
            .filter_map(|entry| parse_backup_path(entry.ok()?.path())),
    );
    let now_ms = cfgstore_os::now_unix_ms() as i64;
    backups.sort_by_key(|backup| (backup.time_ms > now_ms, -backup.time_ms));
    Ok(backups)
}

/// Parses a backup's file name. Returns `None` if it has another form, or if another user could have planted the file.
fn parse_backup_path(file: PathBuf) -> Option<Backup> {
    let name = file.file_name()?.to_str()?.strip_prefix("cfgstore-")?;
    let mut parts = name.strip_suffix(".tar.gz")?.splitn(3, '-');
    let time = NaiveDateTime::parse_from_str(parts.next()?, TIME_FORMAT).ok()?;
    cfgstore_client::trust::check(&file).ok()?;
    Some(Backup {
        time_ms: time.and_utc().timestamp_millis(),
        store: parts.next()?.to_owned(),
        kind: parts.next()?.to_owned(),
        file,
    })
}
