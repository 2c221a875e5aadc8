//! Finds the files that an earlier export has left for keys which no longer exist. Applying the directory would bring
//! those keys back.
//!
//! Such a file is deleted only if the key's history has its value, so nothing is lost that the store does not keep.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use cfgstore_client::{ChangeKind, Client, HistoryQuery, Range};
use cfgstore_documents::{Budget, Format, MAX_DOCUMENT_BYTES, Value};

use super::directory::list_files;
use super::wording::unknown_leftovers;
use crate::failure::Failure;
use crate::input::read_file;
use crate::steps::check::ok_unless_outage;

const FIRST_REVISION: i64 = 1;

/// Returns the files in `dir` to delete. `keys` are those that exist with the prefix. Fails if a file may be left over,
/// but may also be somebody's own.
pub async fn find(
    client: &Client,
    dir: &Path,
    prefix: &str,
    keys: &HashSet<Bytes>,
) -> Result<Vec<PathBuf>, Failure> {
    let mut leftovers = Vec::new();
    let mut doubtful = Vec::new();
    for (name, (file, format)) in list_files(dir).files {
        let key = format!("{prefix}{name}");
        if keys.contains(key.as_bytes()) {
            continue;
        }
        // `apply` refuses a file that it cannot read.
        let Some(content) = FileContent::read(&file, format) else {
            continue;
        };

        let range = Range::key(&key);
        let changes = ok_unless_outage(client.history(&HistoryQuery::of(range.clone())).await)?;
        let changes = changes.unwrap_or_default();
        let mut puts = changes.iter().filter(|change| change.kind == ChangeKind::Put);
        if puts.any(|put| content.equals(&put.value)) {
            leftovers.push(file);
        } else if !changes.is_empty() {
            doubtful.push(file);
        } else if content.looks_exported {
            // The key has never existed if its history is complete.
            let is_complete = ok_unless_outage(client.keys_at(&range, FIRST_REVISION).await)?.is_some();
            if !is_complete {
                doubtful.push(file);
            }
        }
    }
    if !doubtful.is_empty() {
        return Err(unknown_leftovers(&doubtful));
    }
    Ok(leftovers)
}

struct FileContent {
    bytes: Vec<u8>,
    /// `None` for a raw file.
    value: Option<Value>,
    /// Whether an export would write these very bytes for its value.
    looks_exported: bool,
}

impl FileContent {
    fn read(file: &Path, format: Option<Format>) -> Option<FileContent> {
        let bytes = read_file(file, MAX_DOCUMENT_BYTES).ok()?;
        let Some(format) = format else {
            return Some(FileContent {
                bytes,
                value: None,
                looks_exported: true,
            });
        };
        let value = format.parse_within(&bytes, &mut Budget::default()).ok()?;
        Some(FileContent {
            looks_exported: format.print(&value).is_ok_and(|text| text.as_bytes() == bytes),
            value: Some(value),
            bytes,
        })
    }

    fn equals(&self, stored: &[u8]) -> bool {
        match &self.value {
            Some(value) => Value::of_stored(stored).is_ok_and(|stored| stored == *value),
            None => self.bytes == stored,
        }
    }
}
