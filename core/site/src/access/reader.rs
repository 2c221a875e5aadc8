//! Reads a site's files as root, without letting the site trick root into reading a file that is closed to the site.
//!
//! Root reads a regular file that lies in the site and has no further hard link, whoever owns it. But a user can point
//! at any file, as with `.env -> /etc/shadow` or with a hard link. Such a file is opened with the rights of that user,
//! or of a user whom the administrator has named for the site.
//!
//! A *site* is a PHP application on this host, whose files an unprivileged user controls. A plain *link*, as in
//! [`Link`], is no symbolic link, but a line in this host's file of links. It gives an environment's variables to a
//! site, and may name the site's users.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_common::text;
use cfgstore_links::deployment::{CURRENT, copies_live_first};
use cfgstore_links::dotenv::{self, ReadText};
use cfgstore_links::resolve::{ResolvedPath, real_path};
use cfgstore_links::{Link, Links, file, is_application};
use cfgstore_os::{User, effective_user_id};
use rustix::fs::{Mode, OFlags, open, openat};

use super::account::{Account, owner_of};
use super::trust::is_controlled_by_root;

const MAX_TEXT_BYTES: usize = 1 << 20;

/// Why root does not read a file.
#[derive(Debug)]
pub enum ReadDenied {
    /// A symbolic link leads out of the site, to a file that none of its users can read.
    UnreadableTarget { target: PathBuf },
    /// The file has a second name, which may be in another site.
    HardLink { file: PathBuf },
}

impl ReadDenied {
    /// Returns the refusal that is the cause of an error.
    pub fn from_io_error(error: &io::Error) -> Option<&ReadDenied> {
        error.get_ref()?.downcast_ref()
    }
}

impl fmt::Display for ReadDenied {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReadDenied::UnreadableTarget { target } => {
                write!(
                    formatter,
                    "it leads to {}, which the site's user cannot read",
                    target.display()
                )
            }
            ReadDenied::HardLink { file } => {
                write!(
                    formatter,
                    "{} is a hard link to a file that the site's user cannot read",
                    file.display()
                )
            }
        }
    }
}

impl std::error::Error for ReadDenied {}

/// The content of a file, and where it came from.
#[derive(Clone)]
pub struct SiteFile {
    /// Its path with all symbolic links resolved.
    pub real: PathBuf,
    pub bytes: Vec<u8>,
}

/// The reader for one site.
#[derive(Default)]
pub struct SiteReader {
    /// The users whom the administrator has named for the site. Its code can read whatever they can.
    users: BTreeSet<u32>,
    /// The cache of [`SiteReader::read_cached`], by the path that was asked for.
    cache: RefCell<BTreeMap<PathBuf, SiteFile>>,
}

impl SiteReader {
    pub fn with_users(users: BTreeSet<u32>) -> SiteReader {
        SiteReader {
            users,
            ..SiteReader::default()
        }
    }

    /// Returns the reader for the site of a link.
    pub fn for_link(link: &Link) -> SiteReader {
        SiteReader::with_users(link.users().filter_map(|(name, _)| User::id_of(name)).collect())
    }

    /// Reads a regular file. It fails if that has more than `max_bytes`.
    pub fn read(&self, path: &Path, max_bytes: usize) -> io::Result<SiteFile> {
        let (real, file) = self.open(path)?;
        let bytes = read_at_most(file, max_bytes)?;
        Ok(SiteFile { real, bytes })
    }

    /// Like [`SiteReader::read`], but gives the same result each time. So a site cannot replace a file between a plan
    /// and its import.
    pub fn read_cached(&self, path: &Path, max_bytes: usize) -> io::Result<SiteFile> {
        if let Some(cache) = self.cache.borrow().get(path) {
            return Ok(cache.clone());
        }
        let file = self.read(path, max_bytes)?;
        self.cache.borrow_mut().insert(path.into(), file.clone());
        Ok(file)
    }

    /// Returns the real path from which [`SiteReader::read_cached`] has read a file, or else where it leads now.
    pub fn cached_real_path(&self, path: &Path) -> Option<PathBuf> {
        match self.cache.borrow().get(path) {
            Some(cache) => Some(cache.real.clone()),
            None => resolve_path(path),
        }
    }

    /// Returns whether a file can be read.
    pub fn can_open(&self, path: &Path) -> bool {
        self.open(path).is_ok()
    }

