//! The file with the encryption keys that the readers of a mirror (the host's copy of the store in shared memory) may
//! use. It lies beside the mirror.
//!
//! Each line has an environment's name, a space and its keys. The file is no part of the mirror's generations, so a
//! copy of the mirror on disk never includes it.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::path::Path;

use crate::directory::{NEXT_NAME, open_or_create, remove_if_exists, set_permissions};
use crate::trust::{self, Directory};
use crate::{PublishError, PublisherOptions, ReadError};

pub(crate) const KEYS_NAME: &str = "keys";

/// Returns the keys of an environment, if the mirror in `dir` offers them.
pub fn offered_keys(dir: &Path, environment: &str) -> Result<Option<String>, ReadError> {
    let offered = all_offered_keys(dir)?
        .into_iter()
        .find(|(name, _)| name == environment);
    Ok(offered.map(|(_, keys)| keys))
}

/// Returns each environment whose keys the mirror in `dir` offers, with those keys.
pub fn all_offered_keys(dir: &Path) -> Result<Vec<(String, String)>, ReadError> {
    let directory = Directory::resolve(dir)?;
    let path = directory.path.join(KEYS_NAME);
    let (mut file, _) = match trust::open_file(&path, Some(directory.owner)) {
        Err(ReadError::NotFound { .. }) => return Ok(Vec::new()),
        opened => opened?,
    };

    let mut content = String::new();
    file.read_to_string(&mut content)
        .map_err(|error| ReadError::io(&path, "read", error))?;
    let lines = content.lines().filter_map(|line| line.split_once(' '));
    Ok(lines.map(|(name, keys)| (name.into(), keys.into())).collect())
}

/// Makes the file offer exactly these keys. The first result says whether the readers have lost an environment, which
/// they do even if the new file cannot be written.
pub(crate) fn replace_keys_file(
    dir: &Path,
    keys: &[(String, String)],
    options: &PublisherOptions,
) -> (bool, Result<(), PublishError>) {
    let path = dir.join(KEYS_NAME);
    let temporary = dir.join(NEXT_NAME);
    let old = fs::read_to_string(&path).unwrap_or_default();
    let new = String::from_iter(
        keys.iter()
            .flat_map(|(name, keys)| [name.as_str(), " ", keys, "\n"]),
    );
    if new == old {
        return (false, Ok(()));
    }
    if new.is_empty() {
        return (true, remove_if_exists(&path));
    }

    let has_lost_environment = old
        .lines()
        .filter_map(|line| line.split_once(' '))
        .any(|(old_name, _)| keys.iter().all(|(name, _)| name != old_name));

    let failed = |error: std::io::Error| match error.kind() {
        ErrorKind::NotFound => PublishError::Removed { path: dir.to_owned() },
        _ => PublishError::io(&path, "write", error),
    };
    let written = remove_if_exists(&temporary).and_then(|()| {
        let mut file = open_or_create(&temporary).map_err(failed)?;
        file.write_all(new.as_bytes()).map_err(failed)?;
        set_permissions(&file, &temporary, options.file_mode, options.gid)?;
        fs::rename(&temporary, &path).map_err(failed)
    });
    if written.is_err() {
        let _ = fs::remove_file(&temporary);
        // The old file must not go on offering keys that have been revoked.
        if has_lost_environment {
            let _ = fs::remove_file(&path);
        }
    }
    (has_lost_environment, written)
}
