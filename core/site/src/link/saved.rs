//! Removes the saved copies that a change of the links leaves unused.
//!
//! A host saves each linked environment on disk, so that its sites outlast an outage. Once an environment has no link,
//! its secrets should not stay there. The server removes the copy too, but it may be stopped.

use cfgstore_client::environment::Name;
use cfgstore_link_values::disk::SavedFolder;
use cfgstore_links::{Link, Links};

use super::finding::LinkFinding;
use crate::access::host_files;
use crate::host_server::StoreAccess;

/// Deletes the saved copy of each environment that has a link among the `old_links`, and none among the `new_links`.
/// Returns a warning for each copy that could not be deleted.
pub(super) fn remove_unused_copies(
    store: &StoreAccess,
    old_links: &Links,
    new_links: &Links,
) -> Vec<LinkFinding> {
    let Some(paths) = store.host_paths() else {
        return Vec::new();
    };
    let is_unused = |old: &&Link| {
        new_links
            .lines()
            .iter()
            .all(|link| !link.has_same_environment(old))
    };

    let remove = |link: &Link| {
        let name: Name = link.environment().parse().ok()?;
        let environment = name.to_string();
        let folders = SavedFolder::list_all(&paths);
        let removed = host_files::run_as_server_user(&paths, move || {
            folders.iter().try_for_each(|folder| folder.remove(&name))
        });
        let error = removed.err()?.to_string();
        Some(LinkFinding::SavedCopyRemains { environment, error })
    };
    old_links
        .lines()
        .iter()
        .filter(is_unused)
        .filter_map(remove)
        .collect()
}
