//! Finds writes that change `APP_NAME` or `APP_KEY` of a Laravel application.
//!
//! These variables look like ordinary settings, but Laravel finds and decrypts its stored data with them.

use cfgstore_client::environment::{Name, Stored};
use cfgstore_links::frameworks::laravel::{
    APP_KEY, APP_NAME, DERIVED_FROM_APP_NAME, PREVIOUS_KEYS, TYPICAL_VARIABLES,
};

use crate::change::{Change, PlannedWrite};
use crate::facts::StoreBeforeWrite;

pub(crate) enum LaravelFinding {
    /// `APP_KEY` loses its value, with which the existing data was encrypted. `may_be_kept` says that the list of
    /// previous keys is newer than that value. Both are secrets, which cannot be compared here.
    NewKey { may_be_kept: bool },
    /// `APP_NAME` changes, and with it the `derived` settings, which have no value of their own.
    NewName { derived: Vec<&'static str> },
}

/// Returns the keys of the other variables that [`check`] must know for a write.
pub(crate) fn needed_keys(write: &PlannedWrite) -> Vec<String> {
    match Name::of_key(&write.key) {
        Some((environment, name)) if name == APP_NAME.as_bytes() => {
            let names = TYPICAL_VARIABLES.iter().chain(&DERIVED_FROM_APP_NAME);
            names.map(|name| environment.key(name)).collect()
        }
        Some((environment, name)) if name == APP_KEY.as_bytes() => vec![environment.key(PREVIOUS_KEYS)],
        _ => Vec::new(),
    }
}

/// Checks one variable. `all_writes` has all the variables that are written with it.
pub(crate) fn check(
    change: &Change<'_>,
    all_writes: &[PlannedWrite],
    store_state: &StoreBeforeWrite,
) -> Option<LaravelFinding> {
    let (environment, name) = Name::of_key(&change.write.key)?;
    if change.stored == change.write.value.as_ref() {
        return None;
    }
    match str::from_utf8(name).ok()? {
        APP_KEY => check_app_key_change(change, &environment, all_writes, store_state),
        APP_NAME => check_app_name_change(&environment, all_writes, store_state),
        _ => None,
    }
}

/// Reports a change of `APP_KEY`, unless the variable was missing or empty, and so has encrypted nothing.
fn check_app_key_change(
    change: &Change<'_>,
    environment: &Name,
    all_writes: &[PlannedWrite],
    store_state: &StoreBeforeWrite,
) -> Option<LaravelFinding> {
    // A copied environment begins with an empty key.
    if Stored::parse(change.stored?).ok()?.is_empty() {
        return None;
    }

    let list_key = environment.key(PREVIOUS_KEYS);
    let list = match all_writes.iter().find(|write| write.key == list_key) {
        Some(write) => write.value.as_ref(),
        None => {
            let key_revision = store_state
                .stored
                .get(&change.write.key)
                .map_or(0, |kv| kv.mod_revision);
            let stored = store_state.stored.get(list_key.as_bytes());
            stored
                .filter(|kv| kv.mod_revision > key_revision)
                .map(|kv| &kv.value)
        }
    };
    // An undo brings back the key that the data needs.
    let may_be_kept = change.write.is_undo
        || list.is_some_and(|list| Stored::parse(list).is_ok_and(|list| !list.is_empty()));
    Some(LaravelFinding::NewKey { may_be_kept })
}

/// Reports a change of `APP_NAME`, if the application is a Laravel one and some setting still depends on the name.
fn check_app_name_change(
    environment: &Name,
    all_writes: &[PlannedWrite],
    store_state: &StoreBeforeWrite,
) -> Option<LaravelFinding> {
    let stored = |name: &str| store_state.value(environment.key(name).as_bytes());
    let value_after_writes =
        |name: &str| match all_writes.iter().find(|write| write.key == environment.key(name)) {
            Some(write) => write.value.as_ref(),
            None => stored(name),
        };
    // A setting follows the name if it is missing, so that Laravel's default applies, or if it refers to `APP_NAME`.
    let follows_name = |name: &&str| {
        let variable = value_after_writes(name).and_then(|value| Stored::parse(value).ok());
        variable.is_none_or(|variable| variable.uses().contains(&APP_NAME))
    };

    let derived = Vec::from_iter(DERIVED_FROM_APP_NAME.into_iter().filter(follows_name));
    let is_laravel = TYPICAL_VARIABLES.iter().any(|name| stored(name).is_some());
    if derived.is_empty() || !is_laravel {
        return None;
    }
    Some(LaravelFinding::NewName { derived })
}
