//! Key prefixes, key limits, reserved keys and sealing.
//!
//! Values are sealed before a request is built and decrypted after the response is read. Members, agents and
//! the mirror therefore see only envelopes. If the keyring cannot be read, writes fail instead of storing
//! plaintext.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_common::namespace::{LOCK_PREFIX, RESERVED_PREFIX, is_reserved};
pub(crate) use cfgstore_common::{prefix_range_end as end_of_prefix, quoted_key as printable};
use cfgstore_seal::{LiveKeyring, Pattern, is_envelope};

use crate::error::{Error, ErrorKind, Result};

/// The limit on the name of a lock or another recipe, with its prefix. A request repeats the name several times.
const MAX_LOCK_NAME_BYTES: usize = 1024;

/// Maximum key length, including the client's prefix.
pub const MAX_KEY_BYTES: usize = 64 * 1024;

/// The part of the key space below one prefix, and the keyring for its values.
#[derive(Debug, Clone)]
pub(crate) struct Keyspace {
    prefix: Bytes,
    /// The prefixes of a watch's further layers.
    later_layers: Vec<Bytes>,
    keyring: Option<Arc<LiveKeyring>>,
}

/// A key range in etcd's wire format.
#[derive(Debug, Clone)]
pub(crate) struct Span {
    pub key: Bytes,
    pub range_end: Bytes,
    /// The range includes reserved keys that must be filtered out.
    pub hides_reserved: bool,
}

/// Refuses the empty key, which would name the prefix itself.
pub(crate) fn check_key(key: &[u8]) -> Result<()> {
    if key.is_empty() {
        return Err(Error::invalid(
            cause!("the key is empty").hint("name at least one byte"),
        ));
    }
    Ok(())
}

impl Keyspace {
    pub fn new(prefix: Vec<u8>) -> Result<Keyspace> {
        if prefix.len() >= MAX_KEY_BYTES {
            return Err(too_large(prefix.len()));
        }
        Ok(Keyspace {
            prefix: prefix.into(),
            later_layers: Vec::new(),
            keyring: None,
        })
    }

    pub fn with_keyring(self, keyring: Option<Arc<LiveKeyring>>) -> Keyspace {
        Keyspace { keyring, ..self }
    }

    /// Returns the key space of the first of these prefixes, which also strips the others from keys.
    pub fn of_layers(&self, prefixes: &[Vec<u8>]) -> Keyspace {
        let mut prefixes = prefixes.iter().cloned().map(Bytes::from);
        Keyspace {
            prefix: prefixes.next().unwrap_or_default(),
            later_layers: prefixes.collect(),
            keyring: self.keyring.clone(),
        }
    }

    /// Returns the position of the layer that has this full key.
    pub fn layer_of(&self, key: &[u8]) -> Option<usize> {
        self.layers().position(|prefix| key.starts_with(prefix))
    }

