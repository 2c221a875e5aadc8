//! The names of a recipe's keys: `/_cfgstore/lock/<prefix><name>##<kind>/<set>/<entry>`.
//!
//! Below the prefix of locks, they are covered by the permissions on `<prefix><name>` and are never mirrored.

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};

use crate::client::Client;
use crate::error::{Error, ErrorKind, Result};
use crate::keyspace::{end_of_prefix, printable};

/// The set of all participants.
pub(super) const PARTICIPANTS: &str = "participants/";
/// The set of participants that have not been admitted yet.
pub(super) const WAITING: &str = "waiting/";

/// No name may contain this, so the keys of one recipe never lie among those of another.
const SEPARATOR: &[u8] = b"##";
/// The kinds that no exclusive lock may name. `share` is missing, because released programs may use such a name.
const RESERVED_KINDS: [&str; 5] = ["rwlock", "semaphore", "latch", "barrier", "queue"];
/// Each request repeats the name several times.
const MAX_NAME_BYTES: usize = 1024;

/// The keys of one recipe.
#[derive(Debug, Clone)]
pub(super) struct Keys {
    base: Vec<u8>,
    pub kind: &'static str,
    /// The name without the client's prefix.
    pub name: Vec<u8>,
}

impl Keys {
    pub fn new(client: &Client, kind: &'static str, name: &[u8]) -> Result<Keys> {
        let length = client.options().prefix.len() + name.len();
        if length > MAX_NAME_BYTES {
            let message =
                format!("the name with its prefix is {length} bytes; the limit is {MAX_NAME_BYTES}");
            return Err(Error::new(ErrorKind::TooLarge, message));
        }
        if name.is_empty() {
            return Err(Error::invalid(format!(
                "the {kind} has no name; name at least one byte"
            )));
        }
        let lock = client.keyspace().lock(name)?;
        if lock.windows(SEPARATOR.len()).any(|part| part == SEPARATOR) {
            return Err(Error::invalid(format!(
                "the name {} or its prefix contains \"##\", which is reserved; choose another name",
                printable(name)
            )));
        }
        Ok(Keys {
            base: [&lock, SEPARATOR, kind.as_bytes(), b"/"].concat(),
            kind,
            name: name.to_vec(),
        })
    }

    /// Returns the name for messages about the recipe's lock.
    pub fn label(&self) -> String {
        format!("{} ({})", printable(&self.name), self.kind)
    }

    pub fn entry(&self, set: &str, entry: impl AsRef<[u8]>) -> Bytes {
        [&self.base, set.as_bytes(), entry.as_ref()].concat().into()
    }

    /// Selects the keys of a set in key order, without their values.
    pub fn all(&self, set: &str) -> RangeRequest {
        let key = self.entry(set, "");
        RangeRequest {
            range_end: end_of_prefix(&key),
            key,
            keys_only: true,
            ..Default::default()
        }
    }

    /// Selects only the size of a set.
    pub fn count(&self, set: &str) -> RangeRequest {
        RangeRequest {
            count_only: true,
            ..self.all(set)
        }
    }

    /// Selects the oldest entry of a set, with its value, and the size of the set.
    pub fn oldest(&self, set: &str) -> RangeRequest {
        RangeRequest {
            sort_target: SortTarget::Create.into(),
            sort_order: SortOrder::Ascend.into(),
            limit: 1,
            keys_only: false,
            ..self.all(set)
        }
    }
}

/// Refuses the full name of an exclusive lock whose keys would lie among those of a recipe. The recipe would
/// take them for its own, and could delete them.
pub(crate) fn check_outside_recipes(lock: &[u8]) -> Result<()> {
    let after_separators = (0..lock.len()).filter_map(|start| lock[start..].strip_prefix(SEPARATOR));
    for rest in after_separators {
        let segment = rest.split(|&byte| byte == b'/').next();
        if let Some(kind) = RESERVED_KINDS
            .iter()
            .find(|kind| segment == Some(kind.as_bytes()))
        {
            return Err(Error::invalid(format!(
                "the lock's name or its prefix contains \"##{kind}\", which is reserved; choose another name"
            )));
        }
    }
    Ok(())
}

/// Returns 16 random hexadecimal digits.
pub(super) fn random_name() -> Result<String> {
    Ok(format!("{:016x}", random()?))
}

/// Returns a number from the kernel, so forked processes get different ones.
pub(crate) fn random() -> Result<u64> {
    getrandom::u64().map_err(|error| {
        let message = format!("cannot get a random number from the system: {error}");
        Error::new(ErrorKind::Internal, message)
    })
}
