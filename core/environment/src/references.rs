//! Checks and resolves the references between the variables of one environment.

use std::collections::BTreeMap;

use crate::error::{Error, Problem};
use crate::name::Name;
use crate::stored::Stored;
use crate::text::{Part, Text};

/// Maximum number of variables in an environment.
pub const MAX_VARIABLES: usize = 1_000;
/// Linux's limit for a name, `=`, a value and a zero byte.
pub const MAX_VARIABLE_BYTES: usize = 128 << 10;
/// With the usual stack, Linux starts a program with twice as many bytes of variables and arguments.
pub const MAX_ENVIRONMENT_BYTES: usize = 1 << 20;
pub(crate) const MAX_DEPTH: usize = 16;
pub(crate) const MAX_REFERENCES: usize = 32;

/// What the limits need to know of a variable.
struct Outline<'a> {
    own_bytes: usize,
    uses: Vec<&'a str>,
}

/// Checks without decrypting that [`resolve`] will accept these variables.
pub fn check(environment: &Name, variables: &BTreeMap<&str, &Stored>) -> Result<(), Error> {
    let outlines = variables.iter().map(|(name, it)| {
        (
            *name,
            Outline {
                own_bytes: it.own_bytes(),
                uses: it.uses(),
            },
        )
    });
    targets_first(environment, &outlines.collect()).map(drop)
}

/// Returns the values that an application sees.
pub fn resolve(
    environment: &Name,
    texts: &BTreeMap<String, Text>,
) -> Result<BTreeMap<String, String>, Error> {
    let outlines = texts.iter().map(|(name, it)| {
        (
            name.as_str(),
            Outline {
                own_bytes: it.own_texts().map(String::len).sum(),
                uses: it.uses().collect(),
            },
        )
    });
    let mut values = BTreeMap::<String, String>::new();
    for name in targets_first(environment, &outlines.collect())? {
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
fn targets_first<'a>(
    environment: &Name,
    all: &BTreeMap<&'a str, Outline<'a>>,
) -> Result<Vec<&'a str>, Error> {
    for (name, Outline { uses, .. }) in all {
        if let Some(&target) = uses.iter().find(|it| !all.contains_key(*it)) {
            return Err(Problem::MissingTarget(target.into()).of(name));
        }
    }
    let (mut sizes, mut order, mut total_bytes) = (BTreeMap::new(), Vec::new(), 0);
    let mut waiting = Vec::from_iter(all);
    for _ in 0..=MAX_DEPTH {
        let ready: Vec<_>;
        (ready, waiting) = waiting
            .into_iter()
            .partition(|(_, it)| it.uses.iter().all(|it| sizes.contains_key(it)));
        for (&name, Outline { own_bytes, uses }) in ready {
            let bytes = own_bytes + uses.iter().map(|it| sizes[it]).sum::<usize>();
            if name.len() + bytes + 2 > MAX_VARIABLE_BYTES || uses.len() > MAX_REFERENCES {
                return Err(Problem::TooLarge.of(name));
            }
            total_bytes += name.len() + bytes + 2;
            if total_bytes > MAX_ENVIRONMENT_BYTES || order.len() == MAX_VARIABLES {
                return Err(Problem::Full.of(environment.as_str()));
            }
            sizes.insert(name, bytes);
            order.push(name);
        }
    }
    // The first one that waits may only lead to the cycle.
    let next = |name: &&str| all[name].uses.iter().copied().find(|it| !sizes.contains_key(it));
    match std::iter::successors(waiting.first().map(|it| *it.0), next)
        .take(waiting.len())
        .last()
    {
        Some(name) => Err(Problem::Cycle.of(name)),
        None => Ok(order),
    }
}
