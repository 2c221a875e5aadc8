//! The keyring, which seals and opens values.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cfgstore_common::Reason;
use chacha20poly1305::aead::AeadInOut;
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use zeroize::Zeroizing;

use crate::Pattern;
use crate::envelope::{self, NONCE_BYTES, TAG_BYTES, associated_data};
use crate::error::{KeyringError, SealError};
use crate::printable;

mod json;
mod line;

/// Bytes of a key.
pub const KEY_BYTES: usize = 32;
/// Maximum number of keys in a keyring.
pub const MAX_KEYS: usize = 64;
/// Maximum number of patterns in a keyring.
pub const MAX_PATTERNS: usize = 1000;
/// Longest id of a key, in bytes.
pub const MAX_ID_BYTES: usize = 64;
/// Longest keyring, as JSON, in bytes.
pub const MAX_KEYRING_BYTES: usize = 1 << 20;

/// A set of encryption keys, and the patterns of the stored keys whose values are sealed. The primary key
/// seals values, and any key can open them.
#[derive(Clone)]
pub struct Keyring {
    primary: String,
    keys: BTreeMap<String, Secret>,
    patterns: Vec<Pattern>,
    require_sealed: bool,
}

/// An encryption key that is zeroed on drop.
#[derive(Clone)]
struct Secret(Zeroizing<Vec<u8>>);

impl Secret {
    fn generate() -> Result<Secret, getrandom::Error> {
        let mut bytes = Zeroizing::new(vec![0; KEY_BYTES]);
        getrandom::fill(&mut bytes)?;
        Ok(Secret(bytes))
    }

    /// Decodes 32 bytes from base64.
    fn decode(text: &str) -> Option<Secret> {
        let bytes = Zeroizing::new(STANDARD.decode(text).ok()?);
        (bytes.len() == KEY_BYTES).then_some(Secret(bytes))
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        // The length was checked on creation. `new_from_slice` avoids a temporary copy of the key.
        XChaCha20Poly1305::new_from_slice(&self.0).expect("a key has 32 bytes")
    }
}

impl Keyring {
    /// Parses a keyring. `location` names its source in error messages.
    ///
    /// # Errors
    /// [`KeyringError::Invalid`] if the JSON is malformed, exceeds a limit or lacks the primary key.
    pub fn parse(json: &[u8], location: &str) -> Result<Keyring, KeyringError> {
        json::read(json).map_err(|problem| KeyringError::Invalid {
            location: location.to_owned(),
            problem,
        })
    }

    /// Creates a keyring with one random key.
    ///
    /// # Errors
    /// Fails if the id is invalid or there are too many patterns.
    pub fn generate(id: &str, patterns: Vec<Pattern>) -> Result<Keyring, String> {
        if patterns.len() > MAX_PATTERNS {
            return Err(format!(
                "{} patterns; the limit is {MAX_PATTERNS}",
                patterns.len()
            ));
        }
        let mut keyring = Keyring {
            primary: id.to_owned(),
            keys: BTreeMap::new(),
            patterns,
            require_sealed: false,
        };
        keyring.add(id)?;
        Ok(keyring)
    }

    /// Adds a random key. It is used only for opening until [`Keyring::set_primary`] selects it.
    ///
    /// # Errors
    /// Fails if the id is invalid or already used, or if the keyring is full.
    pub fn add(&mut self, id: &str) -> Result<(), Reason> {
        if !is_id(id) {
            return Err(format!("{id:?} is not a valid key id: {ID_FORM}").into());
        }
        if self.keys.contains_key(id) {
            return Err(Reason::with_hint(
                format!("it has a key {id:?} already"),
                "; ",
                "choose another id",
            ));
        }
        if self.keys.len() == MAX_KEYS {
            return Err(Reason::with_hint(
                format!("it holds {MAX_KEYS} keys, which is the limit"),
                "; ",
                "drop one that seals no value (cfgctl keys drop)",
            ));
        }
        let secret = Secret::generate()
            .map_err(|error| format!("the system's random number generator failed: {error}"))?;
        self.keys.insert(id.to_owned(), secret);
        Ok(())
    }

    /// Seals further keys. A pattern that the keyring has already changes nothing.
    ///
    /// # Errors
    /// Fails if the keyring is full.
    pub fn add_pattern(&mut self, pattern: Pattern) -> Result<(), String> {
        if self.patterns.iter().any(|it| it.as_str() == pattern.as_str()) {
            return Ok(());
        }
        if self.patterns.len() == MAX_PATTERNS {
            return Err(format!("it holds {MAX_PATTERNS} patterns, which is the limit"));
        }
        self.patterns.push(pattern);
        Ok(())
    }

