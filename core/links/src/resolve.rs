//! Decides where a site's symbolic links may lead, so that one site cannot reach the files or secrets of another.
//!
//! A *site* is one application on a host, with its own unix user. That user can point `current` or `.env` anywhere.
//! Inside the site's own folder that is harmless, because the user could as well move the target. A symbolic link that
//! leaves this folder is followed only if its owner has a right to the target. Otherwise it is a [`ForeignSymlink`].
//! Root's symbolic links are trusted, because no other user can create one.
//!
//! For example, alice may point `/srv/alice/current` to `/srv/alice/releases/8`, or to her own `/data/build`. If she
//! points it to bob's `/srv/bob`, that symbolic link is foreign.

use std::ffi::OsString;
use std::fmt;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use cfgstore_os::User;
use rustix::fs::{CWD, FileType, Mode, OFlags, Stat, fstat, openat, readlinkat};
use rustix::io::Errno;

use crate::deployment::{CURRENT, is_releases_folder};
use crate::path_after_switch;

/// Linux's limit for the symbolic links in one path.
const MAX_SYMLINKS: usize = 40;
/// The write permissions of the group and of all other users.
const WRITABLE_BY_OTHERS: u32 = 0o022;

/// A resolved path, with the symbolic links that were followed to resolve it.
pub struct ResolvedPath {
    /// The path without symbolic links.
    pub real: PathBuf,
    /// The symbolic links on the way that a user other than root can change.
    symlinks: Vec<UserSymlink>,
    /// The owner of the target.
    owner: u32,
    /// The owner of the folder that holds the target.
    folder_owner: u32,
    /// Whether the target is a folder.
    is_folder: bool,
}

/// A symbolic link that a user other than root can change.
struct UserSymlink {
    path: PathBuf,
    /// Its owner.
    user: u32,
    /// Whether it lies in another user's sticky folder, such as `/tmp`. Its owner cannot move the entries of others
    /// there, so that folder does not count as its site.
    is_in_sticky_folder: bool,
}

/// A symbolic link that leads out of its site, to something that its owner does not own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignSymlink {
    /// Its real path.
    pub symlink: PathBuf,
    /// Its owner.
    pub user: u32,
    /// Where the whole path leads.
    pub target: PathBuf,
}

impl fmt::Display for ForeignSymlink {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "the symbolic link {} of the user {} leads to {}, which is outside its site and belongs to another user",
            self.symlink.display(),
            User::name_of(self.user),
            self.target.display()
        )
    }
}

impl std::error::Error for ForeignSymlink {}

impl ForeignSymlink {
    /// The advice for an administrator who wants such a symbolic link to work.
    pub const ADVICE: &str = "if that is this site's own folder, link it by its real path, or give it to the owner of the symbolic link";

    /// Returns the symbolic link that has made [`real_path`] fail, if that is the cause of an error.
    pub fn of(error: &io::Error) -> Option<&ForeignSymlink> {
        error.get_ref()?.downcast_ref()
    }
}

/// Returns the real path of a site's file or folder. It fails with a [`ForeignSymlink`] if the way to it has one.
pub fn real_path(path: &Path) -> io::Result<PathBuf> {
    let route = ResolvedPath::resolve(path)?;
    match route.foreign_symlinks().into_iter().next() {
        Some(foreign) => Err(io::Error::new(io::ErrorKind::PermissionDenied, foreign)),
        None => Ok(route.real),
    }
}

impl ResolvedPath {
    /// Follows a path as the kernel does. It opens no content, so a pipe cannot block it.
    pub fn resolve(path: &Path) -> io::Result<ResolvedPath> {
        let mut walker = PathWalker::from_root()?;
        walker.follow(&std::path::absolute(path)?)?;

        let target = &walker.current_entry().status;
        let folder = walker
            .entries
            .iter()
            .nth_back(1)
            .unwrap_or(walker.current_entry());
        Ok(ResolvedPath {
            real: walker.path(),
            owner: target.st_uid,
            folder_owner: folder.status.st_uid,
            is_folder: FileType::from_raw_mode(target.st_mode) == FileType::Directory,
            symlinks: walker.symlinks,
        })
    }

    /// Returns the symbolic links that leave their site for something of another user.
    pub fn foreign_symlinks(&self) -> Vec<ForeignSymlink> {
        // Whoever owns a folder could replace a file in it, and so has a right to that file too.
        let owns_target = |user: u32| user == self.owner || (!self.is_folder && user == self.folder_owner);
        self.symlinks
            .iter()
            .filter(|symlink| !owns_target(symlink.user) && !symlink.stays_in_site(&self.real))
            .map(|symlink| ForeignSymlink {
                symlink: symlink.path.clone(),
                user: symlink.user,
                target: self.real.clone(),
            })
            .collect()
    }

    /// Returns the users other than root who can change where the path leads.
    pub fn symlink_owners(&self) -> impl Iterator<Item = u32> {
        self.symlinks.iter().map(|symlink| symlink.user)
    }

