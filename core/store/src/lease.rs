//! The replicated part of leases. The leader tracks their deadlines outside the store.

use std::sync::Arc;

use crate::auth::names_cost_bytes;
use crate::key::Key;
use crate::map::Map;
use crate::tree::Session;

/// The amount that each lease adds to the size of the state, without its owner.
pub(crate) const LEASE_COST_BYTES: u64 = 128;
/// The amount that a session adds to its lease.
const SESSION_COST_BYTES: u64 = 64;

/// A lease and the keys attached to it. Cloning is O(1).
#[derive(Clone)]
pub struct Lease {
    /// The id, not 0.
    pub id: i64,
    /// The time to live granted, in seconds.
    pub ttl_secs: i64,
    /// The set of live keys attached to this lease.
    pub(crate) attached: Map<Key, ()>,
    pub(crate) owner: Option<Arc<[String]>>,
    pub(crate) session: Option<Arc<Session>>,
}

impl Lease {
    pub(crate) fn new(id: i64, ttl_secs: i64) -> Lease {
        Lease {
            id,
            ttl_secs,
            attached: Map::default(),
            owner: None,
            session: None,
        }
    }

    /// Returns the sorted roles of the narrowed caller that granted the lease, or `None` for other callers.
    ///
    /// etcd lets any user revoke an empty lease, or attach a key to it and thereby lock out its holder. To
    /// isolate the processes of a host, a narrowed caller can use only the leases of its own set of roles,
    /// and other callers can use such a lease only if they have all of these roles.
    pub fn owner(&self) -> Option<&[String]> {
        self.owner.as_deref()
    }

    /// Returns the ZooKeeper session that the lease keeps alive, if any.
    ///
    /// Every reader of an ephemeral node learns the id of such a lease. Therefore only root can renew or
    /// revoke it through etcd's API, and no put can attach a further key to it.
    pub fn session(&self) -> Option<&Session> {
        self.session.as_deref()
    }

    pub(crate) fn cost_bytes(&self) -> u64 {
        let session_bytes = self.session().map_or(0, |_| SESSION_COST_BYTES);
        LEASE_COST_BYTES + session_bytes + self.owner().map_or(0, names_cost_bytes) as u64
    }

    /// Returns the number of attached keys.
    pub fn key_count(&self) -> usize {
        self.attached.len()
    }

    /// Returns the attached keys, in key order.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.attached.iter().map(|(key, ())| key)
    }
}

impl std::fmt::Debug for Lease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lease")
            .field("id", &self.id)
            .field("ttl_secs", &self.ttl_secs)
            .field("keys", &self.keys().collect::<Vec<_>>())
            .finish()
    }
}
