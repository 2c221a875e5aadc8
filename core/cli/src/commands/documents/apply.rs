//! `cfgctl apply` makes the keys below a prefix equal to the files in a directory, in one revision.
//!
//! It reads the files and the store, plans the changes, and writes or proposes them. With --prune, it also deletes the
//! keys that have no file. With --base, it writes only what has changed since an earlier version of the files.
//!
//! A *sealed* value is one that the client encrypts with its keyring, and its stored form is an *envelope*. To propose
//! is to save the changes as a change set, which is applied later.

use std::process::ExitCode;

use cfgstore_client::environment::without_variables;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Client, KeyDifference, KeyValue, Message, Range, RangeResult, cause};
use cfgstore_common::printable;
use cfgstore_documents::Value;
use cfgstore_site::application::find_overriding_files;
use serde::Serialize;
use serde_json::json;

use super::live_edits;
use super::plan::ApplyPlan;
use super::source::{self, ParseOptions, SourceFiles};
use super::wording::{ApplyError, ApplyWarning, PruneRefusal, display_path};
use crate::arguments::Apply;
use crate::clients::encrypts_key;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{is_open_ended, refuse_reserved_prefix};
use crate::print::difference::{JsonDifference, counts};
use crate::print::leased;
use crate::print::secrets::mask_for_log;
use crate::print::show::DifferenceStyle;
use crate::progress::Progress;
use crate::steps::check::{WriteCheck, plaintext_refusal, refuse_warnings_if_strict};
use crate::steps::proposal;
use crate::steps::sealed::{self, Envelopes};
use crate::steps::wait::Waiter;
use crate::value::to_line;

#[derive(Serialize)]
struct JsonReport {
    revision: i64,
    dry_run: bool,
    changes: Vec<JsonDifference>,
    skipped: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    skipped_code: Vec<serde_json::Value>,
}

