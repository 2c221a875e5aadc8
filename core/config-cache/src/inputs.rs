//! The files of a Laravel application whose change outdates its cached configuration.
//!
//! Each request compares their metadata, and so notices a deployment or an edit of `.env`. As with Laravel's real
//! cache, a change in `config/` counts only after the next `config:cache`.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_links::frameworks::laravel;
use serde::{Deserialize, Serialize};

/// An empty file that turns caching on. `config:cache` writes it, and `config:clear` deletes it.
pub const MARKER_FILE: &str = "bootstrap/cache/config.cfgstore";

/// The paths of the files on which a cached configuration depends.
#[derive(Clone, Serialize, Deserialize)]
pub struct InputFiles {
    stamp: PathBuf,
    /// Laravel's own cache file, which turns caching on as the marker file does. `config:cache` writes this file
    /// instead of the marker file when it runs without stored variables, as during the build of a container image.
    real_cache: PathBuf,
    /// The list of packages, which each `composer install` writes again.
    packages: PathBuf,
    /// Laravel prefers this dotenv file, such as `.env.production`, if it exists.
    own_dotenv: Option<PathBuf>,
    dotenv: PathBuf,
}

/// Identifies the content of the marker file, the real cache, the list of packages and the dotenv file, in this order.
/// A missing file has `None`.
#[derive(Clone, Copy, PartialEq, Hash, Serialize, Deserialize)]
pub struct InputVersions([Option<FileVersion>; 4]);

/// The metadata that changes when a file is written or replaced.
#[derive(Clone, Copy, PartialEq, Hash, Serialize, Deserialize)]
struct FileVersion {
    inode: u64,
    size_bytes: u64,
    /// The time of the last change, in seconds and nanoseconds.
    changed: (i64, i64),
}

impl InputVersions {
    /// Returns whether both are equal but for the dotenv file.
    pub(crate) fn equals_except_dotenv(self, other: InputVersions) -> bool {
        // The dotenv file is the last of the four.
        self.0[..3] == other.0[..3]
    }
}

impl InputFiles {
    /// Returns the paths in an application. `app_env` is the request's `APP_ENV`.
    pub fn in_application(application: &Path, app_env: Option<&str>) -> InputFiles {
        // Whether the file exists is tested at each use.
        let assume_exists = |_: &str| true;
        InputFiles {
            stamp: application.join(MARKER_FILE),
            real_cache: application.join(laravel::CONFIG_CACHE),
            packages: application.join(laravel::PACKAGE_MANIFEST),
            own_dotenv: laravel::app_env_dotenv_file(app_env, assume_exists)
                .map(|name| application.join(name)),
            dotenv: application.join(".env"),
        }
    }

    /// Reads the metadata of the files. Returns `None` if caching is off, because neither the marker file nor the real
    /// cache exists. Every request calls this.
    pub fn read_versions(&self) -> Option<InputVersions> {
        let stamp = read_file_version(&self.stamp);
        let real_cache = read_file_version(&self.real_cache);
        if stamp.is_none() && real_cache.is_none() {
            return None;
        }

        let dotenv = self
            .own_dotenv
            .as_deref()
            .and_then(read_file_version)
            .or_else(|| read_file_version(&self.dotenv));
        Some(InputVersions([
            stamp,
            real_cache,
            read_file_version(&self.packages),
            dotenv,
        ]))
    }

    /// Returns the dotenv file that Laravel loads.
    pub fn active_dotenv(&self) -> &Path {
        let own = self.own_dotenv.as_ref().filter(|file| file.exists());
        own.unwrap_or(&self.dotenv)
    }
}

fn read_file_version(file: &Path) -> Option<FileVersion> {
    let metadata = file.metadata().ok()?;
    Some(FileVersion {
        inode: metadata.ino(),
        size_bytes: metadata.size(),
        changed: (metadata.ctime(), metadata.ctime_nsec()),
    })
}

/// Writes a new marker file, which turns caching on and outdates the cached configurations of an application.
pub fn write_marker_file(application: &Path) -> io::Result<()> {
    let stamp = application.join(MARKER_FILE);
    // The old marker file is removed first. It may belong to another user, or be a symbolic link that root must not
    // follow.
    match fs::remove_file(&stamp) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::create_new(stamp).map(drop),
    }
}
