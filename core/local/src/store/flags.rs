//! Looks up feature flags in a [`Store`], and caches their compiled definitions.

use std::collections::HashMap;
use std::sync::{Arc, RwLock};

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Error, ErrorKind, Result, on_spare_stack};
use cfgstore_flags::{FOLDER, Flag, FlagError, FlagErrorCode, MAX_DEFINITION_BYTES};

use super::{ReadGuard, Store};

/// The cache is emptied once its names and definitions exceed this size.
const MAX_CACHED_BYTES: usize = 16 << 20;

/// A flag, or why its evaluations give the caller's default.
pub type Compiled = std::result::Result<Arc<Flag>, FlagError>;

/// The failures which mean that the process may not read a flag. `flag()` throws them, as `get()` does, because they do
/// not pass by themselves, and the default would hide that nobody can switch the flag. An outage gives the default.
pub const FLAG_REFUSALS: [ErrorKind; 3] = [ErrorKind::Denied, ErrorKind::Unauthenticated, ErrorKind::Sealed];

/// The cache of compiled flags. Nobody waits for its lock, so a forked child that inherits it locked merely compiles
/// again.
#[derive(Default)]
pub(super) struct FlagCache(RwLock<Cache>);

#[derive(Default)]
struct Cache {
    /// The definitions of each flag, with their results. During a gradual release, a flag has two. The one that was
    /// compiled last comes first.
    by_key: HashMap<Bytes, Vec<(Bytes, Compiled)>>,
    /// The bytes added since the map was last emptied.
    added_bytes: usize,
}

impl FlagCache {
    /// Compiles the definition of the flag at `key`, unless the cache has the result.
    fn compile(&self, key: Bytes, definition: Bytes) -> Compiled {
        if let Ok(cache) = self.0.try_read()
            && let Some(definitions) = cache.by_key.get(&key)
            && let Some((_, compiled)) = definitions.iter().find(|(known, _)| *known == definition)
        {
            return compiled.clone();
        }

        let compiled = on_spare_stack(|| Flag::compile(&key[FOLDER.len()..], &definition));
        let compiled = compiled
            .map(Arc::new)
            .map_err(|invalid| FlagError::from(&invalid));

        if definition.len() <= MAX_DEFINITION_BYTES
            && let Ok(mut cache) = self.0.try_write()
        {
            if cache.added_bytes > MAX_CACHED_BYTES {
                *cache = Cache::default();
            }
            cache.added_bytes += key.len() + definition.len();
            // The bytes may be parts of a server's response, and would keep its whole buffer alive.
            let [key, definition] = [key, definition].map(|bytes| Bytes::copy_from_slice(&bytes));
            let known = cache.by_key.entry(key).or_default();
            // Keep the previous definition beside the new one, for the other group of a gradual release.
            known.truncate(1);
            known.insert(0, (definition, compiled.clone()));
        }
        compiled
    }
}

impl Store {
    /// Returns the flag from the first of the client's layers (key prefixes) that has it. Layers are never merged here,
    /// because that would combine two rules into one that is invalid.
    ///
    /// # Errors
    /// Fails if the key cannot be read.
    pub fn flag(&self, guard: &ReadGuard, name: &[u8]) -> Result<Compiled> {
        if name.is_empty() {
            return Ok(Err(FlagError::new(
                FlagErrorCode::General,
                "the name of the flag is empty",
            )));
        }
        match self.get_unmerged(guard, &[FOLDER.as_bytes(), name].concat())? {
            // The definition is still encrypted.
            Some(kv) if is_envelope(&kv.value) => Err(Error::needs_keyring(&kv.key)),
            Some(kv) => Ok(self.shared.flags.compile(kv.key, kv.value)),
            None => Ok(Err(FlagError::not_found(
                &[self.shared.first_layer.bytes(), FOLDER.as_bytes(), name].concat(),
            ))),
        }
    }
}
