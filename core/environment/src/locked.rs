//! Names the *locked* secrets, whose encryption key is missing, as after a restore without the master key.

use cfgstore_common::join_abbreviated;
use cfgstore_seal::{Keyring, key_id_of};

use crate::name::Name;

/// Describes the locked secrets of an environment, as in `shop/prod (APP_KEY, DB_PASSWORD)`. Returns `None` if its
/// secrets can be read and written.
///
/// `variables` are its keys and values in the store. `keyring` is `None` if none of its encryption keys is available.
pub fn describe_locked<'a>(
    environment: &Name,
    variables: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    keyring: Option<&Keyring>,
) -> Option<String> {
    let is_locked = |value: &[u8]| match key_id_of(value) {
        Some(key_id) => keyring.is_none_or(|keyring| !keyring.has(key_id)),
        None => false,
    };
    let locked_names = variables
        .filter(|(_, value)| is_locked(value))
        .filter_map(|(key, _)| {
            let (_, name) = Name::of_key(key)?;
            Some(name.escape_ascii().to_string())
        });

    let names = join_abbreviated(locked_names);
    if !names.is_empty() {
        return Some(format!("{environment} ({names})"));
    }
    // Without a keyring, no new secret can be written either.
    keyring.is_none().then(|| environment.to_string())
}
