//! The conditions under which a plan stays right.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

use super::Stored;

/// Every encrypted value that cfgstore writes sorts between these two.
const BEFORE_ENVELOPES: &[u8] = br#"{"$sealed":"v"#;
const AFTER_ENVELOPES: &[u8] = br#"{"$sealed":"w"#;

/// A key, and the revision of its last change, or 0 if it is absent.
pub(super) type KeyRevision = (Vec<u8>, i64);

#[derive(Default)]
pub(super) struct Guards {
    /// Without these, a concurrent write could be lost.
    pub essential: BTreeSet<KeyRevision>,
    /// Without these, a new key could hide a field of a document that appears at the same time.
    pub of_new_keys: BTreeSet<KeyRevision>,
    /// These confirm what a member has read in a state that may be old. A client's reads are linearizable, and its
    /// transaction has no room for them.
    pub for_member: Vec<pb::Compare>,
}

impl Guards {
    pub fn confirm_revisions(&mut self, keys: impl IntoIterator<Item = KeyRevision>) {
        for (key, revision) in keys {
            self.confirm(&key, CompareResult::Equal, TargetUnion::ModRevision(revision));
        }
    }

    pub fn confirm_exists(&mut self, key: &[u8]) {
        self.confirm(key, CompareResult::Greater, TargetUnion::ModRevision(0));
    }

    /// Confirms that a key is not encrypted. Unlike a revision, this guard lets concurrent puts of the key pass.
    pub fn confirm_plaintext(&mut self, key: &[u8], stored: Option<Stored<'_>>) {
        let bound = |text: &'static [u8]| TargetUnion::Value(Bytes::from_static(text));
        match stored {
            Some(stored) if stored.value < BEFORE_ENVELOPES => {
                self.confirm(key, CompareResult::Less, bound(BEFORE_ENVELOPES));
            }
            Some(stored) if stored.value > AFTER_ENVELOPES => {
                self.confirm(key, CompareResult::Greater, bound(AFTER_ENVELOPES));
            }
            _ => self.confirm_revisions([(key.to_vec(), stored.map_or(0, |stored| stored.mod_revision))]),
        }
    }

    fn confirm(&mut self, key: &[u8], result: CompareResult, operand: TargetUnion) {
        let target = match operand {
            TargetUnion::Value(_) => CompareTarget::Value,
            _ => CompareTarget::Mod,
        };
        self.for_member.push(pb::Compare {
            result: result.into(),
            target: target.into(),
            key: Bytes::copy_from_slice(key),
            target_union: Some(operand),
            ..pb::Compare::default()
        });
    }
}
