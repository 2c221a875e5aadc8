//! With `keep-config-cache`, Laravel has the values of its last `config:cache`. A note beside the cache says which.
//!
//! The server may be unable to read the cache itself, which has the secrets.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use cfgstore_links::deployment::live_first;
use cfgstore_links::frameworks::codeigniter;
use cfgstore_links::frameworks::laravel::CONSOLE;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link};
use cfgstore_os::StagedFile;
use rustix::fs::{Mode, OFlags};

use crate::notes::version_of;
use crate::{Cause, Fingerprint};

const MAX_NOTE_BYTES: u64 = 128;

fn note_beside(cache: &Path) -> PathBuf {
    cache.with_extension("cfgstore-values")
}

/// Returns a text that changes whenever the cache is written, or `None` without a cache.
pub fn version(cache: &Path) -> io::Result<Option<String>> {
    match version_of(cache) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

/// Notes the values from which this version of the cache was built.
pub fn note(cache: &Path, version: &str, values: Fingerprint) -> io::Result<()> {
    let mut staged = StagedFile::new(&note_beside(cache), 0o644)?;
    staged.file.set_permissions(Permissions::from_mode(0o644))?;
    writeln!(staged.file, "{version} {}", values.0)?;
    staged.commit()
}

/// Returns the values in a cache, or `None` without one.
pub fn values(cache: &Path) -> io::Result<Option<Fingerprint>> {
    let noted = |version: String| {
        let flags = OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let file = File::from(rustix::fs::open(note_beside(cache), flags, Mode::empty()).ok()?);
        let text = io::read_to_string(file.take(MAX_NOTE_BYTES)).ok()?;
        text.strip_prefix(&format!("{version} "))?.trim().parse().ok()
    };
    Ok(version(cache)?.map(|it| noted(it).map_or(Fingerprint::UNKNOWN, Fingerprint)))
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
    let cache = application.and_then(|application| link.config_cache_in(&application));
    match cache.map(|cache| values(&cache)) {
        Some(Ok(found)) => found.filter(|it| *it != wanted).map(|_| Cause::OldCache),
        _ => Some(Cause::UnseenCache),
    }
}
