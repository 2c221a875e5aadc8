//! `cfgctl flag import` and `cfgctl flag export`, which use the files of flagd.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::process::ExitCode;

use cfgstore_client::{Apply, Client, Txn};
use cfgstore_common::printable;
use cfgstore_flags::{FOLDER, Flag, Invalid, MAX_DEFINITION_BYTES};
use serde_json::{Value, json};

use super::{Stored, refusal};
use crate::arguments::Intent;
use crate::failure::Failure;
use crate::input::Input;
use crate::output::Output;
use crate::value;
use crate::views::proposal;

/// Deeper references are a cycle, or exceed the depth of a flag.
const MAX_NESTING: usize = 64;

pub async fn import(
    client: &Client,
    path: &Path,
    folder: &str,
    intent: Intent,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let input = Input::of_file(path)?;
    let file: Value =
        serde_json::from_str(&input.any_document()?).map_err(|error| input.invalid(&error.to_string()))?;
    let flags = file["flags"].as_object().filter(|flags| !flags.is_empty());
    let flags =
        flags.ok_or_else(|| input.invalid("it has no flags; expected {\"flags\": {\"NAME\": {…}}}"))?;
    let mut apply = Apply::default();
    for (name, flag) in flags {
        let definition = standalone(name, flag.clone(), &file).map_err(|invalid| refusal(name, &invalid))?;
        apply
            .entries
            .push((format!("{folder}{name}").into_bytes(), definition.into()));
    }
    (apply.comment, apply.dry_run) = (intent.comment, intent.proposes);
    let applied = client.apply(&apply).await?;
    if intent.proposes && !applied.changes.is_empty() {
        let changed = HashSet::<&[u8]>::from_iter(applied.changes.iter().map(|change| &change.key[..]));
        let entries = apply
            .entries
            .into_iter()
            .filter(|(key, _)| changed.contains(&key[..]));
        let txn = entries.fold(Txn::new(), |txn, (key, value)| txn.put(key, value));
        return proposal::propose(client, &txn, &apply.comment, output).await;
    }
    let (revision, changed, all) = (
        applied.revision,
        applied.changes.len() as u64 + applied.unlisted,
        flags.len(),
    );
    let text = format!(
        "revision {revision}: {changed} of {all} flags changed below {}",
        printable(folder)
    );
    output.print(
        text,
        json!({ "revision": revision, "changed": changed, "flags": all }),
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the definition with what it shares with the other flags of its file.
fn standalone(name: &str, mut flag: Value, file: &Value) -> Result<String, Invalid> {
    let invalid = |place: &str, cause| Invalid {
        place: place.to_owned(),
        cause,
    };
    if name.is_empty() || name.contains(FOLDER) {
        return Err(invalid(
            "",
            format!("the name of a flag must not be empty, or contain {FOLDER}"),
        ));
    }
    if let Some(rule) = flag.get_mut("targeting") {
        let mut budget_bytes = MAX_DEFINITION_BYTES;
        expand(rule, &file["$evaluators"], &mut budget_bytes, 0)
            .map_err(|cause| invalid("targeting", cause))?;
    }
    if let (Some(shared), Some(flag)) = (file["metadata"].as_object(), flag.as_object_mut())
        && let Some(own) = flag.entry("metadata").or_insert(json!({})).as_object_mut()
    {
        for (key, value) in shared {
            own.entry(key).or_insert_with(|| value.clone());
        }
    }
    let definition = flag.to_string();
    Flag::compile(name.as_bytes(), definition.as_bytes())?.check()?;
    Ok(definition)
}

fn expand(
    rule: &mut Value,
    evaluators: &Value,
    budget_bytes: &mut usize,
    depth: usize,
) -> Result<(), String> {
    let too_large = || "its references form a cycle, or make the rule too large".to_owned();
    if depth > MAX_NESTING {
        return Err(too_large());
    }
    if let Some(name) = rule["$ref"]
        .as_str()
        .filter(|_| rule.as_object().is_some_and(|all| all.len() == 1))
    {
        let shared = evaluators
            .get(name)
            .ok_or_else(|| format!("$evaluators has no \"{name}\""))?;
        *budget_bytes = budget_bytes
            .checked_sub(shared.to_string().len())
            .ok_or_else(too_large)?;
        *rule = shared.clone();
        return expand(rule, evaluators, budget_bytes, depth + 1);
    }
    let deeper = |part| expand(part, evaluators, budget_bytes, depth + 1);
    match rule {
        Value::Array(items) => items.iter_mut().try_for_each(deeper),
        Value::Object(members) => members.values_mut().try_for_each(deeper),
        _ => Ok(()),
    }
}

pub fn export(stored: &[Stored], output: &mut Output) -> Result<(), Failure> {
    if let Some((name, problem)) = stored
        .iter()
        .find_map(|flag| Some((&flag.name, flag.problem.as_ref()?)))
    {
        let text = format!("the flag {name} cannot be exported: {problem}");
        return Err(Failure::invalid(printable(&text).into_owned()));
    }
    let flags = BTreeMap::from_iter(
        stored
            .iter()
            .map(|flag| (&flag.name, value::to_json(&flag.definition).0)),
    );
    Ok(output.json(&BTreeMap::from([("flags", flags)]))?)
}
