//! Loads keyrings from files, environment variables and commands.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::fs::Metadata;
use std::io::Read;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zeroize::Zeroizing;

use crate::command;
use crate::error::KeyringError;
use crate::keyring::{Keyring, MAX_KEYRING_BYTES};

/// The source of a keyring.
#[derive(Clone)]
pub enum Source {
    /// A file, which must be accessible only to its owner and group.
    File(PathBuf),
    /// An environment variable that holds the keyring itself.
    Env(OsString),
    /// An environment variable and its value at the time of [`Source::captured`].
    Captured(OsString, Option<Arc<Zeroizing<Vec<u8>>>>),
    /// A program and its arguments, run without a shell. It must print the keyring within 10 s.
    Command(Vec<OsString>),
}

impl Source {
    /// Parses a setting: `env:NAME`, `command:PROGRAM ARGUMENT…` (split at whitespace), or a file path.
    ///
    /// # Errors
    /// [`KeyringError::BadSource`].
    pub fn parse(text: &OsStr) -> Result<Source, KeyringError> {
        let bad = |problem| KeyringError::BadSource { problem };
        let bytes = text.as_bytes();
        if bytes.contains(&0) {
            return Err(bad("it contains a NUL byte"));
        }
        if let Some(name) = bytes.strip_prefix(b"env:") {
            if name.is_empty() || name.contains(&b'=') {
                return Err(bad("env: must be followed by a variable name"));
            }
            return Ok(Source::Env(OsString::from_vec(name.to_vec())));
        }
        if let Some(line) = bytes.strip_prefix(b"command:") {
            let words = line
                .split(u8::is_ascii_whitespace)
                .filter(|word| !word.is_empty());
            let words: Vec<OsString> = words.map(|word| OsString::from_vec(word.to_vec())).collect();
            if words.is_empty() {
                return Err(bad("command: must be followed by a program"));
            }
            return Ok(Source::Command(words));
        }
        if bytes.is_empty() {
            return Err(bad("it is empty"));
        }
        Ok(Source::File(PathBuf::from(text)))
    }

    /// Captures the variable's current value, for a process whose environment is cleared later.
    pub fn captured(self) -> Source {
        match self {
            Source::Env(name) => {
                let value = std::env::var_os(&name).map(|value| Arc::new(Zeroizing::new(value.into_vec())));
                Source::Captured(name, value)
            }
            other => other,
        }
    }

    /// Reads the keyring.
    ///
    /// # Errors
    /// [`KeyringError`].
    pub fn load(&self) -> Result<Keyring, KeyringError> {
        let location = self.to_string();
        let json = match self {
            Source::File(path) => read_file(path, &location)?,
            Source::Env(name) => std::env::var_os(name)
                .map(|value| Zeroizing::new(value.into_vec()))
                .ok_or_else(|| unset(&location))?,
            Source::Captured(_, Some(value)) => return Keyring::parse(value, &location),
            Source::Captured(_, None) => return Err(unset(&location)),
            Source::Command(words) => command::output(words, &location)?,
        };
        Keyring::parse(&json, &location)
    }
}

/// Omits a command's arguments, which may be secrets.
impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::File(path) => write!(f, "{}", path.display()),
            Source::Env(name) | Source::Captured(name, _) => {
                write!(f, "in the environment variable {}", name.to_string_lossy())
            }
            Source::Command(words) => {
                let program = words.first().map(|word| word.to_string_lossy());
                write!(f, "command {}", program.unwrap_or_default())
            }
        }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Source({self})")
    }
}

fn unset(location: &str) -> KeyringError {
    KeyringError::Unreadable {
        location: location.to_owned(),
        problem: "it is not set".to_owned(),
    }
}

/// File metadata for detecting changes without reading the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    file: (u64, u64),
    size: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl Stamp {
    /// Returns `None` if the file's metadata cannot be read.
    pub fn of(path: &Path) -> Option<Stamp> {
        std::fs::metadata(path)
            .ok()
            .map(|metadata| Stamp::from(&metadata))
    }
}

impl From<&Metadata> for Stamp {
    fn from(metadata: &Metadata) -> Stamp {
        Stamp {
            file: (metadata.dev(), metadata.ino()),
            size: metadata.len(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        }
    }
}

const WORLD_PERMISSIONS: u32 = 0o007;

fn read_file(path: &Path, location: &str) -> Result<Zeroizing<Vec<u8>>, KeyringError> {
    let unreadable = |problem: String| KeyringError::Unreadable {
        location: location.to_owned(),
        problem,
    };
    // Opening a FIFO without a writer must not block.
    let file = cfgstore_os::open_nonblocking(path)
        .map_err(|error| unreadable(cfgstore_os::container::explain_unreadable(&error)))?;
    // Check the open file and not the path, which could be replaced in between.
    let metadata = file.metadata().map_err(|error| unreadable(error.to_string()))?;
    if !metadata.is_file() {
        return Err(unreadable("it is not a regular file".to_owned()));
    }
    let mode = metadata.mode() & 0o7777;
    if mode & WORLD_PERMISSIONS != 0 {
        return Err(KeyringError::Exposed {
            location: location.to_owned(),
            mode,
        });
    }
    let mut json = Zeroizing::new(Vec::with_capacity(
        MAX_KEYRING_BYTES.min(metadata.len() as usize) + 1,
    ));
    // Read one extra byte to detect a file that is too long.
    file.take(MAX_KEYRING_BYTES as u64 + 1)
        .read_to_end(&mut json)
        .map_err(|error| unreadable(error.to_string()))?;
    Ok(json)
}
