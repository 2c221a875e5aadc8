//! Finds and reads the host's file of links. A *link* gives the PHP scripts in a directory the variables of an
//! *environment*, an application's set of variables in the store. Each line is one link.
//!
//! The file belongs to the administrator and lies outside of the store. So PHP finds that a script has no link even
//! while the store is down.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use cfgstore_client::{Error, ErrorKind, Result, cause, container};
use cfgstore_common::text;

use crate::Link;

/// The environment variable that names another file than the default.
pub const PATH_VARIABLE: &str = "CFGSTORE_LINKS";
/// The usual file.
pub const DEFAULT_PATH: &str = "/etc/cfgstore/links";
/// The limit for the size of the file.
pub const MAX_FILE_BYTES: usize = 1 << 20;
/// Running processes read the file again after this time.
pub const RELOAD_INTERVAL_MS: u64 = 1_000;

/// Returns the path of the file for this process: the one in [`PATH_VARIABLE`], or else the one that a container's
/// entrypoint has written, or else the default.
pub fn path() -> PathBuf {
    let named = container::own_variable(PATH_VARIABLE).and_then(|value| std::path::absolute(value).ok());
    named
        .or_else(|| container::file(container::LINKS))
        .unwrap_or_else(|| DEFAULT_PATH.into())
}

/// Returns the text of the file. A missing file counts as empty.
pub fn read(file: &Path) -> Result<String> {
    if file.try_exists().is_ok_and(|exists| !exists) {
        return Ok(String::new());
    }

    let read_text = || {
        // A pipe in the file's place must not block the process.
        let opened = cfgstore_os::open_nonblocking(file)?;
        let mut bytes = Vec::new();
        let length = opened.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes)?;
        if length > MAX_FILE_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        text::decode(&bytes)
            .map(String::from)
            .map_err(|error| io::Error::other(error.to_string()))
    };

    read_text().map_err(|error| {
        let message = cause!("cannot read the links in {}: {error}", file.display());
        Error::new(
            ErrorKind::InvalidArgument,
            message.hint("make it a text file with mode 644, in a directory with mode 755"),
        )
    })
}

/// Returns the links in the text of the file.
pub fn parse(text: &str) -> Vec<Link> {
    text.lines().filter_map(Link::parse).collect()
}

/// Returns this host's links, or none if the file cannot be read.
pub fn read_links_or_empty() -> Vec<Link> {
    parse(&read(&path()).unwrap_or_default())
}
