//! Writes, verifies and deletes the files of one member's backups. Everything here blocks.
//!
//! A backup is an archive with a snapshot of the store and a *manifest* with the other inputs of a restore, such as the
//! cluster's CA. Its file name has its time, the id of its store, and its kind, which says why it was taken.
//!
//! A backup is *confirmed* if a majority of the members has confirmed that its data was current. Every kind except
//! [`UNCONFIRMED`] is confirmed. The kind [`VARIABLES_BACKUP_KIND`] follows a change of an environment's variables.

use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use cfgstore_backup::{Backup, Manifest, VARIABLES_BACKUP_KIND, file_name, list_backups, open_file};
use cfgstore_client::seal::master::{CHECKS_KEY, DATA_KEYS_PREFIX};
use cfgstore_common::IgnorePoison;
use cfgstore_etcd_snapshot::EtcdSnapshot;
use cfgstore_join::IdentityFolder;
use cfgstore_os::{StagedFile, now_unix_ms};
use cfgstore_server::{Context, permanent_records, snapshot_source};
use cfgstore_site::application::check_export_folder;
use cfgstore_store::{Record, State};

use super::{LOG, MANUAL, UNCONFIRMED};

/// This much of the disk stays free for the store's log.
const MIN_FREE_BYTES: u64 = 256 << 20;

/// The directory of one member's backups.
#[derive(Clone)]
pub(super) struct BackupFiles {
    pub ctx: Arc<Context>,
    pub dir: PathBuf,
    /// The number of backups to keep of each kind.
    pub keep: usize,
    /// The command of `--on-backup`.
    pub hook: Option<String>,
    /// The highest revision that a confirmed backup is known to have. It is 0 after a start, until a backup has been
    /// read or written.
    pub saved_revision: Arc<AtomicI64>,
    /// The backup that was read back last, and its revision.
    pub last_verified: Arc<Mutex<Option<(PathBuf, i64)>>>,
}

impl BackupFiles {
    pub fn store_id(&self) -> String {
        format!("{:x}", self.ctx.member.cluster_id())
    }

    /// Returns this store's backups, the newest first. Backups dated in the future are left out. They would always
    /// count as the newest, so retention would delete the really new ones.
    pub fn list_backups(&self) -> io::Result<Vec<Backup>> {
        let mut backups = list_backups(&self.dir)?;
        backups.retain(|backup| backup.store == self.store_id() && backup.time_ms <= now_unix_ms() as i64);
        Ok(backups)
    }

    /// Returns the manifest that a backup of `state` would have now. Only a member of a cluster with join tokens has a
    /// `config.node`, and only its manifest lists the members and has the *keychain* with the cluster's CAs.
    pub fn build_manifest(&self, state: &State) -> io::Result<Manifest> {
        let config = &self.ctx.config;
        // Only the hook's program is noted, because its arguments may contain a password.
        let hook_program = self.hook.as_ref().and_then(|hook| hook.split_whitespace().next());
        let mut manifest = Manifest {
            time_ms: now_unix_ms() as i64,
            hook: hook_program.map(str::to_owned),
            access_hash: cfgstore_backup::access_hash(state),
            is_manual_cluster: config.node.is_none() && !config.peer_urls.is_empty(),
            ..Manifest::default()
        };

        if let Some(node) = &config.node {
            let keychain = IdentityFolder::of_host(&config.data_dir).keychain();
            let keychain = keychain.map_err(io::Error::other)?;
            let (mut members, ids) = permanent_records(state);
            // Move this member to the front: its sort key is `false`, which comes before `true`.
            members.sort_by_key(|(name, _)| *name != node.name);
            let hasher = BuildHasherDefault::<DefaultHasher>::new();
            // `back_up_if_due` compares this hash with that of the newest backup, to notice changed machines, tokens or
            // CAs.
            manifest.membership_hash = hasher.hash_one((ids, keychain.authorities.newest_fingerprint()));
            manifest.keychain = Some(keychain);
            manifest.members = members;
        }

        // Another protection needs a new backup at once, so it changes the hash too.
        let key = self.ctx.backup_key(state);
        if key.seals_everything || manifest.keychain.is_some() {
            let key_ids = cfgstore_backup::key_ids(&key.master);
            let hasher = BuildHasherDefault::<DefaultHasher>::new();
            manifest.membership_hash =
                hasher.hash_one((manifest.membership_hash, key.seals_everything, key_ids));
        }
        Ok(manifest)
    }

    /// Returns whether a variable, or an encryption key of variables, was written after `saved_revision`. A deletion
    /// needs no backup.
    pub fn has_new_variables(&self) -> bool {
        let state = self.ctx.member.state();
        let saved_revision = self.saved_revision.load(Ordering::Relaxed);
        let is_new = |record: &Record| record.mod_revision() > saved_revision;
        let has_new_value = |key: &str| state.get(key.as_bytes()).is_some_and(is_new);

        has_new_value(CHECKS_KEY)
            || state.environments().any(|environment| {
                has_new_value(&format!("{DATA_KEYS_PREFIX}{environment}"))
                    || state.variables(environment).into_iter().any(is_new)
            })
    }

    /// Sets `saved_revision` from the newest backup, if it is still unknown after a start. A damaged backup counts as
    /// one of an empty store, which has revision 1.
    pub fn load_saved_revision(&self, newest: &Path) {
        if self.saved_revision.load(Ordering::Relaxed) == 0 {
            let revision = self.revision_of(newest).unwrap_or(1);
            self.saved_revision.fetch_max(revision, Ordering::Relaxed);
        }
    }

