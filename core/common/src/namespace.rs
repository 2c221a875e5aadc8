//! The keys below `/_cfgstore/`, in which cfgstore keeps its own records, such as locks and change sets.
//!
//! These reserved keys are neither in a host's mirror (its copy of the keys in shared memory) nor in the tree that
//! ZooKeeper's clients see. They have no schema, and clients do not encrypt them. A table divides them into namespaces,
//! and says for each who may write it, which permissions cover it, and whether it has a history. A reserved key outside
//! every namespace is otherwise an ordinary key.
//!
//! The state machine reads this table, and members of different versions must agree on it, so a change needs a new
//! feature level, which is the version of behaviour that all members have agreed to use.

use HistoryPolicy::{Except, Kept, NotKept};
use Rights::{OfKey, OfName};
use Writers::{Clients, Server};

/// Prefix of cfgstore's internal keys. Ranges and watches on shorter prefixes omit them.
pub const RESERVED_PREFIX: &[u8] = b"/_cfgstore/";
/// Followed by the name of a lock or of another recipe.
pub const LOCK_PREFIX: &[u8] = b"/_cfgstore/lock/";
/// Followed by a key that a release is changing. A release tries new values on a part of the requests, and this key
/// holds such a value, the candidate.
pub const CANARY_PREFIX: &[u8] = b"/_cfgstore/canary/";
/// Followed by the id of a change set, which is a proposed change of several keys.
pub const CHANGE_PREFIX: &[u8] = b"/_cfgstore/change/";
/// The declarations, encryption keys and imports of environments, and the descriptions and applied files of keys.
pub const ENVIRONMENT_PREFIX: &[u8] = b"/_cfgstore/env/";
/// Followed by a key. It has the records of the files that `cfgctl apply` has written there.
pub const APPLIED_PREFIX: &str = "/_cfgstore/env/applied/";
/// Followed by a key. It has that key's description.
pub const DESCRIBED_PREFIX: &str = "/_cfgstore/env/described/";
/// Followed by the name of an environment. It has the record of the last import.
pub const IMPORTED_PREFIX: &str = "/_cfgstore/env/imported/";
/// Followed by the hash of an invitation's secret.
pub const INVITE_PREFIX: &[u8] = b"/_cfgstore/invite/";
/// The tokens and identities of a cluster that hosts join.
pub const JOIN_PREFIX: &[u8] = b"/_cfgstore/join/";
/// The namespace of [`REDACTION_KEY`].
pub const REDACT_PREFIX: &[u8] = b"/_cfgstore/redact/";
/// Its value names the key whose past values were last erased (redacted), so its history lists the redactions.
pub const REDACTION_KEY: &[u8] = b"/_cfgstore/redact/last";
/// Followed by the id of a running release.
pub const RELEASE_PREFIX: &[u8] = b"/_cfgstore/release/";
/// Follows the name of a work queue in the keys of its jobs.
pub const QUEUE_JOBS_INFIX: &[u8] = b"##queue/jobs/";
/// The key that is put to create a revision for a change of the tree that writes no other key.
pub const TREE_KEY: &[u8] = b"/_cfgstore/tree";

/// All namespaces, in key order.
pub const NAMESPACES: [Namespace; 10] = [
    namespace(CANARY_PREFIX, Server, OfKey, NotKept),
    namespace(CHANGE_PREFIX, Server, OfKey, Except(b"/entries")),
    namespace(ENVIRONMENT_PREFIX, Server, OfKey, NotKept),
    namespace(INVITE_PREFIX, Server, OfKey, NotKept),
    namespace(JOIN_PREFIX, Server, OfKey, NotKept),
    namespace(LOCK_PREFIX, Clients, OfName, Except(QUEUE_JOBS_INFIX)),
    namespace(b"/_cfgstore/protect/", Server, OfKey, Kept),
    namespace(REDACT_PREFIX, Server, OfKey, Kept),
    namespace(RELEASE_PREFIX, Server, OfKey, NotKept),
    namespace(TREE_KEY, Clients, OfKey, NotKept),
];

/// One kind of reserved keys.
pub struct Namespace {
    /// The beginning of its keys. If it does not end with a slash, it is the only key.
    pub prefix: &'static [u8],
    /// Who writes the keys.
    pub writers: Writers,
    /// Which permissions cover the keys.
    pub rights: Rights,
    history: HistoryPolicy,
}

/// Who writes the keys of a namespace.
#[derive(PartialEq, Eq)]
pub enum Writers {
    /// Every caller that has the permission.
    Clients,
    /// Only the server. Not even root may write them.
    Server,
}

/// Which permissions cover the keys of a namespace.
#[derive(PartialEq, Eq)]
pub enum Rights {
    /// The permissions on the key itself. Releases add one exception, in a store that has them: whoever may read an
    /// ordinary key may also read its candidate, and the steps of all releases.
    OfKey,
    /// The permissions on the key itself, and also those on a range that contains the name after the prefix. So a
    /// permission on the prefix `/shop/` covers the keys of the lock `/shop/import`.
    OfName,
}

/// Whether the change log keeps the changes of a namespace's keys.
enum HistoryPolicy {
    Kept,
    /// Kept unless the name contains these bytes.
    Except(&'static [u8]),
    NotKept,
}

const fn namespace(
    prefix: &'static [u8],
    writers: Writers,
    rights: Rights,
    history: HistoryPolicy,
) -> Namespace {
    Namespace {
        prefix,
        writers,
        rights,
        history,
    }
}

impl Namespace {
    /// Returns the namespace of a key. An ordinary key costs one comparison.
    #[inline]
    pub fn of(key: &[u8]) -> Option<&'static Namespace> {
        if !is_reserved(key) {
            return None;
        }
        let namespaces: &[Namespace] = &NAMESPACES;
        namespaces.iter().find(|namespace| {
            key == namespace.prefix || (namespace.prefix.ends_with(b"/") && key.starts_with(namespace.prefix))
        })
    }

    /// Returns whether the change log keeps the changes of a key of this namespace.
    pub fn has_history(&self, key: &[u8]) -> bool {
        match self.history {
            Kept => true,
            Except(infix) => !key[self.prefix.len()..]
                .windows(infix.len())
                .any(|part| part == infix),
            NotKept => false,
        }
    }
}

/// Returns whether a key belongs to cfgstore itself.
#[inline]
pub fn is_reserved(key: &[u8]) -> bool {
    key.starts_with(RESERVED_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_are_reserved_sorted_and_disjoint() {
        assert!(NAMESPACES.iter().all(|namespace| is_reserved(namespace.prefix)));
        assert!(NAMESPACES.is_sorted_by(|a, b| a.prefix < b.prefix && !b.prefix.starts_with(a.prefix)));
    }

    #[test]
    fn a_key_has_the_history_of_its_row() {
        for (key, expected) in [
            ("/shop/lock/a", None),
            ("/_cfgstore/other", None),
            ("/_cfgstore/lock", None),
            ("/_cfgstore/lock/", Some(true)),
            ("/_cfgstore/lock/q##queue/waiting/1", Some(true)),
            ("/_cfgstore/lock/q##queue/jobs/1", Some(false)),
            ("/_cfgstore/tree", Some(false)),
            ("/_cfgstore/trees", None),
            ("/_cfgstore/change/7/state", Some(true)),
            ("/_cfgstore/change/7/entries", Some(false)),
            ("/_cfgstore/protect//shop/entries", Some(true)),
        ] {
            let found = Namespace::of(key.as_bytes()).map(|namespace| namespace.has_history(key.as_bytes()));
            assert_eq!(found, expected, "{key}");
        }
    }
}
