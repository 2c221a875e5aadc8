//! Resolves the directory of a link in a deployment, so that the link keeps covering the application after its next
//! release. A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of
//! variables in the store. A symbolic link is always called that here.
//!
//! A deployment keeps several *copies* of an application, usually in `releases/`, and points the symbolic link
//! `current` to the live one. A link's directory may follow that symbolic link, or have a `*` that stands for any copy.
//!
//! ```text
//! /srv/shop/current -> releases/8    the live copy
//! /srv/shop/releases/7               an older copy
//! /srv/shop/releases/8
//! /srv/shop/shared                   the files that all copies use
//! ```

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use crate::path_after_switch;
use crate::resolve::{ForeignSymlink, real_path};

/// The symbolic link to the live copy.
pub const CURRENT: &str = "current";
/// The folder of the copies, for Deployer, Envoyer and Capistrano.
pub const RELEASES: &str = "releases";
/// The folder of the files that outlast a release.
pub(crate) const SHARED: &str = "shared";
/// Other names of folders that hold nothing but releases. `apps` or `sites` may hold different applications.
const OTHER_RELEASE_FOLDERS: [&str; 5] = ["builds", "deployments", "deploys", "revisions", "versions"];

/// Why a path cannot be a link's directory.
#[derive(Debug)]
pub(crate) enum DirectoryError {
    /// It has several `*`, one within a name, or a `..` after it.
    MalformedPattern,
    /// As in `shop/current/*`.
    StarBelowCurrent,
    /// As in `sites/*/current`.
    CurrentBelowStar,
    /// It is `/`, or a line of the file of links cannot hold it.
    InvalidName,
}

/// The directory of a link, in the form in which it is written into the file of links.
pub struct LinkDirectory {
    /// An absolute path, which may have a `*`.
    pub path: PathBuf,
    /// Whether the path leads through a symbolic link, which the readers of the link must resolve.
    pub is_symlink: bool,
}

impl LinkDirectory {
    /// Turns the path that a user has typed into a directory that survives deployments.
    pub fn from_user_path(typed: &Path) -> io::Result<LinkDirectory> {
        let typed = PathBuf::from_iter(&std::path::absolute(typed)?);
        if typed.as_os_str().as_encoded_bytes().contains(&b'*') {
            return LinkDirectory::from_pattern(&typed);
        }

        let real = real_directory(&typed)?;
        let current = real.join(CURRENT);
        // A missing `current` is fine. One that leads to the files of another user is an error.
        let live_copy = match real_path(&current) {
            Err(error) if ForeignSymlink::of(&error).is_some() => return Err(error),
            resolved => resolved.ok(),
        };

        // A path in one release becomes a pattern: `/srv/shop/current` gives `/srv/shop/releases/*`.
        if let Some(pattern) = pattern_for_all_releases(&typed, &real) {
            return Ok(LinkDirectory {
                path: pattern,
                is_symlink: false,
            });
        }
        // If `current` leads out of the directory, as to `/builds/8`, a link of the directory would miss the live copy.
        // So `current` itself is linked.
        if live_copy.is_some_and(|copy| !copy.starts_with(&real)) {
            return Ok(LinkDirectory {
                path: current,
                is_symlink: true,
            });
        }
        // The typed path has a symbolic link, which a deployment may point elsewhere, so it is kept as typed. That is
        // not possible with a `..` in it, because such a directory matches no script.
        if typed != real && typed.iter().all(|part| part != "..") {
            return Ok(LinkDirectory {
                path: typed,
                is_symlink: true,
            });
        }
        Ok(LinkDirectory {
            path: real,
            is_symlink: false,
        })
    }

