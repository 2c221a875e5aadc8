//! What a deployment looks like: its copies of an application, and the symbolic link that switches between them.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use crate::after_switch;
use crate::resolve::{Exit, real_path};

/// The symbolic link to the live copy.
pub const CURRENT: &str = "current";
/// The folder of the copies, for Deployer, Envoyer and Capistrano.
pub const RELEASES: &str = "releases";
/// The folder of the files that outlast a release.
pub(crate) const SHARED: &str = "shared";
/// These also hold nothing but releases, unlike `apps` or `sites`.
const OTHER_RELEASE_FOLDERS: [&str; 5] = ["builds", "deployments", "deploys", "revisions", "versions"];

/// A directory as a link has it.
pub struct Directory {
    /// An absolute path, which may have a `*`.
    pub path: PathBuf,
    /// Whether readers must resolve it.
    pub is_symlink: bool,
}

impl Directory {
    /// Turns what a user has named into a directory that survives deployments.
    pub fn named(named: &Path) -> io::Result<Directory> {
        let named = PathBuf::from_iter(&std::path::absolute(named)?);
        if named.as_os_str().as_encoded_bytes().contains(&b'*') {
            return Directory::of_pattern(&named);
        }
        let real = real_directory(&named)?;
        let current = real.join(CURRENT);
        let live = match real_path(&current) {
            Err(error) if Exit::of(&error).is_some() => return Err(error),
            live => live.ok(),
        };
        let (path, is_symlink) = match all_releases(&named, &real) {
            Some(pattern) => (pattern, false),
            None if live.is_some_and(|live| !live.starts_with(&real)) => (current, true),
            None if named != real && named.iter().all(|it| it != "..") => (named, true),
            None => (real, false),
        };
        Ok(Directory { path, is_symlink })
    }

    fn of_pattern(named: &Path) -> io::Result<Directory> {
        let fixed = fixed_part(named);
        let rest = after_star(named);
        if named.to_string_lossy().matches('*').count() > 1
            || fixed == named
            || rest.iter().any(|it| it == "..")
        {
            return Err(io::Error::other(
                "a link can have one *, which stands for the whole name of a folder, as in releases/*",
            ));
        }
        if fixed
            .ancestors()
            .any(|it| it.ends_with(CURRENT) && it.is_symlink())
        {
            return Err(io::Error::other(
                "a * below current would cover only the present release",
            ));
        }
        if rest.iter().any(|it| it == CURRENT) {
            return Err(io::Error::other(
                "PHP follows no symbolic link after a *, so each current must be named",
            ));
        }
        check_name(&rest)?;
        Ok(Directory {
            path: real_directory(&fixed)?.join("*").iter().chain(&rest).collect(),
            is_symlink: false,
        })
    }
}

fn real_directory(named: &Path) -> io::Result<PathBuf> {
    let real = real_path(named)?;
    if !real.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    check_name(named)?;
    check_name(&real)?;
    Ok(real)
}

fn check_name(path: &Path) -> io::Result<()> {
    let is_special = |it: char| it == '*' || it.is_control();
    match path.to_str() {
        Some(text) if text != "/" && text.trim() == text && !text.contains(is_special) => Ok(()),
        _ => Err(io::Error::other(
            "it is the root, or its name has a character that a link cannot hold",
        )),
    }
}

/// A deployment runs commands in `releases/N` before `current` points there. So a path in one release stands for all.
fn all_releases(named: &Path, real: &Path) -> Option<PathBuf> {
    let holds_releases = |folder: &&Path| {
        let current = folder.with_file_name(CURRENT);
        let has_name =
            folder.ends_with(RELEASES) || named.starts_with(&current) && is_named_for_releases(folder);
        has_name && current.is_symlink() && current.canonicalize().is_ok_and(|it| it.starts_with(folder))
    };
    let pattern = real.ancestors().skip(1).find(holds_releases)?.join("*");
    Some(
        pattern
            .iter()
            .chain(real.iter().skip(pattern.iter().count()))
            .collect(),
    )
}