    /// Returns whether a user other than root has made the path leave a site, whoever owns the target.
    pub fn leaves_site(&self) -> bool {
        self.symlinks
            .iter()
            .any(|symlink| !symlink.stays_in_site(&self.real))
    }

    /// Returns the folder of the last symbolic link that a user other than root can change.
    pub(crate) fn last_changeable_folder(&self) -> Option<&Path> {
        self.symlinks.last()?.path.parent()
    }
}

impl UserSymlink {
    /// Returns whether `target` lies in the symbolic link's own folder, or in the deployment around that.
    fn stays_in_site(&self, target: &Path) -> bool {
        let folder = self.path.with_file_name("");
        if self.is_in_sticky_folder {
            return false;
        }
        target.starts_with(&folder)
            || enclosing_deployment(&folder).is_some_and(|top| target.starts_with(top))
    }
}

/// Returns the top folder of the deployment around `folder`, which is the one with the symbolic link `current`. For
/// `/srv/shop/releases/8/public`, that is `/srv/shop`.
///
/// The whole deployment counts as one site, because each release has symbolic links into `/srv/shop/shared`.
fn enclosing_deployment(folder: &Path) -> Option<&Path> {
    folder.ancestors().skip(1).find(|top| {
        let current = top.join(CURRENT);
        // Any user can create a `current` in a sticky folder such as `/tmp`, so that proves nothing.
        let is_sticky = top
            .metadata()
            .is_ok_and(|metadata| metadata.mode() & libc::S_ISVTX != 0);
        if is_sticky || !current.is_symlink() {
            return false;
        }

        let is_release = folder
            .ancestors()
            .any(|releases| releases.parent() == Some(top) && is_releases_folder(releases));
        // `folder` must lie in a release, or in another copy to which `current` may be pointed.
        is_release || path_after_switch(&current, folder).is_some()
    })
}

/// Follows a path one name at a time, and notes the symbolic links on the way.
///
/// Each entry is opened relative to its open parent, and is then examined through that handle. So a site cannot swap a
/// symbolic link between the check of its owner and the reading of its target.
struct PathWalker {
    /// The root, and each folder from there on.
    entries: Vec<OpenEntry>,
    symlinks: Vec<UserSymlink>,
    /// The number of all symbolic links so far, including those of root.
    symlink_count: usize,
}

/// A file or folder that is opened with `O_PATH`, which pins it without reading it.
struct OpenEntry {
    name: OsString,
    handle: OwnedFd,
    status: Stat,
}

impl OpenEntry {
    fn open(folder: impl rustix::fd::AsFd, name: OsString) -> io::Result<OpenEntry> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let handle = openat(folder, &name, flags, Mode::empty())?;
        Ok(OpenEntry {
            status: fstat(&handle)?,
            name,
            handle,
        })
    }

    /// Returns whether a user other than root can change this folder.
    fn is_changeable(&self) -> bool {
        self.status.st_uid != 0 || self.status.st_mode & WRITABLE_BY_OTHERS != 0
    }
}

impl PathWalker {
    fn from_root() -> io::Result<PathWalker> {
        Ok(PathWalker {
            entries: vec![OpenEntry::open(CWD, "/".into())?],
            symlinks: Vec::new(),
            symlink_count: 0,
        })
    }

    /// Returns the entry that the walk has reached.
    fn current_entry(&self) -> &OpenEntry {
        &self.entries[self.entries.len() - 1]
    }

    fn path(&self) -> PathBuf {
        self.entries.iter().map(|entry| &entry.name).collect()
    }

    fn follow(&mut self, path: &Path) -> io::Result<()> {
        for component in path.components() {
            match component {
                Component::RootDir => self.entries.truncate(1),
                Component::ParentDir if self.entries.len() > 1 => drop(self.entries.pop()),
                Component::Normal(name) => self.enter(name.into())?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Goes to an entry of the present folder. If that is a symbolic link, goes on to its target.
    fn enter(&mut self, name: OsString) -> io::Result<()> {
        let entry = OpenEntry::open(&self.current_entry().handle, name)?;
        if FileType::from_raw_mode(entry.status.st_mode) != FileType::Symlink {
            self.entries.push(entry);
            return Ok(());
        }

        self.symlink_count += 1;
        if self.symlink_count > MAX_SYMLINKS {
            return Err(Errno::LOOP.into());
        }
        // Record the symbolic link if a user other than root can change it. That is not so if root owns it, or if only
        // root can write to every folder above it.
        if entry.status.st_uid != 0 && self.entries.iter().any(OpenEntry::is_changeable) {
            let folder = &self.current_entry().status;
            self.symlinks.push(UserSymlink {
                path: self.path().join(&entry.name),
                user: entry.status.st_uid,
                is_in_sticky_folder: folder.st_mode & libc::S_ISVTX != 0
                    && folder.st_uid != entry.status.st_uid,
            });
        }

        let target = readlinkat(&entry.handle, "", Vec::new())?;
        self.follow(&PathBuf::from(OsString::from_vec(target.into_bytes())))
    }
}
