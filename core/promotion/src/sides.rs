//! The two sides of a comparison, as the caller has read them: the source, which has the new values, and the target.
//!
//! Besides ordinary keys, a side may have two special kinds. A list is the value of a folder key, and names the
//! settings that are not promoted (copied to the target). A variable is a key in a folder that is declared to hold
//! environment variables. The server encrypts secret variables, whereas the client's keyring encrypts ("seals") other
//! secrets.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_common::namespace::is_reserved;
use cfgstore_common::quoted_key;
use cfgstore_environment::{Declaration, Name};
use cfgstore_paths::prefix::{PROMOTION_LIST_MEMBER, is_open_ended};
use cfgstore_seal::{Keyring, SealError, is_envelope};

use crate::error::{Error, printable_key};

/// A stored key.
pub struct KeyWithValue {
    /// The name, including the prefix.
    pub key: Bytes,
    /// The stored value, still encrypted if it is sealed.
    pub value: Bytes,
    /// The revision of the last change.
    pub revision: i64,
    /// Whether the key has a lease.
    pub is_leased: bool,
}

/// One environment at one revision.
pub struct Side {
    /// The prefix of all entries.
    pub prefix: Bytes,
    /// The keys, in ascending order.
    pub entries: Vec<KeyWithValue>,
    /// Decrypts the values. Its patterns also tell which keys of the target are secrets.
    pub keyring: Option<Arc<Keyring>>,
    /// The plaintext of environments' secrets by key, if the server has revealed them.
    pub revealed: HashMap<Bytes, Bytes>,
}

/// Fails if a prefix is reserved, or if the two overlap in one store.
pub fn check_prefixes(source: &[u8], target: &[u8], is_one_store: bool) -> Result<(), Error> {
    if let Some(prefix) = [source, target].into_iter().find(|prefix| is_reserved(prefix)) {
        return Err(Error::Invalid(format!(
            "the keys below {:?} are cfgstore's own; name the prefix of an application",
            printable_key(prefix)
        )));
    }
    if is_one_store && (source.starts_with(target) || target.starts_with(source)) {
        let [from, to] = [source, target].map(printable_key);
        return Err(Error::Invalid(format!(
            "the prefixes {from:?} and {to:?} overlap; name two prefixes beside each other, or another cluster \
             with cfgctl's --from-endpoints"
        )));
    }
    Ok(())
}

/// Returns whether a value seems to be meant as a list of what is not promoted, valid or not.
pub(crate) fn looks_like_promotion_list(value: &[u8]) -> bool {
    String::from_utf8_lossy(value).contains(PROMOTION_LIST_MEMBER)
}

impl KeyWithValue {
    /// Returns whether this key declares its folder as an environment.
    pub(crate) fn is_declaration(&self) -> bool {
        Declaration::is_entry(&self.key, &self.value)
    }
}

impl Side {
    /// Returns an entry's key without the prefix.
    pub(crate) fn name<'a>(&self, entry: &'a KeyWithValue) -> &'a [u8] {
        entry.key.strip_prefix(&self.prefix[..]).unwrap_or(&entry.key)
    }

    /// Returns whether an entry is a list of what is not promoted. The prefix itself and any key that ends in a slash
    /// count whatever their value, because it may be a damaged list. A key that ends in another separator, such as
    /// `shop:`, counts only if its value looks like a list.
    pub(crate) fn is_promotion_list(&self, entry: &KeyWithValue) -> bool {
        let is_folder = matches!(self.name(entry), [] | [.., b'/']);
        is_folder || (!is_open_ended(&entry.key) && looks_like_promotion_list(&entry.value))
    }

    /// Returns the environment and the variable's name for a key in a folder that this side declares as an environment.
    /// The key itself need not exist.
    pub fn variable<'a>(&self, key: &'a [u8]) -> Option<(Name, &'a [u8])> {
        let (environment, name) = Name::of_key(key)?;
        let folder = environment.folder();
        let index = self
            .entries
            .binary_search_by(|entry| entry.key[..].cmp(folder.as_bytes()))
            .ok()?;
        if !self.entries[index].is_declaration() {
            return None;
        }
        Some((environment, name))
    }

    /// Decrypts an entry. Without a keyring, returns the value as it is stored. Fails if decryption does, or if the
    /// keyring insists on encryption for this key and the value is plaintext.
    pub(crate) fn open(&self, KeyWithValue { key, value, .. }: &KeyWithValue) -> Result<Bytes, SealError> {
        // Only the server can decrypt a variable.
        if self.variable(key).is_some() {
            return Ok(self.revealed.get(key).unwrap_or(value).clone());
        }
        match &self.keyring {
            Some(keyring) if is_envelope(value) => keyring.open(key, value).map(Bytes::from),
            Some(keyring) if keyring.requires_sealed() && keyring.covers(key) => {
                Err(SealError::NotSealed { key: quoted_key(key) })
            }
            _ => Ok(value.clone()),
        }
    }

    /// Returns whether the keyring encrypts what is written to a key. Variables are left to the server.
    pub(crate) fn encrypts_key(&self, key: &[u8]) -> bool {
        self.keyring.as_ref().is_some_and(|keyring| keyring.covers(key)) && self.variable(key).is_none()
    }
}
