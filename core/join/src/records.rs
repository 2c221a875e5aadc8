//! The records of a cluster's tokens and identities, which the server's `features/join` writes and a restore merges.

use std::collections::BTreeSet;

use cfgstore_store::State;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Address, HOST_USER_PREFIX, Kind, now, pb};

/// The record of a join token. Times are Unix seconds.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TokenRecord {
    /// The role in which its holder joins.
    pub kind: Kind,
    /// The hash of the token's secret, which itself is not stored.
    pub secret_hash: String,
    /// The user as whom a token of the kind `User` logs in.
    pub user: String,
    /// The roles of its hosts.
    pub roles: Vec<String>,
    /// Whether its creator has asked that its hosts may change variables. Only the status reads this, and the roles
    /// decide.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writes_variables: bool,
    /// When it expires.
    pub expires: u64,
    /// `None` makes the token reusable without a limit.
    pub max_uses: Option<u32>,
    /// How often it was used.
    pub uses: u32,
    /// How long an ephemeral identity from this token may stay silent.
    pub forget_after_secs: u64,
    /// The time at which the logins from this token end, if they do.
    pub logins_end: Option<u64>,
    /// Set only for a personal token, which a person has created for themselves after a sign-in (with a password or
    /// single sign-on). Despite its name it is no time, but the revision of the users and roles at that sign-in.
    pub signed_in_at: Option<u64>,
    /// The members' addresses that the token contains.
    #[serde(default)]
    pub endpoints: Vec<String>,
    /// Who has created the token. Versions before 0.5 neither note nor keep that.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub creator: String,
}

impl TokenRecord {
    /// Describes the token, which has this id.
    pub fn info(&self, id: &str) -> pb::TokenInfo {
        pb::TokenInfo {
            id: id.to_owned(),
            kind: self.kind.name().to_owned(),
            user: self.user.clone(),
            roles: self.roles.clone(),
            expires: self.expires,
            max_uses: self.max_uses.unwrap_or(0),
            uses: self.uses,
            creator: self.creator.clone(),
        }
    }

    /// Returns whether the token has neither expired nor been used up.
    pub fn is_usable(&self) -> bool {
        now() < self.expires && self.max_uses.is_none_or(|max_uses| self.uses < max_uses)
    }

    /// Returns whether the token stays valid when the CA is rotated to shut out a removed member. Two kinds do not:
    ///
    /// - A member token, because the removed member could pose as the cluster with the old CA, and so receive it.
    /// - A personal token, because the removed member could have forged the sign-in that created it.
    pub fn survives_ca_rotation(&self) -> bool {
        self.kind != Kind::Member && self.signed_in_at.is_none()
    }

    /// Returns whether the logins from this token are still valid. They end at `logins_end`, or when their user is
    /// deleted. Those from a personal token also end when the password changes.
    pub fn has_valid_logins(&self, state: &State) -> bool {
        let Some(user) = state.auth().user(&self.user) else {
            return false;
        };
        let is_in_time = self.logins_end.is_none_or(|end| now() < end);
        let has_same_password = self
            .signed_in_at
            .is_none_or(|revision| user.password_revision <= revision);
        is_in_time && has_same_password
    }
}

/// The owner of a key: a member, an application host or a login.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Identity {
    /// Its role.
    pub kind: Kind,
    /// The name of the machine, or of a login's user.
    pub name: String,
    /// The id of the token with which it joined.
    pub token: String,
    /// How far it has come.
    pub stage: JoinStage,
    /// The roles of that token, whose own record is soon deleted. An identity from version 0.3.0 lacks them.
    #[serde(default)]
    pub token_roles: Option<Vec<String>>,
    /// The [`TokenRecord::writes_variables`] of that token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writes_variables: bool,
    /// Whether a *rejoin* is under way, in which this identity presents another token to get its kind and rights.
    /// `token` is then the new one, and a member may be missing from Raft's membership for the moment.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_changing: bool,
    /// Only a member has an address.
    pub address: Option<Address>,
    /// The fingerprint of the CA that a member or host is known to use.
    pub authority: String,
    /// When its certificate expires, in Unix seconds.
    pub certificate_expires: u64,
    /// How long an ephemeral identity may stay silent before it is forgotten. Any other has `None`.
    pub forget_after_secs: Option<u64>,
    /// When it was last seen. For an ephemeral identity, this lags by up to half of `forget_after_secs`.
    pub seen: u64,
}

/// How far an identity has come. Only one that has joined may connect.
#[derive(Clone, Copy, Default, PartialEq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JoinStage {
    /// The key is registered, but its user or its entry in Raft's membership may not exist yet.
    Joining,
    /// It may connect.
    #[default]
    Joined,
    /// An administrator has removed it. Without this mark, an ephemeral host would think that it was forgotten, and
    /// join again. A member has it until [its data keys are replaced](Identity::awaits_rotation).
    Removed,
}

impl Identity {
    /// Returns the present roles of its user.
    pub fn roles(&self, state: &State) -> BTreeSet<String> {
        match state.auth().user(&self.user()) {
            Some(user) => user.roles.iter().cloned().collect(),
            None => BTreeSet::new(),
        }
    }

    /// Returns whether this is a removed member that still knows the newest data keys. The leader replaces them.
    pub fn awaits_rotation(&self) -> bool {
        self.kind == Kind::Member && self.stage == JoinStage::Removed
    }

    /// Returns the name of the store's user as which it acts.
    pub fn user(&self) -> String {
        match self.kind {
            Kind::User => self.name.clone(),
            Kind::Member | Kind::Host => format!("{HOST_USER_PREFIX}{}", self.name),
        }
    }
}

/// Returns the record with this key, unless it is missing or cannot be trusted.
pub fn read_record<T: DeserializeOwned>(state: &State, key: &[u8]) -> Option<T> {
    let record = state.get(key)?;
    // Until the member has moved the clients' keys out of this folder, a record could be forged.
    if !state.is_server_key(key) {
        return None;
    }
    serde_json::from_slice(record.value()).ok()
}