/// Runs the command. Like `diff`, a dry run exits with 1 if there are differences.
pub async fn run(client: &Client, arguments: &Apply, output: &mut Output) -> Result<ExitCode, Failure> {
    if arguments.prune {
        refuse_reserved_prefix("--prune", &arguments.prefix)?;
    }
    let (mut source, base) = read_files(client, arguments, output)?;

    // Compare the files with the store.
    let range = Range::prefix(&arguments.prefix);
    // `waiter` is `None` without --wait.
    let waiter = Waiter::prepare(client, &range, &arguments.wait).await?;
    let progress = Progress::spinner(output, "Reading the store");
    let (mut stored, envelopes) = sealed::read_and_decrypt(client, &range).await?;
    ignore_variables(&mut stored, &arguments.prefix, &source);
    match &base {
        Some(base) => {
            live_edits::merge_with_base(client, arguments, base, &mut source, &stored.kvs, &envelopes).await?
        }
        None => handle_partial_files(client, arguments, &mut source, &stored.kvs).await?,
    }
    let plan = ApplyPlan::new(arguments, &source, &stored.kvs, &envelopes);
    let differences = Vec::from_iter(plan.changes.iter().map(|change| change.masked_difference(client)));
    drop(progress);
    warn_of_unsealed(client, &plan, &stored.kvs, &envelopes, output);

    // Look for reasons not to write. A dry run shows its changes first, and mentions a refusal of --prune at its end.
    if let Some(change) = plan
        .changes
        .iter()
        .find(|change| change.removes_encryption(client))
    {
        return Err(plaintext_refusal(&change.key).into());
    }
    let refusal = prune_refusal(arguments, &plan, &stored.kvs);
    if let Some(reason) = &refusal
        && !arguments.dry_run
    {
        return Err(Failure::invalid(
            cause!("nothing is written").because(reason.clone()),
        ));
    }
    refuse_warnings_if_strict(
        arguments.intent.strict,
        &input_warnings(arguments, &source, &plan),
    )?;
    let txn = plan.txn();
    let mut check = WriteCheck::of_txn(client, &txn, arguments.intent.strict)?;
    // Without --base, the write may undo edits that people have made directly in the store. The check needs the history
    // of the keys to warn of those edits.
    if base.is_none() && !plan.changes.is_empty() && !stored.kvs.is_empty() {
        check.edits = live_edits::read_recent_edits(client, &plan).await;
    }

    if arguments.intent.proposes {
        print_warnings(arguments, &source, &plan, output);
        if !plan.changes.is_empty() {
            return proposal::propose(check, &txn, &arguments.intent.comment, output).await;
        }
        let json = json!({ "change_set": null, "keys": 0, "violations": 0 });
        output.print("nothing differs, so nothing is proposed".to_owned(), json)?;
        return Ok(ExitCode::SUCCESS);
    }

    let revision = if plan.changes.is_empty() {
        stored.revision
    } else {
        let _progress = Progress::spinner(output, if arguments.dry_run { "Checking" } else { "Writing" });
        check
            .write(plan.commit(client, arguments, stored.revision))
            .await?
    };

    print_warnings(arguments, &source, &plan, output);
    // cfgctl treats a closed pipe as success. An error of printing is therefore returned only after --wait, which it
    // would otherwise skip.
    let printed = print_report(client, arguments, &source, &differences, revision, output);
    if let Some(waiter) = waiter {
        waiter.wait(revision, output).await?;
    }
    printed?;
    if let Some(reason) = refusal
        && !output.is_json()
    {
        output.warn(&reason.to_string());
    }
    let differs = arguments.dry_run && !plan.changes.is_empty();
    Ok(if differs {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// Returns the files to apply, and their earlier version if --base names one.
fn read_files(
    client: &Client,
    arguments: &Apply,
    output: &Output,
) -> Result<(SourceFiles, Option<SourceFiles>), Failure> {
    let is_secret = |name: &str| encrypts_key(client, format!("{}{name}", arguments.prefix));
    let options = ParseOptions {
        is_secret: &is_secret,
        skips_code: arguments.skip_code,
    };
    let mut source = source::read_source(&arguments.directory, &options, output)?;
    if arguments.prune && !source.is_complete {
        return Err(ApplyError::PruneOfSingleFile.into());
    }
    let base = match &arguments.base {
        Some(path) => Some(source::read_source(path, &options, output)?),
        None => None,
    };

    // An application may prefer another `.env` file to the one that is applied.
    for document in source.documents.values() {
        if let Some(finding) = find_overriding_files(&document.file, &document.value) {
            source.warnings.push(finding.to_string());
        }
    }
    Ok((source, base))
}

/// Removes the keys of environments from `stored`, so that --prune leaves them alone. A variable that has a file in
/// `source` is not removed.
fn ignore_variables(stored: &mut RangeResult, prefix: &str, source: &SourceFiles) {
    let mut is_ordinary = without_variables();
    let has_file = |key: &[u8]| {
        str::from_utf8(&key[prefix.len()..]).is_ok_and(|name| source.documents.contains_key(name))
    };
    stored
        .kvs
        .retain(|kv| is_ordinary(&kv.key, &kv.value) || has_file(&kv.key));
}

/// Warns of the plaintext keys that the keyring would seal, but that are not written because they equal their files.
fn warn_of_unsealed(
    client: &Client,
    plan: &ApplyPlan<'_>,
    stored: &[KeyValue],
    envelopes: &Envelopes,
    output: &mut Output,
) {
    for key in stored.iter().map(|kv| &kv.key) {
        let is_unchanged = plan
            .changes
            .binary_search_by_key(&key, |change| &change.key)
            .is_err();
        if is_unchanged && encrypts_key(client, key) && !envelopes.contains_key(key) {
            let key = to_line(key);
            output.warn(&ApplyWarning::StillPlaintext { key }.to_string());
        }
    }
}

/// Handles the two kinds of files that may hold only a part of their key's value:
///
/// A *partial* file is a PHP file in which --skip-code has left out some settings. Its document is completed with the
/// stored settings that it lacks.
///
/// A `.env` *variant*, such as `.env.local`, replaces the whole key `env`. It gets a warning if variables are lost.
async fn handle_partial_files(
    client: &Client,
    arguments: &Apply,
    source: &mut SourceFiles,
    stored: &[KeyValue],
) -> Result<(), Failure> {
    let partial_files = Vec::from_iter(
        source
            .omissions
            .iter()
            .filter(|(_, omissions)| !omissions.code.is_empty()),
    );
    for (name, document) in &mut source.documents {
        let key = format!("{}{name}", arguments.prefix);
        let file = &document.file;
        let Ok(index) = stored.binary_search_by_key(&key.as_bytes(), |kv| &kv.key) else {
            continue;
        };
        let kv = &stored[index];

        let is_partial = partial_files.iter().any(|(partial_file, _)| partial_file == file);
        let is_dotenv_variant = name == "env"
            && file
                .file_name()
                .is_some_and(|file_name| file_name.as_encoded_bytes().starts_with(b".env."));
        if is_partial {
            sealed::require_decrypted(kv)?;
            sealed::check_editable(client, &key).await?;
        } else if !is_dotenv_variant || is_envelope(&kv.value) {
            continue;
        }

        let (Ok(old), Ok(mut new)) = (Value::of_stored(&kv.value), Value::of_stored(&document.value)) else {
            continue;
        };
        // The completed value is kept only for a partial file. For a `.env` variant, only the count is needed.
        let count = add_missing_fields(old, &mut new);
        if count == 0 {
            continue;
        }

        let key = printable(&key);
        let file = display_path(file);
        if is_partial {
            document.value = new.to_json().into();
            source.warnings.push(
                ApplyWarning::KeepsSettings {
                    key: &key,
                    file,
                    count,
                }
                .to_string(),
            );
        } else {
            source.warnings.push(
                ApplyWarning::RemovesVariables {
                    key: &key,
                    file,
                    count,
                }
                .to_string(),
            );
        }
    }
    Ok(())
}

/// Copies the object members that only `old` has into `new`, at any depth, and returns their number. For example, the
/// old `{"a":1,"b":2}` turns the new `{"a":5}` into `{"a":5,"b":2}`, and the result is 1.
fn add_missing_fields(old: Value, new: &mut Value) -> usize {
    let (Value::Object(old), Value::Object(new)) = (old, new) else {
        return 0;
    };
    let mut count = 0;
    for (index, (name, value)) in old.into_iter().enumerate() {
        if let Some((_, member)) = new.iter_mut().find(|(other, _)| *other == name) {
            count += add_missing_fields(value, member);
        } else {
            new.insert(index.min(new.len()), (name, value));
            count += 1;
        }
    }
    count
}

/// Returns whether the prefix seems to lack its last slash.
fn prefix_lacks_slash(arguments: &Apply) -> bool {
    !arguments.exact_prefix && is_open_ended(&arguments.prefix)
}

/// Returns why --prune is refused, if its deletions suggest a wrong prefix, or an empty or wrong directory.
fn prune_refusal(arguments: &Apply, plan: &ApplyPlan<'_>, stored: &[KeyValue]) -> Option<Message> {
    let prefix = &arguments.prefix;
    let deleted = plan.deleted_keys().count();
    let last = plan.deleted_keys().last()?;
    if prefix_lacks_slash(arguments) {
        return Some(
            PruneRefusal::PrefixLacksSlash {
                prefix,
                deleted,
                last,
            }
            .into(),
        );
    }

    // A key without a lease either has a file, or is deleted, or is spared (`kept_for_skipped_file` and
    // `never_had_file_count`). If the deleted and the spared keys are all that exist, no file matches any key, and the
    // directory is probably the wrong one.
    let unleased = stored.iter().filter(|kv| kv.lease == 0).count();
    let no_key_has_file = deleted + plan.kept_for_skipped_file.len() + plan.never_had_file_count == unleased;
    if arguments.yes || !no_key_has_file {
        return None;
    }
    Some(
        PruneRefusal::DeletesAllKeys {
            prefix,
            deleted,
            directory: &arguments.directory,
        }
        .into(),
    )
}

/// Returns the warnings about the arguments and the files.
fn input_warnings(arguments: &Apply, source: &SourceFiles, plan: &ApplyPlan<'_>) -> Vec<String> {
    let mut warnings = source.warnings.clone();
    if prefix_lacks_slash(arguments)
        && let Some(key) = source.documents.keys().next()
    {
        let prefix = printable(&arguments.prefix);
        let key = printable(key);
        warnings.push(
            ApplyWarning::PrefixLacksSlash {
                prefix: &prefix,
                key: &key,
            }
            .to_string(),
        );
    }
    for document in plan.changes.iter().filter_map(|change| change.document) {
        if let Some(warning) = &document.warning {
            warnings.push(format!("{}: {warning}", display_path(&document.file)));
        }
    }
    warnings
}

/// Prints the warnings about the input, about keys that will expire, and about skipped files.
fn print_warnings(arguments: &Apply, source: &SourceFiles, plan: &ApplyPlan<'_>, output: &mut Output) {
    for warning in input_warnings(arguments, source, plan) {
        output.warn(&format!("warning: {warning}"));
    }
    let leased_keys = plan.unchanged_leased.iter().copied();
    leased::warn_of_leased_keys(
        "keys that equal their files keep their lease, and will expire",
        leased_keys,
        output,
    );

    // The JSON report of a write lists the skipped files.
    if !output.is_json() || arguments.intent.proposes {
        warn_of_skipped(source, plan, output);
    }
}

/// Names the files, and the parts of files, that were not read.
fn warn_of_skipped(source: &SourceFiles, plan: &ApplyPlan<'_>, output: &mut Output) {
    for skipped in &source.skipped {
        output.warn(&format!(
            "skipped {}: {}",
            display_path(&skipped.file),
            printable(&skipped.reason)
        ));
    }
    for (file, omissions) in &source.omissions {
        for code in &omissions.code {
            output.warn(&format!(
                "{}: skipped {code}: {}",
                display_path(file),
                printable(&code.reason)
            ));
        }
        if !omissions.paths.is_empty() {
            output.warn(&format!(
                "{}: left out {}",
                display_path(file),
                printable(&omissions.paths.join(", "))
            ));
        }
    }
    for kv in &plan.kept_for_skipped_file {
        output.warn(&format!("kept {}, because its file is skipped", to_line(&kv.key)));
    }
}

/// Prints the differences and a summary, as text or as JSON.
fn print_report(
    client: &Client,
    arguments: &Apply,
    source: &SourceFiles,
    differences: &[KeyDifference],
    revision: i64,
    output: &mut Output,
) -> Result<(), Failure> {
    if output.is_json() {
        let skipped = source.skipped.iter();
        let partial = source
            .omissions
            .iter()
            .filter(|(_, omissions)| !omissions.code.is_empty());
        let skipped_code = partial.map(|(file, omissions)| {
            let lines = omissions.code.iter().map(|code| json!({ "first": code.line, "last": code.last_line, "reason": code.reason }));
            json!({ "file": file.to_string_lossy(), "lines": Vec::from_iter(lines), "left_out": omissions.paths })
        });
        output.json(&JsonReport {
            skipped_code: skipped_code.collect(),
            revision,
            dry_run: arguments.dry_run,
            changes: differences.iter().map(JsonDifference::of).collect(),
            skipped: skipped
                .map(|skipped| skipped.file.display().to_string())
                .collect(),
        })?;
        return Ok(());
    }

    let style = DifferenceStyle::of_stdout();
    for difference in differences {
        style.print_change(output, &mask_for_log(client, b"", difference))?;
    }
    let counts = counts(differences);
    let summary = if differences.is_empty() {
        format!(
            "nothing differs: {} keys at revision {revision}",
            source.documents.len()
        )
    } else if arguments.dry_run {
        format!("dry run, nothing is written: {counts}")
    } else {
        format!("revision {revision}: {counts}")
    };
    output.line(&summary)?;
    Ok(())
}
