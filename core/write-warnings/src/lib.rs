//! The warnings about a write. Every writing command of `cfgctl`, and the console, get theirs from [`check`].
//!
//! [`check`] performs no I/O. [`Facts::read`] collects what it needs from a [`Store`], with the writer's rights. Values
//! arrive as the store holds them, and only `check` decrypts them. A warning reveals nothing of a sealed value, not even
//! the names of its fields.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

mod change;
mod exposed;
mod facts;
mod flags;
mod forgotten_env;
mod hidden_paths;
mod laravel;
mod likely_secrets;
mod older_readers;
mod scheduled;
mod secret_variables;
mod secrets;
mod siblings;
mod timeline;
mod typed;
mod types;
mod undone;
mod variables;
mod warning;

use std::collections::BTreeMap;

use cfgstore_client::environment::Name;
use cfgstore_client::paths::prefix::{is_open_ended, promotion_names};
use cfgstore_client::seal::Keyring;

use change::Change;
pub use change::{Write, is_written};
pub use exposed::{SealedParts, hide_likely_secrets, is_exposed_variable};
pub use facts::{Facts, Store, documents, may_read};
pub use flags::SEALED_RULE;
pub use likely_secrets::{HIDDEN, mark, without_likely_secrets};
pub use older_readers::{is_at_least, is_recent, older_readers};
pub use secret_variables::is_secret_variable;
pub use secrets::unseals;
pub use siblings::{are_siblings, carried_data, shared_data};
pub use timeline::{over_time, utc};
pub use typed::Typed;
pub use undone::Edit;
pub use warning::{Kind, Warning};

/// An import may repeat one mistake in thousands of keys.
const MAX_WARNINGS_PER_KIND: usize = 50;

/// Returns the warnings about writes that are made together.
pub fn check(writes: &[Write], facts: &Facts, keyring: Option<&Keyring>) -> Vec<Warning> {
    // The server checks an environment's variables, and refuses most of what would be a warning here.
    let is_variable =
        |it: &Write| it.is_variable || Name::of_key(&it.key).is_some_and(|it| facts.is_declared(&it.0));
    let (declared, writes): &(Vec<_>, Vec<_>) = &writes.iter().cloned().partition(is_variable);
    let mut warnings = Vec::new();
    for write in declared {
        let change = &Change::new(write, facts.value(&write.key), None);
        warnings.extend(types::declared_variable(change));
        warnings.extend(laravel::check(change, declared, facts));
        warnings.extend(secrets::hidden_from_review(change).filter(|_| facts.is_change_set));
    }
    for write in writes {
        let change = &Change::new(write, facts.value(&write.key), keyring);
        warnings.extend(forgotten_env::check(change, facts));
        warnings.extend(secrets::check(change, keyring));
        warnings.extend(flags::check(change));
        warnings.extend(misplaced_promotion_list(change));
        warnings.extend(types::check(change, facts));
        warnings.extend(variables::check(change));
        warnings.extend(variables::beside_document(change, facts));
        warnings.extend(variables::superseded(change, facts));
        warnings.extend(undone::check(change, facts.edits.get(&write.key), keyring));
    }
    warnings.extend(dropped_leases(writes, facts));
    warnings.extend(hidden_paths::check(writes, facts, keyring));
    warnings.extend(scheduled::check(facts, keyring));
    warnings.dedup();
    bounded(warnings)
}

fn misplaced_promotion_list(change: &Change<'_>) -> Option<Warning> {
    let key = &change.name;
    promotion_names(change.write.value.as_ref().filter(|_| is_open_ended(key))?)?;
    let cause = format!("promotions ignore the list in {key}, because that key is no prefix");
    Some(
        change
            .warning(Kind::MisplacedPromotionList, cause)
            .with_hint(format!("store it as {key}/")),
    )
}

fn dropped_leases(writes: &[Write], facts: &Facts) -> Option<Warning> {
    let is_leased = |write: &&Write| facts.stored.get(&write.key).is_some_and(|kv| kv.lease != 0);
    let permanent = writes.iter().filter(|it| it.value.is_some() && !it.expires);
    let keys = Vec::from_iter(permanent.filter(is_leased).map(|it| &it.key));
    let names = cfgstore_common::listed(keys.iter().map(|key| warning::shown(key)));
    let cause = format!("this makes keys with a lease permanent: {names}");
    Some(Warning::new(Kind::DroppedLease, keys.first()?, cause))
}

fn bounded(mut warnings: Vec<Warning>) -> Vec<Warning> {
    let mut counts = BTreeMap::new();
    warnings.retain(|warning| {
        let count = counts.entry(warning.kind).or_insert(0);
        *count += 1;
        *count <= MAX_WARNINGS_PER_KIND
    });
    for (kind, count) in counts.into_iter().filter(|it| it.1 > MAX_WARNINGS_PER_KIND) {
        if let Some(last) = warnings.iter_mut().rfind(|it| it.kind == kind) {
            last.cause += &format!(" (and {} more like this)", count - MAX_WARNINGS_PER_KIND);
        }
    }
    warnings
}
