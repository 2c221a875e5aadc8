//! Two environments of one Laravel application must not keep their data in the same place.
//!
//! The rule assumes Laravel's stock configuration. It decrypts nothing, and its warnings have no values. They are only
//! advice, so they are no [`Warning`](crate::Warning), which can stop a write.

mod places;

use std::collections::BTreeMap;

use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::environments::Variables;
use cfgstore_common::listed;
use cfgstore_promotion::{Budget, Plan, Side};

use places::{ADDRESSES, Data, needed, places};

/// Each is tried alone, and references can make them many.
const MAX_CARRIED: usize = 50;

/// Returns whether these are two environments of one application, as `shop/prod` and `shop/staging` are.
pub fn are_siblings(one: &Name, other: &Name) -> bool {
    let [first, second] = [one, other].map(|it| it.as_str().rsplit_once('/').map(|it| it.0));
    one != other && first.is_some() && first == second
}

/// Warns of what an environment shares with another. Two secrets are equal only if their stored forms are.
pub fn shared_data((name, own): (&Name, &Variables), (other, theirs): (&Name, &Variables)) -> Vec<String> {
    let (mut warnings, theirs) = (Vec::new(), places(other, theirs));
    let mut has_redis = false;
    for place in places(name, own) {
        let Some(condition) = theirs.iter().find_map(|it| place.overlap(it)) else {
            continue;
        };
        let (what, remedy) = match place.data {
            Data::Database => ("a database", "its own DB_DATABASE, or its own database URL"),
            _ if has_redis => continue,
            Data::Redis => (
                "a Redis and its prefix, so each can take the other's jobs and sessions",
                "its own REDIS_PREFIX, and with Horizon its own HORIZON_PREFIX",
            ),
            Data::Cache => (
                "a Redis and its prefix, so each gets the other's cache and locks",
                "its own REDIS_PREFIX",
            ),
            Data::Horizon => (
                "a Redis and Horizon's prefix",
                "its own HORIZON_PREFIX if you use Horizon",
            ),
        };
        has_redis |= place.data != Data::Database;
        warnings.push(format!(
            "{condition}{name} and {other} share {what}; give the newer environment {remedy}"
        ));
    }
    warnings
}

/// Warns of the changes with which a promotion points its target to other data.
pub fn carried_data(plan: &Plan, source: &Side, target: &Side, budget: Budget) -> Vec<String> {
    let mut changes = BTreeMap::<_, Vec<_>>::new();
    for key in plan.changed() {
        if let Some((environment, name)) = target.variable(&key.key)
            && let Ok(value) = key.merged(budget)
        {
            let name = String::from_utf8_lossy(name).into_owned();
            let value = value.and_then(|it| Stored::parse(&it).ok());
            changes.entry(environment).or_default().push((name, value));
        }
    }
    let mut warnings = Vec::new();
    for (environment, changes) in changes {
        let before = variables(target, &environment);
        let after = changed(&before, changes);
        let carried = listed(moving(&environment, &before, &after));
        if !carried.is_empty() {
            warnings.push(format!(
                "promoting {carried} changes the database, Redis or prefix that {environment} uses; leave out what \
                 must differ between environments"
            ));
        } else if let Some(rest) = environment.folder().as_bytes().strip_prefix(&target.prefix[..])
            && let Some((other, _)) = source.variable(&[&source.prefix[..], rest].concat())
        {
            // A new driver begins to use settings that were equal all along.
            let theirs = variables(source, &other);
            let [old, new] = [&before, &after].map(|it| shared_data((&environment, it), (&other, &theirs)));
            let added = new.iter().filter(|it| !old.contains(it));
            warnings.extend(added.map(|it| format!("after the promotion, {it}")));
        }
    }
    warnings
}

/// Returns the changed variables without which the data would be somewhere else.
fn moving(environment: &Name, before: &Variables, after: &Variables) -> Vec<String> {
    let (mut candidates, result) = (needed(ADDRESSES, before), places(environment, after));
    candidates.extend(needed(ADDRESSES, after));
    candidates.retain(|name, _| before.get(name) != after.get(name));
    let moves = |name: &String| {
        let without = changed(after, vec![(name.clone(), before.get(name).cloned())]);
        places(environment, &without) != result
    };
    candidates.into_keys().take(MAX_CARRIED).filter(moves).collect()
}

fn changed(variables: &Variables, changes: Vec<(String, Option<Stored>)>) -> Variables {
    let mut variables = variables.clone();
    for (name, value) in changes {
        match value {
            Some(value) => variables.insert(name, value),
            None => variables.remove(&name),
        };
    }
    variables
}

fn variables(side: &Side, environment: &Name) -> Variables {
    let folder = environment.folder();
    let all = side.entries.iter().filter_map(|it| {
        let name = str::from_utf8(it.key.strip_prefix(folder.as_bytes())?).ok()?;
        Some((name.to_owned(), Stored::parse(&it.value).ok()?))
    });
    all.collect()
}
