//! `cfgctl backup restore --prefix`: brings back the keys of one prefix from a backup.
//!
//! Unlike the restore of a whole store, this is an ordinary write to the running store. So it gets the usual checks,
//! and can be a dry run or a proposed change set.

use std::path::PathBuf;
use std::process::ExitCode;

use cfgstore_backup::{Kept, KeptChange, Restore};
use cfgstore_client::environment::Declaration;
use cfgstore_client::{Apply, Client, Error, ErrorCode, ErrorKind, KeyDifference, Range, Txn, cause};
use serde_json::json;

use super::plan::{PrefixRestore, in_same_environment, permanent_keys_in};
use super::{choice, confirm_restore, fetch_overview};
use crate::arguments::{BackupRestore, Connection, RestoredVariables};
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{protects, refuse_reserved_prefix, with_trailing_slash};
use crate::print::difference::{JsonDifference, counts};
use crate::print::restore::{describe_kept, warn_if_unsealed};
use crate::print::{secrets::mask_for_log, show::DifferenceStyle};
use crate::steps::check::{self, WriteCheck};
use crate::steps::local::{locate_own_store, read_master_keys};
use crate::steps::proposal::report_proposed;
use crate::steps::restore::choose_variables;
use crate::{clients, stderr, time};

const OLDER_BACKUP_HINT: &str = "name an older file from `cfgctl backup list`";

/// An opened backup that has keys in the prefix.
struct ChosenBackup {
    file: PathBuf,
    /// How messages call it: "the backup of" and its time.
    description: String,
    content: Restore,
}

/// Chooses a backup, prints how the prefix differs from it, and writes or proposes those differences.
pub async fn run(
    connection: &Connection,
    arguments: &BackupRestore,
    prefix: &str,
    out: &mut Output,
) -> Result<ExitCode, Failure> {
    refuse_reserved_prefix("a restore", prefix)?;
    let client = &clients::connect_as_stored(connection)?;
    let intent = &arguments.intent;
    let backup = choose_backup(connection, client, arguments, prefix).await?;
    let source = &backup.description;
    let mut plan = PrefixRestore::plan(client, &backup.content, prefix).await?;
    let kept = settle_variables(&mut plan, arguments)?;

    let masked_changes = Vec::from_iter(
        plan.changes
            .iter()
            .map(|change| mask_for_log(client, b"", change)),
    );
    let created = Vec::from_iter(plan.missing_environments.keys().map(ToString::to_string));
    if !out.is_json() {
        // Errors of printing are ignored. cfgctl treats a closed pipe as success, so `?` would exit with 0 before
        // anything is restored.
        let _ = out.line(&format!("from {}", backup.file.display()));
        let _ = created
            .iter()
            .try_for_each(|name| out.line(&format!("+ environment {name}")));
        let _ = masked_changes
            .iter()
            .try_for_each(|change| DifferenceStyle::of_stdout().print_change(out, change));
        let _ = describe_kept(&kept).iter().try_for_each(|line| out.line(line));
    }
    check_restore(client, &plan, arguments).await?;

    let differs = !masked_changes.is_empty() || !created.is_empty();
    let mut revision = plan.revision;
    if differs && !arguments.dry_run {
        if !intent.caution.yes && !intent.proposes {
            confirm_restore(&format!("this restores {prefix} from {source}"), out)?;
        }
        plan.create_environments(client, &backup.content).await?;
        if intent.proposes {
            let change_set = client.propose(&as_transaction(&plan), &intent.comment).await?;
            return report_proposed(client, &change_set, out).await;
        }

        let comment = if intent.comment.is_empty() {
            format!("Restored from {source}")
        } else {
            intent.comment.clone()
        };
        revision = write_changes(client, &plan, &comment).await?;
    }

    let text = if !differs {
        format!("nothing to restore from {source}; if it is too new, {OLDER_BACKUP_HINT}")
    } else if arguments.dry_run {
        format!("dry run, nothing is written: {}", counts(&masked_changes))
    } else {
        format!("revision {revision}: {}", counts(&masked_changes))
    };
    let json = json!({
        "file": backup.file.to_string_lossy(),
        "revision": revision,
        "dry_run": arguments.dry_run,
        "created_environments": created,
        "kept": kept,
        "changes": serde_json::to_value(Vec::from_iter(masked_changes.iter().map(JsonDifference::of))).ok(),
    });
    out.print(text, json)?;

    // Like `diff`, a dry run exits with 1 if there are differences.
    Ok(ExitCode::from(u8::from(differs && arguments.dry_run)))
}

