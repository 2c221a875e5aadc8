//! Finds the folders that a link covers: the live copy of its application, such as the current release, and any other
//! applications below it, which would get its variables too.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. That directory may be a pattern such as
//! `releases/*`, or go through a symbolic link such as `current`, so it can stand for several *copies* of the
//! application. The *live* copy is the one that serves the requests.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use cfgstore_links::deployment::{CURRENT, before_star, copies_live_first, is_pattern, list_copies};
use cfgstore_links::frameworks::laravel;
use cfgstore_links::resolve::{ForeignSymlink, real_path};
use cfgstore_links::{Link, Links, dotenv, is_application};

/// A search skips these folders, which are large and hold no other site.
const SKIPPED_FOLDERS: [&str; 6] = [".git", "node_modules", "storage", "tests", "var", "vendor"];
const MAX_SEARCHED_FOLDERS: usize = 5_000;

/// Returns the live copy of a link's directory.
pub(super) fn live_copy(directory: &Path) -> Option<PathBuf> {
    copies_live_first(directory).next()
}

/// Returns the live copy, if that is a Laravel application.
pub(super) fn live_laravel_copy(directory: &Path) -> Option<PathBuf> {
    live_copy(directory).filter(|copy| laravel::is_in_use(copy))
}

/// Returns the folders of a link's scripts, as it names them and as real paths.
pub(super) fn script_folders(link: &Link) -> Vec<PathBuf> {
    let named = before_star(&link.directory);
    let real = real_path(&named).ok();
    [named]
        .into_iter()
        .chain(real)
        .chain(live_copy(&link.directory))
        .collect()
}

/// Returns the directory in which to look for a link's application. A *link of everything*, as in a container, covers
/// all scripts and names no directory. The working directory is then usually the application's.
pub(super) fn search_directory_of(link: &Link) -> &Path {
    if link.covers_all_scripts() {
        Path::new(".")
    } else {
        &link.directory
    }
}

/// Returns whether a folder gets its variables from this link among `all_links`.
pub(super) fn is_covered_by_link(link: &Link, all_links: &Links, folder: &Path) -> bool {
    all_links
        .find_covering(folder)
        .is_some_and(|place| place.link == *link)
}

/// Visits some folders, and those below each one for which `visit` returns true. It enters no symbolic link. The search
/// is breadth-first, and ends silently after [`MAX_SEARCHED_FOLDERS`].
pub(super) fn walk_folders(roots: impl IntoIterator<Item = PathBuf>, mut visit: impl FnMut(&Path) -> bool) {
    let roots = Vec::from_iter(roots);
    let mut queue = VecDeque::from(roots.clone());

    for _ in 0..MAX_SEARCHED_FOLDERS {
        let Some(folder) = queue.pop_front() else { break };
        // A symbolic link is visited, but not entered.
        if !visit(&folder) || folder.is_symlink() {
            continue;
        }

        for entry in folder.read_dir().into_iter().flatten().flatten() {
            let path = entry.path();
            let may_hold_pages = entry
                .file_type()
                .is_ok_and(|kind| kind.is_dir() || (kind.is_symlink() && path.join("index.php").is_file()));
            let is_skipped = SKIPPED_FOLDERS.iter().any(|name| path.ends_with(name));
            if may_hold_pages && !is_skipped && !roots.contains(&path) {
                queue.push_back(path);
            }
        }
        queue.truncate(MAX_SEARCHED_FOLDERS);
    }
}

/// The applications below a link that have their own dotenv file, but no link of their own.
#[derive(Default)]
pub(super) struct NestedApplications {
    /// These get the outer one's variables.
    pub covered: Vec<PathBuf>,
    /// The link does not reach into these, so they keep their own files.
    pub skipped: Vec<PathBuf>,
}

/// Searches below the copies of a link's application for other applications. `all_links` are all links of the host.
pub(super) fn find_nested_applications(link: &Link, all_links: &Links) -> NestedApplications {
    let mut nested = NestedApplications::default();
    // A container's link of everything is meant for all its applications.
    if link.covers_all_scripts() {
        return nested;
    }

    let own_copies = list_copies(&link.directory);
    // The closure returns whether to go on below a folder. The search ends at each application that it finds.
    walk_folders(own_copies.clone(), |folder| {
        if folder.is_symlink() {
            // `nested` is set if the path belongs to another application, at which the link ends.
            if all_links
                .find_enclosing(folder)
                .is_some_and(|place| place.nested.is_some())
            {
                nested.skipped.push(folder.into());
            }
            return false;
        }
        if own_copies.contains(folder) || !dotenv::exists_in(folder) || !is_application(folder) {
            return true;
        }

        match all_links.find_covering(&folder.join("index.php")) {
            Some(place) if place.link == *link => nested.covered.push(folder.into()),
            // The inner application has a link of its own.
            Some(_) => {}
            None => nested.skipped.push(folder.into()),
        }
        false
    });
    nested
}

/// Returns the symbolic link, such as `current`, that leads out of a link's site. PHP does not follow it, so the link
/// does not cover its target.
pub fn find_escaping_symlink(link: &Link) -> Option<ForeignSymlink> {
    let fixed = before_star(&link.directory);
    let current = if is_pattern(&link.directory) {
        fixed.with_file_name(CURRENT)
    } else {
        fixed.join(CURRENT)
    };
    let mut errors = [fixed, current]
        .into_iter()
        .filter_map(|path| real_path(&path).err());
    errors.find_map(|error| ForeignSymlink::of(&error).cloned())
}

/// Returns the symbolic link that leads out of a link's site, unless another link gives the same environment to its
/// target.
pub fn find_uncovered_target(link: &Link, all_links: &Links) -> Option<ForeignSymlink> {
    let symlink = find_escaping_symlink(link)?;
    let covering = all_links.find_covering(&symlink.target);
    if covering.is_some_and(|place| place.link.environment() == link.environment()) {
        return None;
    }
    Some(symlink)
}
