//! Writes to a folder that an administrator has named, such as that of a snapshot, a seed or a key.
//!
//! A site's user may control that folder, or a part of its path. It must neither send root's file elsewhere with a
//! symbolic link, nor become the owner of that file by creating it first.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_client::cause;
use cfgstore_links::resolve::ResolvedPath;
use cfgstore_os::{StagedFile, create_dirs, effective_user_id};
use rustix::fs::OFlags;

use super::account::Account;
use super::reader::open_without_symlinks;

/// The write permissions of the group and of all other users. Those of an access control list show in the former.
const WRITABLE_BY_OTHERS: u32 = 0o022;

/// Returns the route's real path. Fails if a user's symbolic link has led out of its site to a place that this user
/// cannot write to.
pub fn check_target_writable(route: ResolvedPath) -> io::Result<PathBuf> {
    let is_unwritable_by =
        |user: u32| effective_user_id() == 0 && Account::with_id(user).can_write(&route.real) != Some(true);
    match route
        .foreign_symlinks()
        .into_iter()
        .find(|exit| is_unwritable_by(exit.user))
    {
        Some(exit) => Err(io::Error::other(
            cause!("{exit}").hint("if you mean that place, name its real path"),
        )),
        None => Ok(route.real),
    }
}

/// A folder to which no user's symbolic link has led root, unless that user can write to it.
pub struct OutputFolder {
    /// Where to reach the folder. For root, it has the form `/proc/self/fd/N`, which no later symbolic link redirects.
    path: PathBuf,
    /// The open folder. Other users than root have none, because they can write only where they could anyway, and may
    /// be unable to resolve their working directory.
    pinned: Option<File>,
    /// A user other than root who has the files' content anyway.
    trusted_user: Option<u32>,
}

impl OutputFolder {
    /// Opens an existing folder.
    fn open(folder: &Path) -> io::Result<OutputFolder> {
        let mut opened = OutputFolder {
            path: folder.to_owned(),
            pinned: None,
            trusted_user: None,
        };
        if effective_user_id() != 0 {
            return Ok(opened);
        }

        let folder = Path::new(".").join(folder);
        let real = check_target_writable(ResolvedPath::resolve(&folder)?)?;
        let pinned = File::from(open_without_symlinks(&real, OFlags::PATH | OFlags::DIRECTORY)?);
        // A path such as `/proc/PID/root/etc` leads to another place than the text of its symbolic link says.
        let named = folder.metadata()?;
        let found = pinned.metadata()?;
        if (named.dev(), named.ino()) != (found.dev(), found.ino()) {
            return Err(io::Error::other("the real path of its folder cannot be found"));
        }
        opened.path = format!("/proc/self/fd/{}", pinned.as_raw_fd()).into();
        opened.pinned = Some(pinned);
        Ok(opened)
    }

    /// Opens the folder of a file, which need not exist. If the file is a symbolic link, that is checked too.
    pub fn of_file(file: &Path) -> io::Result<OutputFolder> {
        let ends_with_name = |name: &OsStr| file.as_os_str().as_bytes().ends_with(name.as_bytes());
        if !file.file_name().is_some_and(ends_with_name) {
            return Err(ErrorKind::IsADirectory.into());
        }
        if file.is_symlink()
            && let Ok(route) = ResolvedPath::resolve(file)
        {
            check_target_writable(route)?;
        }
        OutputFolder::open(file.parent().unwrap_or(file))
    }

    /// Opens a folder, and first creates it and its parents if necessary.
    pub fn create(folder: &Path, mode: u32) -> io::Result<OutputFolder> {
        if !folder.exists()
            && let Some(parent) = folder.parent()
        {
            // A path that ends with `..` has no name, and exists once its parent does.
            let name = folder.file_name().unwrap_or(OsStr::new("."));
            let parent = OutputFolder::create(parent, mode)?;
            create_dirs(&parent.path.join(name), mode)?;
        }
        OutputFolder::open(folder)
    }

    /// Lets replaced files keep their owners in a folder of `user`, who has their content anyway.
    pub fn trusting(self, user: Option<u32>) -> OutputFolder {
        OutputFolder {
            trusted_user: user,
            ..self
        }
    }

    /// Returns the path at which to write the folder's entry with the name of `file`. It is valid as long as `self`,
    /// and is not for messages.
    pub fn path_of(&self, file: &Path) -> PathBuf {
        self.path.join(file.file_name().unwrap_or_default())
    }

    fn keeps_owners(&self) -> bool {
        let Some(pinned) = &self.pinned else {
            return true;
        };
        pinned.metadata().is_ok_and(|folder| {
            let is_trusted = folder.uid() == 0 || Some(folder.uid()) == self.trusted_user;
            is_trusted && folder.mode() & WRITABLE_BY_OTHERS == 0
        })
    }

    /// Returns the owner of `file` if that is another user than root, and would lose the file by a replacement.
    pub fn displaced_owner(&self, file: &Path) -> Option<u32> {
        if self.keeps_owners() {
            return None;
        }
        let owner = self.path_of(file).symlink_metadata().ok()?.uid();
        (owner != 0).then_some(owner)
    }

    /// Stages the creation or replacement of a file. A replaced file keeps its owner and mode, unless root replaces it
    /// in a folder where another user could have created it.
    pub fn stage(&self, file: &Path, mode: u32) -> io::Result<StagedFile> {
        if self.keeps_owners() {
            StagedFile::new(&self.path_of(file), mode)
        } else {
            StagedFile::with_unique_name(&self.path_of(file), mode)
        }
    }

    /// Writes each file with its content and mode. None is replaced until all are on disk. An error comes with its file.
    pub fn write<'a>(&self, files: &[(&'a Path, &str, u32)]) -> Result<(), (&'a Path, io::Error)> {
        let mut written = Vec::new();
        for &(file, content, mode) in files {
            let staged = self.stage(file, mode).and_then(|mut staged| {
                staged.file.write_all(content.as_bytes())?;
                staged.file.sync_all()?;
                Ok(staged)
            });
            written.push((file, staged.map_err(|error| (file, error))?));
        }
        for (file, staged) in written {
            staged.commit().map_err(|error| (file, error))?;
        }
        Ok(())
    }
}
