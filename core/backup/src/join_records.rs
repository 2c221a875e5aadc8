//! Reads the parts of a cluster's tokens and identities that a restore needs. The server's `features/join/records.rs`
//! defines those records.

use std::ops::ControlFlow;

use cfgstore_common::namespace::JOIN_PREFIX;
use cfgstore_join::{HOST_USER_PREFIX, Kind};
use cfgstore_store::{KeyRange, Record, State, prefix_range_end};
use serde::Deserialize;
use serde::de::DeserializeOwned;

pub(crate) const AUTHORITIES: &str = "ca";
pub(crate) const IDENTITIES: &str = "key/";
pub(crate) const TOKENS: &str = "token/";
pub(crate) const UNHEARD: &str = "unheard/";

/// A member, an application host or a login.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Identity {
    pub kind: Kind,
    pub name: String,
    /// The id of the token with which it has joined.
    pub token: String,
    pub stage: String,
    forget_after_secs: Option<u64>,
}

impl Identity {
    /// Returns the user of a member or a host, and `None` for a login.
    pub fn machine_user(&self) -> Option<String> {
        if self.kind == Kind::User {
            return None;
        }
        Some(format!("{HOST_USER_PREFIX}{}", self.name))
    }

    /// Returns whether it comes and goes by itself, as a container does. The mark of a removal stays.
    pub fn is_ephemeral(&self) -> bool {
        self.forget_after_secs.is_some() && self.stage != "removed"
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Token {
    pub roles: Vec<String>,
    pub expires: u64,
    pub max_uses: Option<u32>,
    pub uses: u32,
}

/// Returns the store key of a record, or the prefix of a folder if `name` is empty.
pub(crate) fn key(folder: &str, name: &str) -> Vec<u8> {
    [JOIN_PREFIX, folder.as_bytes(), name.as_bytes()].concat()
}

pub(crate) fn parse<T: DeserializeOwned + Default>(record: &Record) -> T {
    serde_json::from_slice(record.value()).unwrap_or_default()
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
    records.map(|record| (record, parse(record)))
}
