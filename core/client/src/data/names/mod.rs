//! Turns a transaction on names into one on keys. A member does that with its own state. A client runs the same code
//! where the member cannot: for its keyring, for a proposal, and at a server without the call.
//!
//! A *name* is a key, or a *field* of the JSON document in a key, as `database.port` is of `database`. `resolve.rs`
//! decides which, and `plan.rs` what each write does. A plan holds only while the keys that it has read stay as they
//! were, so its transaction has a *guard* for each.

mod guards;
mod plan;
mod resolve;
#[cfg(test)]
mod tests;
mod wording;

use cfgstore_proto::cfgstore::v1::{FalseCondition, WriteNamesRequest};
use cfgstore_proto::etcdserverpb as pb;

use crate::data::keyspace::Keyspace;
use crate::data::txn::Txn;
use crate::error::{Error, Result};
pub(crate) use plan::as_json;

/// The keys on which a plan rests. All keys include their prefixes.
pub trait Keys {
    /// Returns a key if it is known to exist. A member also knows those that its caller may not read.
    fn get(&self, key: &[u8]) -> Option<Stored<'_>>;

    /// Returns whether the caller may read a key.
    fn may_read(&self, key: &[u8]) -> bool;

    /// Returns whether a value for this key is encrypted after the plan is made.
    fn will_seal(&self, _key: &[u8]) -> bool {
        false
    }
}

/// A key that exists.
#[derive(Clone, Copy)]
pub struct Stored<'a> {
    /// The value, which is decrypted if that is possible.
    pub value: &'a [u8],
    /// Whether the store has the value encrypted.
    pub is_sealed: bool,
    /// Why the keyring has refused the value.
    pub unopened: Option<&'a Error>,
    /// The revision that created the key.
    pub create_revision: i64,
    /// The revision of its last change.
    pub mod_revision: i64,
    /// The id of its lease, or 0.
    pub lease: i64,
}

/// What a transaction on names does with the keys as they are now.
pub struct Plan {
    /// The writes of keys, with the caller's conditions and the guards that every server needs.
    pub(crate) txn: Txn,
    /// The guards that only a member adds, because its state may be old.
    member_guards: Vec<pb::Compare>,
    /// The caller's conditions that do not hold.
    pub false_conditions: Vec<FalseCondition>,
    /// Why the writes must not happen. It may tell of a key that the caller cannot read, so a member first checks that
    /// the caller may make them.
    pub objection: Option<Error>,
    /// Whether the plan rests on a key that the caller may not read. No guard can name such a key.
    pub is_unguarded: bool,
    /// The first key whose new value or lease comes from its old one. Concurrent plans for it conflict.
    pub rewritten_key: Option<Vec<u8>>,
    /// Whether it removes a field.
    pub removes_field: bool,
}

impl Plan {
    /// Makes the plan, or refuses a write whose meaning is unclear or impossible.
    pub fn new(request: &WriteNamesRequest, keys: &dyn Keys) -> Result<Plan> {
        plan::make(request, keys)
    }

    /// Returns whether the plan has a write to make, and nothing stands against it.
    pub fn should_commit(&self) -> bool {
        self.txn.writes() && self.false_conditions.is_empty() && self.objection.is_none()
    }

    /// Returns a member's transaction, and for each of its writes the time to live in seconds, or 0.
    pub fn for_member(&self) -> Result<(pb::TxnRequest, Vec<i64>)> {
        let mut request = self.txn.to_wire(&Keyspace::new(Vec::new())?)?;
        request.compare.extend_from_slice(&self.member_guards);
        // After a failure, the next plan finds the cause.
        request.failure.clear();
        Ok((request, self.txn.ttls_secs()))
    }
}
