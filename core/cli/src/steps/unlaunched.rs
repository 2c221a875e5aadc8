//! Tells a flag that waits for its launch from one that somebody has turned off. Only the first kind may be turned on by
//! a promotion or an import.

use bytes::Bytes;
use cfgstore_client::{ChangeKind, Client, Error, HistoryQuery, Range};
use cfgstore_flags::FlagState;
use cfgstore_promotion::is_disabled_flag;

use super::check::ok_unless_outage;

/// Returns whether the history has every version of a flag, and it is off in the same way in all of them. A kill of a
/// flag that was only disabled changes that way.
pub async fn is_unlaunched_flag(client: &Client, key: &Bytes) -> Result<bool, Error> {
    let query = HistoryQuery::of(Range::key(key));
    let changes = ok_unless_outage(client.history(&query).await)?.unwrap_or_default();
    // The history loses its oldest changes first.
    let is_complete = changes.first().is_some_and(|first| first.version == 1);
    let puts = changes.iter().filter(|change| change.kind == ChangeKind::Put);
    let values = Vec::from_iter(puts.map(|put| &put.value));
    let is_always_off = values
        .iter()
        .all(|&value| is_disabled_flag(key, &Some(value.clone())));
    let has_one_state = values
        .windows(2)
        .all(|pair| FlagState::of(pair[0]) == FlagState::of(pair[1]));
    Ok(is_complete && is_always_off && has_one_state)
}
