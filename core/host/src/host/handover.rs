//! Passes the locks of local processes from a stopping server to the next one, so that a restart does not end them.
//!
//! A process holds a lock through a stream to its host's server, which renews the lock's lease. The next server, in
//! whichever role it starts, goes on renewing each lock for as long as its holder runs. It knows that because a holder
//! also takes a *byte lock*, on the byte of the file [`LOCK_HOLDERS`] whose offset is the lease id.
//!
//! The file [`HELD_LOCKS`] lists the locks as JSON. It counts only while their holders run, so it is not synced. It is
//! not cleared at the start, in case this server crashes.
//!
//! The next server *adopts* the listed locks: it renews those that still have their byte lock, and releases the others.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use cfgstore_client::container::RUN_VARIABLE;
use cfgstore_client::locks_contend;
use cfgstore_os::data_dir::{HELD_LOCKS, LOCK_HOLDERS};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::sync::{Exclusive, Watched};

/// The list is padded to this size and overwritten in place, so that hundreds of locks fit on a full disk.
const RESERVED_BYTES: usize = 64 << 10;
/// A lock is listed against a crash only once it has lasted this long. A shorter one is not worth a write.
const MIN_HOLD_TO_PERSIST: Duration = Duration::from_millis(200);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeldLock {
    pub name: Vec<u8>,
    /// The lock's fencing token.
    pub token: i64,
    pub cluster_id: u64,
    /// The name of the access rule whose roles limit the holder.
    pub rule: Option<String>,
}

/// A lock that [`Handover::save`] lists for as long as this value lives.
struct ListedWhileAlive {
    lease: i64,
    lock: HeldLock,
}

/// Identifies the file [`LOCK_HOLDERS`] during one boot: the boot id, and the file's device and inode.
type HoldersFileId = (String, u64, u64);

/// The content of [`HELD_LOCKS`].
#[derive(Default, Serialize, Deserialize)]
struct SavedLocks {
    /// The file on which the holders of these locks have taken their byte locks.
    place: HoldersFileId,
    /// The locks, by lease id.
    locks: BTreeMap<i64, HeldLock>,
}

/// The locks that pass between two servers of a host. The default value has no files, and so passes on nothing.
#[derive(Default)]
pub struct Handover {
    /// The absolute path of the data directory.
    pub data_dir: String,
    /// The locks whose holders have no stream to this server, by lease id. They were either adopted from the previous
    /// server, or are left for the next.
    pub(crate) locks: Watched<Arc<BTreeMap<i64, HeldLock>>>,
    /// Further locks to list in the file, in case this server crashes. See [`Handover::persist_while_held`].
    persisted_for_crash: Exclusive<Vec<Weak<ListedWhileAlive>>>,
    /// Counts the streams that hold a lock, and never sends a value. Each stream keeps a receiver until it has released
    /// its lock or passed it to [`Handover::pass_to_next_server`]. A stopping server waits until no receiver remains.
    pub streams: watch::Sender<()>,
    /// The identity of `holders`.
    holders_file_id: HoldersFileId,
    /// [`LOCK_HOLDERS`], unless it could not be opened.
    holders: Option<File>,
    /// [`HELD_LOCKS`], unless it could not be opened.
    list_file: Option<File>,
}

impl Handover {
    /// Opens the files, and adopts the listed locks. The data directory must be locked. `is_standalone` says that no
    /// other machine shares the store.
    pub fn open(data_dir: &Path, is_standalone: bool) -> Handover {
        Handover::load(data_dir, is_standalone)
            .inspect_err(|error| tracing::warn!(%error, "cannot open {HELD_LOCKS} or {LOCK_HOLDERS}; a restart may end locks"))
            .unwrap_or_default()
    }

