//! Changes the file of links.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, cause};
use cfgstore_links::file::{self, CHECK_EVERY_MS, MAX_FILE_BYTES};
use cfgstore_links::{Link, Links};
use cfgstore_os::{StagedFile, create_dirs};
use rustix::fs::{FlockOperation, flock};

use crate::failure::Failure;

/// The readers' clock is coarse.
const TICK_MS: u64 = 20;

pub struct LinksFile {
    text: String,
    _lock: File,
}

fn unwritable(error: &io::Error) -> Failure {
    let message = cause!("cannot write {}: {error}", file::path().display());
    match error.kind() {
        io::ErrorKind::PermissionDenied => Error::new(
            ErrorKind::Denied,
            message.hint("only an administrator changes links, so use sudo"),
        )
        .into(),
        _ => Failure::invalid(message),
    }
}

impl LinksFile {
    /// Waits for other commands that change the file, and reads it.
    pub fn lock() -> Result<LinksFile, Failure> {
        let path = file::path();
        let lock = || {
            let folder = path.parent().unwrap_or(Path::new("/"));
            if !folder.exists() {
                create_dirs(folder, 0o755)?;
                fs::set_permissions(folder, Permissions::from_mode(0o755))?;
            }
            let file = File::options()
                .append(true)
                .create(true)
                .mode(0o600)
                .open(path.with_extension("lock"))?;
            flock(&file, FlockOperation::LockExclusive)?;
            Ok(file)
        };
        Ok(LinksFile {
            _lock: lock().map_err(|it| unwritable(&it))?,
            text: file::read(&path)?,
        })
    }

    pub fn links(&self) -> Vec<Link> {
        file::parse(&self.text)
    }

    /// Keeps all other lines. Returns the links once running processes obey them, so that the next command may delete
    /// a `.env` file.
    pub fn replace(self, is_old: impl Fn(&Link) -> bool, new: &[Link]) -> Result<Links, Failure> {
        let kept = self
            .text
            .lines()
            .filter(|it| !Link::parse(it).is_some_and(|it| is_old(&it)));
        let text = String::from_iter(
            kept.map(String::from)
                .chain(new.iter().map(Link::line))
                .map(|it| it + "\n"),
        );
        let write = || {
            if text.len() > MAX_FILE_BYTES {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            let mut staged = StagedFile::with_suffix(&file::path(), ".tmp", 0o644)?;
            // Every user's PHP reads it, whatever the administrator's umask.
            staged.file.set_permissions(Permissions::from_mode(0o644))?;
            staged.file.write_all(text.as_bytes())?;
            staged.commit()
        };
        write().map_err(|it| unwritable(&it))?;
        drop(self);
        std::thread::sleep(Duration::from_millis(CHECK_EVERY_MS + TICK_MS));
        Ok(Links::new(file::parse(&text)))
    }
}