    /// Returns the first of an application's usual dotenv files that root refuses to read, and why.
    pub fn find_denied_dotenv(&self, application: &Path) -> Option<(PathBuf, String)> {
        dotenv::STANDARD_FILES.iter().find_map(|name| {
            let file = application.join(name);
            let denial = ReadDenied::from_io_error(&self.open(&file).err()?)?.to_string();
            Some((file, denial))
        })
    }

    /// Returns the first `bytes` of a regular file. The result is empty if the file cannot be opened.
    pub fn read_prefix(&self, path: &Path, bytes: u64) -> Vec<u8> {
        let mut start = Vec::new();
        if let Ok((_, file)) = self.open(path) {
            let _ = file.take(bytes).read_to_end(&mut start);
        }
        start
    }

    /// Reads a file that the administrator has named. It may be a pipe, as in `<(sops -d .env)`.
    pub fn read_input_file(&self, path: &Path, max_bytes: usize) -> io::Result<Vec<u8>> {
        // No site controls a device or a descriptor of this process. Any user can write to `/dev/shm`, however.
        let is_device = path.starts_with("/dev") && !path.starts_with("/dev/shm");
        if is_device || path.starts_with("/proc/self/fd") {
            return read_at_most(File::open(path)?, max_bytes);
        }
        // A named pipe is read only if it is the caller's own. Every other path follows the usual rules.
        let real = real_path(path);
        match real {
            Ok(real) if !real.is_file() && owner_of(&real).is_some_and(is_invoking_user) => {
                read_at_most(open_without_symlinks(&real, OFlags::RDONLY)?.into(), max_bytes)
            }
            _ => Ok(self.read(path, max_bytes)?.bytes),
        }
    }

    /// Reads a file whose path a `user` has chosen, such as the index of its Git repository. Root opens it with
    /// that user's rights, unless only root can change the path.
    pub fn read_as_user(user: u32, path: &Path, max_bytes: usize) -> io::Result<Vec<u8>> {
        let file = if effective_user_id() != 0 || is_controlled_by_root(path) {
            open_regular(&ResolvedPath::resolve(path)?.real)?
        } else {
            open_as(&Account::with_id(user), &ResolvedPath::resolve(path)?.real)?
        };
        read_at_most(file, max_bytes)
    }

    /// Opens a file by the rules of this module, and returns its real path too.
    fn open(&self, path: &Path) -> io::Result<(PathBuf, File)> {
        let route = ResolvedPath::resolve(path)?;
        let real = route.real.clone();
        if effective_user_id() != 0 {
            return open_regular(&real).map(|file| (real, file));
        }

        // Find the users whose symbolic links have led to this file. A symbolic link counts if it leaves its user's
        // site, or if the file's folder is closed to that user.
        let folder = real.with_file_name("");
        let mut responsible_users =
            Vec::from_iter(route.foreign_symlinks().into_iter().map(|exit| exit.user));
        responsible_users.extend(
            route
                .symlink_owners()
                .filter(|user| is_other_users_private_folder(&folder, *user)),
        );

        // Without such users, root reads the file itself. The exception is a file with several hard links in a folder
        // that root does not control. The folder's user may have made that hard link, and so is responsible for it.
        let mut denial = ReadDenied::UnreadableTarget { target: real.clone() };
        if responsible_users.is_empty() {
            let file = open_regular(&real)?;
            if file.metadata()?.nlink() <= 1 || is_controlled_by_root(&folder) {
                return Ok((real, file));
            }
            responsible_users.push(possible_writer_of(&folder));
            denial = ReadDenied::HardLink { file: real.clone() };
        }

        // Every one of those users must be able to open the file.
        let open_as = |user: &u32| open_as(&Account::with_id(*user), &real).ok();
        let opened_by_all: Option<Vec<File>> = responsible_users.iter().map(open_as).collect();
        if let Some(file) = opened_by_all.and_then(|mut files| files.pop()) {
            return Ok((real, file));
        }

        // Otherwise a user whom the administrator has named may open it, unless it belongs to another site. One
        // deployment user may serve several sites, and must not lend its rights from one to another.
        let site_folder = resolve_path(&path.with_file_name(".")).unwrap_or_default();
        if !is_in_other_site(&real, &site_folder)
            && !is_dotenv_of_other_link(&real, path)
            && let Some(file) = self.users.iter().filter(|user| **user != 0).find_map(open_as)
        {
            return Ok((real, file));
        }
        Err(io::Error::new(io::ErrorKind::PermissionDenied, denial))
    }
}

impl ReadText for SiteReader {
    fn text_of(&self, file: &Path) -> String {
        let bytes = self
            .read(file, MAX_TEXT_BYTES)
            .map(|file| file.bytes)
            .unwrap_or_default();
        text::decode(&bytes).map(String::from).unwrap_or_default()
    }
}