    /// Checks a path in which the user has typed a `*`, and resolves the part above that.
    fn from_pattern(typed: &Path) -> io::Result<LinkDirectory> {
        let fixed = before_star(typed);
        let rest = after_star(typed);

        let has_several_stars = typed.to_string_lossy().matches('*').count() > 1;
        let is_star_within_name = fixed == typed;
        if has_several_stars || is_star_within_name || rest.iter().any(|part| part == "..") {
            return Err(io::Error::other(DirectoryError::MalformedPattern));
        }
        let is_current_symlink = |folder: &Path| folder.ends_with(CURRENT) && folder.is_symlink();
        if fixed.ancestors().any(is_current_symlink) {
            return Err(io::Error::other(DirectoryError::StarBelowCurrent));
        }
        if rest.iter().any(|part| part == CURRENT) {
            return Err(io::Error::other(DirectoryError::CurrentBelowStar));
        }
        check_path_is_linkable(&rest)?;

        Ok(LinkDirectory {
            path: real_directory(&fixed)?.join("*").iter().chain(&rest).collect(),
            is_symlink: false,
        })
    }
}

/// Returns the real path of a directory. It fails unless both the typed and the real path can be written into the file
/// of links.
fn real_directory(typed: &Path) -> io::Result<PathBuf> {
    let real = real_path(typed)?;
    if !real.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    check_path_is_linkable(typed)?;
    check_path_is_linkable(&real)?;
    Ok(real)
}

/// Refuses a path that a line of the file of links cannot hold.
fn check_path_is_linkable(path: &Path) -> io::Result<()> {
    let is_special = |character: char| character == '*' || character.is_control();
    match path.to_str() {
        Some(text) if text != "/" && text.trim() == text && !text.contains(is_special) => Ok(()),
        _ => Err(io::Error::other(DirectoryError::InvalidName)),
    }
}

/// Turns a path in one release, such as `releases/7/app`, into `releases/*/app`. Returns `None` for any other path.
///
/// A deployment runs commands in the next release before `current` points there, so the link must cover all of them.
fn pattern_for_all_releases(typed: &Path, real: &Path) -> Option<PathBuf> {
    let holds_releases = |folder: &&Path| {
        let current = folder.with_file_name(CURRENT);
        // A name such as `builds` counts only if the user has named the path through `current`.
        let has_name =
            folder.ends_with(RELEASES) || (typed.starts_with(&current) && is_releases_folder(folder));
        has_name && current.is_symlink() && current.canonicalize().is_ok_and(|live| live.starts_with(folder))
    };
    let releases = real.ancestors().skip(1).find(holds_releases)?;

    let any_release = releases.join("*");
    let below_release = real.iter().skip(any_release.iter().count());
    Some(any_release.iter().chain(below_release).collect())
}

/// Returns whether a folder of this name holds nothing but releases.
pub fn is_releases_folder(folder: &Path) -> bool {
    folder.ends_with(RELEASES) || OTHER_RELEASE_FOLDERS.iter().any(|name| folder.ends_with(name))
}

/// Returns the part of a link's directory above its `*`.
pub fn before_star(directory: &Path) -> PathBuf {
    directory.iter().take_while(|part| *part != "*").collect()
}

/// Returns whether a link's directory has a `*`.
pub fn is_pattern(directory: &Path) -> bool {
    directory.iter().any(|part| part == "*")
}

/// Returns the part of a link's directory below its `*`.
fn after_star(directory: &Path) -> PathBuf {
    directory.iter().skip_while(|part| *part != "*").skip(1).collect()
}

/// Returns whether two paths name one file or folder.
pub fn is_same_file(one: &Path, other: &Path) -> bool {
    one == other || matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

/// Like [`is_same_file`], but follows no symbolic link that leads out of its site to another user's files. So a site
/// cannot make a path of its own equal to a neighbour's.
pub fn is_same_file_in_site(one: &Path, other: &Path) -> bool {
    one == other || matches!((real_path(one), real_path(other)), (Ok(one), Ok(other)) if one == other)
}

/// Returns the entries of a directory, or none if it cannot be read.
pub fn list_entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = directory.read_dir().into_iter().flatten();
    entries.filter_map(Result::ok).map(|entry| entry.path())
}

