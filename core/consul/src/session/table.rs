//! Tracks the Consul sessions of the whole cluster and the keys that they hold, as the host's watch reports them.
//!
//! A key whose holder is no longer among the sessions is *abandoned*, and has to be released.

use std::collections::HashMap;

use bytes::Bytes;

use super::definition::SessionDefinition;
use crate::kv::entry::{Holder, SideRecord};
use crate::kv::layout::KeyKind;
use crate::response::ApiError;

pub(super) const MAX_SESSIONS: usize = 10_000;
/// The limit for one host, which has to renew a lease for each such session.
const MAX_SESSIONS_WITHOUT_TTL: usize = 1_000;

/// The held keys whose sessions this host does not know.
pub(super) struct AbandonedLocks {
    /// Their sessions have ended.
    pub own_prefix: Vec<(Bytes, Holder)>,
    /// Their sessions are below another `--consul-prefix`, where this host does not see them. They may still live.
    pub other_prefixes: Vec<(Bytes, Holder)>,
}

#[derive(Default)]
pub(crate) struct SessionTable {
    /// The live sessions by id. The value is the session's lease if this host must renew it, which is so for its own
    /// sessions that end with the host. It is `None` for all others.
    sessions: HashMap<Bytes, Option<i64>>,
    /// The holder of each locked key, from its side record (a second key with the lock's state). The key itself may
    /// have been deleted since.
    holders: HashMap<Bytes, Box<Holder>>,
}

impl SessionTable {
    /// Applies a change of one key: `put` is its new value and lease, or `None` for a deletion. Returns whether a
    /// background task may now have to release a key or renew a lease.
    pub fn apply(&mut self, key_kind: &KeyKind, put: Option<(&[u8], i64)>, host: &str) -> bool {
        match (key_kind, put) {
            (KeyKind::Session(id), Some((value, lease))) => {
                let definition = SessionDefinition::decode(value);
                let is_renewed = definition.ends_with_host() && definition.node == host;
                self.sessions
                    .insert(Bytes::copy_from_slice(id), is_renewed.then_some(lease));
                is_renewed
            }
            (KeyKind::Session(id), None) => self.sessions.remove(*id).is_some(),
            (KeyKind::SideRecord(name), put) => {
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
    pub(super) fn check_capacity(&self, new: &SessionDefinition) -> Result<(), ApiError> {
        let full = if self.sessions.len() >= MAX_SESSIONS {
            format!("the cluster has {MAX_SESSIONS} sessions")
        } else if new.ends_with_host() && self.leases_to_renew().len() >= MAX_SESSIONS_WITHOUT_TTL {
            format!("this host has {MAX_SESSIONS_WITHOUT_TTL} sessions without a TTL")
        } else {
            return Ok(());
        };
        Err(ApiError::too_many_requests(format!(
            "{full} already; destroy those that are no longer used"
        )))
    }

    pub(super) fn leases_to_renew(&self) -> Vec<i64> {
        self.sessions.values().flatten().copied().collect()
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = (&Bytes, &Holder)> {
        self.holders.iter().map(|(name, holder)| (name, &**holder))
    }

    pub(super) fn keys_held_by(&self, id: &str) -> Vec<Bytes> {
        let own = self.holders().filter(|(_, holder)| holder.session == id);
        own.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the held keys without a known session, on a host with this `--consul-prefix`.
    pub(super) fn abandoned_locks(&self, prefix: &str) -> AbandonedLocks {
        let ended = self.holders().filter(|(_, holder)| self.has_ended(holder));
        let (own_prefix, other_prefixes) = ended
            .map(|(name, holder)| (name.clone(), holder.clone()))
            .partition(|(_, holder)| holder.prefix.as_ref().is_none_or(|own| own == prefix));
        AbandonedLocks {
            own_prefix,
            other_prefixes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST_BOUND_SESSION: &[u8] = br#"{"node":"own","has_host_check":true}"#;

    #[test]
    fn a_key_is_abandoned_in_either_order_of_the_end_and_the_acquisition() {
        let mut session_table = SessionTable::default();
        let mut apply = |key_kind, value: Option<&[u8]>| {
            session_table.apply(&key_kind, value.map(|value| (value, 1)), "own")
        };
        let held = Some(&br#"{"holder":{"session":"s"}}"#[..]);
        assert!(!apply(KeyKind::Session(b"s"), Some(b"{}")) && !apply(KeyKind::SideRecord(b"a"), held));
        assert!(apply(KeyKind::Session(b"s"), None) && apply(KeyKind::SideRecord(b"b"), held));
        apply(
            KeyKind::SideRecord(b"c"),
            Some(br#"{"holder":{"session":"t","prefix":"/a/"}}"#),
        );
        assert_eq!(
            ["/", "/a/"].map(|prefix| session_table.abandoned_locks(prefix).own_prefix.len()),
            [2, 3]
        );
        session_table.apply(&KeyKind::SideRecord(b"a"), Some((b"{}", 0)), "own");
        assert_eq!(session_table.keys_held_by("s"), ["b"]);
    }

    #[test]
    fn sessions_are_limited_for_the_host_and_for_the_cluster() {
        for (host, new, limit) in [
            ("own", HOST_BOUND_SESSION, MAX_SESSIONS_WITHOUT_TTL),
            ("other", b"{}", MAX_SESSIONS),
        ] {
            let mut session_table = SessionTable::default();
            let new = SessionDefinition::decode(new);
            for id in 0..limit {
                session_table.check_capacity(&new).unwrap();
                session_table.apply(
                    &KeyKind::Session(&id.to_be_bytes()),
                    Some((HOST_BOUND_SESSION, 1)),
                    host,
                );
            }
            assert_eq!(session_table.check_capacity(&new).unwrap_err().status, 429);
        }
    }
}
