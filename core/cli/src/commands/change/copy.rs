//! `cfgctl cp` and `cfgctl mv` copy or move one key, or all keys below a prefix, in one transaction.

use std::process::ExitCode;

use cfgstore_client::{Client, KeyDifference, Range, Transfer, TransferredKey, cause};
use serde_json::json;

use crate::arguments::SourceAndTarget;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{selects, with_trailing_slash};
use crate::steps::check::{WriteCheck, find_temporary_sets};
use crate::steps::{hints, paths, proposal};
use crate::value::to_line;

/// Copies the source to the target, and with `moves` deletes the source. With --propose, it stores the transaction for
/// review instead.
pub async fn run(
    client: &Client,
    arguments: SourceAndTarget,
    moves: bool,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let source = arguments.source;
    let mut target = arguments.target;
    if !arguments.prefix && target.ends_with('/') {
        // As with files, a key keeps its name in a target folder.
        target.extend(source.rsplit('/').next());
    }
    let target_as_folder = format!("{target}/");
    let transfer = Transfer {
        source: source.clone().into(),
        target: target.into(),
        is_prefix: arguments.prefix,
        moves,
        replaces: arguments.force,
        dry_run: arguments.dry_run,
        comment: arguments.intent.comment,
    };

    // --strict writes only what it has checked, so the keys must not change after the present revision. Without it,
    // `i64::MAX` accepts any change.
    let unchanged_since = if arguments.intent.caution.strict {
        let readable = if arguments.prefix {
            with_trailing_slash(&source)
        } else {
            source.clone()
        };
        client.range(&Range::key(readable).keys_only()).await?.revision
    } else {
        i64::MAX
    };
    // Plan the transaction, for the warnings and for --propose. `transfer` below plans it again to write
    // it.
    let txn = client.transfer_txn(&transfer).await?;
    if txn.is_empty() {
        return report_missing_source(client, &source, arguments.prefix, output).await;
    }

    if !arguments.prefix {
        refuse_field_as_target(client, &transfer).await?;
    }

    let mut check = WriteCheck::of_txn(client, &txn, arguments.intent.caution)?.with_argument(&source);
    check.is_dry_run = arguments.dry_run;
    let sources = if arguments.prefix {
        Range::prefix(with_trailing_slash(&source))
    } else {
        Range::key(&source)
    };
    let is_copied = |change: &KeyDifference| selects(source.as_bytes(), &change.key);
    // Warn if a source has a temporary value, which a scheduled change will take back. The copy would keep it for good.
    let latest_revision = i64::MAX;
    check.temporary = find_temporary_sets(client, &sources, latest_revision, is_copied).await;
    if arguments.intent.proposes {
        return proposal::propose(check, &txn, &transfer.comment, output).await;
    }

    let result = check.write(client.transfer(&transfer, unchanged_since)).await?;
    // The source may have been deleted since it was read above.
    if result.keys.is_empty() {
        return report_missing_source(client, &source, arguments.prefix, output).await;
    }

    if output.is_json() {
        let entry = |key: &TransferredKey| {
            let [source, target] = [&key.source, &key.target].map(|name| String::from_utf8_lossy(name));
            json!({ "source": source, "target": target, "replaced": key.replaced, "lease": key.lease })
        };
        let keys: Vec<_> = result.keys.iter().map(entry).collect();
        output.json(&json!({ "revision": result.revision, "dry_run": transfer.dry_run, "keys": keys }))?;
        return Ok(ExitCode::SUCCESS);
    }
    // If the new key is named like an existing folder, the user has probably forgotten the target's last slash.
    if !arguments.prefix && !result.keys[0].replaced {
        hints::point_out_same_named_folder(client, &target_as_folder).await;
    }
    print_text(&transfer, &result.keys, result.revision, output)?;
    Ok(ExitCode::SUCCESS)
}

/// Fails if the new key would hide a field, present or future, of a document that stays.
async fn refuse_field_as_target(client: &Client, transfer: &Transfer) -> Result<(), Failure> {
    let target = String::from_utf8_lossy(&transfer.target);
    match paths::document_of_field(client, &target).await {
        Some(document) if !(transfer.moves && document == transfer.source) => Err(Failure::invalid(
            cause!(
                "{target:?} is a field of the document {}, and this command writes whole keys",
                to_line(&document)
            )
            .hint("use `cfgctl set` for the field, or a slash in place of the dot for a key"),
        )),
        _ => Ok(()),
    }
}

/// Prints a line for each key, and one with their number.
fn print_text(
    transfer: &Transfer,
    keys: &[TransferredKey],
    revision: i64,
    output: &mut Output,
) -> std::io::Result<()> {
    for key in keys {
        let replaced = if key.replaced { " (replaced)" } else { "" };
        let expires = if key.lease == 0 {
            ""
        } else {
            " (expires with the source's lease)"
        };
        let source = to_line(&key.source);
        let target = to_line(&key.target);
        output.line(&format!("{source} → {target}{replaced}{expires}"))?;
    }

    let count = format!(
        "{} {}",
        keys.len(),
        if transfer.moves { "moved" } else { "copied" }
    );
    if transfer.dry_run {
        output.line(&format!("dry run, nothing is written: {count}"))
    } else {
        output.line(&format!("revision {revision}: {count}"))
    }
}

/// Reports that the source has no keys, with hints at what it may have been meant to be.
async fn report_missing_source(
    client: &Client,
    source: &str,
    is_prefix: bool,
    output: &Output,
) -> Result<ExitCode, Failure> {
    if is_prefix {
        return Ok(hints::report_empty_prefix(client, &with_trailing_slash(source), output).await);
    }
    paths::refuse_field_path(client, source).await?;
    let missing = Failure::not_found(source);
    Ok(hints::report_missing_key(client, missing, source, "add --prefix to take them all", output).await)
}
