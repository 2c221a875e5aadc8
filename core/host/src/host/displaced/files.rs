//! Finds a host's values from before a restore, and keeps the files of their displaced copies.
//!
//! Such a file lies in the folder of the main mirror's saved copies. Version 0.6.0 has left one in each folder.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use cfgstore_client::environment::{Declaration, Name};
use cfgstore_link_values::disk::{DiskCopy, Purpose, SavedFolder};
use cfgstore_mirror::Snapshot;

use crate::host::layout::MirrorLayout;
use crate::host::mirror_writer::MirrorWriter;

/// Returns the usable copies of environments that are not from the store `cluster_id`: those on disk, and then those in
/// the main mirror. An agent that has no mirror yet, as after a reboot, has its last copy instead.
pub(super) fn find_earlier_copies(
    layout: &MirrorLayout,
    main: &MirrorWriter,
    cluster_id: u64,
) -> Vec<DiskCopy> {
    let mut copies = Vec::new();
    for folder in SavedFolder::list_all(&layout.paths) {
        let names = folder.environments();
        copies.extend(names.iter().filter_map(|name| folder.read(name).ok()?));
    }

    let last_copy;
    let snapshot = if let Some(current) = main.current() {
        Some(&**current)
    } else {
        last_copy = Snapshot::open_file(&layout.paths.last_copy()).ok();
        last_copy.as_ref()
    };
    if let Some(snapshot) = snapshot.filter(|snapshot| snapshot.cluster_id() != cluster_id) {
        let mut keys = BTreeMap::from_iter(main.offered_keys());
        let entries = snapshot.iter().flatten();
        for entry in entries.filter(|entry| Declaration::is_entry(entry.key, entry.value)) {
            let Some((name, _)) = Name::of_key(entry.key) else {
                continue;
            };
            let keys = keys.remove(name.as_str()).unwrap_or_default();
            copies.extend(
                DiskCopy::from_snapshot(Purpose::Saved, &name, snapshot, keys)
                    .ok()
                    .flatten(),
            );
        }
    }

    copies.retain(|copy| copy.cluster_id != cluster_id && copy.is_usable());
    copies
}

/// Returns the displaced copy of an environment. A damaged file is removed, or its secrets would stay for good.
pub(super) fn read(layout: &MirrorLayout, name: &Name) -> Option<DiskCopy> {
    let read_in = |folder: SavedFolder| match folder.read_file(Purpose::Displaced, name) {
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            let _ = folder.remove_file(Purpose::Displaced, name);
            None
        }
        found => found.ok()?,
    };
    let found = SavedFolder::list_all(&layout.paths)
        .into_iter()
        .filter_map(read_in);
    found.max_by_key(|copy| copy.until_unix_ms)
}

/// Returns whether the file that [`write`] writes exists.
pub(super) fn exists(layout: &MirrorLayout, name: &Name) -> bool {
    main_folder(layout).has_file(Purpose::Displaced, name)
}

pub(super) fn write(layout: &MirrorLayout, copy: &DiskCopy) -> io::Result<()> {
    let folder = main_folder(layout);
    folder.create()?;
    folder.write(copy)
}

pub(super) fn remove(layout: &MirrorLayout, name: &Name) -> io::Result<()> {
    let folders = SavedFolder::list_all(&layout.paths);
    folders
        .iter()
        .try_for_each(|folder| folder.remove_file(Purpose::Displaced, name))
}

fn main_folder(layout: &MirrorLayout) -> SavedFolder {
    // Only a container admits all users.
    if layout.group.admits_all_users {
        SavedFolder::for_container_server(&layout.paths)
    } else {
        SavedFolder::of_mirror(&layout.paths.mirror_link())
    }
}
