//! Tells a flag that waits for its launch from one that somebody has turned off. Only the first kind may be turned on by
//! a promotion or an import.

use bytes::Bytes;
use cfgstore_client::{ChangeKind, Client, Error, HistoryQuery, Range};
use cfgstore_promotion::is_disabled_flag;

use super::check::ok_unless_outage;

/// Returns whether the history has every version of a flag, and it is off in all of them.
pub async fn is_unlaunched_flag(client: &Client, key: &Bytes) -> Result<bool, Error> {
    let query = HistoryQuery::of(Range::key(key));
    let changes = ok_unless_outage(client.history(&query).await)?.unwrap_or_default();
    // The history loses its oldest changes first.
    let is_complete = changes.first().is_some_and(|first| first.version == 1);
    let mut puts = changes
        .into_iter()
        .filter(|change| change.kind == ChangeKind::Put);
    Ok(is_complete && puts.all(|put| is_disabled_flag(key, &Some(put.value))))
}