    /// Returns a backup's revision. It reads the file, unless that was the last one to be written or read.
    pub fn revision_of(&self, file: &Path) -> io::Result<i64> {
        if let Some((verified, revision)) = &*self.last_verified.lock().ignore_poison()
            && verified == file
        {
            return Ok(*revision);
        }
        let revision = self.verify_backup(file)?;
        *self.last_verified.lock().ignore_poison() = Some((file.to_owned(), revision));
        Ok(revision)
    }

    /// Reads a backup back, and returns its revision.
    pub fn verify_backup(&self, file: &Path) -> io::Result<i64> {
        let skip_hash_check = false;
        let opened = open_file(
            File::open(file)?,
            file,
            &self.dir,
            skip_hash_check,
            &self.ctx.master_keys(),
        );
        let status = opened.and_then(|(_manifest, snapshot)| Ok(snapshot.status()?));
        Ok(status.map_err(io::Error::other)?.revision)
    }

    /// Deletes older backups to make room for one of this kind. It deletes none if that would not free enough, and
    /// never the newest one with confirmed data.
    fn free_disk_space(&self, dir: &File, kind: &str, needed: u64) -> io::Result<()> {
        // A file system that does not report its free space is assumed to have enough.
        let mut free = cfgstore_os::free_bytes(&rustix::fs::fstatvfs(dir)?).unwrap_or(needed);
        let backups = self.list_backups()?;
        // Only backups older than the newest confirmed one may go. If none is confirmed, the newest of all stays.
        let newest_confirmed = backups.iter().position(|backup| backup.kind != UNCONFIRMED);
        let mut deletable = Vec::from_iter(backups.iter().skip(newest_confirmed.unwrap_or(0) + 1));
        // Backups of variables can be frequent, so they displace no other kind.
        if kind == VARIABLES_BACKUP_KIND {
            deletable.retain(|backup| backup.kind == VARIABLES_BACKUP_KIND);
        }

        // The loop below pops from the end. So the order of deletion is: backups of variables, then the other automatic
        // ones, and last the manual ones, which somebody took for a reason. The sort is stable, so the oldest of each
        // group goes first.
        deletable.sort_by_key(|backup| (backup.kind != MANUAL, backup.kind == VARIABLES_BACKUP_KIND));
        let mut to_delete = Vec::new();
        while free < needed {
            let Some(backup) = deletable.pop() else {
                return Err(io::Error::other(format!("{} MiB must be free", needed >> 20)));
            };
            free += backup.file.symlink_metadata()?.len();
            to_delete.push(&backup.file);
        }

        for file in to_delete {
            tracing::warn!(target: LOG, file = %file.display(), "deleting a backup to make room");
            fs::remove_file(file)?;
        }
        Ok(())
    }

    /// Takes a backup, and returns its file. Unless space is short, older backups of the kind are deleted only after
    /// the new one has been read back.
    pub fn write_backup(&self, kind: &str) -> io::Result<PathBuf> {
        let dir = self.lock_dir()?;
        let staged_file = StagedFile::with_suffix(&self.dir.join(".backup"), ".part", 0o600)?;
        let source = snapshot_source(&self.ctx);
        let state = self.ctx.member.state();
        let manifest = self.build_manifest(&state)?;
        // A cluster's data always lists its members, so an empty list means that replication has not caught up.
        if manifest.keychain.is_some() && manifest.members.is_empty() {
            return Err(io::Error::other("this member has not received the data yet"));
        }

        // The factor 3 makes room for the archive, for the copy that is read back, and for a snapshot that the
        // store may take by itself meanwhile.
        let snapshot = EtcdSnapshot::new(State::clone(&state), source);
        self.free_disk_space(&dir, kind, 3 * snapshot.database_bytes() + MIN_FREE_BYTES)?;
        let key = self.ctx.backup_key(&state);
        cfgstore_backup::write(
            &staged_file.file,
            &self.dir,
            &self.store_id(),
            (&manifest, &snapshot),
            &key,
        )?;
        staged_file.file.sync_all()?;

        let older = self.list_backups()?;
        let revision = self.verify_backup(staged_file.temporary_path())?;
        let file = self.dir.join(file_name(manifest.time_ms, &self.store_id(), kind));
        *self.last_verified.lock().ignore_poison() = Some((file.clone(), revision));
        fs::rename(staged_file.temporary_path(), &file)?;
        // Some network file systems cannot sync a directory.
        let _ = dir.sync_all();
        if kind != UNCONFIRMED {
            self.saved_revision.fetch_max(state.revision(), Ordering::Relaxed);
        }

        // The new backup is one of the `keep` backups of its kind.
        for surplus in older
            .iter()
            .filter(|backup| backup.kind == kind)
            .skip(self.keep - 1)
        {
            fs::remove_file(&surplus.file)?;
        }
        tracing::info!(target: LOG, file = %file.display(), "saved a backup");
        Ok(file)
    }

    /// Creates, opens and locks the directory. The lock is needed because a backup that an earlier server of this
    /// process began may still be running. It lasts until the returned file is dropped.
    fn lock_dir(&self) -> io::Result<File> {
        check_export_folder(&self.dir)?;
        cfgstore_os::create_dirs(&self.dir, 0o700)?;
        let data_dir = self.ctx.config.data_dir.canonicalize()?;
        if self.dir.canonicalize()?.starts_with(data_dir) {
            return Err(io::Error::other("it is inside the data directory"));
        }
        let dir = File::open(&self.dir)?;
        // Some network file systems cannot lock a directory.
        let _ = rustix::fs::flock(&dir, rustix::fs::FlockOperation::LockExclusive);
        Ok(dir)
    }
}
