//! Finds variables that will not reach PHP as they were written.
//!
//! These rules are about a document of variables: one key such as `/shop/env` with a JSON object, whose members PHP
//! gets as environment variables if its setting `cfgstore.env` lists the key. An environment is the newer form of the
//! same, with a key for each variable, such as `/shop/env/NAME`.

use std::collections::HashSet;

use cfgstore_client::environment::Name;
use cfgstore_client::variables::php::{problems, successor};
use cfgstore_documents::Value;

use crate::change::{Change, PlannedWrite, members_by_name};
use crate::facts::StoreBeforeWrite;
use crate::warning::key_to_string;

/// A shorter value may occur in other values by chance, and is not taken for a copy.
const MIN_COPY_BYTES: usize = 6;
/// At most this many changed values are looked for, because each costs a search of the whole document.
const MAX_SEARCHES: usize = 32;

pub(crate) enum VariableFinding {
    /// The document is deleted, although PHP may need it.
    DocumentDeleted,
    /// PHP does not accept a new variable. The `reason` may name it.
    Refused { fails_requests: bool, reason: String },
    /// The variables at these paths hold a list or an object, and so arrive as several others.
    Split { paths: Vec<String> },
    /// These variables still contain the old value of a changed one.
    OutdatedCopies { names: Vec<String> },
    /// The key `document/name` is written, where a member of the document was probably meant.
    BesideDocument { document: String, name: String },
    /// The document is written, although linked applications get their variables from this environment.
    Superseded(Name),
}

/// Checks the write of a document of variables.
pub(crate) fn check(change: &Change<'_>) -> Vec<VariableFinding> {
    // A key named `env` may also hold an ordinary setting, such as "production". Only an object has variables.
    let is_object = |value: &Option<Value>| matches!(value, Some(Value::Object(_)));
    if !change.is_variables_document() || !(is_object(&change.old) || is_object(&change.new)) {
        return Vec::new();
    }
    if change.write.value.is_none() {
        return vec![VariableFinding::DocumentDeleted];
    }

    let mut findings = find_refused_variables(change);
    findings.extend(find_nested_values(change));
    findings.extend(find_outdated_copies(change));
    findings
}

/// Finds the variables that PHP does not accept. A problem that the stored document has too is not reported, because
/// the hosts may have allowed that name in PHP's setting `cfgstore.env_allow`.
fn find_refused_variables(change: &Change<'_>) -> Vec<VariableFinding> {
    // The hosts' `cfgstore.env_allow` is unknown here, so the wildcard stands in for it.
    let env_allow = "*";
    let [old_problems, new_problems] = [&change.before, &change.after].map(|value| {
        value
            .iter()
            .flat_map(|document| problems(&change.name, document, env_allow))
    });
    let known: HashSet<_> = old_problems
        .map(|problem| (problem.name, problem.reason))
        .collect();

    let added = new_problems.filter(|problem| !known.contains(&(problem.name.clone(), problem.reason)));
    let findings = added.map(|problem| VariableFinding::Refused {
        fails_requests: problem.fails_requests(),
        reason: problem.message,
    });
    findings.collect()
}

/// Finds the variables that become a list or an object, which PHP gets as one variable for each part.
fn find_nested_values(change: &Change<'_>) -> Option<VariableFinding> {
    let mut paths = Vec::new();
    change.visit(|field| {
        if field.depth == 1 && field.new.is_nested() && !field.old.is_some_and(Value::is_nested) {
            paths.push(field.path.clone());
        }
    });
    if paths.is_empty() {
        return None;
    }
    Some(VariableFinding::Split { paths })
}

/// Finds the unchanged variables that contain the old value of a changed one. A document has no references, so
/// `DATABASE_URL` keeps the old password when `DB_PASSWORD` changes.
fn find_outdated_copies(change: &Change<'_>) -> Option<VariableFinding> {
    let Some(Value::Object(old_members)) = &change.old else {
        return None;
    };
    let new_members = members_by_name(change.new.as_ref());

    let mut kept = Vec::new();
    let mut replaced_texts = Vec::new();
    for (name, old) in old_members {
        if let Value::String(text) = old
            && text.len() >= MIN_COPY_BYTES
            && let Some(&new) = new_members.get(name.as_str())
        {
            if new == old {
                kept.push((name, text));
            } else {
                replaced_texts.push(text.as_str());
            }
        }
    }
    replaced_texts.truncate(MAX_SEARCHES);

    // Only a text with a colon, such as a URL or a DSN, is taken to be made of other values.
    kept.retain(|(_, text)| {
        text.contains(':') && replaced_texts.iter().any(|replaced| text.contains(replaced))
    });
    if kept.is_empty() {
        return None;
    }
    let names = kept.into_iter().map(|(name, _)| name.clone()).collect();
    Some(VariableFinding::OutdatedCopies { names })
}

/// Returns `/shop/env` for a put of `/shop/env/NAME`, unless the writer means a variable of an environment.
pub(crate) fn parent_document_key(write: &PlannedWrite) -> Option<&[u8]> {
    let (_, name) = Name::of_key(&write.key)?;
    if write.value.is_none() || write.is_variable || name.is_empty() {
        return None;
    }
    write.key.strip_suffix(name)?.strip_suffix(b"/")
}

/// Finds a new key `/shop/env/NAME` where the path `/shop/env.NAME` was meant.
pub(crate) fn check_key_beside_document(
    change: &Change<'_>,
    store_state: &StoreBeforeWrite,
) -> Option<VariableFinding> {
    if change.stored.is_some() {
        return None;
    }
    let document = parent_document_key(change.write)?;
    let is_object = store_state.value(document)?.trim_ascii_start().starts_with(b"{");
    if !is_object {
        return None;
    }
    Some(VariableFinding::BesideDocument {
        document: key_to_string(document),
        name: key_to_string(&change.write.key[document.len() + 1..]),
    })
}

/// Finds a put of `/shop/env` after `/shop/env/` has become an environment.
pub(crate) fn check_superseded_document(
    change: &Change<'_>,
    store_state: &StoreBeforeWrite,
) -> Option<VariableFinding> {
    let environment = successor(&change.write.key)?;
    if change.write.value.is_none() || !store_state.is_declared(&environment) {
        return None;
    }
    Some(VariableFinding::Superseded(environment))
}
