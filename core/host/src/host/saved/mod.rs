//! Keeps a [saved copy](cfgstore_link_values::disk) on disk of each environment that a site on this host is linked to.
//!
//! The mirror thread takes a [`HostSnapshot`] of the mirrors once a second, and after each change of the rights.
//! Another thread writes the files ([`disk`]), so that no publish waits for a sync.

mod disk;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cfgstore_client::environment::Name;
use cfgstore_client::seal::Keyring;
use cfgstore_link_values::disk::survival::{EnvironmentState, ServerFacts};
use cfgstore_link_values::disk::{AllowedReaders, DiskCopy, Purpose, SavedFolder, SealedOverrides, digest};
use cfgstore_links::file;
use cfgstore_proto::cfgstore::v1::HostOverride;

use super::displaced::DisplacedCopies;
use super::mirror_writer::MirrorWriter;
use super::shared::SharedHost;
pub use cfgstore_link_values::disk::survival::RightsSource;
use disk::CopyWriter;

/// A folder with this mode admits only the server's own user.
const OWNER_ONLY: AllowedReaders = AllowedReaders::Mode(0o700);

/// The number of environments whose overrides a host's report names.
const MAX_REPORTED_OVERRIDES: usize = 8;
/// If the names of an environment's overridden variables are longer than this, the report leaves them out.
const MAX_REPORTED_NAME_BYTES: usize = 256;

/// A snapshot of the linked environments in all mirrors.
#[derive(Clone)]
struct HostSnapshot {
    /// Each mirror, by the folder of its copies. A mirror that cannot be opened has `None`.
    mirrors: BTreeMap<SavedFolder, Option<MirrorSnapshot>>,
    server: ServerFacts,
}

impl HostSnapshot {
    /// Returns whether the store could bring back an environment's copy, if that were deleted.
    fn can_recreate_copy(&self, name: &Name) -> bool {
        let mirrors = self.mirrors.values().flatten();
        let mut contents = mirrors.filter_map(|mirror| mirror.environments.get(name));
        self.server.is_current
            && contents.any(|content| matches!(content, EnvironmentState::Present(copy) if copy.is_usable()))
    }
}

/// A snapshot of the linked environments in one mirror.
#[derive(Clone)]
struct MirrorSnapshot {
    /// Who may read the mirror, and so also its copies.
    readers: AllowedReaders,
    cluster_id: u64,
    revision: i64,
    /// This has an entry for every linked environment.
    environments: BTreeMap<Name, EnvironmentState>,
}

/// The mirror thread's part of saving the copies. It takes the snapshots, and passes them to the [`CopyWriter`].
pub struct SavedCopies {
    host: Arc<SharedHost>,
    /// Where the rights for the copies come from.
    pub authority: RightsSource,
    /// The environments that get copies.
    linked: BTreeSet<Name>,
    /// The environments that had a copy at the start, but that no link names. A PHP pool may still use one through its
    /// setting `cfgstore.environment`, which the server learns only when the pool serves a request. So each such copy
    /// is kept until the store could supply it again.
    unlinked: BTreeSet<Name>,
    last_snapshot: Option<HostSnapshot>,
    copy_writer: CopyWriter,
}

impl SavedCopies {
    pub(crate) fn new(host: &Arc<SharedHost>) -> SavedCopies {
        let on_disk = SavedFolder::all_environments(&host.layout.paths);
        SavedCopies {
            linked: on_disk.clone(),
            unlinked: on_disk,
            copy_writer: CopyWriter::new(host),
            host: host.clone(),
            authority: RightsSource::Files,
            last_snapshot: None,
        }
    }

    /// Takes a snapshot of the mirrors, and has the copies brought in line with it.
    pub(crate) fn update_from_mirrors<'a>(
        &mut self,
        mirrors: impl Iterator<Item = (SavedFolder, Option<&'a MirrorWriter>)>,
        is_current: bool,
        displaced: &DisplacedCopies,
    ) {
        let had_links = !self.linked.is_empty();
        self.update_linked();
        // A host that has never had a link takes no snapshots, and so starts no thread.
        if !had_links && self.linked.is_empty() && self.last_snapshot.is_none() {
            return;
        }

        let with_snapshot = |(folder, writer): (SavedFolder, Option<&MirrorWriter>)| {
            let mirror = writer.map(|writer| self.snapshot_mirror(&folder, writer, displaced));
            (folder, mirror)
        };
        let snapshot = HostSnapshot {
            mirrors: mirrors.map(with_snapshot).collect(),
            server: ServerFacts {
                is_current,
                is_container: self.host.layout.group.admits_all_users,
                authority: self.authority,
                restore: displaced.restore().cloned(),
            },
        };

        self.unlinked.retain(|name| !snapshot.can_recreate_copy(name));
        self.last_snapshot = Some(snapshot.clone());
        self.copy_writer.send(snapshot);
    }

