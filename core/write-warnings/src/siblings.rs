//! Warns if two environments of one Laravel application keep their data in the same place.
//!
//! A staging environment that was copied from production may still use its database, or take the jobs from its Redis.
//! The module `places` works out where an environment's data is, and this module compares the results.
//!
//! The rule assumes Laravel's stock configuration. It decrypts nothing, and its warnings have no values. They are only
//! advice, so they are plain strings instead of a [`Warning`](crate::Warning), which can stop a write.

mod places;

use std::collections::BTreeMap;

use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::environments::Variables;
use cfgstore_common::join_abbreviated;
use cfgstore_promotion::{Budget, Comparison, Side};

use crate::wording;
use places::{ADDRESS_VARIABLES, data_locations, needed_variables};
pub(crate) use places::{DataKind, Overlap};

/// At most this many promoted variables are examined, because each costs a computation of all locations. An address can
/// depend on many variables through references such as `${DB_HOST}`.
const MAX_EXAMINED_VARIABLES: usize = 50;

/// Returns whether these are two environments of one application, as `shop/prod` and `shop/staging` are.
pub fn are_siblings(one: &Name, other: &Name) -> bool {
    let [application, other_application] =
        [one, other].map(|name| name.as_str().rsplit_once('/').map(|(application, _)| application));
    one != other && application.is_some() && application == other_application
}

/// Returns a warning if two environments share a database, and one if they share a Redis. Nothing is decrypted, so two
/// secrets are equal only if their ciphertexts are.
pub fn check_shared_data(
    (name, own): (&Name, &Variables),
    (other, theirs): (&Name, &Variables),
) -> Vec<String> {
    let their_locations = data_locations(other, theirs);
    let mut warnings = Vec::new();
    let mut has_warned_of_redis = false;

    for location in data_locations(name, own) {
        let Some(overlap) = their_locations
            .iter()
            .find_map(|their_location| location.overlap(their_location))
        else {
            continue;
        };
        // Everything but the database is in Redis, for which one warning is enough.
        if location.data != DataKind::Database {
            if has_warned_of_redis {
                continue;
            }
            has_warned_of_redis = true;
        }
        warnings.push(wording::shared_location(name, other, location.data, overlap));
    }
    warnings
}

/// The new value of a variable. `None` deletes it.
type VariableChange = (String, Option<Stored>);

/// Warns if a promotion would point an environment to another database or Redis. A promotion copies changes
/// from the `source`, such as staging, to the `target`, such as production.
pub fn check_promoted_addresses(
    comparison: &Comparison,
    source: &Side,
    target: &Side,
    budget: Budget,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (environment, changes) in changes_by_environment(comparison, target, budget) {
        let before = variables_of(target, &environment);
        let after = with_changes(&before, changes);

        let promoted = join_abbreviated(variables_that_move_data(&environment, &before, &after));
        if !promoted.is_empty() {
            warnings.push(wording::promoted_addresses(&promoted, &environment));
        } else if let Some(sibling) = environment_in_source(&environment, source, target) {
            // No address changes, but the two may still begin to share data. For example, `QUEUE_CONNECTION=redis`
            // starts to use a `REDIS_HOST` that was the same in both all along.
            let theirs = variables_of(source, &sibling);
            let shared_before = check_shared_data((&environment, &before), (&sibling, &theirs));
            let shared_after = check_shared_data((&environment, &after), (&sibling, &theirs));
            let added = shared_after
                .iter()
                .filter(|warning| !shared_before.contains(warning));
            warnings.extend(added.map(|warning| format!("after the promotion, {warning}")));
        }
    }
    warnings
}

/// Returns the variables that a promotion changes, for each environment of its target.
fn changes_by_environment(
    comparison: &Comparison,
    target: &Side,
    budget: Budget,
) -> BTreeMap<Name, Vec<VariableChange>> {
    let mut changes = BTreeMap::<_, Vec<_>>::new();
    for compared in comparison.changed() {
        if let Some((environment, name)) = target.variable(&compared.key)
            && let Ok(merged) = compared.merged(budget)
        {
            let name = String::from_utf8_lossy(name).into_owned();
            let value = merged.and_then(|value| Stored::parse(&value).ok());
            changes.entry(environment).or_default().push((name, value));
        }
    }
    changes
}

/// Returns the source's counterpart of an `environment` of the target: the one with the same path below its prefix.
fn environment_in_source(environment: &Name, source: &Side, target: &Side) -> Option<Name> {
    let folder = environment.folder();
    let relative = folder.as_bytes().strip_prefix(&target.prefix[..])?;
    let (sibling, _) = source.variable(&[&source.prefix[..], relative].concat())?;
    Some(sibling)
}

/// Returns the changed variables that affect where the data is. Each is reverted alone, to see whether a location
/// changes.
fn variables_that_move_data(environment: &Name, before: &Variables, after: &Variables) -> Vec<String> {
    let mut candidates = needed_variables(ADDRESS_VARIABLES, before);
    candidates.extend(needed_variables(ADDRESS_VARIABLES, after));
    candidates.retain(|name, _| before.get(name) != after.get(name));

    let locations_after = data_locations(environment, after);
    let moves_data = |name: &String| {
        let reverted = with_changes(after, vec![(name.clone(), before.get(name).cloned())]);
        data_locations(environment, &reverted) != locations_after
    };
    candidates
        .into_keys()
        .take(MAX_EXAMINED_VARIABLES)
        .filter(moves_data)
        .collect()
}

fn with_changes(variables: &Variables, changes: Vec<VariableChange>) -> Variables {
    let mut variables = variables.clone();
    for (name, value) in changes {
        match value {
            Some(value) => variables.insert(name, value),
            None => variables.remove(&name),
        };
    }
    variables
}

/// Returns the variables of an environment, as one side of the promotion has them.
fn variables_of(side: &Side, environment: &Name) -> Variables {
    let folder = environment.folder();
    let variables = side.entries.iter().filter_map(|entry| {
        let name = str::from_utf8(entry.key.strip_prefix(folder.as_bytes())?).ok()?;
        Some((name.to_owned(), Stored::parse(&entry.value).ok()?))
    });
    variables.collect()
}
