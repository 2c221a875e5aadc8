//! Finds the folders that a link covers: the live copy of its application, such as the current release, and any other
//! applications below it, which would get its variables too.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. That directory may be a pattern such as
//! `releases/*`, or go through a symbolic link such as `current`, so it can stand for several *copies* of the
//! application. The *live* copy is the one that serves the requests.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use cfgstore_links::deployment::{CURRENT, copies, fixed_part, is_pattern, live_first};
use cfgstore_links::frameworks::laravel;
use cfgstore_links::resolve::{ForeignSymlink, real_path};
use cfgstore_links::{Link, Links, dotenv, is_application};

/// A search skips these folders, which are large and hold no other site.
const WITHOUT_APPLICATIONS: [&str; 6] = [".git", "node_modules", "storage", "tests", "var", "vendor"];
const MAX_SEARCHED_FOLDERS: usize = 5_000;

/// Returns the live copy of a link's directory.
pub(super) fn live(directory: &Path) -> Option<PathBuf> {
    live_first(directory).next()
}

/// Returns the live copy, if that is a Laravel application.
pub(super) fn live_laravel(directory: &Path) -> Option<PathBuf> {
    live(directory).filter(|copy| laravel::is_in_use(copy))
}

/// Returns the folders of a link's scripts, as it names them and as real paths.
pub(super) fn real_folders(link: &Link) -> Vec<PathBuf> {
    let named = fixed_part(&link.directory);
    let real = real_path(&named).ok();
    [named]
        .into_iter()
        .chain(real)
        .chain(live(&link.directory))
        .collect()
}

/// Returns the directory in which to look for a link's application. A *link of everything*, as in a container, covers
/// all scripts and names no directory. The working directory is then usually the application's.
pub(super) fn directory_of(link: &Link) -> &Path {
    if link.is_of_everything() {
        Path::new(".")
    } else {
        &link.directory
    }
}

/// Returns whether a folder gets its variables from this link among `all`.
pub(super) fn covers(link: &Link, all: &Links, folder: &Path) -> bool {
    all.covering(folder).is_some_and(|place| place.link == *link)
}

/// Visits some folders, and those below each one for which `visit` returns true. It enters no symbolic link. The search
/// is breadth-first, and ends silently after [`MAX_SEARCHED_FOLDERS`].
pub(super) fn search(roots: impl IntoIterator<Item = PathBuf>, mut visit: impl FnMut(&Path) -> bool) {
    let roots = Vec::from_iter(roots);
    let mut waiting = VecDeque::from(roots.clone());

    for _ in 0..MAX_SEARCHED_FOLDERS {
        let Some(folder) = waiting.pop_front() else { break };
        // A symbolic link is visited, but not entered.
        if !visit(&folder) || folder.is_symlink() {
            continue;
        }

        for entry in folder.read_dir().into_iter().flatten().flatten() {
            let path = entry.path();
            let may_hold_pages = entry
                .file_type()
                .is_ok_and(|kind| kind.is_dir() || (kind.is_symlink() && path.join("index.php").is_file()));
            let is_skipped = WITHOUT_APPLICATIONS.iter().any(|name| path.ends_with(name));
            if may_hold_pages && !is_skipped && !roots.contains(&path) {
                waiting.push_back(path);
            }
        }
        waiting.truncate(MAX_SEARCHED_FOLDERS);
    }
}

/// The applications below a link that have their own dotenv file, but no link of their own.
#[derive(Default)]
pub(super) struct InnerApplications {
    /// These get the outer one's variables.
    pub covered: Vec<PathBuf>,
    /// The link does not reach into these, so they keep their own files.
    pub spared: Vec<PathBuf>,
}

/// Searches below the copies of a link's application for other applications. `all` are all links of the host.
pub(super) fn inner_applications(link: &Link, all: &Links) -> InnerApplications {
    let mut inner = InnerApplications::default();
    // A container's link of everything is meant for all its applications.
    if link.is_of_everything() {
        return inner;
    }

    let own_copies = copies(&link.directory);
    // The closure returns whether to go on below a folder. The search ends at each application that it finds.
    search(own_copies.clone(), |folder| {
        if folder.is_symlink() {
            // `nested` is set if the path belongs to another application, at which the link ends.
            if all.around(folder).is_some_and(|place| place.nested.is_some()) {
                inner.spared.push(folder.into());
            }
            return false;
        }
        if own_copies.contains(folder) || !dotenv::exists_in(folder) || !is_application(folder) {
            return true;
        }

        match all.covering(&folder.join("index.php")) {
            Some(place) if place.link == *link => inner.covered.push(folder.into()),
            // The inner application has a link of its own.
            Some(_) => {}
            None => inner.spared.push(folder.into()),
        }
        false
    });
    inner
}

/// Returns the symbolic link, such as `current`, that leads out of a link's site. PHP does not follow it, so the link
/// does not cover its target.
pub fn exit_of(link: &Link) -> Option<ForeignSymlink> {
    let fixed = fixed_part(&link.directory);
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
