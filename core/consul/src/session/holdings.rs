//! The sessions and the held keys of the whole cluster, as the host's watch reports them.

use std::collections::HashMap;

use bytes::Bytes;

use super::definition::Definition;
use crate::kv::entry::{Holder, Side};
use crate::kv::layout::Meaning;

#[derive(Default)]
pub(crate) struct Holdings {
    /// For each id, the lease if this host must renew it.
    sessions: HashMap<Bytes, Option<i64>>,
    /// The holder in each side record. The key may have been deleted since.
    holders: HashMap<Bytes, Box<Holder>>,
}

impl Holdings {
    /// Takes the new value and lease of a key, or its deletion. Returns whether that may need a release or a renewal.
    pub fn apply(&mut self, meaning: &Meaning, put: Option<(&[u8], i64)>, host: &str) -> bool {
        match (meaning, put) {
            (Meaning::Session(id), Some((value, lease))) => {
                let definition = Definition::decode(value);
                let is_renewed = definition.ends_with_host() && definition.node == host;
                (self.sessions).insert(Bytes::copy_from_slice(id), is_renewed.then_some(lease));
                is_renewed
            }
            (Meaning::Session(id), None) => self.sessions.remove(*id).is_some(),
            (Meaning::Side(name), put) => {
                let holder = put.and_then(|(value, _)| Side::decode(value).holder);
                let is_abandoned = holder.as_ref().is_some_and(|holder| self.has_ended(holder));
                match holder {
                    Some(holder) => self.holders.insert(Bytes::copy_from_slice(name), holder),
                    None => self.holders.remove(*name),
                };
                is_abandoned
            }
            _ => false,
        }
    }

    fn has_ended(&self, holder: &Holder) -> bool {
        !self.sessions.contains_key(holder.session.as_bytes())
    }

    pub(super) fn session_count(&self) -> usize {
        self.sessions.len()
    }

    pub(super) fn renewed_leases(&self) -> Vec<i64> {
        self.sessions.values().flatten().copied().collect()
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = (&Bytes, &Holder)> {
        self.holders.iter().map(|(name, holder)| (name, &**holder))
    }

    pub(super) fn held_by(&self, id: &str) -> Vec<Bytes> {
        let own = self.holders().filter(|(_, holder)| holder.session == id);
        own.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the names whose holder has ended.
    pub(super) fn abandoned(&self) -> Vec<(Bytes, Holder)> {
        let ended = self.holders().filter(|(_, holder)| self.has_ended(holder));
        ended
            .map(|(name, holder)| (name.clone(), holder.clone()))
            .collect()
    }
}
