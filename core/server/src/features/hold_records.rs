//! Makes the records that tell the hosts of a restored store to stop holding on to variables.
//!
//! A host notices by itself that a variable has been written. Everything else needs a record, because the host may be
//! switched off at the time: a deletion, the acceptance of the backup's values, and a revocation.

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_host::host::applied_rights::VERSION_KEY;
use cfgstore_proto::cfgstore::v1::Difference;
use cfgstore_store::{Put, State, TxnOp, release_variables};

/// Each agent gets the records with its permissions, so their number is limited.
const MAX_RECORDS: usize = 4_000;

/// Returns the writes that release `scopes`, which are the keys of deleted variables or the folders of environments. It
/// returns none for a store that was never restored.
pub(super) fn release<'a>(state: &State, scopes: impl Iterator<Item = &'a str>) -> Vec<TxnOp> {
    if state.ancestors().is_empty() {
        return Vec::new();
    }
    let room = MAX_RECORDS.saturating_sub(state.released_variables().len());
    with_signal(scopes.take(room).map(release_variables).collect())
}

/// Returns the writes that release the variables which a change set deletes.
pub(super) fn release_deleted(state: &State, differences: &[Difference]) -> Vec<TxnOp> {
    let is_variable = |key: &&str| {
        Name::of_key(key.as_bytes())
            .is_some_and(|(environment, name)| !name.is_empty() && state.has_environment(&environment))
    };
    let deleted = differences
        .iter()
        .filter(|difference| difference.proposed.is_none());
    let keys = deleted.filter_map(|difference| str::from_utf8(&difference.key).ok());
    release(state, keys.filter(is_variable))
}

/// Adds the write that makes the members send the records to their hosts.
pub(super) fn with_signal(mut records: Vec<Put>) -> Vec<TxnOp> {
    if !records.is_empty() {
        let version = Put::new(
            Bytes::from_static(VERSION_KEY.as_bytes()),
            Bytes::from_static(b"1"),
        );
        records.push(version);
    }
    records.into_iter().map(TxnOp::Put).collect()
}
