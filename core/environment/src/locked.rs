//! Names the secrets whose encryption key is missing.

use cfgstore_common::listed;
use cfgstore_seal::{Keyring, key_id_of};

use crate::name::Name;

/// Takes the keys and values of an environment's variables. Returns text such as `shop/prod (APP_KEY, DB_PASSWORD)`, or
/// `None` if its secrets can be read and written.
pub fn describe_locked<'a>(
    environment: &Name,
    variables: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    keyring: Option<&Keyring>,
) -> Option<String> {
    let locked =
        variables.filter(|it| key_id_of(it.1).is_some_and(|id| keyring.is_none_or(|it| !it.has(id))));
    let names = listed(locked.filter_map(|it| Some(Name::of_key(it.0)?.1.escape_ascii().to_string())));
    match names.is_empty() {
        true => keyring.is_none().then(|| environment.to_string()),
        false => Some(format!("{environment} ({names})")),
    }
}
