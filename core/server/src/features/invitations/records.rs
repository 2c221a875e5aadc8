//! Stores invitations, the links with which people create their own user, as JSON records below `/_cfgstore/invite/`.
//!
//! A record's key has the SHA-256 of the link's secret, so reading the store reveals no link.

use std::cmp::Reverse;

use bytes::Bytes;
use cfgstore_common::namespace::INVITE_PREFIX;
use cfgstore_join::{now, pb};
use cfgstore_store::{Range, State, Txn, prefix_range_end};
use serde::{Deserialize, Serialize};

use crate::features::change_sets::records::{put_or_delete, require_revision};

/// Whether an invitation can still be accepted. `Expired` and `Restored` are never stored: [`get`] derives them.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InvitationStage {
    #[default]
    Open,
    Accepted,
    Revoked,
    Expired,
    /// The invitation was open in a backup from which the store was restored. It is refused, because it may have been
    /// used or revoked after the backup was made.
    Restored,
}

/// A stored invitation.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct InvitationRecord {
    /// The record's key in the store.
    #[serde(skip)]
    pub key: Bytes,
    /// The revision that last wrote the record, or 0 if it is not stored yet.
    #[serde(skip)]
    pub revision: i64,
    /// The name of the user that the invitation creates.
    pub user: String,
    /// The name of a predefined role: `viewer`, `editor` or `approver`.
    pub role: String,
    /// The application, or its environment, to which `role` applies, such as `shop/prod`.
    pub scope: String,
    /// The store's roles that the user gets.
    pub roles: Vec<String>,
    /// The name of the person who created the invitation, for display.
    pub invited_by: String,
    /// The address of the web console, with which the link begins.
    pub console_url: String,
    /// When the invitation expires, in Unix seconds.
    pub expires: u64,
    /// The cluster that has created the invitation. A restored one has another id.
    pub cluster_id: u64,
    pub stage: InvitationStage,
}

/// Returns the key of the invitation whose link has this secret.
pub fn key_for_secret(secret: &str) -> Bytes {
    let hash = cfgstore_tls::fingerprint(secret.as_bytes());
    [INVITE_PREFIX, hash.as_bytes()].concat().into()
}

/// Returns the invitation under a key, with the stage that it has now.
pub fn get(state: &State, cluster_id: u64, key: &[u8]) -> Option<InvitationRecord> {
    let stored = state.get(key)?;
    // Until the member has moved the clients' keys out of this folder, a record could be forged.
    if !state.is_server_key(key) {
        return None;
    }
    let record: InvitationRecord = serde_json::from_slice(stored.value()).ok()?;
    let stage = match record.stage {
        InvitationStage::Open if record.expires <= now() => InvitationStage::Expired,
        InvitationStage::Open if record.cluster_id != cluster_id => InvitationStage::Restored,
        stage => stage,
    };
    Some(InvitationRecord {
        key: stored.key_bytes(),
        revision: stored.mod_revision(),
        stage,
        ..record
    })
}

/// Returns all invitations, the most recently created one first.
pub fn newest_first(state: &State, cluster_id: u64) -> Vec<InvitationRecord> {
    let range = Range {
        key: INVITE_PREFIX.into(),
        range_end: prefix_range_end(INVITE_PREFIX),
        ..Range::default()
    };
    let stored = state
        .range(&range)
        .map(|result| result.records)
        .unwrap_or_default();

    let mut sorted = Vec::from_iter(stored.iter());
    sorted.sort_by_key(|record| Reverse(record.create_revision()));
    sorted
        .iter()
        .filter_map(|record| get(state, cluster_id, record.key()))
        .collect()
}

impl InvitationRecord {
    /// Sets the stage, and adds the write of the whole record to `txn`. The transaction fails if the record has changed
    /// since it was read.
    pub fn set_stage(&mut self, stage: InvitationStage, txn: &mut Txn) {
        self.stage = stage;
        txn.compare
            .push(require_revision(self.key.clone(), self.revision));
        txn.success.push(put_or_delete(
            self.key.clone(),
            serde_json::to_vec(self).ok().map(Into::into),
        ));
    }

    /// Returns the invitation as clients see it.
    pub fn into_wire(self) -> pb::Invitation {
        let state = match self.stage {
            InvitationStage::Open => "open",
            InvitationStage::Accepted => "accepted",
            InvitationStage::Revoked | InvitationStage::Restored => "revoked",
            InvitationStage::Expired => "expired",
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
