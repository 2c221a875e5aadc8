//! With `keep-config-cache`, Laravel has the values of its last `config:cache`. A note beside the cache says which.
//!
//! The server may be unable to read the cache itself, which has the secrets.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use cfgstore_links::deployment::live_first;
use cfgstore_links::frameworks::codeigniter;
use cfgstore_links::frameworks::laravel::{CONFIG_CACHE, CONSOLE};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link};
use cfgstore_os::StagedFile;
use rustix::fs::{Mode, OFlags};

use crate::{Cause, Fingerprint};

const NOTE: &str = "bootstrap/cache/config.cfgstore-values";
const MAX_NOTE_BYTES: u64 = 128;

/// Returns a text that changes whenever the cache is written, or `None` without a cache.
pub fn version(application: &Path) -> io::Result<Option<String>> {
    match application.join(CONFIG_CACHE).metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(|it| Some(format!("{}.{:09} {}", it.mtime(), it.mtime_nsec(), it.len()))),
    }
}

/// Notes the values from which this version of the cache was built.
pub fn note(application: &Path, version: &str, values: Fingerprint) -> io::Result<()> {
    let mut staged = StagedFile::new(&application.join(NOTE), 0o644)?;
    staged.file.set_permissions(Permissions::from_mode(0o644))?;
    writeln!(staged.file, "{version} {}", values.0)?;
    staged.commit()
}

/// Returns the values in an application's cache, or `None` without a cache.
pub fn values(application: &Path) -> io::Result<Option<Fingerprint>> {
    let noted = |version: String| {
        let flags = OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let file = File::from(rustix::fs::open(application.join(NOTE), flags, Mode::empty()).ok()?);
        let text = io::read_to_string(file.take(MAX_NOTE_BYTES)).ok()?;
        text.strip_prefix(&format!("{version} "))?.trim().parse().ok()
    };
    Ok(version(application)?.map(|it| noted(it).map_or(Fingerprint::UNKNOWN, Fingerprint)))
}

/// Says what is wrong with the cache of a link's live copy.
pub(crate) fn examine(link: &Link, wanted: Fingerprint) -> Option<Cause> {
    if !link.has(KEEP_CONFIG_CACHE) {
        let application = live_first(&link.directory).next()?;
        return application
            .join(codeigniter::CONFIG_CACHE)
            .exists()
            .then_some(Cause::CodeigniterCache);
    }
    let application = live_first(&link.directory).find(|it| it.join(CONSOLE).exists());
    match application.map(|it| values(&it)) {
        Some(Ok(found)) => found.filter(|it| *it != wanted).map(|_| Cause::OldCache),
        _ => Some(Cause::UnseenCache),
    }
}
