//! `cfgctl apply` brings the changes of the files in a directory to the keys below a prefix, in one revision.
//!
//! It reads the files and the store, merges them so that edits in the store stay, and writes or proposes the result.
//! With --prune, it also deletes the keys whose files are gone. With --overwrite, it makes the keys equal to the files.
//!
//! A *sealed* value is one that the client encrypts with its keyring, and its stored form is an *envelope*. To propose
//! is to save the changes as a change set, which is applied later.

use std::process::ExitCode;

use cfgstore_client::environment::{Declaration, Name, without_variables};
use cfgstore_client::{Client, KeyDifference, KeyValue, Message, Range, RangeResult, cause};
use cfgstore_common::printable;
use cfgstore_site::application::find_overriding_files;
use serde::Serialize;
use serde_json::json;

use super::commit::Commit;
use super::merge::{Merge, Merged};
use super::plan::ApplyPlan;
use super::source::{self, ParseOptions, SourceFiles};
use super::wording::{ApplyError, ApplyWarning, deletes_all_keys, display_path, edits_stay, list_names};
use super::{abandoned, partial};
use crate::arguments::Apply;
use crate::clients::encrypts_key;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::refuse_reserved_prefix;
use crate::print::difference::{JsonDifference, counts};
use crate::print::leased;
use crate::print::secrets::mask_for_log;
use crate::print::show::DifferenceStyle;
use crate::progress::Progress;
use crate::question;
use crate::steps::check::{WriteCheck, ok_unless_outage, plaintext_refusal, refuse_warnings_if_strict};
use crate::steps::proposal;
use crate::steps::sealed::{self, Envelopes};
use crate::steps::wait::Waiter;
use crate::value::to_line;

#[derive(Serialize)]
struct JsonReport {
    revision: i64,
    dry_run: bool,
    changes: Vec<JsonDifference>,
    /// The keys and fields that stay different from the files.
    kept: Vec<String>,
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
    let keys_of_files = source
        .documents
        .keys()
        .map(|name| format!("{}{name}", arguments.prefix));
    let waiter = Waiter::prepare(client, &range, keys_of_files, &arguments.wait).await?;
    let progress = Progress::spinner(output, "Reading the store");
    let (mut stored, envelopes) = sealed::read_and_decrypt(client, &range).await?;
    ignore_variables(&mut stored, &arguments.prefix, &source);
    refuse_dotenv_of_environment(client, arguments, &source).await?;
    partial::check_partial_files(client, &arguments.prefix, &mut source, &stored.kvs).await?;
    let merge = Merge {
        client,
        arguments,
        base_files: base.as_ref(),
        stored: &stored.kvs,
        envelopes: &envelopes,
    };
    let merged = merge.run(&mut source).await?;
    partial::warn_of_lost_variables(&arguments.prefix, &mut source, &stored.kvs);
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
        if !question::is_typed_at_shell() {
            return Err(Failure::invalid(
                cause!("nothing is written").because(reason.clone()),
            ));
        }
        output.warn(&reason.to_string());
        question::require_confirmation("Delete them?")?;
    }
    refuse_warnings_if_strict(arguments.intent.caution.strict, &input_warnings(&source, &plan))?;
    let txn = plan.txn();
    let mut check = WriteCheck::of_txn(client, &txn, arguments.intent.caution)?;
    check.is_dry_run = arguments.dry_run;
    let commit = Commit {
        client,
        arguments,
        plan: &plan,
        merged: &merged,
        read_revision: stored.revision,
    };

    if arguments.intent.proposes {
        print_warnings(arguments, &source, &plan, output);
        print_kept(arguments, &merged, output);
        commit.record_unchanged_keys().await?;
        if !plan.changes.is_empty() {
            check.is_change_set = true;
            let set = check.write(commit.propose()).await?;
            return proposal::report_proposed(client, &set, output).await;
        }
        let json = json!({ "change_set": null, "keys": 0, "violations": 0 });
        let text = match merged.kept_edits.len() {
            0 => "nothing differs, so nothing is proposed".to_owned(),
            count => format!("nothing is proposed, and {}", edits_stay(count)),
        };
        output.print(text, json)?;
        return Ok(ExitCode::SUCCESS);
    }

    let revision = if plan.changes.is_empty() {
        if !arguments.dry_run {
            commit.record_unchanged_keys().await?;
        }
        stored.revision
    } else {
        let _progress = Progress::spinner(output, if arguments.dry_run { "Checking" } else { "Writing" });
        check.write(commit.write()).await?
    };
    if merged.is_first_run && merged.records.is_some() && !arguments.dry_run {
        abandoned::forget_all(client).await;
    }

    print_warnings(arguments, &source, &plan, output);
    if !output.is_json() {
        print_kept(arguments, &merged, output);
    }
    // cfgctl treats a closed pipe as success. An error of printing is therefore returned only after --wait, which it
    // would otherwise skip, and not in place of the exit code for differences.
    let printed = print_report(
        client,
        arguments,
        &source,
        &merged,
        &differences,
        revision,
        output,
    );
    if let Some(waiter) = waiter {
        waiter.wait(revision, output).await?;
    }
    if let Some(reason) = refusal
        && arguments.dry_run
        && !output.is_json()
    {
        output.warn(&reason.to_string());
    }
    if arguments.dry_run && !plan.changes.is_empty() {
        return Ok(ExitCode::FAILURE);
    }
    printed?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the files to apply, and their earlier version if --base names one.
