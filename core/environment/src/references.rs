//! Checks and resolves the references between the variables of one environment, as in `redis://${HOST}`.
//!
//! The store must refuse a write that would leave a missing target, a cycle or an oversized value. It cannot decrypt
//! the secrets, so [`check`] needs only each variable's size and targets. [`resolve`] applies the same rules for a
//! reader.
//!
//! The *target* of a reference is the variable that it names, which is `HOST` in that example.

use std::collections::BTreeMap;

use crate::error::{Error, Problem};
use crate::name::Name;
use crate::stored::Stored;
use crate::text::{Part, Text};

/// Maximum number of variables in an environment.
pub const MAX_VARIABLES: usize = 1_000;
/// The size limit of one variable, including its name, `=` and a zero byte. It is that of Linux.
pub const MAX_VARIABLE_BYTES: usize = 128 << 10;
/// The size limit of all variables together. It is half of the 2 MiB that Linux usually allows for a program's
/// variables and arguments.
pub const MAX_ENVIRONMENT_BYTES: usize = 1 << 20;
/// The limit for the length of a chain of references.
pub(crate) const MAX_DEPTH: usize = 16;
/// The limit for the references in one variable.
pub(crate) const MAX_REFERENCES: usize = 32;

/// The size and the references of a variable, which suffice to check the limits.
struct VariableInfo<'a> {
    /// The size of its value without that of its targets.
    literal_bytes: usize,
    /// The target of each of its references.
    uses: Vec<&'a str>,
}

/// The sizes and references of an environment's variables, by their names.
type VariableInfos<'a> = BTreeMap<&'a str, VariableInfo<'a>>;

/// Checks without decrypting that [`resolve`] will accept these variables.
pub fn check(environment: &Name, variables: &BTreeMap<&str, &Stored>) -> Result<(), Error> {
    let infos = variables.iter().map(|(name, stored)| {
        let info = VariableInfo {
            literal_bytes: stored.literal_bytes(),
            uses: stored.uses(),
        };
        (*name, info)
    });
    sort_topologically(environment, &infos.collect()).map(drop)
}

/// Returns the values that an application sees.
pub fn resolve(
    environment: &Name,
    texts: &BTreeMap<String, Text>,
) -> Result<BTreeMap<String, String>, Error> {
    let infos = texts.iter().map(|(name, text)| {
        let info = VariableInfo {
            literal_bytes: text.literal_pieces().map(String::len).sum(),
            uses: text.uses().collect(),
        };
        (name.as_str(), info)
    });

    let mut values = BTreeMap::<String, String>::new();
    for name in sort_topologically(environment, &infos.collect())? {
        let value = String::from_iter(texts[name].parts().iter().map(|part| match part {
            Part::Literal(text) => text.as_str(),
            Part::Reference { name, default } if values[name].is_empty() => default,
            Part::Reference { name, .. } => &values[name],
        }));
        values.insert(name.to_owned(), value);
    }
    Ok(values)
}

/// Orders the variables so that each follows its targets, and applies the limits.
fn sort_topologically<'a>(environment: &Name, infos: &VariableInfos<'a>) -> Result<Vec<&'a str>, Error> {
    for (name, VariableInfo { uses, .. }) in infos {
        if let Some(&target) = uses.iter().find(|target| !infos.contains_key(*target)) {
            return Err(Problem::MissingTarget(target.into()).of(name));
        }
    }

    // This is a topological sort. Each round appends the variables whose targets are all in `order`, and so have a
    // known size. Round N handles the chains of N references, so the number of rounds limits their length.
    let mut order = Vec::new();
    let mut sizes = BTreeMap::new();
    let mut total_bytes = 0;
    let mut unresolved = Vec::from_iter(infos);
    for _ in 0..=MAX_DEPTH {
        let ready: Vec<_>;
        (ready, unresolved) = unresolved
            .into_iter()
            .partition(|(_, info)| info.uses.iter().all(|target| sizes.contains_key(target)));

        for (&name, VariableInfo { literal_bytes, uses }) in ready {
            let value_bytes = literal_bytes + uses.iter().map(|target| sizes[target]).sum::<usize>();
            // In a process's environment, a variable also has a `=` and a zero byte.
            let variable_bytes = name.len() + value_bytes + 2;
            if variable_bytes > MAX_VARIABLE_BYTES || uses.len() > MAX_REFERENCES {
                return Err(Problem::TooLarge.of(name));
            }
            total_bytes += variable_bytes;
            if total_bytes > MAX_ENVIRONMENT_BYTES || order.len() == MAX_VARIABLES {
                return Err(Problem::Full.of(environment.as_str()));
            }
            sizes.insert(name, value_bytes);
            order.push(name);
        }
    }

    // A variable that still waits depends on a cycle, or on too long a chain. The error should name a variable inside
    // the cycle: with `A -> B -> C -> B`, that is B or C, and not A. So follow the references from the first waiting
    // variable, visiting as many variables as are waiting. If none waits, the walk is empty, and all is well.
    let first_unresolved = unresolved.first().map(|(name, _)| **name);
    let unresolved_target = |name: &&str| {
        let mut targets = infos[name].uses.iter().copied();
        targets.find(|target| !sizes.contains_key(target))
    };
    let chain = std::iter::successors(first_unresolved, unresolved_target);
    match chain.take(unresolved.len()).last() {
        Some(name) => Err(Problem::Cycle.of(name)),
        None => Ok(order),
    }
}
