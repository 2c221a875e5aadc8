//! ZooKeeper's access control lists.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use super::TreeError;
use crate::map::Map;

/// Maximum size of an ACL after the expansion of `auth`. An entry counts as its texts plus 64 bytes.
pub const MAX_ACL_BYTES: usize = 16 << 10;

/// Maximum number of identities in a write.
pub const MAX_IDS: usize = 32;

const ENTRY_COST_BYTES: usize = 64;

pub(super) const READ: i32 = 1;
pub(super) const WRITE: i32 = 2;
pub(super) const CREATE: i32 = 4;
pub(super) const DELETE: i32 = 8;
pub(super) const ADMIN: i32 = 16;

static OPEN: LazyLock<[AclEntry; 1]> =
    LazyLock::new(|| [AclEntry::for_anyone(READ | WRITE | CREATE | DELETE | ADMIN)]);

/// An identity of a client, or the pattern of identities in an ACL.
///
/// A client with the scheme `super` passes every ACL. A client with the digest `NAME:*` has logged in as a
/// user of the store and matches every digest of that name, so no weak hash of its password is stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    /// For example `world`, `ip`, `digest` or `x509`.
    pub scheme: String,
    /// The identity in the notation of the scheme.
    pub id: String,
}

impl Id {
    /// Copies both parts.
    pub fn new(scheme: &str, id: &str) -> Id {
        Id {
            scheme: scheme.to_owned(),
            id: id.to_owned(),
        }
    }

    fn is_anyone(&self) -> bool {
        self.scheme == "world" && self.id == "anyone"
    }

    fn is_authenticated(&self) -> bool {
        matches!(self.scheme.as_str(), "digest" | "x509")
    }

    fn is_valid_pattern(&self) -> bool {
        match self.scheme.as_str() {
            "digest" => self.id.trim_end_matches(':').split(':').count() == 2,
            "ip" => parse_network(&self.id).is_some(),
            "x509" => self.id.contains('='),
            _ => self.is_anyone(),
        }
    }

    fn matches(&self, pattern: &Id) -> bool {
        match (self.scheme.as_str(), self.id.strip_suffix(":*")) {
            (scheme, _) if scheme != pattern.scheme => false,
            ("ip", _) => is_in_network(&self.id, &pattern.id),
            ("digest", Some(user)) => pattern.id.rsplit_once(':').is_some_and(|(name, _)| name == user),
            _ => self.id == pattern.id,
        }
    }
}

/// Parses `ADDRESS` or `ADDRESS/BITS`.
fn parse_network(network: &str) -> Option<(IpAddr, u32)> {
    let mut parts = network.splitn(2, '/');
    let address: IpAddr = parts.next()?.parse().ok()?;
    let width = if address.is_ipv4() { 32 } else { 128 };
    let bits = parts.next().map_or(Ok(width), str::parse).ok()?;
    (bits <= width).then_some((address, bits))
}

