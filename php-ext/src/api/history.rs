//! The history of keys, blame and rollback.

use bytes::Bytes;
use cfgstore_client::{HistoryChange, HistoryQuery, checked_comment};
use cfgstore_local::Writes;
use cfgstore_local::variable::mark_past_wrappers;

use super::exceptions::SealedError;
use super::session::{Session, check_revision, format_float};
use super::watch::{ChangeType, new_value};
use crate::engine::class::data_class;
use crate::engine::convert::{Converted, convert};
use crate::engine::json::Stored;
use crate::failure::{Result, invalid};

data_class! {
    /// A change with its time and author.
    pub struct HistoryEntry {
        r#type: ChangeType,
        key: Bytes,
        value: Stored,
        previous: Stored,
        revision: i64,
        error: Option<SealedError>,
        time: f64,
        author: String,
        verified: bool,
        client: String,
        address: String,
        comment: String,
    }
}

data_class! {
    /// One value in a document, and the change that set it.
    pub struct BlamedValue {
        path: String,
        value: Stored,
        change: Option<Converted<HistoryEntry>>,
    }
}

impl HistoryEntry {
    fn new(session: &Session, mut change: HistoryChange) -> HistoryEntry {
        if !session.scope.store.keeps_wrappers {
            mark_past_wrappers(b"", &mut change);
        }
        let author = change.author;
        let verified = !author.user.is_empty();
        HistoryEntry {
            r#type: change.kind.into(),
            key: session.relative(&change.key),
            value: new_value(change.kind, change.value, change.unopened.is_none()),
            previous: change.previous_value.into(),
            revision: change.revision,
            error: change.unopened.map(SealedError),
            time: change.time_unix_ms as f64 / 1000.0,
            author: if verified {
                author.user
            } else {
                author.client.clone()
            },
            verified,
            client: author.client,
            address: author.address,
            comment: change.comment,
        }
    }
}

pub fn check_limit(limit: i64) -> Result<u64> {
    u64::try_from(limit).map_err(|_| {
        invalid(format!(
            "limit is {limit}; expected a number of changes, or 0 for all"
        ))
    })
}

/// Converts Unix seconds to the milliseconds of a query, in which 0 means "no bound".
pub fn time_bound(name: &str, seconds: Option<f64>) -> Result<i64> {
    match seconds {
        None => Ok(0),
        Some(seconds) if seconds.abs() < 1e15 => Ok(((seconds * 1000.0).round() as i64).max(1)),
        Some(seconds) => Err(invalid(format!(
            "{name} is {}; expected seconds since 1970, or null for no bound",
            format_float(seconds)
        ))),
    }
}

pub fn list(session: &Session, query: &HistoryQuery) -> Result<Vec<HistoryEntry>> {
    let prefix_len = session.scope.prefix().len();
    let changes = session.run(async |client| client.history_by_name(prefix_len, query).await)?;
    Ok(changes
        .into_iter()
        .map(|change| HistoryEntry::new(session, change))
        .collect())
}

pub fn rollback(
    session: &Session,
    key: &[u8],
    is_prefix: bool,
    revision: i64,
    comment: &[u8],
) -> Result<i64> {
    let revision = check_revision(revision)?;
    let range = session.range(key, is_prefix)?;
    let comment = checked_comment(comment)?;
    let layers = session.layers();
    let request = async |client: cfgstore_client::Client| {
        client
            .rollback_by_name(layers, &range, revision, false, comment)
            .await
    };
    Ok(session
        .write(true, request, |restored| restored.revision)?
        .revision)
}

pub fn blame(session: &Session, key: &[u8]) -> Result<Vec<BlamedValue>> {
    let key = session.scope.full_key(key)?;
    let prefix_len = session.scope.prefix().len();
    let blame = session.run(async |client| client.blame_by_name(prefix_len, &key).await)?;
    // All values that come from one change share one object.
    let mut entries = vec![None; blame.changes.len()];
    for index in blame.leaves.iter().filter_map(|leaf| leaf.change) {
        if entries[index].is_none() {
            let entry = HistoryEntry::new(session, blame.changes[index].clone());
            entries[index] = Some(Converted::new(convert(&entry)?));
        }
    }
    let values = blame.leaves.into_iter().map(|leaf| BlamedValue {
        value: Stored::Bytes(leaf.value.to_json().into()),
        path: leaf.path,
        change: leaf.change.and_then(|index| entries[index].clone()),
    });
    Ok(values.collect())
}
