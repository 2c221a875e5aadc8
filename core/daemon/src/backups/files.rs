//! Writes, verifies and rotates one member's backups. Everything here blocks.

use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use cfgstore_backup::{Backup, Manifest, file_name, list, open_file, pack};
use cfgstore_client::seal::master::{CHECKS_KEY, DATA_KEYS_PREFIX};
use cfgstore_etcd_snapshot::EtcdSnapshot;
use cfgstore_join::Folder;
use cfgstore_os::{StagedFile, now_unix_ms};
use cfgstore_server::{Context, permanent_records, snapshot_source};
use cfgstore_store::State;

/// Stays free for the store's log.
const RESERVE_BYTES: u64 = 256 << 20;

#[derive(Clone)]
pub(super) struct Files {
    pub ctx: Arc<Context>,
    pub dir: PathBuf,
    pub keep: usize,
    pub hook: Option<String>,
    /// The highest revision that a backup with confirmed data is known to have.
    pub saved_revision: Arc<AtomicI64>,
}

impl Files {
    fn store(&self) -> String {
        format!("{:x}", self.ctx.member.cluster_id())
    }

    /// Returns this store's backups, the newest first. Those dated in the future must not displace new ones.
    pub fn own(&self) -> io::Result<Vec<Backup>> {
        let mut backups = list(&self.dir)?;
        backups.retain(|it| it.store == self.store() && it.time_ms <= now_unix_ms() as i64);
        Ok(backups)
    }

    /// Returns the newest backup of another store, unless a join, a leave or a restore has replaced that on purpose.
    pub fn orphan(&self) -> Option<Backup> {
        let (member, node) = (&self.ctx.member, self.ctx.config.node.as_ref());
        let has_joined = node.is_some_and(|node| node.has_joined || node.members.len() > 1);
        let has_left = self
            .ctx
            .config
            .data_dir
            .join(cfgstore_os::data_dir::LEFT)
            .exists();
        let is_new = !has_joined && !has_left && member.state().ancestors().is_empty();
        let mut backups = list(&self.dir).ok()?.into_iter();
        backups.find(|it| is_new && it.store != self.store())
    }

    pub fn manifest(&self, state: &State) -> io::Result<Manifest> {
        let (config, mut manifest) = (&self.ctx.config, Manifest::default());
        manifest.time_ms = now_unix_ms() as i64;
        // Its arguments may contain a password.
        manifest.hook = self
            .hook
            .iter()
            .find_map(|it| Some(it.split_whitespace().next()?.to_owned()));
        manifest.is_manual_cluster = config.node.is_none() && !config.peer_urls.is_empty();
        if let Some(node) = &config.node {
            let keychain = Folder::of_host(&config.data_dir).keychain();
            let keychain = keychain.map_err(io::Error::other)?;
            let (mut members, ids) = permanent_records(state);
            members.sort_by_key(|(name, _)| *name != node.name);
            let hasher = BuildHasherDefault::<DefaultHasher>::new();
            manifest.membership_hash = hasher.hash_one((ids, keychain.authorities.newest()));
            (manifest.keychain, manifest.members) = (Some(keychain), members);
        }
        Ok(manifest)
    }

    /// Returns whether a variable or an encryption key is newer than `saved_revision`. A deletion needs no backup.
    pub fn has_new_variables(&self) -> bool {
        let (state, saved) = (
            self.ctx.member.state(),
            self.saved_revision.load(Ordering::Relaxed),
        );
        let is_new = |key: &str| {
            state
                .get(key.as_bytes())
                .is_some_and(|it| it.mod_revision() > saved)
        };
        is_new(CHECKS_KEY)
            || state.environments().any(|environment| {
                let mut variables = state.variables(environment).into_iter();
                is_new(&format!("{DATA_KEYS_PREFIX}{environment}"))
                    || variables.any(|it| it.mod_revision() > saved)
            })
    }