/// A symbolic link that deployments may point to another copy.
pub struct LiveSymlink {
    /// The path of the symbolic link.
    pub symlink: PathBuf,
    /// The application's path below the symbolic link.
    pub rest: PathBuf,
}

impl LiveSymlink {
    /// Returns the symbolic link that chooses the live copy for a link's directory, if there is one.
    pub fn of(directory: &Path) -> Option<LiveSymlink> {
        // For `releases/*`, it is the `current` beside `releases`.
        if is_pattern(directory) {
            let releases = before_star(directory);
            let symlink = releases.with_file_name(CURRENT);
            if symlink.canonicalize().ok()?.parent()? != releases {
                return None;
            }
            let rest = after_star(directory);
            return Some(LiveSymlink { symlink, rest });
        }

        // Otherwise it is a `current` in or above the directory, or the directory itself.
        let current = directory.join(CURRENT);
        let symlink = current
            .ancestors()
            .find(|path| (path.ends_with(CURRENT) || *path == directory) && path.is_symlink())?;
        Some(LiveSymlink {
            symlink: symlink.into(),
            rest: directory.iter().skip(symlink.iter().count()).collect(),
        })
    }

    /// Returns the application's path through the symbolic link.
    pub fn application(&self) -> PathBuf {
        self.symlink.join(&self.rest)
    }

    /// Returns the folders to which a deployment might point the symbolic link: its target, and those beside that.
    pub fn possible_targets(&self) -> impl Iterator<Item = PathBuf> + use<> {
        let target = real_path(&self.symlink).unwrap_or_default();
        list_entries(target.parent().unwrap_or(&target)).filter(|entry| entry.is_dir() && !entry.is_symlink())
    }
}

/// Returns the real paths of the directories that may hold a copy of a link's application.
pub fn list_copies(directory: &Path) -> BTreeSet<PathBuf> {
    let mut paths = Vec::new();
    if is_pattern(directory) {
        let releases = list_entries(&before_star(directory));
        paths.extend(releases.map(|release| release.join(after_star(directory))));
    } else {
        paths.extend(list_entries(&directory.join(RELEASES)));
        paths.extend([directory.join(CURRENT), directory.into()]);
    }

    // `current` may also switch between folders such as `blue` and `green`.
    if let Some(live_symlink) = LiveSymlink::of(directory) {
        // `path_after_switch` returns the path that the application would have if the symbolic link pointed to
        // `folder`.
        let as_copy = |folder: PathBuf| path_after_switch(&live_symlink.application(), &folder);
        paths.extend(live_symlink.possible_targets().filter_map(as_copy));
    }
    // This drops the paths that do not exist, or that lead to another user's files.
    paths.iter().flat_map(|copy| real_path(copy)).collect()
}

/// Returns the [copies](list_copies) of a link's application: the live one, and then the others from the newest on.
pub fn copies_live_first(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let symlink_target =
        LiveSymlink::of(directory).and_then(|live_symlink| live_symlink.symlink.canonicalize().ok());
    // Without a `LiveSymlink`, try a `current` in the directory or its parent. That may be a real folder, or lead to a
    // folder inside a release.
    let live_folder = symlink_target.or_else(|| {
        let fixed = before_star(directory);
        let mut folder_and_parent = fixed.ancestors().take(2);
        folder_and_parent.find_map(|folder| folder.join(CURRENT).canonicalize().ok())
    });
    let is_live = |copy: &Path| live_folder.as_ref().is_some_and(|live| copy.starts_with(live));

    // Sort from the oldest to the live one, and then reverse. The copies come sorted by name, and the stable sort by
    // length puts numbered releases in order, with `9` before `10`.
    let mut sorted = Vec::from_iter(list_copies(directory));
    sorted.sort_by_key(|copy| (is_live(copy), copy.as_os_str().len()));
    sorted.into_iter().rev()
}
