//! Finds out which values are in Laravel's own configuration cache, for a link with the option `keep-config-cache`.
//!
//! With that option, the application has the values of its last `config:cache`, whatever the store has now. The server
//! may be unable to read the cache itself, which holds the secrets. So PHP writes a sidecar file beside it, with one
//! line, which has the cache's [version](file_version) and the [`Fingerprint`] of the values.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use cfgstore_links::deployment::copies_live_first;
use cfgstore_links::frameworks::codeigniter;
use cfgstore_links::frameworks::laravel::CONSOLE;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link};
use cfgstore_os::StagedFile;
use rustix::fs::{Mode, OFlags};

use super::file_version;
use crate::{Cause, Fingerprint};

const MAX_SIDECAR_BYTES: u64 = 128;

fn sidecar_path(cache: &Path) -> PathBuf {
    cache.with_extension("cfgstore-values")
}

/// Records the values from which the present version of a cache was built.
pub fn write_fingerprint(cache: &Path, values: Fingerprint) -> io::Result<()> {
    let version = file_version(cache)?;
    let mut staged = StagedFile::new(&sidecar_path(cache), 0o644)?;
    staged.file.set_permissions(Permissions::from_mode(0o644))?;
    writeln!(staged.file, "{version} {}", values.0)?;
    staged.commit()
}

/// Returns the values in a cache, or `None` without a cache. They are unknown unless the sidecar file describes this
/// very version.
pub fn read_fingerprint(cache: &Path) -> io::Result<Option<Fingerprint>> {
    let version = match file_version(cache) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        version => version?,
    };
    Ok(Some(
        read_sidecar(cache, &version).unwrap_or(Fingerprint::UNKNOWN),
    ))
}

fn read_sidecar(cache: &Path, version: &str) -> Option<Fingerprint> {
    // The site may have put a symbolic link or a pipe in the sidecar's place.
    let flags = OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let file = File::from(rustix::fs::open(sidecar_path(cache), flags, Mode::empty()).ok()?);
    let text = io::read_to_string(file.take(MAX_SIDECAR_BYTES)).ok()?;

    let number = text.strip_prefix(&format!("{version} "))?.trim();
    number.parse().ok().map(Fingerprint)
}

/// Returns why a framework's cache may keep the `wanted` values from a link's application, or `None` if no cache does.
/// Of several deployed copies, the live one is examined.
pub(crate) fn check_framework_cache(link: &Link, wanted: Fingerprint) -> Option<Cause> {
    // Without the option, Laravel has no cache on disk. But CodeIgniter may have one, which no link turns off.
    if !link.has_option(KEEP_CONFIG_CACHE) {
        let application = copies_live_first(&link.directory).next()?;
        let has_cache = application.join(codeigniter::CONFIG_CACHE).exists();
        return has_cache.then_some(Cause::CodeigniterCache);
    }

    let application = copies_live_first(&link.directory).find(|copy| copy.join(CONSOLE).exists());
    let Some(cache) = application.and_then(|application| link.config_cache_in(&application)) else {
        return Some(Cause::UnseenCache);
    };
    match read_fingerprint(&cache) {
        Ok(Some(cached)) if cached != wanted => Some(Cause::OldCache),
        Ok(_) => None,
        Err(_) => Some(Cause::UnseenCache),
    }
}
