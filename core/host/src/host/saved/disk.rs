//! Writes and removes the saved copies of environments, from which sites start while the server is down.
//!
//! A thread of its own gets each [`HostSnapshot`] of the mirrors, asks [`choose_survivor`] about each environment, and
//! updates the files. It keeps each folder open to the same readers as its mirror.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_link_values::disk::survival::{EnvironmentState, SurvivalFacts, choose_survivor};
use cfgstore_link_values::disk::{AllowedReaders, DiskCopy, SavedFolder, SealedOverrides};
use tokio::runtime::Builder;

use super::{HostSnapshot, MirrorSnapshot, OWNER_ONLY};
use crate::host::layout::MirrorLayout;
use crate::host::shared::SharedHost;
use crate::host::sync::{Watched, Watcher};

/// The files are read again after this many snapshots, so that a damaged or deleted one is replaced.
const SNAPSHOTS_BETWEEN_READS: u32 = 10;

/// The handle of the thread that writes the copies.
pub(super) struct CopyWriter {
    host: Arc<SharedHost>,
    /// The thread starts with the first snapshot, because a host without links needs none.
    running: Option<(Watched<HostSnapshot>, JoinHandle<()>)>,
}

impl CopyWriter {
    pub fn new(host: &Arc<SharedHost>) -> CopyWriter {
        CopyWriter {
            host: host.clone(),
            running: None,
        }
    }

    /// Passes a snapshot to the thread. If the disk is slow, the thread skips to the latest snapshot. It never skips
    /// the first, which may be the only one that shows an empty store at revision 1; see [`choose_survivor`].
    pub fn send(&mut self, snapshot: HostSnapshot) {
        if let Some((snapshots, _)) = &self.running {
            snapshots.set(snapshot);
        } else if let Err(error) = self.start(snapshot) {
            record_save_result(&self.host, Err(error));
        }
    }

    fn start(&mut self, first: HostSnapshot) -> io::Result<()> {
        let sender = Watched::new(first.clone());
        let snapshots = sender.watch();
        let host = self.host.clone();
        let thread = std::thread::Builder::new()
            .name("cfgstore-saver".to_owned())
            .spawn(move || run_writer_thread(&host, first, snapshots))?;
        self.running = Some((sender, thread));
        Ok(())
    }

    pub fn close(self) {
        if let Some((snapshots, thread)) = self.running {
            drop(snapshots);
            let _ = thread.join();
        }
    }
}

/// The body of the thread. It ends when no more snapshots can come, or when the data directory is no longer this
/// server's.
fn run_writer_thread(host: &SharedHost, first: HostSnapshot, mut snapshots: Watcher<HostSnapshot>) {
    let runtime = Builder::new_current_thread()
        .build()
        .expect("a runtime without drivers needs no resources");
    let later = std::iter::from_fn(|| runtime.block_on(snapshots.next()));

    let layout = &host.layout;
    let mut disk = DiskCache::default();
    for snapshot in [first].into_iter().chain(later) {
        if layout.lock.is_displaced() {
            break;
        }
        record_save_result(host, disk.sync_with(layout, &snapshot));
        // `admits_all_users` is set only in a container. That starts from a saved copy of the whole mirror, so these
        // copies do not matter for its status.
        if !layout.group.admits_all_users {
            host.state
                .update(|state| state.saved_digests = Arc::new(disk.digests()));
        }
    }
}

/// Notes for the host's report whether saving fails, and logs the first failure in a row.
fn record_save_result(host: &SharedHost, result: io::Result<()>) {
    let was_failing = host
        .state
        .update(|state| std::mem::replace(&mut state.fails_to_save_copies, result.is_err()));
    if let Err(error) = result
        && !was_failing
    {
        tracing::warn!(%error, "the linked environments were not saved for a start without this server; it will be retried");
    }
}

