//! Interprets a directory that an administrator has typed, either for a new link or to refer to an existing one. The
//! site controls the symbolic links in it, and must not make the command act on another site.
//!
//! A *link* here is a line in this host's file of links, which gives an environment's variables to the PHP scripts in a
//! directory. Symbolic links are always called so.

use std::io;
use std::path::{Path, PathBuf};

use cfgstore_client::{Error, ErrorKind, Message, cause};
use cfgstore_links::deployment::{CURRENT, LinkDirectory, is_same_file_in_site};
use cfgstore_links::resolve::ForeignSymlink;

/// Returns the directory that a new link would get. `verb` says in an error what the command would do with it.
pub fn resolve_link_directory(named: &Path, verb: &str) -> Result<LinkDirectory, Error> {
    LinkDirectory::from_user_path(named).map_err(|error| unusable_directory_error(named, verb, &error))
}

/// Returns the error for a directory that cannot be resolved.
pub(crate) fn unusable_directory_error(named: &Path, verb: &str, error: &io::Error) -> Error {
    let hint = if ForeignSymlink::of(error).is_some() {
        ForeignSymlink::ADVICE
    } else {
        "name the application's directory"
    };
    let message: Message = cause!("cannot {verb} {}: {error}", named.display());
    Error::new(ErrorKind::InvalidArgument, message.hint(hint))
}

/// A directory that refers to an existing link or record. It may be gone, or its site may have pointed it elsewhere.
pub struct DirectoryArgument {
    /// The absolute form of what was typed.
    pub absolute: PathBuf,
    /// The directory that a new link would get, or the same as `absolute` if that cannot be resolved.
    pub resolved: PathBuf,
}

impl DirectoryArgument {
    pub fn new(named: &Path) -> DirectoryArgument {
        let absolute = PathBuf::from_iter(&std::path::absolute(named).unwrap_or_default());
        let resolved = LinkDirectory::from_user_path(named)
            .map_or_else(|_| absolute.clone(), |directory| directory.path);
        DirectoryArgument { absolute, resolved }
    }

    /// Returns whether it names a directory literally. Such a match outranks one through a symbolic link.
    pub fn is_exactly(&self, directory: &Path) -> bool {
        directory == self.absolute || directory == self.resolved
    }

    /// Returns whether it and `directory` lead to the same folder, through no symbolic link that has left its site.
    ///
    /// If the site has pointed its `current` out of its folders, the link of that `current` still matches, so that an
    /// administrator can remove it.
    pub fn leads_to(&self, directory: &Path) -> bool {
        is_same_file_in_site(directory, &self.resolved)
            || (self.has_foreign_symlink() && directory == self.absolute.join(CURRENT))
    }

    /// Returns whether the site has pointed a symbolic link, such as its `current`, out of its own folders.
    fn has_foreign_symlink(&self) -> bool {
        LinkDirectory::from_user_path(&self.absolute).is_err_and(|error| ForeignSymlink::of(&error).is_some())
    }
}