/// Returns whether a folder of this name holds nothing but releases.
pub fn is_named_for_releases(folder: &Path) -> bool {
    folder.ends_with(RELEASES) || OTHER_RELEASE_FOLDERS.iter().any(|it| folder.ends_with(it))
}

/// Returns the part of a link's directory above its `*`.
pub fn fixed_part(directory: &Path) -> PathBuf {
    directory.iter().take_while(|it| *it != "*").collect()
}

/// Returns whether a link's directory has a `*`.
pub fn is_pattern(directory: &Path) -> bool {
    directory.iter().any(|it| it == "*")
}

fn after_star(directory: &Path) -> PathBuf {
    directory.iter().skip_while(|it| *it != "*").skip(1).collect()
}

/// Returns whether two paths name one file or folder.
pub fn is_same(one: &Path, other: &Path) -> bool {
    one == other || matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

/// Like [`is_same`], but a site cannot make a path of its own equal to one of a neighbour.
pub fn is_same_in_site(one: &Path, other: &Path) -> bool {
    one == other || matches!((real_path(one), real_path(other)), (Ok(one), Ok(other)) if one == other)
}

/// Returns the entries of a directory, or none if it cannot be read.
pub fn children(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    entries.map(|it| it.path())
}

/// A symbolic link that deployments may point to another copy.
pub struct Pointer {
    /// Its path.
    pub symlink: PathBuf,
    /// The application's path below it.
    pub rest: PathBuf,
}

impl Pointer {
    /// Returns the one that a link's directory follows.
    pub fn of(directory: &Path) -> Option<Pointer> {
        if is_pattern(directory) {
            let releases = fixed_part(directory);
            let symlink = releases.with_file_name(CURRENT);
            let points_to_release = symlink.canonicalize().ok()?.parent()? == releases;
            let rest = after_star(directory);
            return points_to_release.then_some(Pointer { symlink, rest });
        }
        let current = directory.join(CURRENT);
        let symlink = current
            .ancestors()
            .find(|it| (it.ends_with(CURRENT) || *it == directory) && it.is_symlink())?;
        Some(Pointer {
            symlink: symlink.into(),
            rest: directory.iter().skip(symlink.iter().count()).collect(),
        })
    }

    /// Returns the application's path through the symbolic link.
    pub fn application(&self) -> PathBuf {
        self.symlink.join(&self.rest)
    }

    /// Returns its target, and the folders beside that.
    pub fn candidates(&self) -> impl Iterator<Item = PathBuf> + use<> {
        let target = real_path(&self.symlink).unwrap_or_default();
        children(target.parent().unwrap_or(&target)).filter(|it| it.is_dir() && !it.is_symlink())
    }
}

/// Returns the real paths of the directories that may hold a copy of a link's application.
pub fn copies(directory: &Path) -> BTreeSet<PathBuf> {
    let mut all = Vec::new();
    if is_pattern(directory) {
        all.extend(children(&fixed_part(directory)).map(|it| it.join(after_star(directory))));
    } else {
        all.extend(children(&directory.join(RELEASES)));
        all.extend([directory.join(CURRENT), directory.into()]);
    }
    if let Some(pointer) = Pointer::of(directory) {
        all.extend(
            pointer
                .candidates()
                .filter_map(|it| after_switch(&pointer.application(), &it)),
        );
    }
    all.iter().flat_map(|copy| real_path(copy)).collect()
}

/// Returns the current copy, and then the others from the newest on.
pub fn live_first(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let followed = Pointer::of(directory).and_then(|it| it.symlink.canonicalize().ok());
    // A `current` may also be a real folder, or lead into a release. Neither is a `Pointer`.
    let current = followed.or_else(|| {
        let fixed = fixed_part(directory);
        fixed
            .ancestors()
            .take(2)
            .find_map(|it| it.join(CURRENT).canonicalize().ok())
    });
    let is_live = |copy: &Path| current.as_ref().is_some_and(|it| copy.starts_with(it));
    let mut all = Vec::from_iter(copies(directory));
    all.sort_by_key(|copy| (is_live(copy), copy.as_os_str().len()));
    all.into_iter().rev()
}
