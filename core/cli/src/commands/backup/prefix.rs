//! `cfgctl backup restore --prefix`, which is an ordinary write.

use std::path::PathBuf;
use std::process::ExitCode;

use cfgstore_backup::{Restore, own_master_keys, read_recovery_key};
use cfgstore_client::environment::Declaration;
use cfgstore_client::{Apply, Client, Error, ErrorCode, ErrorKind, KeyDifference, Range, Txn, cause};
use serde_json::json;

use super::plan::{Plan, belong_together, select};
use super::{choice, confirm, host_paths, look_up};
use crate::arguments::{BackupRestore, Connection};
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{check_prefix, closed};
use crate::print::difference::{JsonDifference, counts};
use crate::print::{secrets::for_log, show::Style};
use crate::steps::check::{self, Check};
use crate::steps::proposal::report_proposed;
use crate::{clients, stderr, time};

const TRY_OLDER: &str = "name an older file from `cfgctl backup list`";

pub async fn run(
    connection: &Connection,
    wish: &BackupRestore,
    prefix: &str,
    out: &mut Output,
) -> Result<ExitCode, Failure> {
    check_prefix("a restore", prefix)?;
    let (client, intent) = (&clients::connect_as_stored(connection)?, &wish.intent);
    let (file, source, backup) = find(connection, client, wish, prefix).await?;
    let mut plan = Plan::new(client, &backup, prefix).await?;
    let shown = Vec::from_iter(plan.changes.iter().map(|it| for_log(client, b"", it)));
    let created = Vec::from_iter(plan.missing.keys().map(ToString::to_string));
    if !out.is_json() {
        // A closed output must not end the command as if it had written.
        let _ = out.line(&format!("from {}", file.display()));
        let _ = created
            .iter()
            .try_for_each(|it| out.line(&format!("+ environment {it}")));
        let _ = shown.iter().try_for_each(|it| Style::of_stdout().change(out, it));
    }
    review(client, &plan, wish).await?;
    let (differs, mut revision) = (shown.len() + created.len() > 0, plan.revision);
    if differs && !wish.dry_run {
        if !wish.yes && !intent.proposes {
            confirm(&format!("this restores {prefix} from {source}"), out)?;
        }
        plan.create_environments(client, &backup).await?;
        if intent.proposes {
            let txn = plan.changes.iter().fold(Txn::new(), |txn, it| {
                txn.if_revision(&it.key, plan.present.get(&it.key).map_or(0, |kv| kv.mod_revision))
                    .put(&it.key, it.after.clone().unwrap_or_default())
            });
            return report_proposed(client, &client.propose(&txn, &intent.comment).await?, out).await;
        }
        let comment = Some(intent.comment.clone()).filter(|it| !it.is_empty());
        let comment = comment.unwrap_or(format!("Restored from {source}"));
        for (done, mut part) in parts(client, &plan).await?.into_iter().enumerate() {
            (part.dry_run, part.comment) = (false, comment.clone());
            revision = match client.apply(&part).await {
                Err(error) if done > 0 => {
                    Err(error.explained("only a part is restored, so repeat the command"))?
                }
                applied => applied?.revision,
            };
        }
    }
    let text = match () {
        () if !differs => format!("nothing to restore from {source}; if it is too new, {TRY_OLDER}"),
        () if wish.dry_run => format!("dry run, nothing is written: {}", counts(&shown)),
        () => format!("revision {revision}: {}", counts(&shown)),
    };
    let json = json!({
        "file": file.to_string_lossy(), "revision": revision, "dry_run": wish.dry_run, "created_environments": created,
        "changes": serde_json::to_value(Vec::from_iter(shown.iter().map(JsonDifference::of))).ok(),
    });
    out.print(text, json)?;
    Ok(ExitCode::from(u8::from(differs && wish.dry_run)))
}

