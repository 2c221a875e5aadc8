//! The last step of a read, which replaces a variable's wrapper with its value, and refuses what is still encrypted.

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_client::seal::Keyring;
use cfgstore_client::{Address, Error, ErrorKind, Result, cause};
use cfgstore_link_values::disk::SealedOverrides;
use cfgstore_mirror::KeyPrefix;

use super::lookup::{FoundValue, LayerEntry, Lookup};
use super::state::new_source;
use crate::variable::{Variable, check_opened, is_wrapper};

impl Lookup<'_> {
    /// Returns what a program gets for the whole value of a key.
    pub(super) fn unwrap(&mut self, LayerEntry { layer, mut kv }: LayerEntry) -> Result<FoundValue> {
        if !self.store.shared.keeps_wrappers {
            let key = self.store.shared.full_key(layer, &kv.key);
            if let Some(variable) = Variable::of_key(&key)
                && let Some(value) = self.value_of(&variable, is_wrapper(&key, &kv.value))?
            {
                kv.value = value;
            }
            check_opened(&kv.key, &kv.value)?;
        }
        Ok(self.found(LayerEntry { layer, kv }))
    }

    /// Returns `None` if the stored value is the result.
    fn value_of(&mut self, variable: &Variable, is_wrapped: bool) -> Result<Option<Bytes>> {
        let environment = &variable.environment;
        let (store, state) = (self.store, &self.guard.0);
        let is_remote = matches!(store.client().options().address, Address::Members(_));
        if !is_wrapped && (is_remote || (state.source.is_some() && !state.may_have_overrides)) {
            return Ok(None);
        }
        self.is_plain = false;

        // A client that sends its reads to this host's server has no source, but may have the host's keys.
        let source = match &state.source {
            _ if is_remote => None,
            Some(source) => Some(source.clone()),
            None => Some(new_source(store.client())?.into()),
        };
        let overrides = match &source {
            Some(source) => source.overrides(environment)?,
            None => SealedOverrides::default(),
        };
        if !is_wrapped && overrides.is_empty() {
            return Ok(None);
        }

        let keyring = || -> Result<Option<Keyring>> {
            let source = source.as_deref().ok_or_else(|| remote_error(environment))?;
            if source.mirror_dir().is_some() {
                return source.environment_keyring(environment);
            }
            let mut opened = source.clone();
            opened.newest()?;
            opened.environment_keyring(environment)
        };
        let whole_store = KeyPrefix::new(b"");
        variable.value(&overrides, keyring, |key| {
            Ok(self.read_key_in_layer(&whole_store, key)?.map(|kv| kv.value))
        })
    }
}

fn remote_error(environment: &Name) -> Error {
    let message =
        cause!("a client that connects straight to the members cannot decrypt the secrets of {environment}")
            .hint(
                "read through this host's agent (\"agent:\" before the address), and give the host \
            the keys with `cfgctl env grant`",
            );
    Error::new(ErrorKind::Sealed, message)
}
