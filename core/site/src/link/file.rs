//! Locks, reads and rewrites this host's file of links. Each of its lines gives an environment to the PHP scripts in
//! one directory, and running PHP processes check the file regularly.

use std::fs::File;
use std::io;
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, cause};
use cfgstore_links::file::{self, MAX_FILE_BYTES, RELOAD_INTERVAL_MS};
use cfgstore_links::{Link, Links};

use crate::access::host_files;

/// After this time, running processes have read the changed file. The margin allows for their coarse clock.
const RELOAD_DELAY: Duration = Duration::from_millis(RELOAD_INTERVAL_MS + 20);

/// The file, while no other command can change it.
pub struct LinksFile {
    text: String,
    _lock: File,
}

impl LinksFile {
    /// Waits for other commands that change the file, and reads it.
    pub fn lock() -> Result<LinksFile, Error> {
        Ok(LinksFile {
            _lock: host_files::lock_links_file().map_err(|error| unwritable_error(&error))?,
            text: host_files::read_links_file()?,
        })
    }

    /// Returns the links without a lock. It fails if the file cannot be read.
    pub fn read() -> Result<Links, Error> {
        Ok(Links::new(file::parse(&host_files::read_links_file()?)))
    }

    pub fn links(&self) -> Vec<Link> {
        file::parse(&self.text)
    }

    /// Replaces the `old` links with the `new` ones, keeps all other lines, and releases the lock. Returns all links.
    ///
    /// It sleeps until running processes have read the change, so that the next command may safely delete a `.env`
    /// file.
    pub(super) fn replace(self, old: &[Link], new: &[Link]) -> Result<Links, Error> {
        let is_kept = |line: &&str| !Link::parse(line).is_some_and(|link| old.contains(&link));
        let kept = self.text.lines().filter(is_kept).map(String::from);
        let text = String::from_iter(kept.chain(new.iter().map(Link::to_line)).map(|line| line + "\n"));
        if text.len() > MAX_FILE_BYTES {
            return Err(unwritable_error(&io::ErrorKind::FileTooLarge.into()));
        }
        host_files::write_world_readable(&file::path(), &text).map_err(|error| unwritable_error(&error))?;

        drop(self);
        std::thread::sleep(RELOAD_DELAY);
        Ok(Links::new(file::parse(&text)))
    }
}

fn unwritable_error(error: &io::Error) -> Error {
    let message = cause!("cannot write {}: {error}", file::path().display());
    if error.kind() == io::ErrorKind::PermissionDenied {
        Error::new(
            ErrorKind::Denied,
            message.hint("only an administrator changes links, so use sudo"),
        )
    } else {
        Error::new(ErrorKind::InvalidArgument, message)
    }
}
