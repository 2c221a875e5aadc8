//! Reading keys.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{
    Error, ErrorKind, KeyValue, MAX_KEY_BYTES, RESERVED_PREFIX, Range, RangeResult, Result,
};
use cfgstore_mirror::{Entry, Snapshot};

use super::{ReadGuard, Store};

/// Keys up to this length, including the prefix, are assembled on the stack.
const STACK_KEY_BYTES: usize = 128;

impl Store {
    /// Looks up a key without blocking or copying. The key of the entry does not include the client's prefix.
    ///
    /// Returns `Some(None)` if the key does not exist. Returns `None` if the read needs the server or the
    /// keyring, or if the key is invalid. The caller must then use [`Store::get`].
    #[inline(always)]
    pub fn try_get<'a>(&self, guard: &'a ReadGuard, key: &[u8]) -> Option<Option<Entry<'a>>> {
        let Some(mut entry) = self.find(guard, key)? else {
            return Some(None);
        };
        if self.needs_keyring(guard, &entry) {
            return None;
        }
        entry.key = &entry.key[self.prefix().len()..];
        Some(Some(entry))
    }

    /// Returns a copy of a key and its value. A sealed value is opened.
    pub fn get(&self, guard: &ReadGuard, key: &[u8]) -> Result<Option<KeyValue>> {
        let found = match self.find(guard, key) {
            Some(entry) => entry.map(|entry| self.copy(guard, &entry)).transpose()?,
            None => self.read_from_server(guard, Range::key(key))?.kvs.pop(),
        };
        match found {
            Some(KeyValue {
                unopened: Some(error),
                ..
            }) => Err(*error),
            found => Ok(found),
        }
    }

    /// Returns the keys that begin with `prefix`, in ascending order and at one revision.
    ///
    /// A `limit` of 0 means no limit. A `revision` other than 0 is read from the server. In a result from the
    /// mirror, `count` is the number of keys returned.
    pub fn range(&self, prefix: &[u8], limit: u32, revision: i64) -> Result<RangeResult> {
        let range = Range::prefix(prefix).limit(limit);
        if revision != 0 {
            return self.shared.server_range(&range.revision(revision));
        }
        let guard = self.read()?;
        let start = [self.prefix(), prefix].concat();
        let Some(snapshot) = guard
            .0
            .snapshot
            .as_ref()
            .filter(|snapshot| is_mirrored(&start) && snapshot.covers_prefix(&start))
        else {
            return self.read_from_server(&guard, range);
        };
        let mut entries = snapshot.iter_prefix(&start);
        let mut kvs = Vec::new();
        let limit = if limit == 0 { usize::MAX } else { limit as usize };
        for entry in entries.by_ref().take(limit) {
            match entry {
                Ok(entry) => kvs.push(self.copy(&guard, &entry)?),
                Err(_damaged) => return self.read_from_server(&guard, range),
            }
        }
        Ok(RangeResult {
            count: kvs.len() as i64,
            kvs,
            more: entries.next().is_some(),
            revision: snapshot.revision(),
            cluster_id: snapshot.cluster_id(),
        })
    }

    /// Returns whether a read would now find all keys that begin with `prefix` in the mirror, and so need not
    /// wait.
    pub fn has_in_mirror(&self, prefix: &[u8]) -> bool {
        let start = [self.prefix(), prefix].concat();
        let covers = |snapshot: &Arc<Snapshot>| is_mirrored(&start) && snapshot.covers_prefix(&start);
        self.try_read()
            .is_some_and(|guard| guard.0.snapshot.as_ref().is_some_and(covers))
    }

    #[inline]
    fn prefix(&self) -> &[u8] {
        &self.shared.prefix
    }

    /// Returns `None` if the read is left to the client core, which also reports invalid keys. A damaged entry
    /// is read from the server too, and so is a key that the mirror does not cover.
    #[inline(always)]
    fn find<'a>(&self, guard: &'a ReadGuard, key: &[u8]) -> Option<Option<Entry<'a>>> {
        let snapshot = guard.0.snapshot.as_ref()?;
        let prefix = self.prefix();
        let length = prefix.len() + key.len();
        let (mut on_stack, on_heap);
        let full_key = if prefix.is_empty() {
            key
        } else if length <= STACK_KEY_BYTES {
            on_stack = [0; STACK_KEY_BYTES];
            on_stack[..prefix.len()].copy_from_slice(prefix);
            on_stack[prefix.len()..length].copy_from_slice(key);
            &on_stack[..length]
        } else {
            on_heap = [prefix, key].concat();
            &on_heap[..]
        };
        if key.is_empty() || !is_mirrored(full_key) {
            return None;
        }
        snapshot
            .get(full_key)
            .ok()
            .filter(|found| found.is_some() || snapshot.covers(full_key))
    }

    /// Returns whether the keyring has to open the value, or might reject it for being in plaintext.
    #[inline]
    fn needs_keyring(&self, guard: &ReadGuard, entry: &Entry<'_>) -> bool {
        let keyring = guard.0.keyring.as_ref();
        self.shared.has_keyring
            && (is_envelope(entry.value)
                || keyring.is_none_or(|keyring| keyring.requires_sealed() && keyring.covers(entry.key)))
    }

    fn copy(&self, guard: &ReadGuard, entry: &Entry<'_>) -> Result<KeyValue> {
        let (mut plaintext, mut unopened) = (None, None);
        if self.needs_keyring(guard, entry)
            && let Some(keyring) = self.client().keyring()?
        {
            match keyring.open(entry.key, entry.value) {
                Ok(opened) => plaintext = opened,
                Err(error) => unopened = Some(Box::new(error.into())),
            }
        }
        Ok(KeyValue {
            key: Bytes::copy_from_slice(&entry.key[self.prefix().len()..]),
            value: plaintext.unwrap_or_else(|| entry.value.to_vec()).into(),
            unopened,
            create_revision: entry.create_revision,
            mod_revision: entry.mod_revision,
            version: entry.version,
            // The mirror does not record leases.
            lease: 0,
        })
    }

    fn read_from_server(&self, guard: &ReadGuard, range: Range) -> Result<RangeResult> {
        let Some(pin) = guard.0.pinned_at else {
            return self.shared.server_range(&range);
        };
        let found = self.shared.server_range(&range.revision(pin.revision))?;
        if found.cluster_id != pin.cluster_id {
            let message = "the pinned revision belongs to a store that has been replaced; refresh or unpin";
            return Err(Error::new(ErrorKind::Compacted, message));
        }
        Ok(RangeResult {
            revision: pin.revision,
            ..found
        })
    }
}

#[inline]
fn is_mirrored(full_key: &[u8]) -> bool {
    full_key.len() <= MAX_KEY_BYTES && !full_key.starts_with(RESERVED_PREFIX)
}