/// Takes the variables out of the plan if the user wants the current ones. A dry run needs no choice.
fn settle_variables(plan: &mut PrefixRestore, arguments: &BackupRestore) -> Result<Kept, Failure> {
    let differing = plan.differing_variables();
    let mut variables = arguments.variables;
    if !arguments.dry_run {
        variables = choose_variables(variables, differing.clone())?;
    }
    let mut kept = Kept::default();
    if variables == Some(RestoredVariables::Current) && !differing.is_empty() {
        plan.keep_current_variables();
        kept.0
            .insert(KeptChange::Variables, differing.into_iter().collect());
    }
    Ok(kept)
}

/// Returns the changes as a transaction that fails if one of their keys has changed since the plan was made.
fn as_transaction(plan: &PrefixRestore) -> Txn {
    let mut txn = Txn::new();
    for change in &plan.changes {
        // The revision 0 requires that the key does not exist.
        let present_revision = plan.present.get(&change.key).map_or(0, |kv| kv.mod_revision);
        txn = txn
            .if_revision(&change.key, present_revision)
            .put(&change.key, change.after.clone().unwrap_or_default());
    }
    txn
}

/// Writes the changes in as many requests as they need, and returns the last revision.
async fn write_changes(client: &Client, plan: &PrefixRestore, comment: &str) -> Result<i64, Error> {
    let mut revision = plan.revision;
    for (requests_written, mut request) in split_into_requests(client, plan).await?.into_iter().enumerate() {
        request.dry_run = false;
        request.comment = comment.to_owned();
        revision = match client.apply(&request).await {
            Err(error) if requests_written > 0 => {
                return Err(error.explained("only a part is restored, so repeat the command"));
            }
            applied => applied?.revision,
        };
    }
    Ok(revision)
}

/// Opens the named backup, or else the first of this store's that has keys in the prefix. The newest ones may have been
/// taken after those keys were deleted.
async fn choose_backup(
    connection: &Connection,
    client: &Client,
    arguments: &BackupRestore,
    prefix: &str,
) -> Result<ChosenBackup, Failure> {
    // A machine that has left its cluster still has that cluster's master keys.
    let keys = read_master_keys(connection, arguments.recovery_key.as_deref())?;
    let mut files = Vec::from_iter(arguments.file.clone());
    let mut backups = Vec::new();
    if files.is_empty() {
        let dir = fetch_overview(connection).await?.backup_dir;
        let cluster_id = client
            .range(&Range::key(with_trailing_slash(prefix)))
            .await?
            .cluster_id;
        backups = choice::list_for_running_store(&dir, cluster_id)?;
        files.extend(backups.iter().map(|backup| backup.file.clone()));
    }

    let host = locate_own_store(connection).await;
    for file in files {
        let skip_hash_check = false;
        let backup = cfgstore_backup::load(&file, skip_hash_check, &keys, host.as_ref())?;
        let description = format!("the backup of {}", time::utc(backup.manifest.time_ms));

        // The key that declares an environment does not count. If an environment was deleted and created again, a later
        // backup has that key, but none of the lost variables.
        let has_keys = permanent_keys_in(&backup.loaded.store.state(), prefix)
            .iter()
            .any(|record| Declaration::parse(record.value()).is_none());
        if !has_keys {
            stderr::say(&format!(
                "note: {description} has no permanent keys in {prefix:?}"
            ));
            continue;
        }

        warn_if_unsealed(&backup);
        choice::warn_if_newer_backup_skipped(&backups, &file);
        let content = Restore::new(backup.loaded, &keys)?;
        return Ok(ChosenBackup {
            file,
            description,
            content,
        });
    }

    let message =
        cause!("found no backup of {prefix:?}").hint(format!("check the prefix, or {OLDER_BACKUP_HINT}"));
    Err(Failure::invalid(message))
}