/// Collects the results of independent steps, because one failure must keep no other copy from being written or
/// removed.
#[derive(Default)]
struct FirstError(Option<io::Error>);

impl FirstError {
    fn record(&mut self, result: io::Result<()>) {
        if self.0.is_none() {
            self.0 = result.err();
        }
    }

    fn into_result(self) -> io::Result<()> {
        self.0.map_or(Ok(()), Err)
    }
}

/// A cache of the files' contents, so that they need not be read for each snapshot.
#[derive(Default)]
struct DiskCache {
    folders: BTreeMap<SavedFolder, FolderCache>,
    snapshots_since_read: u32,
}

/// The cached contents of one mirror's folder.
#[derive(Default)]
struct FolderCache {
    /// Whom the folder admits. `None` means that this must be set again.
    readers: Option<AllowedReaders>,
    /// An environment has `None` if it is known to have no copy, and no entry if its file must be read.
    copies: BTreeMap<Name, Option<Arc<DiskCopy>>>,
}

/// The working state while one folder is brought in line with one snapshot.
struct FolderUpdate<'a> {
    paths: &'a HostPaths,
    folder: &'a SavedFolder,
    mirror: &'a MirrorSnapshot,
    snapshot: &'a HostSnapshot,
    /// The environments that had a file when the update began.
    had_file: Vec<Name>,
    /// Whether a copy stays although it differs from the mirror.
    has_older_copy: bool,
    errors: FirstError,
}

impl DiskCache {
    /// Returns the digests of each environment's copies in all folders.
    fn digests(&self) -> BTreeMap<Name, BTreeSet<u64>> {
        let mut digests = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, copy) in self.folders.values().flat_map(|cached| &cached.copies) {
            let digest = copy.as_ref().map(|copy| copy.digest);
            digests.entry(name.clone()).or_default().extend(digest);
        }
        digests
    }

    /// Brings all folders in line with a snapshot. It goes on after a failure, and returns the first error.
    fn sync_with(&mut self, layout: &MirrorLayout, snapshot: &HostSnapshot) -> io::Result<()> {
        self.snapshots_since_read = (self.snapshots_since_read + 1) % SNAPSHOTS_BETWEEN_READS;
        let mut errors = FirstError::default();

        // The copies of a mirror that no longer exists are removed.
        self.folders
            .retain(|folder, _| snapshot.mirrors.contains_key(folder));
        for folder in SavedFolder::list_all(&layout.paths) {
            if !snapshot.mirrors.contains_key(&folder) {
                errors.record(folder.remove_all());
            }
        }

        for (folder, mirror) in &snapshot.mirrors {
            // A mirror that cannot be opened leaves its folder as it is.
            let Some(mirror) = mirror else { continue };
            let cached = self.folders.entry(folder.clone()).or_default();
            if self.snapshots_since_read == 0 {
                cached.copies.clear();
            }
            errors.record(cached.sync_with(&layout.paths, folder, mirror, snapshot));

            // During an outage, a container's entrypoint may replace a file with an exported copy of the environment.
            // So drop the cache, and read the files again.
            if snapshot.server.is_container && !snapshot.server.is_current {
                cached.copies.clear();
            }
        }
        errors.into_result()
    }
}

