//! Roles and their permissions.

use bytes::Bytes;
use cfgstore_common::namespace::{CANARY_PREFIX, NAMESPACES, RELEASE_PREFIX, Rights};

use super::{ENTRY_COST_BYTES, KeySet};
use crate::key::{KeyRange, prefix_range_end};

/// The operations that a permission allows. The numbers are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermissionKind {
    /// Reading, comparing and watching.
    Read = 0,
    /// Putting and deleting.
    Write = 1,
    /// Both.
    ReadWrite = 2,
}

impl PermissionKind {
    /// All kinds, each at the index of its number.
    pub const ALL: [PermissionKind; 3] = [
        PermissionKind::Read,
        PermissionKind::Write,
        PermissionKind::ReadWrite,
    ];
}

/// A right on a [`KeyRange`]. A right on more than a single key extends to the locks of cfgstore's clients
/// whose names are in the range, so an application needs only one permission for its prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// The allowed operations.
    pub kind: PermissionKind,
    /// The key or the start of the range.
    pub key: Bytes,
    /// The end of the range.
    pub range_end: Bytes,
}

impl Permission {
    /// Returns the keys to which the permission applies.
    pub fn keys(&self) -> KeyRange<'_> {
        KeyRange::new(&self.key, &self.range_end)
    }

    fn on_candidates(&self) -> Permission {
        self.below(CANARY_PREFIX).unwrap_or_else(|| Permission {
            kind: self.kind,
            key: [CANARY_PREFIX, &self.key].concat().into(),
            range_end: Bytes::new(),
        })
    }

    /// Returns the implied permission on the names below `prefix`. A single key implies none, because the range
    /// of its lock's queue also contains the queues of longer names.
    fn below(&self, prefix: &[u8]) -> Option<Permission> {
        let key_of = |name: &[u8]| Bytes::from([prefix, name].concat());
        let range_end = match self.keys() {
            KeyRange::Single(_) => return None,
            KeyRange::From(_) => prefix_range_end(prefix),
            KeyRange::Between(_, end) => key_of(end),
        };
        Some(Permission {
            kind: self.kind,
            key: key_of(&self.key),
            range_end,
        })
    }
}

/// A set of permissions.
///
/// The ranges are merged per role and not per user. A change of a role therefore costs the same for any
/// number of users, and a caller can be narrowed to any set of roles without preparation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    permissions: Vec<Permission>,
    readable: KeySet,
    /// Also has the candidates of the readable keys, and the steps of all releases.
    readable_with_releases: KeySet,
    writable: KeySet,
}

impl Role {
    pub(super) fn new(mut permissions: Vec<Permission>) -> Role {
        permissions.sort_by(|a, b| a.key.cmp(&b.key));
        let mut implied = Vec::new();
        for row in NAMESPACES.iter().filter(|row| row.rights == Rights::OfName) {
            implied.extend(permissions.iter().filter_map(|granted| granted.below(row.prefix)));
        }
        let all_except = |kind| {
            let others = permissions
                .iter()
                .chain(&implied)
                .filter(|permission| permission.kind != kind);
            others.map(Permission::keys).collect::<KeySet>()
        };
        let readable = all_except(PermissionKind::Write);
        let reads = permissions
            .iter()
            .filter(|granted| granted.kind != PermissionKind::Write);
        let mut of_releases = Vec::from_iter(reads.map(Permission::on_candidates));
        if !of_releases.is_empty() {
            of_releases.push(Permission {
                kind: PermissionKind::Read,
                key: RELEASE_PREFIX.into(),
                range_end: prefix_range_end(RELEASE_PREFIX),
            });
        }
        Role {
            readable_with_releases: readable
                .ranges()
                .chain(of_releases.iter().map(Permission::keys))
                .collect(),
            readable,
            writable: all_except(PermissionKind::Read),
            permissions,
        }
    }

    /// Returns the permissions as they were granted, sorted by key.
    pub fn permissions(&self) -> &[Permission] {
        &self.permissions
    }

    /// Returns the permissions that are not for exactly this range.
    pub(super) fn permissions_except(&self, keys: KeyRange<'_>) -> Vec<Permission> {
        let others = self
            .permissions
            .iter()
            .filter(|permission| permission.keys() != keys);
        others.cloned().collect()
    }

    pub(crate) fn readable(&self) -> &KeySet {
        &self.readable
    }

    pub(crate) fn readable_with_releases(&self) -> &KeySet {
        &self.readable_with_releases
    }

    pub(crate) fn writable(&self) -> &KeySet {
        &self.writable
    }

    pub(super) fn size_bytes(&self) -> usize {
        let cost =
            |permission: &Permission| ENTRY_COST_BYTES + permission.key.len() + permission.range_end.len();
        self.permissions.iter().map(cost).sum()
    }
}