    /// Selects the key that seals new values.
    ///
    /// # Errors
    /// Fails if the key does not exist.
    pub fn set_primary(&mut self, id: &str) -> Result<(), String> {
        if !self.keys.contains_key(id) {
            return Err(format!("it has no key {id:?}"));
        }
        self.primary = id.to_owned();
        Ok(())
    }

    /// Removes a key. Values sealed with it can no longer be opened.
    ///
    /// # Errors
    /// Fails if the key does not exist or is the primary key.
    pub fn drop_key(&mut self, id: &str) -> Result<(), Reason> {
        if id == self.primary {
            return Err(Reason::with_hint(
                format!("{id:?} is its primary key, which seals"),
                "; ",
                "rotate first",
            ));
        }
        match self.keys.remove(id) {
            Some(_) => Ok(()),
            None => Err(format!("it has no key {id:?}").into()),
        }
    }

    /// Returns the id of the key that seals.
    pub fn primary(&self) -> &str {
        &self.primary
    }

    /// Returns the ids of all keys, in order.
    pub fn ids(&self) -> impl ExactSizeIterator<Item = &str> {
        self.keys.keys().map(String::as_str)
    }

    /// Returns whether the keyring has a key with this id.
    pub fn has(&self, id: &str) -> bool {
        self.keys.contains_key(id)
    }

    /// Returns the patterns of the stored keys whose values are sealed.
    pub fn patterns(&self) -> &[Pattern] {
        &self.patterns
    }

    /// Returns whether values of `key` must be sealed. `key` includes the client's prefix.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(key))
    }

    /// Returns whether readers reject plaintext values of covered keys.
    pub fn requires_sealed(&self) -> bool {
        self.require_sealed
    }

    /// Returns the keyring as JSON, including the secrets. Write it only to the keyring file.
    pub fn to_json(&self) -> Zeroizing<String> {
        json::write(self)
    }

    /// Seals a value with the primary key. `key` is the stored key, including the client's prefix.
    ///
    /// # Errors
    /// [`SealError::NoRandomness`].
    pub fn seal(&self, key: &[u8], plain: &[u8]) -> Result<Vec<u8>, SealError> {
        let mut nonce = [0; NONCE_BYTES];
        // Ask the system each time, because an in-process generator would repeat nonces after a fork.
        getrandom::fill(&mut nonce).map_err(|_| SealError::NoRandomness { key: printable(key) })?;
        let mut buffer = Vec::with_capacity(plain.len() + TAG_BYTES);
        buffer.extend_from_slice(plain);
        let secret = self.keys.get(&self.primary).expect("the primary key exists");
        secret
            .cipher()
            .encrypt_in_place(&nonce.into(), &associated_data(&self.primary, key), &mut buffer)
            .expect("no value is near the cipher's limit of 256 GiB");
        Ok(envelope::write(&self.primary, &nonce, &buffer))
    }

    /// Opens a sealed value. `key` is the stored key, including the client's prefix.
    ///
    /// # Errors
    /// [`SealError::NotSealed`] for a plaintext value, or another [`SealError`] if opening fails.
    pub fn open(&self, key: &[u8], value: &[u8]) -> Result<Vec<u8>, SealError> {
        let Some(envelope) = envelope::read(key, value) else {
            return Err(SealError::NotSealed { key: printable(key) });
        };
        let envelope = envelope?;
        let id = envelope.id;
        let Some(secret) = self.keys.get(id) else {
            return Err(SealError::MissingKey {
                key: printable(key),
                id: id.chars().take(MAX_ID_BYTES).collect(),
            });
        };
        let mut buffer = envelope.ciphertext;
        secret
            .cipher()
            .decrypt_in_place(&envelope.nonce.into(), &associated_data(id, key), &mut buffer)
            .map_err(|_| SealError::WrongKeyOrDamaged {
                key: printable(key),
                id: id.to_owned(),
            })?;
        Ok(buffer)
    }
}

/// Omits the secrets.
impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring")
            .field("primary", &self.primary)
            .field("ids", &self.keys.keys())
            .field("patterns", &self.patterns)
            .field("require_sealed", &self.require_sealed)
            .finish()
    }
}

const ID_FORM: &str = "expected 1 to 64 letters, digits, - and _";

fn is_id(id: &str) -> bool {
    (1..=MAX_ID_BYTES).contains(&id.len())
        && id
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
}
