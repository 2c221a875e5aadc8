//! The JSON records below `/_cfgstore/invite/`. Each is named by the SHA-256 of its secret.

use std::cmp::Reverse;

use bytes::Bytes;
use cfgstore_common::namespace::INVITE_PREFIX;
use cfgstore_join::{now, pb};
use cfgstore_store::{Range, State, Txn, prefix_range_end};
use serde::{Deserialize, Serialize};

use crate::features::change_sets::records::{unchanged, write};

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    #[default]
    Open,
    Accepted,
    Revoked,
    /// This stage and the next are never stored.
    Expired,
    /// The record comes from a backup, after which it may have been used or revoked.
    Restored,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Record {
    #[serde(skip)]
    pub key: Bytes,
    #[serde(skip)]
    pub revision: i64,
    pub user: String,
    pub role: String,
    pub scope: String,
    /// The roles that the user gets.
    pub roles: Vec<String>,
    pub invited_by: String,
    pub console_url: String,
    /// Unix seconds.
    pub expires: u64,
    pub cluster_id: u64,
    pub stage: Stage,
}

pub fn key_of(secret: &str) -> Bytes {
    [
        INVITE_PREFIX,
        cfgstore_tls::fingerprint(secret.as_bytes()).as_bytes(),
    ]
    .concat()
    .into()
}

/// Below the feature level, any client could have written the key.
pub fn get(state: &State, cluster_id: u64, key: &[u8]) -> Option<Record> {
    let stored = state.get(key).filter(|_| state.is_server_key(key))?;
    let record: Record = serde_json::from_slice(stored.value()).ok()?;
    let stage = match record.stage {
        Stage::Open if record.expires <= now() => Stage::Expired,
        Stage::Open if record.cluster_id != cluster_id => Stage::Restored,
        stage => stage,
    };
    Some(Record {
        key: stored.key_bytes(),
        revision: stored.mod_revision(),
        stage,
        ..record
    })
}

pub fn newest_first(state: &State, cluster_id: u64) -> Vec<Record> {
    let range = Range {
        key: INVITE_PREFIX.into(),
        range_end: prefix_range_end(INVITE_PREFIX),
        ..Range::default()
    };
    let found = state.range(&range).map(|found| found.records).unwrap_or_default();
    let mut found = Vec::from_iter(found.iter());
    found.sort_by_key(|it| Reverse(it.create_revision()));
    found
        .iter()
        .filter_map(|it| get(state, cluster_id, it.key()))
        .collect()
}

impl Record {
    /// Adds the write of a new stage to `txn`, which then fails if somebody else was faster.
    pub fn set_stage(&mut self, stage: Stage, txn: &mut Txn) {
        self.stage = stage;
        txn.compare.push(unchanged(self.key.clone(), self.revision));
        txn.success.push(write(
            self.key.clone(),
            serde_json::to_vec(self).ok().map(Into::into),
        ));
    }

    pub fn into_wire(self) -> pb::Invitation {
        let state = match self.stage {
            Stage::Open => "open",
            Stage::Accepted => "accepted",
            Stage::Revoked | Stage::Restored => "revoked",
            Stage::Expired => "expired",
        };
        pb::Invitation {
            user: self.user,
            role: self.role,
            scope: self.scope,
            state: state.to_owned(),
            invited_by: self.invited_by,
            expires: self.expires,
        }
    }
}