/// Returns a backup with its path and description. The newest ones may have been taken after the deletion.
async fn find(
    connection: &Connection,
    client: &Client,
    wish: &BackupRestore,
    prefix: &str,
) -> Result<(PathBuf, String, Restore), Failure> {
    let recovery_key = wish.recovery_key.as_deref().map(read_recovery_key).transpose()?;
    let mut files = Vec::from_iter(wish.file.clone());
    let mut backups = Vec::new();
    if files.is_empty() {
        let dir = look_up(connection).await?.backup_dir;
        let cluster_id = client.range(&Range::key(closed(prefix))).await?.cluster_id;
        backups = choice::for_running_store(&dir, cluster_id)?;
        files.extend(backups.iter().map(|it| it.file.clone()));
    }
    for file in files {
        let (manifest, snapshot) = cfgstore_backup::open(&file, false)?;
        let (loaded, source) = (
            snapshot.load()?,
            format!("the backup of {}", time::utc(manifest.time_ms)),
        );
        // An environment that was created again has its declaration, and nothing else.
        if select(&loaded.store.state(), prefix)
            .iter()
            .any(|it| Declaration::parse(it.value()).is_none())
        {
            choice::name_skipped(&backups, &file);
            // A machine that has left its cluster still has that one's keys.
            let own = own_master_keys(host_paths(connection)?.data_dir());
            return Ok((file, source, Restore::new(loaded, recovery_key, own)?));
        }
        stderr::say(&format!("note: {source} has no permanent keys in {prefix:?}"));
    }
    let message = cause!("found no backup of {prefix:?}").hint(format!("check the prefix, or {TRY_OLDER}"));
    Err(Failure::invalid(message))
}

/// Prints the warnings, and finds refusals before the first of several steps is written.
async fn review(client: &Client, plan: &Plan, wish: &BackupRestore) -> Result<(), Failure> {
    let (intent, mut warnings) = (&wish.intent, plan.warnings.clone());
    if !intent.proposes {
        let rules = check::unless_refused(client.protection().await)?.unwrap_or_default();
        if let Some(rule) = rules
            .iter()
            .find(|rule| plan.changes.iter().any(|it| it.key.starts_with(&rule.prefix)))
        {
            let (cause, hint) = (
                cause!("{} is protected", rule.prefix.escape_ascii()),
                "add --propose --comment TEXT",
            );
            if !wish.dry_run {
                return Err(Failure::from(Error::new(ErrorKind::Protected, cause)).with_hint(hint));
            }
            check::print(&[cause.hint(hint)]);
        }
        if let count @ 2.. = parts(client, plan).await?.len() {
            warnings.push(format!(
                "the keys exceed one request, so they return in {count} revisions"
            ));
        }
    }
    check::refuse_if(intent.strict, &warnings)?;
    check::print(&warnings);
    let changes = plan
        .changes
        .iter()
        .filter(|it| !plan.lacks_environment_of(&it.key));
    let mut check = Check::of_stored(client, changes, intent.strict);
    (check.is_change_set, check.temporary) = (intent.proposes, plan.temporary.clone());
    Ok(check.report().await?)
}

/// Halves the changes until the server accepts a dry run of each part.
async fn parts(client: &Client, plan: &Plan) -> Result<Vec<Apply>, Error> {
    let mut groups = Vec::from_iter(plan.changes.chunk_by(belong_together));
    groups.retain(|it| !plan.lacks_environment_of(&it[0].key));
    let entry = |it: &KeyDifference| (it.key.to_vec(), it.after.clone().unwrap_or_default());
    let is_too_large =
        |it: &Error| it.kind == ErrorKind::TooLarge || it.code == Some(ErrorCode::TooManyChanges);
    let (mut waiting, mut parts) = (vec![&groups[..]], Vec::new());
    while let Some(groups) = waiting.pop().filter(|it| !it.is_empty()) {
        let part = Apply {
            entries: groups.iter().copied().flatten().map(entry).collect(),
            dry_run: true,
            if_unchanged_since: plan.revision,
            ..Apply::default()
        };
        match client.apply(&part).await {
            Err(error) if is_too_large(&error) && groups.len() > 1 => {
                waiting.extend(groups.rchunks(groups.len().div_ceil(2)))
            }
            checked => parts.push(checked.map(|_| part)?),
        }
    }
    Ok(parts)
}
