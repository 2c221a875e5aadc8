//! Finds the earlier content of files in the history, for a directory that has no records.
//!
//! The history does not say which writes came from files. Three kinds of versions count as such, and the newest wins:
//!
//! - one that equals the present file;
//! - one that `cfgctl` created together with another key, which equals its file;
//! - one whose comment has this directory's *mark*. A write gets it if the server stores no records, as version 0.6.0
//!   does not, and if it writes exactly its files.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::{ChangeKind, Client, Error, HistoryChange, HistoryQuery, Range};
use cfgstore_common::redacted::is_placeholder;
use cfgstore_promotion::is_same_value;

use super::owner::folder_name;
use super::record::{Base, Version};
use crate::steps::check::ok_unless_outage;

/// For more keys than this, one call reads the history of the whole prefix.
const MAX_SINGLE_READS: usize = 20;

/// Returns the text that marks a comment.
pub fn mark(directory_name: &str) -> String {
    format!("[applied from {}]", folder_name(directory_name))
}

/// Returns the changes of each of `keys`, oldest first, or `None` if the server has no history.
pub async fn read(
    client: &Client,
    prefix: &str,
    keys: &[&str],
) -> Result<Option<HashMap<Bytes, Vec<HistoryChange>>>, Error> {
    let ranges = if keys.len() > MAX_SINGLE_READS {
        vec![Range::prefix(prefix)]
    } else {
        Vec::from_iter(keys.iter().map(Range::key))
    };
    let mut by_key = HashMap::<_, Vec<_>>::new();
    for range in ranges {
        let Some(changes) = ok_unless_outage(client.history(&HistoryQuery::of(range)).await)? else {
            return Ok(None);
        };
        for change in changes {
            by_key.entry(change.key.clone()).or_default().push(change);
        }
    }
    Ok(Some(by_key))
}

/// Returns the newest version of a key that came from its file. `file` is the present one, and `is_import` tells
/// whether a revision has created a key that equals its file.
pub fn find_base(
    changes: &[HistoryChange],
    file: &Option<Bytes>,
    mark: &str,
    is_import: impl Fn(i64) -> bool,
) -> Option<Base> {
    let is_deleted = changes.last()?.kind == ChangeKind::Delete;
    let is_from_file = |change: &&HistoryChange| {
        if change.comment.contains(mark) {
            return true;
        }
        let is_imported =
            change.version == 1 && change.author.client == "cfgctl" && is_import(change.revision);
        // A file for a deleted key is more likely new than left over, unless its neighbours came with it.
        let equals_file = !is_deleted && is_same_value(&Some(change.value.clone()), file);
        change.kind == ChangeKind::Put && (is_imported || equals_file)
    };

    let change = changes.iter().rev().find(is_from_file)?;
    if change.kind == ChangeKind::Delete || is_placeholder(&change.value) {
        return None;
    }
    Some(Base {
        value: change.value.clone(),
        is_complete: true,
        versions: vec![Version {
            revision: change.revision,
            value: change.value.clone(),
        }],
    })
}
