//! `cfgctl diff` and `cfgctl rollback`.

use std::process::ExitCode;

use cfgstore_client::{Applied, Client, Diff, ErrorKind, KeyDifference, Range};
use serde::Serialize;

use super::{is_known, range, require_known, unknown_keys};
use crate::arguments::{Caution, Intent, Keys, Rollback};
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{is_open_ended, refuse_reserved_prefix, selects, with_trailing_slash};
use crate::print::difference::{JsonDifference, counts};
use crate::print::leased;
use crate::print::secrets::mask_for_log;
use crate::print::show::DifferenceStyle;
use crate::steps::check::{WriteCheck, find_temporary_sets, ok_unless_outage};
use crate::steps::proposal::report_proposed;
use crate::value::to_line;

/// JSON output of `diff`.
#[derive(Serialize)]
struct Compared {
    from: i64,
    to: i64,
    changes: Vec<JsonDifference>,
}

/// JSON output of `rollback`.
#[derive(Serialize)]
struct RolledBack {
    revision: i64,
    dry_run: bool,
    changes: Vec<JsonDifference>,
    /// Number of changed keys that did not fit in `changes`.
    unlisted: u64,
}

pub fn report_diff(from: i64, found: &Diff, output: &mut Output) -> Result<ExitCode, Failure> {
    if output.is_json() {
        output.json(&Compared {
            from,
            to: found.to,
            changes: found.keys.iter().map(JsonDifference::of).collect(),
        })?;
    } else {
        show(&found.keys, output)?;
    }
    Ok(code(!found.keys.is_empty()))
}

fn show(differences: &[KeyDifference], output: &mut Output) -> Result<(), Failure> {
    let style = DifferenceStyle::of_stdout();
    for difference in differences {
        style.print_change(output, difference)?;
    }
    Ok(())
}

fn code(differs: bool) -> ExitCode {
    if differs {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

/// Fails if neither the store nor its history has a key that the rollback selects.
async fn require_selected_keys(client: &Client, keys: &Keys) -> Result<(), Failure> {
    if !keys.prefix || !is_open_ended(&keys.key) {
        return require_known(client, keys).await;
    }
    let folder = Range::prefix(with_trailing_slash(&keys.key));
    if is_known(client, &folder).await? || is_known(client, &Range::key(&keys.key)).await? {
        return Ok(());
    }
    Err(unknown_keys(client, keys).await)
}

pub async fn rollback(
    client: &Client,
    arguments: &Rollback,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let Rollback {
        keys,
        to,
        dry_run,
        intent: Intent {
            comment,
            proposes,
            caution,
        },
    } = arguments;
    if keys.prefix {
        refuse_reserved_prefix("a rollback", &with_trailing_slash(&keys.key))?;
    }
    let range = range(keys);
    let preview = client
        .rollback(&range, *to, true, if *proposes { "" } else { comment })
        .await;
    let changes = ok_unless_outage(preview.clone())?
        .map(|it| it.changes)
        .unwrap_or_default();
    let mut check = WriteCheck::of_stored(client, &changes, *caution).undoing();
    check.is_dry_run = *dry_run;
    if !changes.is_empty() {
        let is_copied = |sale: &KeyDifference| changes.iter().any(|it| it.key == sale.key);
        check.temporary = find_temporary_sets(client, &range, *to, is_copied).await;
    }
    if *proposes {
        // A schema refuses the preview, but not the proposal.
        if let Err(error) = &preview
            && (caution.strict || error.kind == ErrorKind::Sealed)
        {
            return Err(error.clone().into());
        }
        check.is_change_set = true;
        let set = check.write(client.propose_rollback(&range, *to, comment)).await?;
        if preview.is_err() {
            // The proposal is stored already, so its warnings can only be printed.
            let insisting = Caution {
                strict: false,
                yes: true,
            };
            let check = crate::steps::proposal::write_check_for(client, &set, insisting);
            check.undoing().check_without_writing().await?;
        }
        return report_proposed(client, &set, output).await;
    }
    let done = match dry_run {
        true => check.write(async { preview }).await?,
        false if caution.strict => {
            // --strict writes only what it has checked.
            let since = preview?.revision;
            check
                .write(client.rollback_if_unchanged(&range, *to, since, false, comment))
                .await?
        }
        false => check.write(client.rollback(&range, *to, false, comment)).await?,
    };
    let differences = &done.changes;
    if differences.is_empty() {
        let present = client.range(&range.keys_only()).await;
        leased::warn_of_leased_keys(
            "keys with a lease have no history, and are not changed",
            present
                .iter()
                .flat_map(|it| &it.kvs)
                .filter(|kv| selects(keys.key.as_bytes(), &kv.key)),
            output,
        );
        require_selected_keys(client, keys).await?;
    }
    report_rollback(client, arguments, &done, output)
}

/// Prints what a rollback has changed, or would change.
pub fn report_rollback(
    client: &Client,
    Rollback {
        keys, to, dry_run, ..
    }: &Rollback,
    done: &Applied,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let differences = &done.changes;
    let masked = Vec::from_iter(differences.iter().map(|it| mask_for_log(client, b"", it)));
    if output.is_json() {
        output.json(&RolledBack {
            revision: done.revision,
            dry_run: *dry_run,
            changes: masked.iter().map(JsonDifference::of).collect(),
            unlisted: done.unlisted,
        })?;
    } else {
        show(&masked, output)?;
        let counts = match done.unlisted {
            0 => counts(differences),
            unlisted => format!(
                "{}, and {unlisted} more keys that are not listed",
                counts(differences)
            ),
        };
        output.line(&match () {
            // `diff` takes such a prefix literally, and may show other keys.
            () if differences.is_empty() && keys.prefix && is_open_ended(&keys.key) => {
                format!(
                    "nothing in {0} or {0}/ differs from revision {to}",
                    to_line(keys.key.as_bytes())
                )
            }
            () if differences.is_empty() => format!("nothing differs from revision {to}"),
            () if *dry_run => format!("dry run, nothing is written: {counts}"),
            () => format!("revision {}: {counts}", done.revision),
        })?;
    }
    Ok(code(*dry_run && !differences.is_empty()))
}
