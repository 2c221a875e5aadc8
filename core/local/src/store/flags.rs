//! The compiled flags of a [`Store`].

use std::collections::HashMap;
use std::sync::{Arc, RwLock};

use bytes::Bytes;
use cfgstore_client::Error;
use cfgstore_client::seal::is_envelope;
use cfgstore_flags::{Code, FOLDER, Fault, Flag, MAX_DEFINITION_BYTES};

use super::{ReadGuard, Store};

/// Limit for the names and definitions that are kept.
const MAX_BYTES: usize = 16 << 20;

/// A flag, or why its evaluations give the caller's default.
pub type Compiled = Result<Arc<Flag>, Fault>;

/// Nobody waits for this lock, so a forked child that inherits it locked merely compiles again.
#[derive(Default)]
pub(super) struct Flags(RwLock<Kept>);

#[derive(Default)]
struct Kept {
    /// A released flag has two definitions. The one that was compiled last comes first.
    by_key: HashMap<Bytes, Vec<(Bytes, Compiled)>>,
    /// The bytes added since the map was last emptied.
    added_bytes: usize,
}

impl Flags {
    fn compile(&self, key: Bytes, definition: Bytes) -> Compiled {
        if let Ok(kept) = self.0.try_read()
            && let Some((_, compiled)) = kept
                .by_key
                .get(&key)
                .into_iter()
                .flatten()
                .find(|known| known.0 == definition)
        {
            return compiled.clone();
        }
        let compiled = Flag::compile(&key[FOLDER.len()..], &definition);
        let compiled = compiled.map(Arc::new).map_err(|invalid| Fault::from(&invalid));
        if definition.len() <= MAX_DEFINITION_BYTES
            && let Ok(mut kept) = self.0.try_write()
        {
            if kept.added_bytes > MAX_BYTES {
                *kept = Kept::default();
            }
            kept.added_bytes += key.len() + definition.len();
            // A response of the server shares its buffer with its parts.
            let [key, definition] = [key, definition].map(|bytes| Bytes::copy_from_slice(&bytes));
            let known = kept.by_key.entry(key).or_default();
            known.truncate(1);
            known.insert(0, (definition, compiled.clone()));
        }
        compiled
    }
}

impl Store {
    /// Returns the flag from the first layer that has it. A merge would combine two rules into one that is invalid.
    pub fn flag(&self, guard: &ReadGuard, name: &[u8]) -> Compiled {
        if name.is_empty() {
            return Err(Fault::new(Code::General, "the name of the flag is empty"));
        }
        match self.get_unmerged(guard, &[FOLDER.as_bytes(), name].concat()) {
            Ok(Some(kv)) if is_envelope(&kv.value) => {
                Err(Fault::new(Code::General, Error::needs_keyring(&kv.key).message))
            }
            Ok(Some(kv)) => self.shared.flags.compile(kv.key, kv.value),
            Ok(None) => Err(Fault::not_found(
                &[self.shared.first_layer.bytes(), FOLDER.as_bytes(), name].concat(),
            )),
            Err(error) => Err(Fault::new(Code::General, error.message)),
        }
    }
}
