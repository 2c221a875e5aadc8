//! Variables that do not arrive as they were written.

use std::collections::HashSet;

use cfgstore_client::environment::Name;
use cfgstore_client::variables::php::{problems, successor};
use cfgstore_common::listed;
use cfgstore_documents::Value;

use crate::change::{Change, Write, members};
use crate::facts::Facts;
use crate::warning::{Kind, Warning, shown};

/// A shorter value occurs in others by chance.
const MIN_COPY_BYTES: usize = 6;
/// Each changed value is searched in the whole document.
const MAX_SEARCHES: usize = 32;

pub(crate) fn check(change: &Change<'_>) -> Vec<Warning> {
    // A key of this name may also be an ordinary setting, such as "production".
    let is_object = |value: &Option<Value>| matches!(value, Some(Value::Object(_)));
    if !change.has_variables() || !(is_object(&change.old) || is_object(&change.new)) {
        return Vec::new();
    }
    if change.write.value.is_none() {
        let cause = format!(
            "if cfgstore.env lists {}, every PHP request fails without that key",
            change.name
        );
        return vec![change.warning(Kind::DeletedVariables, cause)];
    }
    refused(change)
        .into_iter()
        .chain(split(change))
        .chain(outdated_copies(change))
        .collect()
}

/// Reports only new problems, because `cfgstore.env_allow` may accept the stored names.
fn refused(change: &Change<'_>) -> Vec<Warning> {
    let key = &change.name;
    let [old, new] =
        [&change.before, &change.after].map(|value| value.iter().flat_map(|it| problems(key, it, "*")));
    let old: HashSet<_> = old.map(|it| (it.name, it.reason)).collect();
    let new = new.filter(|it| !old.contains(&(it.name.clone(), it.reason)));
    let warnings = new.map(|problem| {
        let effect = if problem.fails_requests() {
            "every PHP request fails"
        } else {
            "PHP leaves a variable out, or fails if cfgstore.env_allow excludes it or its extension is older than 0.4"
        };
        let warning = |why| {
            change.warning(
                Kind::RefusedVariable,
                format!("if cfgstore.env lists {key}, {effect}: {why}"),
            )
        };
        match change.is_secret {
            true => {
                warning("a new variable is reserved or invalid").with_hint("`sudo cfgctl doctor` names it")
            }
            false => warning(&problem.message),
        }
    });
    warnings.collect()
}

fn split(change: &Change<'_>) -> Option<Warning> {
    let mut paths = Vec::new();
    change.visit(|field| {
        if field.depth == 1 && field.new.is_nested() && !field.old.is_some_and(Value::is_nested) {
            paths.push(field.path.clone());
        }
    });
    paths.first()?;
    let place = change.place(&listed(paths));
    let cause = format!(
        "a list or an object arrives as one variable for each of its parts, not under its own name: {place}"
    );
    let hint = "to keep JSON as text, store it as a string, as `cfgctl set --text` does, or use `cfgctl env`";
    Some(change.warning(Kind::SplitVariable, cause).with_hint(hint))
}

/// A document has no references, so `DATABASE_URL` keeps the password that it was imported with.
fn outdated_copies(change: &Change<'_>) -> Option<Warning> {
    let (Some(Value::Object(old)), new) = (&change.old, members(change.new.as_ref())) else {
        return None;
    };
    let texts = old.iter().filter_map(|(name, value)| match value {
        Value::String(text) if text.len() >= MIN_COPY_BYTES => {
            Some((name, text, *new.get(name.as_str())? == value))
        }
        _ => None,
    });
    let (mut kept, changed): (Vec<_>, Vec<_>) = texts.partition(|it| it.2);
    kept.retain(|(_, text, _)| {
        text.contains(':') && changed.iter().take(MAX_SEARCHES).any(|it| text.contains(it.1))
    });
    kept.first()?;
    let place = change.place(&listed(kept.iter().map(|it| it.0.clone())));
    let cause = format!("the old value of a changed variable remains in {place}");
    let hint = "change that too, or move to `cfgctl env`, where ${NAME} follows a variable";
    Some(change.warning(Kind::OutdatedCopy, cause).with_hint(hint))
}

/// Returns `/shop/env` for a put of `/shop/env/NAME`.
pub(crate) fn document_above(write: &Write) -> Option<&[u8]> {
    let (_, name) = Name::of_key(&write.key).filter(|_| write.value.is_some() && !write.is_variable)?;
    write
        .key
        .strip_suffix(name)?
        .strip_suffix(b"/")
        .filter(|_| !name.is_empty())
}

/// Finds `/shop/env/NAME` where `/shop/env.NAME` was meant.
pub(crate) fn beside_document(change: &Change<'_>, facts: &Facts) -> Option<Warning> {
    let key = document_above(change.write).filter(|_| change.stored.is_none())?;
    facts
        .value(key)
        .filter(|it| it.trim_ascii_start().starts_with(b"{"))?;
    let (name, key) = (shown(&change.write.key[key.len() + 1..]), shown(key));
    let cause = format!(
        "{} is a key of its own, and not one of the variables in {key}",
        change.name
    );
    Some(
        change
            .warning(Kind::RefusedVariable, cause)
            .with_hint(format!("for a variable, use `cfgctl set {key}.{name}`")),
    )
}

pub(crate) fn superseded(change: &Change<'_>, facts: &Facts) -> Option<Warning> {
    change.write.value.as_ref()?;
    let environment = successor(&change.write.key).filter(|it| facts.is_declared(it))?;
    let cause = format!(
        "applications that are linked to {environment} do not get their variables from {}",
        change.name
    );
    let hint = format!("change theirs with `cfgctl env set {environment}`");
    Some(change.warning(Kind::SupersededDocument, cause).with_hint(hint))
}