    fn load(data_dir: &Path, is_standalone: bool) -> io::Result<Handover> {
        let mut options = File::options();
        options.write(true).create(true).mode(0o600);
        options.custom_flags(libc::O_NOFOLLOW);
        let holders = options.open(data_dir.join(LOCK_HOLDERS))?;
        // Holders of any unix user must be able to open this file. It is empty, and the directory's mode limits access.
        holders.set_permissions(PermissionsExt::from_mode(0o644))?;

        let boot = &cfgstore_os::boot_id();
        let holders_file = holders.metadata()?;
        let handover = Handover {
            data_dir: std::path::absolute(data_dir)?.display().to_string(),
            locks: Default::default(),
            persisted_for_crash: Default::default(),
            streams: Default::default(),
            holders_file_id: (boot.to_owned(), holders_file.dev(), holders_file.ino()),
            holders: Some(holders),
            list_file: Some(options.open(data_dir.join(HELD_LOCKS))?),
        };

        let SavedLocks { place, mut locks } =
            serde_json::from_slice(&fs::read(data_dir.join(HELD_LOCKS))?).unwrap_or_default();
        // A saved lock without a byte lock is adopted only in order to release it. That is safe in two cases:
        // - The byte locks were taken on this very file during this boot, so the holder has really ended.
        // - The machine has rebooted, and no other machine shares the store. In a cluster, this could be a copy of the
        //   disk, which looks like a reboot, and which must not release the locks of the original.
        //
        // Otherwise such locks are dropped from the list, and end when their leases expire.
        let (saved_boot, ..) = &place;
        let has_rebooted = saved_boot != boot;
        let may_release =
            !boot.is_empty() && (place == handover.holders_file_id || (is_standalone && has_rebooted));
        locks.retain(|&lease, _| may_release || handover.is_holder_alive(lease));
        handover.locks.set(Arc::new(locks));
        handover.save();
        Ok(handover)
    }

    /// Returns whether the holder of a lock still runs, and has not given it up.
    pub(crate) fn is_holder_alive(&self, lease: i64) -> bool {
        let is_locked = |file| cfgstore_os::is_byte_locked(file, lease.cast_unsigned()).unwrap_or(false);
        self.holders.as_ref().is_some_and(is_locked)
    }

    /// Records a lock for the next server. A lock without a byte lock is left out, because
    /// that server could not tell when it ends.
    pub(crate) fn pass_to_next_server(&self, lease: i64, lock: HeldLock) {
        if self.is_holder_alive(lease) {
            self.locks.update(|locks| {
                Arc::make_mut(locks).insert(lease, lock.clone());
            });
        }
    }

    /// Keeps a lock in the file for as long as this future lives, so that the lock survives a crash of the server. It
    /// does so only in a container, whose entrypoint restarts a crashed server at once, and only for a lock that has a
    /// byte lock and has lasted for [`MIN_HOLD_TO_PERSIST`]. It never returns.
    pub(crate) async fn persist_while_held(&self, lease: i64, lock: &HeldLock) -> std::convert::Infallible {
        if std::env::var_os(RUN_VARIABLE).is_none() {
            return std::future::pending().await;
        }
        tokio::time::sleep(MIN_HOLD_TO_PERSIST).await;
        while !self.is_holder_alive(lease) {
            tokio::time::sleep(MIN_HOLD_TO_PERSIST).await;
        }

        let lock = lock.clone();
        let listed = Arc::new(ListedWhileAlive { lease, lock });
        self.persisted_for_crash
            .with(|persisted| persisted.push(Arc::downgrade(&listed)));
        self.save();
        std::future::pending().await
    }

    /// Removes a lock from the adopted ones.
    pub(crate) fn remove_adopted_lock(&self, lease: i64) {
        if self.locks.get().contains_key(&lease) {
            self.locks.update(|locks| {
                Arc::make_mut(locks).remove(&lease);
            });
        }
    }

    /// Waits until no adopted lock that conflicts with `name` is about to be released. That is the case for a lock
    /// whose holder has released its byte lock.
    pub(crate) async fn wait_for_pending_releases(&self, name: &[u8]) {
        let is_ending = |(&lease, lock): (&i64, &HeldLock)| {
            locks_contend(&lock.name, name) && !self.is_holder_alive(lease)
        };
        let mut locks = self.locks.watch();
        locks.wait_until(|locks| !locks.iter().any(is_ending)).await;
    }

    /// Writes [`HELD_LOCKS`].
    pub fn save(&self) {
        let Some(list_file) = &self.list_file else { return };
        let place = self.holders_file_id.clone();
        let mut locks = Arc::unwrap_or_clone(self.locks.get());
        // The file is written under the lock, so that two lists cannot mix.
        let written = self.persisted_for_crash.with(|persisted| {
            persisted.retain(|listed| listed.strong_count() > 0);
            for listed in persisted.iter().filter_map(Weak::upgrade) {
                locks.insert(listed.lease, listed.lock.clone());
            }

            let mut json =
                serde_json::to_vec(&SavedLocks { place, locks }).expect("JSON takes integers as keys");
            json.resize(json.len().max(RESERVED_BYTES), b' ');
            list_file.write_all_at(&json, 0)?;
            list_file.set_len(json.len() as u64)
        });
        if let Err(error) = written {
            tracing::warn!(%error, "cannot write {HELD_LOCKS}; a restart may end locks");
        }
    }
}
