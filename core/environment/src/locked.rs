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

/// Returns the environments in a member's warning that lists the results of [`describe_locked`] after a colon. etcd's
/// status has only text for its warnings.
pub fn locked_environments(warning: &str) -> Vec<Name> {
    let list = warning.split_once(": ").map_or("", |(_, rest)| rest);
    let list = list.split_once(';').map_or(list, |(list, _)| list);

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