    fn layers(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.prefix).chain(&self.later_layers)
    }

    /// Seals `value` if the keyring requires it. `key` includes the prefix.
    pub fn seal(&self, key: &[u8], value: Bytes) -> Result<Bytes> {
        let Some(keyring) = self.keyring_of(key) else {
            // Without a keyring, a program gets the envelope, and may add a field to it as if it were the document.
            let fields =
                || serde_json::from_slice::<serde_json::Map<_, _>>(&value).map_or(0, |map| map.len());
            if cfgstore_seal::key_id_of(&value).is_some()
                && !cfgstore_seal::is_managed(&value)
                && fields() > 1
            {
                let message = format!(
                    "nothing was written: {} is sealed, so adding a field needs the keyring",
                    printable(key)
                );
                return Err(Error::new(ErrorKind::Sealed, message));
            }
            return Ok(value);
        };
        if let Some(sealed) = keyring.seal(key, &value)? {
            return Ok(sealed.into());
        }
        // An empty field holds no secret, and may be the placeholder for a sealed key that overrides it.
        let names_a_field = |pattern: &&Pattern| {
            field_of_pattern(pattern, key)
                .and_then(|path| cfgstore_paths::json::find(&value, path))
                .is_some_and(|field| !matches!(field, b"null" | b"\"\""))
        };
        let ring = keyring.for_reading();
        match ring.iter().flat_map(|ring| ring.patterns()).find(names_a_field) {
            None => Ok(value),
            Some(pattern) => Err(Error::new(
                ErrorKind::Sealed,
                cause!(
                    "nothing was written: the keyring's pattern {:?} is a path in the document {:?}, but \
                     only whole keys are sealed",
                    pattern.as_str(),
                    String::from_utf8_lossy(key)
                )
                .hint(format!(
                    "add the pattern {:?}, or move that field into a key of its own, with a slash in place \
                     of the dot",
                    String::from_utf8_lossy(key)
                )),
            )),
        }
    }

    /// Returns whether the keyring requires that a value is sealed. `key` includes the prefix.
    pub fn seals(&self, key: &[u8]) -> Result<bool> {
        Ok(is_envelope(&self.seal(key, Bytes::new())?))
    }

    /// Like [`Keyspace::seals`], and also true if a pattern of the keyring names a field of the key,
    /// or if the keyring cannot be read.
    pub fn seals_any_part_of(&self, key: &[u8]) -> bool {
        if self.seals(key).unwrap_or(true) {
            return true;
        }
        let ring = self.keyring_of(key).and_then(LiveKeyring::for_reading);
        let mut patterns = ring.iter().flat_map(|ring| ring.patterns());
        patterns.any(|pattern| field_of_pattern(pattern, key).is_some())
    }

    /// Decrypts a sealed value. On failure, returns the stored bytes and the error. `key` includes the
    /// prefix.
    pub fn open(&self, key: &[u8], value: Bytes) -> (Bytes, Option<Box<Error>>) {
        match self.keyring_of(key).map(|keyring| keyring.open(key, &value)) {
            None | Some(Ok(None)) => (value, None),
            Some(Ok(Some(plain))) => (plain.into(), None),
            Some(Err(error)) => (value, Some(Box::new(error.into()))),
        }
    }

    fn keyring_of(&self, key: &[u8]) -> Option<&LiveKeyring> {
        self.keyring.as_deref().filter(|_| !is_reserved(key))
    }

    /// Validates `key` and prepends the prefix.
    pub fn key(&self, key: &[u8]) -> Result<Bytes> {
        check_key(key)?;
        self.joined(key)
    }

    /// Returns the range of keys that start with `below`, which may be empty.
    pub fn below(&self, below: &[u8]) -> Result<Span> {
        let start = self.joined(below)?;
        let hides_reserved = !is_reserved(&start) && RESERVED_PREFIX.starts_with(&start);
        if start.is_empty() {
            let every = Bytes::from_static(b"\0");
            return Ok(Span {
                key: every.clone(),
                range_end: every,
                hides_reserved,
            });
        }
        Ok(Span {
            range_end: end_of_prefix(&start),
            key: start,
            hides_reserved,
        })
    }

    /// Returns the full name of a lock for etcd's Lock service.
    pub fn lock(&self, name: &[u8]) -> Result<Bytes> {
        if name.is_empty() {
            return Err(Error::invalid(
                cause!("the lock has no name").hint("name at least one byte"),
            ));
        }
        let length = self.prefix.len() + name.len();
        if length > MAX_LOCK_NAME_BYTES {
            let message =
                format!("the name with its prefix is {length} bytes; the limit is {MAX_LOCK_NAME_BYTES}");
            return Err(Error::new(ErrorKind::TooLarge, message));
        }
        Ok([LOCK_PREFIX, &self.prefix, name].concat().into())
    }

    /// Removes the prefix from `key`, if present.
    pub fn strip(&self, key: Bytes) -> Bytes {
        match self.layers().find(|prefix| key.starts_with(prefix)) {
            Some(prefix) => key.slice(prefix.len()..),
            None => key,
        }
    }

    /// Prepends the prefix to `key`, which may be empty.
    pub fn joined(&self, key: &[u8]) -> Result<Bytes> {
        let length = self.prefix.len() + key.len();
        if length > MAX_KEY_BYTES {
            return Err(too_large(length));
        }
        Ok(if self.prefix.is_empty() {
            Bytes::copy_from_slice(key)
        } else {
            [&self.prefix, key].concat().into()
        })
    }
}