fn read_files(
    client: &Client,
    arguments: &Apply,
    output: &mut Output,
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
    if source.documents.is_empty() && !arguments.overwrite {
        warn_of_skipped_files(&source, output);
        let directory = &arguments.directory;
        return Err(ApplyError::EmptyDirectory { directory }.into());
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
        if !plan.changes_key(key) && encrypts_key(client, key) && !envelopes.contains_key(key) {
            let key = to_line(key);
            output.warn(&ApplyWarning::StillPlaintext { key }.to_string());
        }
    }
}

/// Fails if a `.env` file would become a key below an environment. That key would change no variable, and
/// hold the file's secrets without the environment's encryption.
async fn refuse_dotenv_of_environment(
    client: &Client,
    arguments: &Apply,
    source: &SourceFiles,
) -> Result<(), Failure> {
    for (name, document) in &source.documents {
        let file = &document.file;
        let file_name = file
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        // In a directory, a file such as `cache.env` is one of its documents.
        if file_name != ".env" && (source.is_complete || !file_name.contains(".env")) {
            continue;
        }
        let key = format!("{}{name}", arguments.prefix);
        for (slash, _) in key.match_indices('/') {
            let folder = format!("{}/env/", &key[..slash]);
            let Some((environment, [])) = Name::of_key(folder.as_bytes()) else {
                continue;
            };
            let found = ok_unless_outage(client.as_stored().range(&Range::key(&folder)).await)?;
            let mut kvs = found.iter().flat_map(|found| &found.kvs);
            if kvs.any(|kv| Declaration::is_entry(&kv.key, &kv.value)) {
                return Err(ApplyError::DotenvOfEnvironment { file, environment }.into());
            }
        }
    }
    Ok(())
}

/// Returns why --prune needs a confirmation, if its deletions suggest a wrong directory.
fn prune_refusal(arguments: &Apply, plan: &ApplyPlan<'_>, stored: &[KeyValue]) -> Option<Message> {
    // A key without a lease either has a file, or is deleted, or is spared (`kept_for_skipped_file` and
    // `never_had_file_count`). If the deleted and the spared keys are all that exist, no file matches any key.
    let deleted = plan.deleted_keys().count();
    let unleased = stored.iter().filter(|kv| kv.lease == 0).count();
    let no_key_has_file = deleted + plan.kept_for_skipped_file.len() + plan.never_had_file_count == unleased;
    if deleted == 0 || !no_key_has_file || arguments.overwrite || arguments.intent.caution.yes {
        return None;
    }
    Some(deletes_all_keys(&arguments.prefix, deleted, &arguments.directory))
}

/// Returns the warnings about the files.
fn input_warnings(source: &SourceFiles, plan: &ApplyPlan<'_>) -> Vec<String> {
    let mut warnings = source.warnings.clone();
    for document in plan.changes.iter().filter_map(|change| change.document) {
        if let Some(warning) = &document.warning {
            warnings.push(format!("{}: {warning}", display_path(&document.file)));
        }
    }
    warnings
}

/// Prints the warnings about the input, about keys that will expire, and about skipped files.
fn print_warnings(arguments: &Apply, source: &SourceFiles, plan: &ApplyPlan<'_>, output: &mut Output) {
    for warning in input_warnings(source, plan) {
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

/// Names what stays different from the files. A dry run names all of it.
fn print_kept(arguments: &Apply, merged: &Merged, output: &mut Output) {
    if merged.starts_anew {
        output.warn("all keys with the prefix are gone, so the files count as new");
    }
    for (what, names) in [
        (
            "these edits in the store stay, and differ from the files",
            &merged.kept_edits,
        ),
        (
            "these keys are not pruned, because they are not known to belong to this directory alone \
             (`cfgctl del` deletes them)",
            &merged.kept_keys,
        ),
    ] {
        if !names.is_empty() {
            output.warn(&format!("{what}: {}", list_names(names, arguments.dry_run)));
        }
    }
}

fn warn_of_skipped_files(source: &SourceFiles, output: &mut Output) {
    for skipped in &source.skipped {
        output.warn(&format!(
            "skipped {}: {}",
            display_path(&skipped.file),
            printable(&skipped.reason)
        ));
    }
}

/// Names the files, and the parts of files, that were not read.
fn warn_of_skipped(source: &SourceFiles, plan: &ApplyPlan<'_>, output: &mut Output) {
    warn_of_skipped_files(source, output);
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
    merged: &Merged,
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
            changes: differences
                .iter()
                .map(|difference| JsonDifference::of(&mask_for_log(client, b"", difference)))
                .collect(),
            kept: [&merged.kept_edits[..], &merged.kept_keys].concat(),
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
    let summary = if differences.is_empty() && !merged.kept_edits.is_empty() {
        format!("nothing is written, and {}", edits_stay(merged.kept_edits.len()))
    } else if differences.is_empty() {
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