    /// Recomputes `linked` from the file of links, the unlinked copies and the settings of PHP pools.
    fn update_linked(&mut self) {
        // An unreadable file unlinks nothing.
        if let Ok(text) = file::read(&self.host.layout.links_file) {
            let links = file::parse(&text);
            self.linked = links
                .iter()
                .filter_map(|link| link.environment().parse().ok())
                .collect();
            self.unlinked.retain(|name| !self.linked.contains(name));
        }
        self.linked.extend(self.unlinked.iter().cloned());

        let state = self.host.state.get();
        self.linked.extend(state.pool_environments.iter().cloned());
    }

    fn snapshot_mirror(
        &self,
        folder: &SavedFolder,
        writer: &MirrorWriter,
        displaced: &DisplacedCopies,
    ) -> MirrorSnapshot {
        let last_snapshot = self.last_snapshot.as_ref();
        let last_mirror = last_snapshot.and_then(|snapshot| snapshot.mirrors.get(folder)?.as_ref());
        let with_content = |name: &Name| {
            let last_content = last_mirror.and_then(|mirror| mirror.environments.get(name));
            let content = self.environment_state(writer, folder.purpose(), name, last_content);
            let content = content.filter(|_| !displaced.needs_saved_copy(name));
            (name.clone(), content.unwrap_or(EnvironmentState::Unknown))
        };
        // Only a container admits all users. Its programs do not read the copies, so those stay private.
        let readers = if self.host.layout.group.admits_all_users {
            OWNER_ONLY
        } else {
            writer.readers()
        };
        MirrorSnapshot {
            readers,
            cluster_id: writer.current().map_or(0, |snapshot| snapshot.cluster_id()),
            revision: writer.current().map_or(0, |snapshot| snapshot.revision()),
            environments: self.linked.iter().map(with_content).collect(),
        }
    }

    /// Returns the state of an environment in a mirror, or `None` if that is unknown. An unchanged copy is taken from
    /// `last`, the previous snapshot's.
    fn environment_state(
        &self,
        writer: &MirrorWriter,
        purpose: Purpose,
        name: &Name,
        last: Option<&EnvironmentState>,
    ) -> Option<EnvironmentState> {
        let folder = name.folder().into_bytes();
        if self.authority == RightsSource::Files {
            return None;
        }
        if !writer.may_show(&folder)? {
            return Some(EnvironmentState::Denied);
        }
        if writer.locked.iter().any(|locked| locked == name.as_str()) {
            return Some(EnvironmentState::Locked);
        }

        let keys = writer.keys_of(name.as_str())?;
        // The mirror's data counts unless it was loaded from an old file, its updates fail, or it lacks a part of the
        // folder.
        let up_to_date = writer.current().filter(|snapshot| {
            !snapshot.is_restored() && !writer.is_failing() && snapshot.covers_prefix(&folder)
        });
        let Some(snapshot) = up_to_date else {
            return keys.is_empty().then_some(EnvironmentState::Keyless);
        };

        if let Some(EnvironmentState::Present(copy)) = last {
            let digest = digest(snapshot, &folder).ok()?;
            if copy.cluster_id == snapshot.cluster_id() && copy.digest == digest && copy.keys == keys {
                return last.cloned();
            }
        }
        match DiskCopy::from_snapshot(purpose, name, snapshot, keys.to_owned()).ok()? {
            Some(copy) => Some(EnvironmentState::Present(copy.into())),
            None => Some(EnvironmentState::Missing),
        }
    }

    /// Looks for overrides, which give variables other values on this host, and notes them for the host's report.
    /// `cfgctl` writes them without telling the server.
    pub(crate) fn report_overrides(&self, main: &MirrorWriter) {
        let paths = &self.host.layout.paths;
        let describe = |environment: Name| {
            let keyring = main.keys_of(environment.as_str()).and_then(Keyring::from_line);
            let opened = SealedOverrides::read(paths, &environment)
                .and_then(|sealed| sealed.open(&environment, keyring.as_ref()));
            let names = Vec::from_iter(opened.unwrap_or_default().into_keys());
            // Each name counts with two bytes for its encoding. An empty list means "some variables".
            let fits = names.iter().map(|name| name.len() + 2).sum::<usize>() <= MAX_REPORTED_NAME_BYTES;
            HostOverride {
                environment: environment.to_string(),
                names: if fits { names } else { Vec::new() },
            }
        };
        let overridden = SealedOverrides::environments(paths).into_iter();
        let found = Vec::from_iter(overridden.take(MAX_REPORTED_OVERRIDES).map(describe));

        if self.host.state.get().overrides != found {
            self.host.state.update(|state| state.overrides.clone_from(&found));
            self.host.news.send_replace(());
        }
    }

    /// Waits for the last write.
    pub fn close(self) {
        self.copy_writer.close();
    }
}
