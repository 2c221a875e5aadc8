//! Tracks the Consul sessions of the whole cluster and the keys that they hold, as the host's watch reports them.
//!
//! A key whose holder is no longer among the sessions is *abandoned*, and has to be released.

use std::collections::HashMap;

use bytes::Bytes;

use super::definition::Definition;
use crate::kv::entry::{Holder, SideRecord};
use crate::kv::layout::Meaning;
use crate::response::Refusal;

pub(super) const MAX_SESSIONS: usize = 10_000;
/// The limit for one host, which has to renew a lease for each such session.
const MAX_SESSIONS_WITHOUT_TTL: usize = 1_000;

/// The held keys whose sessions this host does not know.
pub(super) struct Abandoned {
    /// Their sessions have ended.
    pub of_own_prefix: Vec<(Bytes, Holder)>,
    /// Their sessions are below another `--consul-prefix`, where this host does not see them. They may still live.
    pub of_other_prefixes: Vec<(Bytes, Holder)>,
}

#[derive(Default)]
pub(crate) struct Holdings {
    /// The live sessions by id. The value is the session's lease if this host must renew it, which is so for its own
    /// sessions that end with the host. It is `None` for all others.
    sessions: HashMap<Bytes, Option<i64>>,
    /// The holder of each locked key, from its side record (a second key with the lock's state). The key itself may
    /// have been deleted since.
    holders: HashMap<Bytes, Box<Holder>>,
}

impl Holdings {
    /// Applies a change of one key: `put` is its new value and lease, or `None` for a deletion. Returns whether a
    /// background task may now have to release a key or renew a lease.
    pub fn apply(&mut self, meaning: &Meaning, put: Option<(&[u8], i64)>, host: &str) -> bool {
        match (meaning, put) {
            (Meaning::Session(id), Some((value, lease))) => {
                let definition = Definition::decode(value);
                let is_renewed = definition.ends_with_host() && definition.node == host;
                self.sessions
                    .insert(Bytes::copy_from_slice(id), is_renewed.then_some(lease));
                is_renewed
            }
            (Meaning::Session(id), None) => self.sessions.remove(*id).is_some(),
            (Meaning::Side(name), put) => {
                let holder = put.and_then(|(value, _)| SideRecord::decode(value).holder);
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

    /// Refuses a new session if the cluster or this host has reached its limit.
    pub(super) fn check_room(&self, new: &Definition) -> Result<(), Refusal> {
        let full = if self.sessions.len() >= MAX_SESSIONS {
            format!("the cluster has {MAX_SESSIONS} sessions")
        } else if new.ends_with_host() && self.renewed_leases().len() >= MAX_SESSIONS_WITHOUT_TTL {
            format!("this host has {MAX_SESSIONS_WITHOUT_TTL} sessions without a TTL")
        } else {
            return Ok(());
        };
        Err(Refusal::busy(format!(
            "{full} already; destroy those that are no longer used"
        )))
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

    /// Returns the held keys without a known session, on a host with this `--consul-prefix`.
    pub(super) fn abandoned(&self, prefix: &str) -> Abandoned {
        let ended = self.holders().filter(|(_, holder)| self.has_ended(holder));
        let (of_own_prefix, of_other_prefixes) = ended
            .map(|(name, holder)| (name.clone(), holder.clone()))
            .partition(|(_, holder)| holder.prefix.as_ref().is_none_or(|own| own == prefix));
        Abandoned {
            of_own_prefix,
            of_other_prefixes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUND: &[u8] = br#"{"node":"own","has_host_check":true}"#;

    #[test]
    fn a_key_is_abandoned_in_either_order_of_the_end_and_the_acquisition() {
        let mut holdings = Holdings::default();
        let mut apply =
            |meaning, value: Option<&[u8]>| holdings.apply(&meaning, value.map(|value| (value, 1)), "own");
        let held = Some(&br#"{"holder":{"session":"s"}}"#[..]);
        assert!(!apply(Meaning::Session(b"s"), Some(b"{}")) && !apply(Meaning::Side(b"a"), held));
        assert!(apply(Meaning::Session(b"s"), None) && apply(Meaning::Side(b"b"), held));
        apply(
            Meaning::Side(b"c"),
            Some(br#"{"holder":{"session":"t","prefix":"/a/"}}"#),
        );
        assert_eq!(
            ["/", "/a/"].map(|prefix| holdings.abandoned(prefix).of_own_prefix.len()),
            [2, 3]
        );
        holdings.apply(&Meaning::Side(b"a"), Some((b"{}", 0)), "own");
        assert_eq!(holdings.held_by("s"), ["b"]);
    }

    #[test]
    fn sessions_are_limited_for_the_host_and_for_the_cluster() {
        for (host, new, limit) in [
            ("own", BOUND, MAX_SESSIONS_WITHOUT_TTL),
            ("other", b"{}", MAX_SESSIONS),
        ] {
            let mut holdings = Holdings::default();
            let new = Definition::decode(new);
            for id in 0..limit {
                holdings.check_room(&new).unwrap();
                holdings.apply(&Meaning::Session(&id.to_be_bytes()), Some((BOUND, 1)), host);
            }
            assert_eq!(holdings.check_room(&new).unwrap_err().status, 429);
        }
    }
}