fn is_in_network(address: &str, network: &str) -> bool {
    match (address.parse(), parse_network(network)) {
        (Ok(IpAddr::V4(a)), Some((IpAddr::V4(b), bits))) => {
            (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits
        }
        (Ok(IpAddr::V6(a)), Some((IpAddr::V6(b), bits))) => {
            (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits
        }
        _ => false,
    }
}

/// The permissions of the identities that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclEntry {
    /// The sum of 1 (read), 2 (write), 4 (create children), 8 (delete children) and 16 (change the ACL).
    pub perms: i32,
    /// The pattern.
    pub id: Id,
}

impl AclEntry {
    pub(super) fn for_anyone(perms: i32) -> AclEntry {
        let id = Id::new("world", "anyone");
        AclEntry { perms, id }
    }

    fn size_bytes(&self) -> usize {
        ENTRY_COST_BYTES + self.id.scheme.len() + self.id.id.len()
    }
}

/// An access control list, one pointer wide. Cloning is O(1). The default is the *open* ACL, which gives all
/// permissions to anyone and needs no allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl(Option<Arc<Box<[AclEntry]>>>);

impl FromIterator<AclEntry> for Acl {
    fn from_iter<I: IntoIterator<Item = AclEntry>>(entries: I) -> Acl {
        let entries: Box<[AclEntry]> = entries.into_iter().collect();
        Acl((*entries != *OPEN).then(|| Arc::new(entries)))
    }
}

impl Acl {
    pub(super) const OPEN: Acl = Acl(None);

    /// Returns the entries in the order in which they were given.
    pub fn entries(&self) -> &[AclEntry] {
        match &self.0 {
            Some(entries) => entries,
            None => &*OPEN,
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn size_bytes(&self) -> usize {
        let entries = self.0.as_ref();
        entries.map_or(0, |entries| entries.iter().map(AclEntry::size_bytes).sum())
    }

    /// Returns whether one of the identities has one of the permissions.
    pub(super) fn allows(&self, ids: &[Id], perms: i32) -> bool {
        let applies = |pattern: &Id| pattern.is_anyone() || ids.iter().any(|id| id.matches(pattern));
        let grants = |entry: &AclEntry| entry.perms & perms != 0 && applies(&entry.id);
        self.is_open() || ids.iter().any(|id| id.scheme == "super") || self.entries().iter().any(grants)
    }

    /// Validates a client's ACL, removes duplicates, and replaces `auth` with its authenticated identities.
    pub(super) fn resolve(&self, ids: &[Id]) -> Result<Acl, TreeError> {
        if self.is_open() {
            return Ok(Acl::OPEN);
        }
        let (mut seen, mut resolved, mut size_bytes) = (BTreeSet::new(), Vec::new(), 0);
        for AclEntry { perms, id } in self.entries().iter().filter(|entry| seen.insert(*entry)) {
            let before = resolved.len();
            let entry = |id| AclEntry { perms: *perms, id };
            if id.scheme == "auth" {
                resolved.extend(ids.iter().filter(|id| id.is_authenticated()).cloned().map(entry));
            } else if id.is_valid_pattern() {
                resolved.push(entry(id.clone()));
            }
            size_bytes += resolved[before..].iter().map(AclEntry::size_bytes).sum::<usize>();
            if resolved.len() == before || size_bytes > MAX_ACL_BYTES {
                return Err(TreeError::InvalidAcl);
            }
        }
        if resolved.is_empty() {
            return Err(TreeError::InvalidAcl);
        }
        Ok(resolved.into_iter().collect())
    }

    /// Returns the ACL without the hashes of passwords.
    pub(super) fn masked(&self) -> Acl {
        let mask = |mut entry: AclEntry| {
            if entry.id.scheme == "digest"
                && let Some(colon) = entry.id.id.find(':')
            {
                entry.id.id.replace_range(colon.., ":x");
            }
            entry
        };
        self.entries().iter().cloned().map(mask).collect()
    }
}

/// One copy of each ACL in use, with the number of its nodes.
#[derive(Clone, Default)]
pub(super) struct AclPool(Map<Acl, u64>);

impl AclPool {
    /// Counts a use and returns the shared copy.
    pub fn acquire(&mut self, acl: &Acl) -> Acl {
        if acl.is_open() {
            return Acl::OPEN;
        }
        let (shared, uses) = self.0.get_key_value(acl).unwrap_or((acl, &0));
        let (shared, uses) = (shared.clone(), uses + 1);
        self.0.insert(shared.clone(), uses);
        shared
    }

    pub fn release(&mut self, acl: &Acl) {
        if acl.is_open() {
            return;
        }
        let uses = self.0.get_mut(acl).expect("the ACL of a node is in the pool");
        *uses -= 1;
        if *uses == 0 {
            self.0.remove(acl);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_shares_an_acl_and_frees_it_with_its_last_use() {
        let acl = || Acl::from_iter([AclEntry::for_anyone(READ)]);
        let mut pool = AclPool::default();
        let (first, second) = (pool.acquire(&acl()), pool.acquire(&acl()));
        assert!(std::ptr::eq(first.entries(), second.entries()));
        pool.release(&first);
        assert_eq!(pool.0.len(), 1);
        pool.release(&second);
        assert_eq!(pool.0.len(), 0);
    }

    #[test]
    fn identities_match_by_the_rules_of_their_scheme() {
        for (scheme, id, pattern, expected) in [
            ("ip", "10.1.2.3", "10.1.2.3", true),
            ("ip", "10.1.2.3", "10.1.2.2", false),
            ("ip", "10.1.2.3", "10.1.3.0/23", true),
            ("ip", "10.1.2.3", "10.1.3.0/24", false),
            ("ip", "10.1.2.3", "200.0.0.0/0", true),
            ("ip", "10.1.2.3", "10.1.2.3/33", false),
            ("ip", "10.1.2.3", "::/0", false),
            ("ip", "fd00::1", "fd00::/8", true),
            ("digest", "ann:abc", "ann:abc", true),
            ("digest", "ann:abc", "ann:*", false),
            ("digest", "ann:*", "ann:abc", true),
            ("digest", "ann:*", "anna:abc", false),
            ("x509", "CN=ann:*", "CN=ann:abc", false),
        ] {
            let matches = Id::new(scheme, id).matches(&Id::new(scheme, pattern));
            assert_eq!(matches, expected, "{id} and {pattern}");
        }
    }
}
