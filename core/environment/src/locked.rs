//! Names the *locked* secrets, whose encryption key is missing, as after a restore without the master key.
//!
//! A member (a server of the cluster) lists them in a warning, and `cfgctl` parses the names of the environments out of
//! that text again. An *environment* is an application's set of variables.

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

/// Returns the environments that a member's warning names. The text must be parsed, because etcd's status has no other
/// form for warnings.
///
/// The warning has the form `TEXT: LIST; ADVICE`, where the list holds the results of [`describe_locked`].
pub fn locked_environments(warning: &str) -> Vec<Name> {
    let list = warning.split_once(": ").map_or("", |(_, rest)| rest);
    let list = list.split_once(';').map_or(list, |(list, _)| list);

    // The parentheses hold the names of variables, and the last item may end with `and 3 more`.
    let outside_parentheses = list
        .split(')')
        .map(|part| part.split_once('(').map_or(part, |(before, _)| before));
    let names = outside_parentheses
        .flat_map(|part| part.split(','))
        .flat_map(|item| item.split_whitespace().next());
    names.filter_map(|name| name.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_names_only_whole_environments() {
        let warning = "these secrets are locked: shop/production (APP_KEY, db), blog, wiki/dev and 3 more; run `unlock`";
        let names = Vec::from_iter(locked_environments(warning).iter().map(Name::to_string));
        assert_eq!(names, ["shop/production", "blog", "wiki/dev"]);
    }
}
