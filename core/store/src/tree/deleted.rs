//! The ACLs of deleted nodes. The history has only keys and values, so without them a rollback would bring
//! protected data back unprotected.

use super::Acl;
use crate::key::Key;
use crate::map::Map;

/// Beyond this size, the oldest ACLs are dropped. Changing the limit needs a new feature level.
const MAX_BYTES: usize = 16 << 20;
/// Size of an entry without its path and ACL.
const ENTRY_COST_BYTES: usize = 64;

/// The last ACL of each recently deleted path. Like the change log, it does not count towards the quota,
/// because a deletion must free space.
#[derive(Clone, Default)]
pub(crate) struct DeletedAcls {
    /// The entries in the order of their deletion. Only the order of the numbers is the same on all members.
    entries: Map<u64, (Key, Acl)>,
    numbers: Map<Key, u64>,
    next_number: u64,
    size_bytes: usize,
}

impl DeletedAcls {
    pub fn get(&self, path: &[u8]) -> Option<&Acl> {
        self.entries.get(self.numbers.get(path)?).map(|(_, acl)| acl)
    }

    /// Returns the entries, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &(Key, Acl)> {
        self.entries.iter().map(|(_, entry)| entry)
    }

    pub fn insert(&mut self, path: Key, acl: Acl) {
        self.remove(&path);
        self.size_bytes += cost_bytes(&path, &acl);
        self.numbers.insert(path.clone(), self.next_number);
        self.entries.insert(self.next_number, (path, acl));
        self.next_number += 1;
        while self.size_bytes > MAX_BYTES {
            let (oldest, _) = self.iter().next().cloned().expect("only entries have a size");
            self.remove(&oldest);
        }
    }

    pub fn remove(&mut self, path: &Key) {
        if let Some(number) = self.numbers.remove(path)
            && let Some((_, acl)) = self.entries.remove(&number)
        {
            self.size_bytes -= cost_bytes(path, &acl);
        }
    }
}

fn cost_bytes(path: &Key, acl: &Acl) -> usize {
    ENTRY_COST_BYTES + path.as_bytes().len() + acl.size_bytes()
}
