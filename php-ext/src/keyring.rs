//! Locates the keyring that seals and opens values.

use std::ffi::{CString, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::sync::{Arc, Mutex};

use cfgstore_client::ErrorKind;
use cfgstore_client::seal::{LiveKeyring, Source};
use cfgstore_common::IgnorePoison;

use crate::engine::is_within_basedir;
use crate::failure::{Failure, Result, invalid};

/// The value of `cfgstore.keyring` at startup, and its source with the environment of that time.
static CAPTURED: Mutex<Option<(Vec<u8>, Source)>> = Mutex::new(None);

/// Saves the environment that the keyring needs, because php-fpm clears it in its workers.
pub fn capture_environment(location: &[u8]) {
    let source = Source::parse(OsStr::from_bytes(location)).ok();
    *CAPTURED.lock().ignore_poison() = source.map(|source| (location.to_vec(), source.captured()));
}

/// Returns the keyring at `location` without reading it, or `None` if `location` is empty.
pub fn at(location: &[u8]) -> Result<Option<Arc<LiveKeyring>>> {
    if location.is_empty() {
        return Ok(None);
    }
    let source = match &*CAPTURED.lock().ignore_poison() {
        Some((captured, source)) if captured == location => source.clone(),
        _ => Source::parse(OsStr::from_bytes(location)).map_err(|error| invalid(error.to_string()))?,
    };
    // The process may change its working directory between two reads of the file.
    if matches!(&source, Source::File(path) if path.is_relative()) {
        return Err(invalid(
            "the keyring's path is not absolute; expected an absolute path, env:NAME, or \
             command:PROGRAM ARGUMENT…",
        ));
    }
    Ok(Some(Arc::new(LiveKeyring::new(source))))
}

/// Ensures that a location given by a script does not bypass `disable_functions` or `open_basedir`.
pub fn check_allowed_in_script(location: &[u8]) -> Result {
    let path = CString::new(location).map_err(|_| invalid("keyring has a NUL byte"))?;
    if location.starts_with(b"command:") {
        let message = "only php.ini may name a program that gives a keyring (cfgstore.keyring)";
        return Err(Failure::new(ErrorKind::Denied, message));
    }
    if location.starts_with(b"/") && !is_within_basedir(&path)? {
        let message = format!(
            "the keyring {} is outside of open_basedir; php.ini may name it (cfgstore.keyring)",
            path.to_string_lossy()
        );
        return Err(Failure::new(ErrorKind::Denied, message));
    }
    Ok(())
}

/// Describes a keyring in one line that contains no secret.
pub fn describe(keyring: &LiveKeyring) -> String {
    match keyring.current() {
        Ok(ring) => {
            let required = if ring.requires_sealed() {
                ", sealed values required"
            } else {
                ""
            };
            format!(
                "keys: {}, patterns: {}{required}",
                ring.ids().len(),
                ring.patterns().len()
            )
        }
        Err(error) => error.to_string(),
    }
}
