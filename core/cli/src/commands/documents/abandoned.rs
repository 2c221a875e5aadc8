//! Deletes the records of prefixes that have no keys any more. A deployment to such a prefix starts anew without them.
//!
//! No write tells that a prefix is abandoned. So the first run of each directory, which adds records, looks for them.

use std::collections::BTreeMap;

use cfgstore_client::{Apply, Client, Error, Range};
use cfgstore_proto::cfgstore::v1::AppliedFile;

use super::{owner, record};

const RECORDS_PER_REQUEST: usize = 100;

/// Deletes the abandoned records that the user may write. A failure only leaves them to a later run.
pub async fn forget_all(client: &Client) {
    let records = client.applied_files(b"").await.unwrap_or_default();
    let mut by_prefix = BTreeMap::<_, Vec<_>>::new();
    for record in &records {
        let deletions = by_prefix.entry(owner::prefix_of(&record.directory)).or_default();
        deletions.push(record::deletion(record));
    }
    for (prefix, deletions) in by_prefix {
        drop(forget_if_empty(client, prefix, &deletions).await);
    }
}

async fn forget_if_empty(client: &Client, prefix: &str, deletions: &[AppliedFile]) -> Result<(), Error> {
    let left = client.range(&Range::prefix(prefix).keys_only().limit(1)).await?;
    if !left.kvs.is_empty() {
        return Ok(());
    }
    // A record that is stored in the meantime stays.
    let request = Apply {
        if_unchanged_since: left.revision,
        ..Apply::default()
    };
    for batch in deletions.chunks(RECORDS_PER_REQUEST) {
        client.apply_files(&request, batch.to_vec()).await?;
    }
    Ok(())
}