/// Returns whether a user is the one who has typed the command, perhaps through `sudo`. Another user's pipe could make
/// the command hang.
fn is_invoking_user(user: u32) -> bool {
    user == effective_user_id() || std::env::var("SUDO_UID").is_ok_and(|id| id == user.to_string())
}

/// Returns where a path leads, wherever that is. This serves to compare paths, and gives no right to the target.
pub fn resolve_path(path: &Path) -> Option<PathBuf> {
    ResolvedPath::resolve(path).ok().map(|route| route.real)
}

/// Returns whether a folder is closed to `user`, and belongs to another user who is not root. The folder of a site
/// inside a site is an example.
fn is_other_users_private_folder(folder: &Path, user: u32) -> bool {
    owner_of(folder).is_some_and(|owner| owner != 0 && owner != user)
        && Account::with_id(user).can_enter(folder) == Some(false)
}

/// Returns whether the path `real` lies in another site than `site_folder` does. Only those ancestors of `real` are
/// examined that the two paths do not share. A site is recognised by an application's files, or by a symbolic link
/// named `current`.
pub fn is_in_other_site(real: &Path, site_folder: &Path) -> bool {
    let is_site = |folder: &Path| is_application(folder) || folder.join(CURRENT).is_symlink();
    let mut folders = real
        .ancestors()
        .take_while(|folder| !site_folder.starts_with(folder));
    folders.any(is_site)
}

/// Returns whether `real` is the dotenv file of another linked site than the one that holds the path `named`. Such a
/// file may lie outside every site, as in `/etc`.
fn is_dotenv_of_other_link(real: &Path, named: &Path) -> bool {
    let Ok(links) = file::read(&file::path()).map(|text| Links::new(file::parse(&text))) else {
        return false;
    };
    let own = links
        .find_covering(named)
        .map(|place| place.link.environment().to_owned());
    let others = links
        .lines()
        .iter()
        .filter(|link| Some(link.environment()) != own.as_deref());
    // Only the live copy of each other site, such as its current release, is examined.
    let mut copies = others.flat_map(|link| copies_live_first(&link.directory).take(1));
    copies.any(|copy| {
        let mut targets = dotenv::STANDARD_FILES
            .iter()
            .filter_map(|name| resolve_path(&copy.join(name)));
        targets.any(|target| target == real)
    })
}

/// Returns the user who can have put a file into a folder. If the folder is root's and others can write to it, that may
/// have been anybody, and so this returns `nobody`.
fn possible_writer_of(folder: &Path) -> u32 {
    let mut owners = folder.ancestors().filter_map(|part| part.symlink_metadata().ok());
    // Find the nearest folder that belongs to another user than root, or that its group or all users can write to.
    owners
        .find(|metadata| metadata.uid() != 0 || metadata.mode() & 0o022 != 0)
        .map(|metadata| metadata.uid())
        .filter(|owner| *owner != 0)
        .unwrap_or_else(|| Account::nobody().uid)
}

fn open_as(account: &Account, real: &Path) -> io::Result<File> {
    let real = real.to_owned();
    account.run_as_user(move || open_regular(&real))?
}

/// Opens a regular file for reading. The first check avoids opening a device or a pipe, and the second one catches a
/// file that was replaced in between.
fn open_regular(real: &Path) -> io::Result<File> {
    let not_regular = || io::Error::other("it is not a regular file");
    if !real.symlink_metadata()?.is_file() {
        return Err(not_regular());
    }

    let file = File::from(open_without_symlinks(real, OFlags::RDONLY | OFlags::NONBLOCK)?);
    if !file.metadata()?.is_file() {
        return Err(not_regular());
    }
    Ok(file)
}

/// Opens a path that has no symbolic links, one folder at a time. It fails if a part of it has become a symbolic link
/// meanwhile.
pub(super) fn open_without_symlinks(real: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    let always = OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let to_search = OFlags::PATH | OFlags::DIRECTORY | always;

    let mut folder = open("/", to_search, Mode::empty())?;
    for name in real.parent().unwrap_or(real).iter().skip(1) {
        folder = openat(&folder, name, to_search, Mode::empty())?;
    }
    let name = real.file_name().unwrap_or(".".as_ref());
    Ok(openat(
        &folder,
        name,
        flags | always | OFlags::NOCTTY,
        Mode::empty(),
    )?)
}

pub(super) fn read_at_most(file: File, max_bytes: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if file.take(max_bytes as u64 + 1).read_to_end(&mut bytes)? > max_bytes {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}
