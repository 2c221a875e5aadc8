//! Works out how an application is deployed, from the directory that an administrator has typed.
//!
//! Many deployments make a new *copy* of the application for each release, and switch a symbolic link such as `current`
//! to it. This module finds the live copy, and the directory or pattern to *link*. To link a directory is to give the
//! stored variables to the PHP scripts in it. The link should also cover later copies, so that PHP need not guess which
//! folders belong to the site.
//!
//! For example, with `/srv/shop/current -> releases/7`, the root is `/srv/shop`, the live copy is
//! `/srv/shop/releases/7`, and the pattern is `/srv/shop/releases/*`.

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

/// The folders of one deployed application.
pub struct Layout {
    /// The real path of the folder with the application or its releases.
    pub root: PathBuf,
    /// The real path of the live copy.
    pub application: PathBuf,
    /// The directory or pattern to link. `None` if none is safe, because the copies may lie among other applications.
    pub directory: Option<PathBuf>,
}

/// Returns stand-in links for these directories, to ask which paths they would cover. Their environment `any` is only a
/// placeholder.
pub fn links_of(directories: &[PathBuf]) -> Links {
    let line = |directory: &PathBuf| Link {
        directory: directory.clone(),
        target: format!("any {}", if directory.is_symlink() { SYMLINK } else { "" }),
    };
    Links::new(directories.iter().map(line).collect())
}

/// Returns the site's top folder, given the folder with its copies. For a name such as `/srv/shop/releases`, that is
/// the parent `/srv/shop`. For any other name, it is the folder itself.
///
/// A parent that belongs to root and is writable for all does not count: any user can make `/tmp/releases`, and must
/// not get all of `/tmp` by that.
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
    /// Finds the layout of the directory that the administrator has typed.
    pub fn of(typed: &Path) -> Result<Layout, Error> {
        let failed = |error| unusable(typed, "use", &error);
        // Rebuilding the path from its components removes a trailing slash.
        let named = PathBuf::from_iter(&std::path::absolute(typed).map_err(failed)?);
        let current = named.join(CURRENT);
        let live = if current.is_dir() { current } else { named.clone() };

        let directory = directory_named(&live, "use")?.path;
        if is_pattern(&directory) {
            return Ok(Layout::of_releases(directory));
        }

        // A pointer is a symbolic link that deployments may switch: one named `current`, or the typed directory itself.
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

    /// Returns the layout for a path `live` that is at or below the symbolic link `pointer`. `directory` is the one
    /// that a plain `env link` would choose.
    fn behind_symlink(pointer: &Path, live: &Path, directory: PathBuf) -> io::Result<Layout> {
        let application = real_path(live)?;
        let target = real_path(pointer)?;
        let top = real_path(&pointer.with_file_name("."))?;
        let folder_of_copies = target.parent().unwrap_or(&target);
        let holds_releases = is_named_for_releases(folder_of_copies);

        // A symbolic link with another name than `current` gives no pattern. If deployments may switch it to another
        // target, no directory is safe to link.
        if !pointer.ends_with(CURRENT) {
            // Switching is likely if its target lies beside it, among releases, or in a folder that PHP takes for a copy.
            let may_be_switched =
                folder_of_copies == top || holds_releases || after_switch(pointer, &target).is_some();
            return Ok(Layout {
                root: application.clone(),
                application,
                directory: (!may_be_switched).then_some(directory),
            });
        }

        // Behind `current`, the pattern has a `*` in the place of the live copy's name. For example,
        // `releases/7/backend` becomes `releases/*/backend`.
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