    /// Learns `saved_revision` from the newest backup after a restart. A damaged one counts as empty.
    pub fn recall(&self, newest: &Path) {
        if self.saved_revision.load(Ordering::Relaxed) == 0 {
            let revision = self.verify(newest).unwrap_or(1);
            self.saved_revision.fetch_max(revision, Ordering::Relaxed);
        }
    }

    /// Reads a backup back, and returns its revision.
    fn verify(&self, file: &Path) -> io::Result<i64> {
        let status = open_file(File::open(file)?, file, &self.dir, false).and_then(|it| it.1.status());
        Ok(status.map_err(io::Error::other)?.revision)
    }

    /// Deletes the oldest backups, provided that this frees enough. The newest one with confirmed data always stays.
    fn make_room(&self, dir: &File, kind: &str, needed: u64) -> io::Result<()> {
        let mut free = cfgstore_os::free_bytes(&rustix::fs::fstatvfs(dir)?).unwrap_or(needed);
        let (own, mut surplus) = (self.own()?, Vec::new());
        let kept = own.iter().position(|it| it.kind != super::UNCONFIRMED);
        let mut older = Vec::from_iter(own.iter().skip(kept.unwrap_or(0) + 1));
        // Those of variables can be frequent, so they go first, and displace no others.
        older.retain(|it| kind != super::VARIABLES || it.kind == kind);
        // Somebody had a reason for each manual one, so those go last.
        older.sort_by_key(|it| (it.kind != super::MANUAL, it.kind == super::VARIABLES));
        while free < needed {
            let full = || io::Error::other(format!("{} MiB must be free", needed >> 20));
            let file = &older.pop().ok_or_else(full)?.file;
            free += file.symlink_metadata()?.len();
            surplus.push(file);
        }
        surplus.into_iter().try_for_each(|file| {
            tracing::warn!(target: super::LOG, file = %file.display(), "deleting a backup to make room");
            fs::remove_file(file)
        })
    }

    /// Unless space is short, older backups of the kind are deleted only after the new one has been read back.
    pub fn write(&self, kind: &str) -> io::Result<PathBuf> {
        cfgstore_os::create_dirs(&self.dir, 0o700)?;
        let data_dir = self.ctx.config.data_dir.canonicalize()?;
        if self.dir.canonicalize()?.starts_with(data_dir) {
            return Err(io::Error::other("it is inside the data directory"));
        }
        let dir = File::open(&self.dir)?;
        // A backup may outlast the server that began it. Some network file systems cannot lock or sync a directory.
        let _ = rustix::fs::flock(&dir, rustix::fs::FlockOperation::LockExclusive);
        let part = StagedFile::with_suffix(&self.dir.join(".backup"), ".part", 0o600)?;
        let (source, state) = (snapshot_source(&self.ctx), self.ctx.member.state());
        let manifest = self.manifest(&state)?;
        if manifest.keychain.is_some() && manifest.members.is_empty() {
            return Err(io::Error::other("this member has not received the data yet"));
        }
        let snapshot = EtcdSnapshot::new(State::clone(&state), source);
        // For the archive, the extracted copy, and a snapshot of the store's own.
        self.make_room(&dir, kind, 3 * snapshot.database_bytes() + RESERVE_BYTES)?;
        pack(&part.file, &manifest, &snapshot)?;
        part.file.sync_all()?;
        let older = self.own()?;
        self.verify(part.temporary_path())?;
        let file = self.dir.join(file_name(manifest.time_ms, &self.store(), kind));
        fs::rename(part.temporary_path(), &file)?;
        let _ = dir.sync_all();
        if kind != super::UNCONFIRMED {
            self.saved_revision.fetch_max(state.revision(), Ordering::Relaxed);
        }
        for old in older.iter().filter(|it| it.kind == kind).skip(self.keep - 1) {
            fs::remove_file(&old.file)?;
        }
        tracing::info!(target: super::LOG, file = %file.display(), "saved a backup");
        Ok(file)
    }
}
