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
    CURRENT, before_star, copies_live_first, is_pattern, is_releases_folder, list_copies, list_entries,
};
use cfgstore_links::resolve::real_path;
use cfgstore_links::{Link, Links, SYMLINK, is_application, path_after_switch};

use super::named::{resolve_link_directory, unusable_directory_error};
use crate::access::owner_of;

/// A date has at least so many digits.
const MIN_DATE_DIGITS: usize = 8;

/// The folders of one deployed application.
pub struct DeploymentLayout {
    /// The real path of the folder with the application or its releases.
    pub root: PathBuf,
    /// The real path of the live copy.
    pub application: PathBuf,
    /// The directory or pattern to link. `None` if none is safe, because the copies may lie among other applications.
    pub directory: Option<PathBuf>,
}

/// Returns stand-in links for these directories, to ask which paths they would cover. Their environment `any` is only a
/// placeholder.
pub fn placeholder_links(directories: &[PathBuf]) -> Links {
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
fn site_root_of(copies: &Path) -> &Path {
    let is_world_writable = |folder: &Path| {
        folder
            .metadata()
            .is_ok_and(|metadata| metadata.mode() & 0o002 != 0)
    };
    match copies.parent() {
        Some(parent)
            if is_releases_folder(copies) && !(is_world_writable(parent) && owner_of(parent) == Some(0)) =>
        {
            parent
        }
        _ => copies,
    }
}

/// Returns whether a folder's name has a date, as in `20270101120000` or `shop-2027-01-01`.
pub(crate) fn is_named_by_date(folder: &Path) -> bool {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    let mut numbers = name.split(|letter: char| !letter.is_ascii_digit() && letter != '-');
    numbers.any(|number| number.bytes().filter(u8::is_ascii_digit).count() >= MIN_DATE_DIGITS)
}

/// Returns whether deployments are likely to switch a symbolic link. One that merely leads to another disk stays.
pub(crate) fn may_be_switched(symlink: &Path) -> io::Result<bool> {
    let target = real_path(symlink)?;
    let folder_of_copies = target.parent().unwrap_or(&target);
    let name = target.file_name().unwrap_or_default().as_encoded_bytes();
    let is_number_or_hash = name.iter().all(u8::is_ascii_hexdigit) && name.iter().any(u8::is_ascii_digit);

    Ok(symlink.ends_with(CURRENT)
        || folder_of_copies == real_path(&symlink.with_file_name("."))?
        || is_releases_folder(folder_of_copies)
        || is_named_by_date(&target)
        || is_number_or_hash
        || path_after_switch(symlink, &target).is_some())
}

impl DeploymentLayout {
    /// Finds the layout of the directory that the administrator has typed.
    pub fn detect(user_path: &Path) -> Result<DeploymentLayout, Error> {
        let to_error = |error| unusable_directory_error(user_path, "use", &error);
        // Rebuilding the path from its components removes a trailing slash.
        let absolute = PathBuf::from_iter(&std::path::absolute(user_path).map_err(to_error)?);
        let current = absolute.join(CURRENT);
        let live = if current.is_dir() {
            current
        } else {
            absolute.clone()
        };

        let directory = resolve_link_directory(&live, "use")?.path;
        if is_pattern(&directory) {
            return Ok(DeploymentLayout::from_release_pattern(directory));
        }

        // Deployments may switch a symbolic link that is named `current`, or that is the typed directory itself.
        let is_switch_symlink =
            |part: &&Path| part.is_symlink() && (part.ends_with(CURRENT) || *part == live);
        let layout = match live.ancestors().find(is_switch_symlink) {
            Some(switch_symlink) => DeploymentLayout::from_symlink(switch_symlink, &live, directory),
            None => DeploymentLayout::from_single_copy(&absolute, &live),
        };
        layout.map_err(to_error)
    }

    fn from_release_pattern(pattern: PathBuf) -> DeploymentLayout {
        let releases = before_star(&pattern);
        DeploymentLayout {
            root: site_root_of(&releases).into(),
            application: copies_live_first(&pattern)
                .next()
                .unwrap_or_else(|| releases.clone()),
            directory: Some(pattern),
        }
    }

    fn from_single_copy(absolute: &Path, live: &Path) -> io::Result<DeploymentLayout> {
        let root = real_path(absolute)?;
        Ok(DeploymentLayout {
            // A folder with a date is one release, and a link of it would miss the next.
            directory: (!is_named_by_date(&root)).then(|| root.clone()),
            root,
            application: real_path(live)?,
        })
    }

    /// Returns the layout for a path `live` that is at or below the symbolic link `switch_symlink`. `directory` is the
    /// one that a plain `env link` would choose.
    fn from_symlink(switch_symlink: &Path, live: &Path, directory: PathBuf) -> io::Result<DeploymentLayout> {
        let application = real_path(live)?;
        let target = real_path(switch_symlink)?;
        let parent = real_path(&switch_symlink.with_file_name("."))?;
        let folder_of_copies = target.parent().unwrap_or(&target);
        let holds_releases = is_releases_folder(folder_of_copies);

        // A symbolic link with another name than `current` gives no pattern. If deployments may switch it to another
        // target, no directory is safe to link.
        if !switch_symlink.ends_with(CURRENT) {
            return Ok(DeploymentLayout {
                root: application.clone(),
                application,
                directory: (!may_be_switched(switch_symlink)?).then_some(directory),
            });
        }

        // Behind `current`, the pattern has a `*` in the place of the live copy's name. For example,
        // `releases/7/backend` becomes `releases/*/backend`.
        let below_copy = application.iter().skip(target.iter().count());
        let pattern = folder_of_copies.join("*").iter().chain(below_copy).collect();
        if holds_releases {
            return Ok(DeploymentLayout {
                root: site_root_of(folder_of_copies).into(),
                application,
                directory: Some(pattern),
            });
        }

        // The folder of copies has no telling name, so the pattern is safe only if no other application lies there.
        let own_copies = list_copies(switch_symlink);
        let is_other_application = |folder: PathBuf| {
            !folder.is_symlink() && is_application(&folder) && !own_copies.contains(&folder)
        };
        let has_no_other_application = folder_of_copies.starts_with(&parent)
            && !list_entries(folder_of_copies).any(is_other_application);
        Ok(DeploymentLayout {
            root: parent,
            application,
            directory: has_no_other_application.then_some(pattern),
        })
    }
}
