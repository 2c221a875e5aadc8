//! Applies the roles of the store, which name ranges of keys, to paths.
//!
//! A role for `/shop/prod/` covers neither `/shop/prod` nor `/shop`, but ZooKeeper's clients list the
//! ancestors of their nodes and try to create them. A caller therefore *sees* the nodes that lead to its
//! keys, without their data, and those that it needs but may not create are *presumed* to exist.

use super::path::Prefix;
use crate::auth::{Access, Role};
use crate::key::KeyRange;

/// The roles of one caller.
#[derive(Clone, Copy)]
pub(super) struct Rights<'a> {
    pub access: Access<'a>,
    pub prefix: &'a Prefix,
}

impl Rights<'_> {
    pub fn may_read(&self, path: &[u8]) -> bool {
        self.access.is_root() || self.access.may_read(KeyRange::Single(&self.prefix.key_of(path)))
    }

    pub fn may_write(&self, path: &[u8]) -> bool {
        let check = || {
            self.access
                .check_write(KeyRange::Single(&self.prefix.key_of(path)))
        };
        self.access.is_root() || check().is_ok()
    }

    pub fn may_read_all_below(&self, path: &[u8]) -> bool {
        let (start, end) = self.prefix.keys_below(path);
        self.access.may_read(KeyRange::new(&start, &end))
    }

    /// Returns whether the caller may know that a node exists.
    pub fn sees(&self, path: &[u8]) -> bool {
        if self.may_read(path) {
            return true;
        }
        let (start, end) = self.prefix.keys_below(path);
        self.access.reaches_any(KeyRange::new(&start, &end))
    }

    /// Returns whether a node exists for this caller even if the tree does not have it.
    pub fn presumes(&self, path: &[u8]) -> bool {
        if self.may_write(path) || !self.prefix.allows(path) {
            return false;
        }
        let (start, end) = self.prefix.keys_below(path);
        self.access.reaches(Role::writable, KeyRange::new(&start, &end))
    }
}
