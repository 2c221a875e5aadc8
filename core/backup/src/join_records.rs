//! Finds a cluster's tokens and identities in a state.

use std::ops::ControlFlow;

use cfgstore_common::namespace::JOIN_PREFIX;
use cfgstore_join::Kind;
use cfgstore_join::records::{Identity, JoinStage, read_record};
use cfgstore_store::{KeyRange, Record, State, prefix_range_end};

pub(crate) const AUTHORITIES: &str = "ca";
pub(crate) const IDENTITIES: &str = "key/";
pub(crate) const TOKENS: &str = "token/";
pub(crate) const UNHEARD: &str = "unheard/";

/// Returns whether an identity comes and goes by itself, as a container does. The mark of a removal stays.
pub(crate) fn is_ephemeral(identity: &Identity) -> bool {
    identity.forget_after_secs.is_some() && identity.stage != JoinStage::Removed
}

/// Returns the user of a member or a host, and `None` for a login.
pub(crate) fn machine_user(identity: &Identity) -> Option<String> {
    (identity.kind != Kind::User).then(|| identity.user())
}

/// Returns the store key of a record, or the prefix of a folder if `name` is empty.
pub(crate) fn key(folder: &str, name: &str) -> Vec<u8> {
    [JOIN_PREFIX, folder.as_bytes(), name.as_bytes()].concat()
}

/// Returns the live records whose keys begin with a prefix.
pub(crate) fn records_below<'a>(state: &'a State, prefix: &[u8]) -> Vec<&'a Record> {
    let mut records = Vec::new();
    state.each_key(KeyRange::new(prefix, &prefix_range_end(prefix)), |record| {
        records.push(record);
        ControlFlow::Continue(())
    });
    records
}

/// Returns the records of a folder. There are none while clients could have written them.
pub(crate) fn folder<'a>(state: &'a State, folder: &str) -> Vec<&'a Record> {
    let prefix = key(folder, "");
    if !state.is_server_key(&prefix) {
        return Vec::new();
    }
    records_below(state, &prefix)
}

pub(crate) fn identities(state: &State) -> impl Iterator<Item = (&Record, Identity)> {
    let records = folder(state, IDENTITIES).into_iter();
    records.filter_map(|record| Some((record, read_record(state, record.key())?)))
}
