//! `cfgctl cp` and `cfgctl mv`.

use std::process::ExitCode;

use cfgstore_client::{Client, Range, Transfer, TransferredKey};
use serde_json::json;

use crate::arguments::SourceAndTarget;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::closed;
use crate::steps::check::{Check, temporary};
use crate::steps::{hints, paths, proposal};
use crate::value::to_line;

pub async fn run(
    client: &Client,
    arguments: SourceAndTarget,
    moves: bool,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let (mut source, mut target) = (arguments.source, arguments.target);
    if arguments.prefix {
        (source, target) = (closed(&source), closed(&target));
    } else if target.ends_with('/') {
        target.extend(source.rsplit('/').next());
    }
    let folder = format!("{target}/");
    let transfer = Transfer {
        source: source.clone().into(),
        target: target.into(),
        is_prefix: arguments.prefix,
        moves,
        replaces: arguments.force,
        dry_run: arguments.dry_run,
        comment: arguments.intent.comment,
    };
    // --strict writes only what it has checked.
    let since = match arguments.intent.strict {
        true => client.range(&Range::key(&source).keys_only()).await?.revision,
        false => i64::MAX,
    };
    let txn = client.transfer_txn(&transfer).await?;
    if txn.is_empty() {
        return report_missing(client, &source, arguments.prefix, output).await;
    }
    let mut check = Check::of_txn(client, &txn, arguments.intent.strict)?.named(&source);
    let sources = if arguments.prefix {
        Range::prefix(&source)
    } else {
        Range::key(&source)
    };
    check.temporary = temporary(client, &sources, i64::MAX, |it| {
        it.key.starts_with(source.as_bytes())
    })
    .await;
    if arguments.intent.proposes {
        return proposal::propose(check, &txn, &transfer.comment, output).await;
    }
    let done = check
        .write(client.transfer_if_unchanged(&transfer, since))
        .await?;
    if done.keys.is_empty() {
        return report_missing(client, &source, arguments.prefix, output).await;
    }
    if output.is_json() {
        let entry = |key: &TransferredKey| {
            let [source, target] = [&key.source, &key.target].map(|name| String::from_utf8_lossy(name));
            json!({ "source": source, "target": target, "replaced": key.replaced, "lease": key.lease })
        };
        let keys: Vec<_> = done.keys.iter().map(entry).collect();
        output.json(&json!({ "revision": done.revision, "dry_run": transfer.dry_run, "keys": keys }))?;
        return Ok(ExitCode::SUCCESS);
    }
    if !arguments.prefix && !done.keys[0].replaced {
        hints::about_folder(client, &folder).await;
    }
    for key in &done.keys {
        let replaced = if key.replaced { " (replaced)" } else { "" };
        let expires = if key.lease == 0 {
            ""
        } else {
            " (expires with the source's lease)"
        };
        let (source, target) = (to_line(&key.source), to_line(&key.target));
        output.line(&format!("{source} → {target}{replaced}{expires}"))?;
    }
    let count = format!("{} {}", done.keys.len(), if moves { "moved" } else { "copied" });
    output.line(&match transfer.dry_run {
        true => format!("dry run, nothing is written: {count}"),
        false => format!("revision {}: {count}", done.revision),
    })?;
    Ok(ExitCode::SUCCESS)
}

async fn report_missing(
    client: &Client,
    source: &str,
    is_prefix: bool,
    output: &Output,
) -> Result<ExitCode, Failure> {
    if is_prefix {
        return Ok(hints::report_empty(client, source, output).await);
    }
    paths::refuse_path(client, source).await?;
    let missing = Failure::not_found(source);
    Ok(hints::report(client, missing, source, "add --prefix to take them all", output).await)
}
