//! Works out how an application is deployed, from the directory that an administrator has typed.
//!
//! Many deployments make a new *copy* of the application for each release, and switch a symbolic link such as `current`
//! to it. This finds the live copy, and a directory or pattern whose link also covers the later copies, so that PHP
//! need not guess which folders belong to the site.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_client::Error;
use cfgstore_links::deployment::{
    CURRENT, children, copies, fixed_part, is_named_for_releases, is_pattern, live_first,
};
use cfgstore_links::resolve::real_path;
use cfgstore_links::{Link, Links, SYMLINK, after_switch, is_application};

use super::named::{directory_named, unusable};
use crate::access::owner_of;

pub struct Layout {
    /// The real path of the folder with the application or its releases.
    pub root: PathBuf,
    /// The real path of the live copy.
    pub application: PathBuf,
    /// What to link. `None` if its copies lie among other applications.
    pub directory: Option<PathBuf>,
}

/// Returns links that show what these directories would cover.
pub fn links_of(directories: &[PathBuf]) -> Links {
    let line = |directory: &PathBuf| Link {
        directory: directory.clone(),
        target: format!("any {}", if directory.is_symlink() { SYMLINK } else { "" }),
    };
    Links::new(directories.iter().map(line).collect())
}

/// Returns the site's top folder, which is the one above a folder such as `releases`. Any user can make
/// `/tmp/releases`, and must not get all of `/tmp` by that.
fn top_of(copies: &Path) -> &Path {
    let is_open_to_all = |folder: &Path| {
        folder
            .metadata()
            .is_ok_and(|metadata| metadata.mode() & 0o002 != 0)
    };
    match copies.parent() {
        Some(top) if is_named_for_releases(copies) && !(is_open_to_all(top) && owner_of(top) == Some(0)) => {
            top
        }
        _ => copies,
    }
}

impl Layout {
    pub fn of(typed: &Path) -> Result<Layout, Error> {
        let failed = |error| unusable(typed, "use", &error);
        let named = PathBuf::from_iter(&std::path::absolute(typed).map_err(failed)?);
        let current = named.join(CURRENT);
        let live = if current.is_dir() { current } else { named.clone() };

        let directory = directory_named(&live, "use")?.path;
        if is_pattern(&directory) {
            return Ok(Layout::of_releases(directory));
        }

        let is_pointer = |part: &&Path| part.is_symlink() && (part.ends_with(CURRENT) || *part == live);
        let layout = match live.ancestors().find(is_pointer) {
            Some(pointer) => Layout::behind_symlink(pointer, &live, directory),
            None => Layout::of_one_copy(&named, &live),
        };
        layout.map_err(failed)
    }

    fn of_releases(pattern: PathBuf) -> Layout {
        let releases = fixed_part(&pattern);
        Layout {
            root: top_of(&releases).into(),
            application: live_first(&pattern).next().unwrap_or_else(|| releases.clone()),
            directory: Some(pattern),
        }
    }

    fn of_one_copy(named: &Path, live: &Path) -> io::Result<Layout> {
        let root = real_path(named)?;
        Ok(Layout {
            directory: Some(root.clone()),
            root,
            application: real_path(live)?,
        })
    }

    /// `live` is at or below the symbolic link `pointer`, and a plain `env link` would give it the `directory`.
    fn behind_symlink(pointer: &Path, live: &Path, directory: PathBuf) -> io::Result<Layout> {
        let application = real_path(live)?;
        let target = real_path(pointer)?;
        let top = real_path(&pointer.with_file_name("."))?;
        let folder_of_copies = target.parent().unwrap_or(&target);
        let holds_releases = is_named_for_releases(folder_of_copies);

        // Another symbolic link than `current` gives no pattern. If deployments may switch it, no directory is safe to
        // link.
        if !pointer.ends_with(CURRENT) {
            let may_be_switched =
                folder_of_copies == top || holds_releases || after_switch(pointer, &target).is_some();
            return Ok(Layout {
                root: application.clone(),
                application,
                directory: (!may_be_switched).then_some(directory),
            });
        }

        // Behind `current`, the pattern has a `*` in the place of the live copy's name.
        let below_copy = application.iter().skip(target.iter().count());
        let pattern = folder_of_copies.join("*").iter().chain(below_copy).collect();
        if holds_releases {
            return Ok(Layout {
                root: top_of(folder_of_copies).into(),
                application,
                directory: Some(pattern),
            });
        }

        // The folder of copies has no telling name, so the pattern is safe only if no other application lies there.
        let own = copies(pointer);
        let is_neighbour =
            |folder: PathBuf| !folder.is_symlink() && is_application(&folder) && !own.contains(&folder);
        let is_alone = folder_of_copies.starts_with(&top) && !children(folder_of_copies).any(is_neighbour);
        Ok(Layout {
            root: top,
            application,
            directory: is_alone.then_some(pattern),
        })
    }
}
