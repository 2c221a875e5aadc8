//! Variables that do not arrive as they were written.

use std::collections::HashSet;

use cfgstore_client::variables::php::problems;
use cfgstore_common::listed;
use cfgstore_documents::Value;

use crate::change::Change;
use crate::warning::{Kind, Warning};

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
    refused(change).into_iter().chain(split(change)).collect()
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
    let hint = "to keep JSON as text, store it as a string, as `cfgctl set --text` does";
    Some(change.warning(Kind::SplitVariable, cause).with_hint(hint))
}