impl Span {
    /// Returns false for reserved keys that the caller did not request.
    pub fn wants(&self, key: &[u8]) -> bool {
        !(self.hides_reserved && is_reserved(key))
    }
}

/// Returns the path that a keyring's pattern names inside the document `key`.
fn field_of_pattern<'a>(pattern: &'a Pattern, key: &[u8]) -> Option<&'a [u8]> {
    let name = pattern.as_str().trim_end_matches('*').as_bytes();
    name.strip_prefix(key)?.strip_prefix(b".")
}

fn too_large(length: usize) -> Error {
    Error::new(
        ErrorKind::TooLarge,
        format!("the key with its prefix is {length} bytes; the limit is {MAX_KEY_BYTES}"),
    )
}

/// Returns the smallest key that sorts after all reserved keys.
pub(crate) fn after_reserved() -> Bytes {
    end_of_prefix(RESERVED_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keyspace(prefix: &str) -> Keyspace {
        Keyspace::new(prefix.into()).unwrap()
    }

    #[test]
    fn the_prefix_is_added_and_stripped() {
        let shop = keyspace("/shop/");
        assert_eq!(shop.key(b"a").unwrap(), "/shop/a");
        assert_eq!(shop.strip("/shop/a".into()), "a");
        assert_eq!(shop.strip("/other".into()), "/other");
        assert_eq!(shop.lock(b"l").unwrap(), "/_cfgstore/lock//shop/l");
    }

    #[test]
    fn keys_are_limited() {
        let shop = keyspace("/shop/");
        assert_eq!(shop.key(b"").unwrap_err().kind, ErrorKind::InvalidArgument);
        assert!(shop.key(&vec![b'k'; MAX_KEY_BYTES - 6]).is_ok());
        assert_eq!(
            shop.key(&vec![b'k'; MAX_KEY_BYTES - 5]).unwrap_err().kind,
            ErrorKind::TooLarge
        );
        assert_eq!(
            Keyspace::new(vec![b'k'; MAX_KEY_BYTES]).unwrap_err().kind,
            ErrorKind::TooLarge
        );
        assert!(shop.lock(&[b'k'; MAX_LOCK_NAME_BYTES - 6]).is_ok());
        assert_eq!(
            shop.lock(&[b'k'; MAX_LOCK_NAME_BYTES - 5]).unwrap_err().kind,
            ErrorKind::TooLarge
        );
    }

    #[test]
    fn a_prefix_ends_before_the_next_one() {
        assert_eq!(end_of_prefix(b"a"), "b");
        assert_eq!(end_of_prefix(b"a\xff\xff"), "b");
        assert_eq!(end_of_prefix(b"\xff"), &b"\0"[..]);
        let every = keyspace("").below(b"").unwrap();
        assert_eq!((&every.key[..], &every.range_end[..]), (&b"\0"[..], &b"\0"[..]));
    }

    #[test]
    fn reserved_keys_are_hidden_unless_asked_for() {
        for (below, hidden) in [
            ("", true),
            ("/", true),
            ("/_cfgstore/", false),
            ("/_cfgstore/lock", false),
            ("/x", false),
        ] {
            let span = keyspace("").below(below.as_bytes()).unwrap();
            assert_eq!(!span.wants(b"/_cfgstore/lock/x"), hidden, "{below}");
            assert!(span.wants(b"/a"));
        }
    }
}
