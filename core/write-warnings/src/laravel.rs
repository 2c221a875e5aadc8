//! `APP_NAME` and `APP_KEY` look like ordinary settings, but Laravel finds and decrypts its stored data with them.

use cfgstore_client::environment::{Name, Stored};
use cfgstore_links::frameworks::laravel::{
    APP_KEY, APP_NAME, DERIVED_FROM_NAME, PREVIOUS_KEYS, TYPICAL_VARIABLES,
};

use crate::change::{Change, Write};
use crate::facts::Facts;
use crate::warning::{Kind, Warning};

/// Returns the other variables that [`check`] must know for a write.
pub(crate) fn needed_keys(write: &Write) -> Vec<String> {
    match Name::of_key(&write.key) {
        Some((environment, name)) if name == APP_NAME.as_bytes() => {
            let names = TYPICAL_VARIABLES.iter().chain(&DERIVED_FROM_NAME);
            names.map(|it| environment.key(it)).collect()
        }
        _ => Vec::new(),
    }
}

/// `together` has all variables of the same write.
pub(crate) fn check(change: &Change<'_>, together: &[Write], facts: &Facts) -> Option<Warning> {
    let (environment, name) = Name::of_key(&change.write.key)?;
    if change.stored == change.write.value.as_ref() {
        return None;
    }
    match str::from_utf8(name).ok()? {
        APP_KEY => new_key(change),
        APP_NAME => new_name(change, &environment, together, facts),
        _ => None,
    }
}

fn new_key(change: &Change<'_>) -> Option<Warning> {
    // A copied environment begins with an empty key.
    if Stored::parse(change.stored?).ok()?.is_empty() {
        return None;
    }
    let cause = "without the old APP_KEY, Laravel ends all sessions, and cannot read its encrypted data, jobs and signed URLs";
    let hint = format!("keep that key in {PREVIOUS_KEYS}, which Laravel 11 and later read");
    Some(change.warning(Kind::LaravelIdentity, cause).with_hint(hint))
}

fn new_name(change: &Change<'_>, environment: &Name, together: &[Write], facts: &Facts) -> Option<Warning> {
    let stored = |name: &str| facts.value(environment.key(name).as_bytes());
    let follows_name = |name: &&str| {
        let written = together.iter().find(|it| it.key == environment.key(name));
        let value = written.map_or_else(|| stored(name), |it| it.value.as_ref());
        value
            .and_then(|it| Stored::parse(it).ok())
            .is_none_or(|it| it.uses().contains(&APP_NAME))
    };
    let derived = Vec::from_iter(DERIVED_FROM_NAME.into_iter().filter(follows_name));
    if derived.is_empty() || TYPICAL_VARIABLES.iter().all(|it| stored(it).is_none()) {
        return None;
    }
    let cause = "Laravel derives its prefixes and its session cookie from APP_NAME, so another name can strand queued jobs, free locks and log everybody out";
    let hint = format!(
        "to keep them, store what the old name gives for {}, and with Horizon for HORIZON_PREFIX",
        derived.join(", ")
    );
    Some(change.warning(Kind::LaravelIdentity, cause).with_hint(hint))
}
