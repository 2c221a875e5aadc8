//! Finds an application's live copy, and directories that cover its later copies without a guess in PHP.

use std::path::{Path, PathBuf};

use cfgstore_client::cause;
use cfgstore_links::deployment::{
    CURRENT, Directory, children, copies, fixed_part, is_named_for_releases, is_pattern, live_first,
};
use cfgstore_links::{Link, Links, SYMLINK, after_switch, is_application};

use crate::failure::Failure;

pub struct Layout {
    pub root: PathBuf,
    /// The real path of the live copy.
    pub application: PathBuf,
    /// `None` if its copies lie among other applications.
    pub directory: Option<PathBuf>,
}

pub fn directory_named(named: &Path) -> Result<Directory, Failure> {
    Directory::named(named).map_err(|error| {
        Failure::invalid(
            cause!("cannot use {}: {error}", named.display()).hint("name the application's directory"),
        )
    })
}

/// Returns links that show what these directories would cover.
pub fn links_of(directories: &[PathBuf]) -> Links {
    let line = |directory: &PathBuf| Link {
        directory: directory.clone(),
        target: format!("any {}", if directory.is_symlink() { SYMLINK } else { "" }),
    };
    Links::new(directories.iter().map(line).collect())
}

impl Layout {
    pub fn of(named: &Path) -> Result<Layout, Failure> {
        let named = PathBuf::from_iter(&std::path::absolute(named)?);
        let live = Some(named.join(CURRENT))
            .filter(|it| it.is_dir())
            .unwrap_or_else(|| named.clone());
        let Directory { path, .. } = directory_named(&live)?;
        if is_pattern(&path) {
            let releases = fixed_part(&path);
            return Ok(Layout {
                application: live_first(&path).next().unwrap_or_else(|| releases.clone()),
                root: releases
                    .parent()
                    .filter(|_| is_named_for_releases(&releases))
                    .unwrap_or(&releases)
                    .into(),
                directory: Some(path),
            });
        }
        let application = live.canonicalize()?;
        let Some(pointer) = live
            .ancestors()
            .find(|it| it.is_symlink() && (it.ends_with(CURRENT) || *it == live))
        else {
            let root = named.canonicalize()?;
            return Ok(Layout {
                directory: Some(root.clone()),
                root,
                application,
            });
        };
        let target = pointer.canonicalize()?;
        let (folder, top) = (
            target.parent().unwrap_or(&target),
            pointer.with_file_name(".").canonicalize()?,
        );
        let pattern = folder
            .join("*")
            .iter()
            .chain(application.iter().skip(target.iter().count()))
            .collect();
        let own = copies(pointer);
        let has_neighbours =
            children(folder).any(|it| !it.is_symlink() && is_application(&it) && !own.contains(&it));
        let (root, directory) = if is_named_for_releases(folder) && pointer.ends_with(CURRENT) {
            (folder.parent().unwrap_or(folder).to_owned(), Some(pattern))
        } else if pointer.ends_with(CURRENT) {
            (
                top.clone(),
                Some(pattern).filter(|_| folder.starts_with(&top) && !has_neighbours),
            )
        } else {
            (
                application.clone(),
                Some(path).filter(|_| {
                    folder != top
                        && !is_named_for_releases(folder)
                        && after_switch(pointer, &target).is_none()
                }),
            )
        };
        Ok(Layout {
            root,
            application,
            directory,
        })
    }
}
