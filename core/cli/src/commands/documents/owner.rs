//! Decides which records belong to the directory that is applied, because --prune deletes only their keys.
//!
//! A record names its directory as `PATH → PREFIX`. A pipeline may check the same files out at another path each time,
//! so a directory is also recognised by its files. It then keeps the name that it has in the records.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use cfgstore_proto::cfgstore::v1::AppliedFile;

use super::source::SourceFiles;
use crate::arguments::Apply;

const SEPARATOR: &str = " → ";

/// How a recorded directory compares with the files at hand.
#[derive(Default)]
struct Overlap {
    recorded_keys: usize,
    /// How many of those keys have a file now.
    shared_keys: usize,
}

/// Returns the name under which the directory has its records, or gets them.
pub fn directory_name(arguments: &Apply, source: &SourceFiles, records: &[AppliedFile]) -> String {
    let mut path = fs::canonicalize(&arguments.directory).unwrap_or_else(|_| arguments.directory.clone());
    if !source.is_complete {
        path.pop();
    }
    let own_name = format!("{}{SEPARATOR}{}", path.display(), arguments.prefix);

    let mut overlaps = BTreeMap::<&str, Overlap>::new();
    for record in records {
        let name = str::from_utf8(&record.key[arguments.prefix.len()..]);
        let overlap = overlaps.entry(&record.directory).or_default();
        overlap.recorded_keys += 1;
        overlap.shared_keys += usize::from(name.is_ok_and(|name| source.documents.contains_key(name)));
    }
    overlaps.retain(|_, overlap| overlap.shared_keys > 0);
    if overlaps.contains_key(own_name.as_str()) {
        return own_name;
    }

    // A few shared keys are not enough under another name, because a file may have moved between two directories.
    overlaps.retain(|name, overlap| {
        let shares_most = 2 * overlap.shared_keys > source.documents.len()
            && 2 * overlap.shared_keys >= overlap.recorded_keys;
        shares_most || folder_name(name) == folder_name(&own_name)
    });
    let closest = overlaps
        .into_iter()
        .max_by_key(|(_, overlap)| overlap.shared_keys);
    closest.map_or(own_name, |(name, _)| name.to_owned())
}

/// Returns the last part of a directory's path, such as `config`.
pub fn folder_name(directory_name: &str) -> &str {
    let path = directory_name.split(SEPARATOR).next().unwrap_or_default();
    Path::new(path)
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default()
}