/// Prints the warnings, and fails if the store would refuse the restore. A restore may take several writes, so refusals
/// must be found before the first one.
async fn check_restore(
    client: &Client,
    plan: &PrefixRestore,
    arguments: &BackupRestore,
) -> Result<(), Failure> {
    let intent = &arguments.intent;
    let mut warnings = plan.warnings.clone();
    if !intent.proposes {
        check_protection(client, plan, arguments.dry_run).await?;
        let count = split_into_requests(client, plan).await?.len();
        if count > 1 {
            warnings.push(format!(
                "the keys exceed one request, so they return in {count} revisions"
            ));
        }
    }
    check::advise(intent.caution, &warnings)?;

    // The checks of every write follow. They cannot judge the variables of an environment that does not exist yet.
    let changes = plan
        .changes
        .iter()
        .filter(|change| !plan.is_in_missing_environment(&change.key));
    let mut check = WriteCheck::of_stored(client, changes, intent.caution).undoing();
    check.is_dry_run = arguments.dry_run;
    check.is_change_set = intent.proposes;
    check.temporary = plan.temporary.clone();
    Ok(check.check_without_writing().await?)
}

/// Fails if a change is below a protected prefix, where only a change set may write. A dry run only warns.
async fn check_protection(client: &Client, plan: &PrefixRestore, is_dry_run: bool) -> Result<(), Failure> {
    let rules = check::ok_unless_outage(client.protection().await)?.unwrap_or_default();
    let changes_below = |rule| plan.changes.iter().any(|change| protects(rule, &change.key));
    let Some(rule) = rules.iter().find(|rule| changes_below(*rule)) else {
        return Ok(());
    };

    let cause = cause!("{} is protected", rule.prefix.escape_ascii());
    let hint = "add --propose --comment TEXT";
    if !is_dry_run {
        return Err(Failure::from(Error::new(ErrorKind::Protected, cause)).with_hint(hint));
    }
    check::print(&[cause.hint(hint)]);
    Ok(())
}

/// Splits the changes into requests, by halving them until the server accepts a dry run of each. The variables of one
/// environment stay together.
async fn split_into_requests(client: &Client, plan: &PrefixRestore) -> Result<Vec<Apply>, Error> {
    let mut groups = Vec::from_iter(plan.changes.chunk_by(in_same_environment));
    // The store would refuse the variables of an environment that does not exist yet. This only affects
    // `check_restore`, because `write_changes` runs after the environments are created.
    groups.retain(|group| !plan.is_in_missing_environment(&group[0].key));
    if groups.is_empty() {
        return Ok(Vec::new());
    }
    let entry = |change: &KeyDifference| (change.key.to_vec(), change.after.clone().unwrap_or_default());
    let is_too_large =
        |error: &Error| error.kind == ErrorKind::TooLarge || error.code == Some(ErrorCode::TooManyChanges);

    // `pending` is a stack of runs of groups. A run that is too large for one request is replaced by its halves.
    let mut pending = vec![&groups[..]];
    let mut requests = Vec::new();
    while let Some(groups) = pending.pop() {
        let request = Apply {
            entries: groups.iter().copied().flatten().map(entry).collect(),
            dry_run: true,
            if_unchanged_since: plan.revision,
            ..Apply::default()
        };
        match client.apply(&request).await {
            Ok(_) => requests.push(request),
            // The second half is pushed first, so that the first half is tried next.
            Err(error) if is_too_large(&error) && groups.len() > 1 => {
                pending.extend(groups.rchunks(groups.len().div_ceil(2)))
            }
            Err(error) => return Err(error),
        }
    }
    Ok(requests)
}