impl FolderCache {
    fn sync_with(
        &mut self,
        paths: &HostPaths,
        folder: &SavedFolder,
        mirror: &MirrorSnapshot,
        snapshot: &HostSnapshot,
    ) -> io::Result<()> {
        // The server's own user may get encryption keys that its group must not see. So a folder that becomes private
        // is closed before its files change, and one that becomes shared is opened only afterwards, below.
        if mirror.readers == OWNER_ONLY {
            self.set_readers(folder, OWNER_ONLY)?;
        }
        let mut update = FolderUpdate {
            paths,
            folder,
            mirror,
            snapshot,
            had_file: folder.environments(),
            has_older_copy: false,
            errors: FirstError::default(),
        };

        // Drop the cache entries of files that have appeared or vanished. Drop both the entry and the file of an
        // environment that is no longer linked.
        let is_linked = |name: &Name| mirror.environments.contains_key(name);
        self.copies
            .retain(|name, copy| copy.is_some() == update.had_file.contains(name) && is_linked(name));
        update.errors.record(folder.retain(is_linked));

        for (name, content) in &mirror.environments {
            self.sync_environment(&mut update, name, content);
        }

        // Keep the folder closed while it has an older copy, whose keys the present readers may not be entitled to. The
        // folder of a single user or group (`AllowedReaders::Only`) opens anyway, because it has only ever had their
        // keys.
        if !update.has_older_copy || matches!(mirror.readers, AllowedReaders::Only(_)) {
            self.set_readers(folder, mirror.readers)?;
        }
        update.errors.into_result()
    }

    /// Keeps, replaces or removes the copy of one environment.
    fn sync_environment(&mut self, update: &mut FolderUpdate<'_>, name: &Name, content: &EnvironmentState) {
        let FolderUpdate {
            folder,
            mirror,
            snapshot,
            ..
        } = *update;
        // An unreadable file counts as no copy.
        let read_file = || folder.read(name).ok().flatten().map(Arc::new);
        let old = self.copies.remove(name).unwrap_or_else(read_file);

        let facts = SurvivalFacts {
            old: old.as_ref(),
            content,
            mirror_cluster_id: mirror.cluster_id,
            mirror_revision: mirror.revision,
            server: &snapshot.server,
        };
        let survival = choose_survivor(&facts);
        update.has_older_copy |= survival.keeps_old;

        // `changed` is the file's content afterwards. Without a wanted copy, the file is removed, unless the mirror's
        // content is unknown: the file may then only be unreadable for the moment.
        let changed = match survival.next {
            Some(new) => self.write_copy(update, name, old, new).map(Some),
            None if update.had_file.contains(name) && !matches!(content, EnvironmentState::Unknown) => {
                folder.remove_file(folder.purpose(), name).map(|()| None)
            }
            None => Ok(None),
        };
        match changed {
            Ok(on_disk) => drop(self.copies.insert(name.clone(), on_disk)),
            Err(error) => update.errors.record(Err(error)),
        }
    }

    /// Writes a copy, unless only its revision differs from the old one. Returns the copy that is on disk afterwards.
    fn write_copy(
        &mut self,
        update: &mut FolderUpdate<'_>,
        name: &Name,
        old: Option<Arc<DiskCopy>>,
        new: Arc<DiskCopy>,
    ) -> io::Result<Arc<DiskCopy>> {
        let folder = update.folder;
        match old {
            Some(old) if old.has_same_content(&new) && old.ancestors == new.ancestors => return Ok(old),
            Some(old) => {
                // The host's overrides are encrypted with the environment's keys, and must stay readable with the new
                // ones.
                if let Some((old_keys, new_keys)) = old.keyring().zip(new.keyring()) {
                    let followed =
                        SealedOverrides::reencrypt_for_new_keys(update.paths, name, &old_keys, &new_keys);
                    update.errors.record(followed);
                }
            }
            None => {
                // The folder may be new, so forget its cached permissions. If it has no files, open it to its readers
                // before the write. A crash in between would otherwise leave a copy that they cannot read.
                self.readers = None;
                if update.had_file.is_empty() {
                    let opened = folder
                        .create()
                        .and_then(|()| self.set_readers(folder, update.mirror.readers));
                    update.errors.record(opened);
                }
            }
        }
        folder.write(&new)?;
        Ok(new)
    }

    /// Lets exactly these readers into the folder.
    fn set_readers(&mut self, folder: &SavedFolder, readers: AllowedReaders) -> io::Result<()> {
        if self.readers != Some(readers) {
            folder.set_readers(readers)?;
            self.readers = Some(readers);
        }
        Ok(())
    }
}
