//! `cfgctl flag import` and `cfgctl flag export` convert between feature flags in the store and a file of flagd, the
//! flag server of OpenFeature.
//!
//! The flags of such a file may share rules and metadata. In the store, each flag is one key that stands alone.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::process::ExitCode;

use cfgstore_client::{Apply, Client, Txn, cause};
use cfgstore_common::printable;
use cfgstore_flags::{FOLDER, Flag, InvalidFlag, MAX_DEFINITION_BYTES, full_definition};
use serde_json::{Map, Value, json};

use super::wording::{self, ImportError};
use super::{StoredFlag, invalid_flag_failure};
use crate::arguments::Intent;
use crate::clients::encrypts_key;
use crate::failure::Failure;
use crate::input::Input;
use crate::output::Output;
use crate::steps::check::{WriteCheck, advise};
use crate::steps::proposal;
use crate::steps::unlaunched::is_unlaunched_flag;
use crate::value;

/// Limits the recursion of [`expand_references`]. A rule that nests deeper has a cycle of references, or is too deep
/// for a flag.
const MAX_RULE_DEPTH: usize = 64;

/// Writes each flag of a file to a key below `folder`, in one revision, or proposes that.
pub async fn import(
    client: &Client,
    path: &Path,
    folder: &str,
    intent: Intent,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    // Until the file is parsed, any of its flags may be one that the keyring encrypts. So with a keyring, a syntax
    // error must not quote the file.
    let input = Input::from_file(path)?.secret(client.options().keyring.is_some());
    let file: Value =
        serde_json::from_str(&input.parse_to_json()?).map_err(|error| input.invalid(error.to_string()))?;
    let flags = flags_by_name(&file["flags"]).map_err(|error| input.invalid(error.to_string()))?;

    let mut apply = Apply::default();
    // A split is a `fractional` rule, which divides the users by percentages.
    let mut has_split = false;
    for (name, flag) in &flags {
        let is_secret = encrypts_key(client, format!("{folder}{name}"));
        let (definition, flag) = inline_shared_parts(name, flag.clone(), &file)
            .map_err(|invalid| invalid_flag_failure(name, &invalid, is_secret))?;
        has_split |= flag.has_split();
        apply
            .entries
            .push((format!("{folder}{name}").into_bytes(), definition.into()));
    }
    if has_split {
        advise(intent.caution, &[wording::SPLITS_CHOOSE_OTHER_USERS])?;
    }

    // A dry run shows which flags differ. Only those are checked, or proposed.
    apply.comment = intent.comment;
    apply.dry_run = true;
    keep_killed_flags_off(client, &mut apply, output).await?;
    let preview = client.apply(&apply).await?;
    let changed = HashSet::<&[u8]>::from_iter(preview.changes.iter().map(|change| &change.key[..]));
    let entries = apply.entries.iter().filter(|(key, _)| changed.contains(&key[..]));
    let txn = entries.fold(Txn::new(), |txn, (key, value)| txn.put(key, value.clone()));
    let check = WriteCheck::of_txn(client, &txn, intent.caution)?;
    if intent.proposes && !txn.is_empty() {
        return proposal::propose(check, &txn, &apply.comment, output).await;
    }

    // With --propose, this is reached only if no flag differs. It stays a dry run then, because a proposal must never
    // write.
    apply.dry_run = intent.proposes;
    let applied = check.write(client.apply(&apply)).await?;

    let revision = applied.revision;
    let changed = applied.changes.len() as u64 + applied.unlisted;
    let all = flags.len();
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

/// Turns off the entries of a dry run whose stored flags may have been killed.
async fn keep_killed_flags_off(
    client: &Client,
    apply: &mut Apply,
    output: &mut Output,
) -> Result<(), Failure> {
    let preview = client.apply(apply).await?;
    // A flag that is killed from now on fails the write.
    apply.if_unchanged_since = preview.revision;
    for change in preview.changes {
        let kept = cfgstore_promotion::keep_flag_disabled(&change.key, &change.before, change.after.clone());
        if kept == change.after || is_unlaunched_flag(client, &change.key).await? {
            continue;
        }
        let entry = apply.entries.iter_mut().find(|(key, _)| *key == change.key);
        if let (Some((_, definition)), Some(kept)) = (entry, kept) {
            *definition = kept;
            let key = value::to_line(&change.key);
            output.warn(&format!("{key} stays off; `cfgctl flag enable` turns it on"));
        }
    }
    Ok(())
}

/// Returns a file's flags by their names. flagd takes an object of flags, or a list in which each has its `key`.
fn flags_by_name(flags: &Value) -> Result<Map<String, Value>, ImportError> {
    let mut named = flags.as_object().cloned().unwrap_or_default();
    for (index, flag) in flags.as_array().into_iter().flatten().enumerate() {
        let mut flag = flag.as_object().cloned().unwrap_or_default();
        let Some(Value::String(name)) = flag.shift_remove("key") else {
            return Err(ImportError::MissingName { index });
        };
        if named.insert(name, flag.into()).is_some() {
            return Err(ImportError::DuplicateName { index });
        }
    }
    if named.is_empty() {
        return Err(ImportError::NoFlags);
    }
    Ok(named)
}

/// Makes a flag self-contained, by copying the file's shared rules and metadata into it. Returns its definition and its
/// compiled form.
fn inline_shared_parts(name: &str, mut flag: Value, file: &Value) -> Result<(String, Flag), InvalidFlag> {
    let invalid = |place: &str, error: ImportError| InvalidFlag {
        place: place.to_owned(),
        cause: error.to_string(),
    };
    if name.is_empty() || name.contains(FOLDER) {
        return Err(invalid("", ImportError::InvalidName));
    }

    if let Some(rule) = flag.get_mut("targeting") {
        let mut budget_bytes = MAX_DEFINITION_BYTES;
        expand_references(rule, &file["$evaluators"], &mut budget_bytes, 0)
            .map_err(|error| invalid("targeting", error))?;
    }
    // The file's metadata supplies the entries that the flag does not have itself.
    if let (Some(shared), Some(flag)) = (file["metadata"].as_object(), flag.as_object_mut())
        && let Some(own) = flag.entry("metadata").or_insert(json!({})).as_object_mut()
    {
        for (key, value) in shared {
            own.entry(key).or_insert_with(|| value.clone());
        }
    }

    let definition = flag.to_string();
    let flag = Flag::compile(name.as_bytes(), definition.as_bytes())?;
    flag.check()?;
    Ok((definition, flag))
}

/// Replaces each `{"$ref": NAME}` in a rule by the shared rule of that name. The copies must fit into `budget_bytes`.
fn expand_references(
    rule: &mut Value,
    evaluators: &Value,
    budget_bytes: &mut usize,
    depth: usize,
) -> Result<(), ImportError> {
    if depth > MAX_RULE_DEPTH {
        return Err(ImportError::RuleTooLarge);
    }

    let has_one_member = rule.as_object().is_some_and(|members| members.len() == 1);
    if has_one_member && let Some(name) = rule["$ref"].as_str() {
        let shared = evaluators
            .get(name)
            .ok_or_else(|| ImportError::UnknownReference {
                name: name.to_owned(),
            })?;
        *budget_bytes = budget_bytes
            .checked_sub(shared.to_string().len())
            .ok_or(ImportError::RuleTooLarge)?;
        *rule = shared.clone();
        return expand_references(rule, evaluators, budget_bytes, depth + 1);
    }

    let deeper = |part| expand_references(part, evaluators, budget_bytes, depth + 1);
    match rule {
        Value::Array(items) => items.iter_mut().try_for_each(deeper),
        Value::Object(members) => members.values_mut().try_for_each(deeper),
        _ => Ok(()),
    }
}

/// Prints the flags as a file of flagd. Fails if any of them is invalid or cannot be decrypted.
pub fn export(stored: &[StoredFlag], output: &mut Output) -> Result<(), Failure> {
    if let Some((name, problem)) = stored
        .iter()
        .find_map(|flag| Some((&flag.name, flag.problem.as_ref()?)))
    {
        let text = format!("the flag {name} cannot be exported: {problem}");
        return Err(Failure::invalid(cause!("{}", printable(&text))));
    }
    let flags = BTreeMap::from_iter(
        stored
            .iter()
            .map(|flag| (&flag.name, value::to_json(full_definition(&flag.definition)).0)),
    );
    Ok(output.json(&BTreeMap::from([("flags", flags)]))?)
}
