//! Finds the earlier content of files in the history, where no record has it.
//!
//! The history does not say which writes came from files, unless their comment has the directory's *mark*. A write gets
//! it if the server stores no records, as version 0.6.0 does not, and if it writes exactly its files.
//!
//! A version that `cfgctl` created together with another key, which equals its file, probably came from a file too. It
//! counts only while it is the newest, because any later write may have come from a file as well.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::{ChangeKind, Client, Error, HistoryChange, HistoryQuery, Range};
use cfgstore_common::redacted::is_placeholder;

use super::record::{Base, Version};
use crate::steps::check::ok_unless_outage;

/// For more keys than this, one call reads the history of the whole prefix.
const MAX_SINGLE_READS: usize = 20;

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

/// Returns the newest change with a mark.
pub fn find_marked<'a>(changes: &'a [HistoryChange], mark: &str) -> Option<&'a HistoryChange> {
    changes.iter().rev().find(|change| change.comment.contains(mark))
}

/// Returns the change in which `cfgctl` created a key, if `is_import` holds for its revision.
pub fn find_import(changes: &[HistoryChange], is_import: impl Fn(i64) -> bool) -> Option<&HistoryChange> {
    changes
        .iter()
        .rev()
        .find(|change| change.version == 1 && change.author.client == "cfgctl" && is_import(change.revision))
}

/// Returns the file that a change has written, or `None` if it has deleted the key or was redacted.
pub fn to_base(change: &HistoryChange) -> Option<Base> {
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
