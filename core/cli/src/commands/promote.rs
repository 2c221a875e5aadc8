//! `cfgctl compare` shows how the keys below two prefixes differ, such as those of staging and production.
//! `cfgctl promote` proposes a change set that copies the differences from the source to the target.
//!
//! A change set is a stored proposal, which others review before it is published. A temporary one restores the old
//! values at a scheduled end.
//!
//! The crate `cfgstore_promotion` finds the differences. Its `Comparison` has a row for each difference, and rows that
//! are not to be copied are marked as skipped. The source may be in another cluster.

mod report;
mod sides;
mod wording;

use std::collections::BTreeMap;
use std::process::ExitCode;

use bytes::Bytes;
use cfgstore_client::{ChangeSet, Client, ErrorKind, KeyDifference, Options, Range, Txn};
use cfgstore_common::join_abbreviated;
use cfgstore_common::namespace::CANARY_PREFIX;
use cfgstore_promotion::{
    Budget, ComparedKey, Comparison, ComparisonRequest, SkipReason, is_disabled_flag, is_same_value,
    undo_change,
};
use cfgstore_releases::Candidate;
use cfgstore_write_warnings::check_promoted_addresses;

use crate::arguments::{Connection, Environments, Promote, PromoteCommand};
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::check::{self, WriteCheck};
use crate::steps::proposal;
use crate::steps::unlaunched::is_unlaunched_flag;
use sides::{Side, Sides};

const NOT_PRUNED: SkipReason = SkipReason("not_pruned", "is only in the target; --prune deletes it");
const EXISTS_IN_TARGET: SkipReason = SkipReason("exists", "exists, and --missing only adds");
/// A budget that never ends a comparison. Only the server needs to bound that work.
const UNLIMITED_BUDGET: Budget = &|_| Ok(());

/// Runs `compare` or `promote`. Unless a change set is proposed, the exit code is a failure if the sides differ, as
/// with `diff`.
pub async fn run(
    connection: &Connection,
    mut command: PromoteCommand,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let environments = match &mut command {
        PromoteCommand::Compare(environments) => environments,
        PromoteCommand::Promote(promote) => &mut promote.environments,
    };
    use_source_context(connection, environments).await?;

    let sides = Sides::read(connection, environments).await?;
    let target = &sides.target;
    let mut comparison = Comparison::new(&ComparisonRequest {
        source: &sides.source.content,
        target: &target.content,
        outer: &target.read_parent_folder_keys().await?,
        only: &environments.only,
        except: &environments.except,
        unlaunched_flags: &find_unlaunched_flags(&sides).await?,
        secrets: environments.secrets,
        budget: UNLIMITED_BUDGET,
    })?;
    for warning in &comparison.warnings {
        output.warn(&format!("warning: {warning}"));
    }
    warn_of_temporary_matches(&sides, output).await;

    // This begins the last line of the report.
    let mut outcome = "";
    if let PromoteCommand::Promote(arguments) = &command {
        skip_unrequested_rows(&mut comparison, arguments);
        if let Some(set) = propose(&comparison, &sides, arguments).await? {
            return report_proposed(&comparison, &sides, &set, output).await;
        }
        outcome = "nothing is proposed: ";
    }
    let no_change_set = None;
    report::print(&comparison, &sides, no_change_set, outcome, output)?;
    let mut differs = comparison.changed().next().is_some();
    if matches!(command, PromoteCommand::Compare(_)) && !differs {
        // What a promotion would skip is a difference too.
        differs = comparison.keys.iter().any(ComparedKey::differs);
        if differs && !output.is_json() {
            crate::stderr::hint(wording::SKIPPED_KEYS_COUNT);
        }
    }
    if matches!(&command, PromoteCommand::Promote(arguments) if arguments.dry_run) {
        let mut rows = comparison.keys.iter().flat_map(|key| &key.rows);
        differs |= rows.any(|row| row.skipped == Some(SkipReason::FLAG_OFF) && row.after.is_some());
    }
    Ok(if differs {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// Returns the target's flags that differ from the source's, and have never been on.
async fn find_unlaunched_flags(Sides { source, target }: &Sides) -> Result<Vec<Bytes>, Failure> {
    let in_source = &source.content.entries;
    let mut unlaunched = Vec::new();
    for entry in &target.content.entries {
        let name = entry.key.get(target.prefix.len()..);
        let found = in_source.binary_search_by_key(&name, |other| other.key.get(source.prefix.len()..));
        let is_equal = found.is_ok_and(|at| in_source[at].value == entry.value);
        if !is_equal
            && is_disabled_flag(&entry.key, &Some(entry.value.clone()))
            && is_unlaunched_flag(&target.client, &entry.key).await?
        {
            unlaunched.push(entry.key.clone());
        }
    }
    Ok(unlaunched)
}

/// With --from-context, sets the source's addresses and TLS files to those of that saved login.
async fn use_source_context(connection: &Connection, environments: &mut Environments) -> Result<(), Failure> {
    let Some(name) = &environments.from_context else {
        return Ok(());
    };
    let login = crate::contexts::load_login(name)?;
    let timeout = crate::time::seconds(connection.timeout);
    // An interval of zero renews the login now, however recently that was tried.
    login.refresh(std::time::Duration::ZERO, timeout).await?;

    environments.from_endpoints = Some(login.folder.node()?.urls());
    let login_tls = login.folder.tls();
    let tls = &mut environments.source_security.tls;
    tls.from_cacert = login_tls.ca_file;
    tls.from_cert = login_tls.cert_file;
    tls.from_key = login_tls.key_file;
    Ok(())
}

/// Skips deletions unless --prune is given, and with --missing all that exists in the target.
fn skip_unrequested_rows(comparison: &mut Comparison, arguments: &Promote) {
    for row in comparison.keys.iter_mut().flat_map(|key| &mut key.rows) {
        row.skipped = row.skipped.or(match (&row.before, &row.after) {
            (_, None) if !arguments.prune => Some(NOT_PRUNED),
            (Some(_), _) if arguments.missing => Some(EXISTS_IN_TARGET),
            _ => None,
        });
    }
}

/// Checks the comparison's writes, and proposes them. Returns `None` for a dry run, or if nothing differs.
async fn propose(
    comparison: &Comparison,
    sides: &Sides,
    arguments: &Promote,
) -> Result<Option<ChangeSet>, Failure> {
    let Sides { source, target } = sides;
    let txn = build_txn(comparison, target).await?;
    refuse_frozen_keys(target, comparison).await?;

    // `target.client` leaves values as they are stored. The proposal needs a client that encrypts secrets with the
    // keyring.
    let client = Client::new(Options {
        keyring: target.keyring.clone(),
        ..target.client.options().clone()
    })?;
    let mut check = WriteCheck::of_txn(&client, &txn, arguments.caution)?;
    check.is_dry_run = arguments.dry_run;
    check::advise(
        arguments.caution,
        &check_promoted_addresses(comparison, &source.content, &target.content, UNLIMITED_BUDGET),
    )?;
    // Warn if a copied value comes from a temporary change set, because the copy would outlast its end.
    let is_copied = |change: &KeyDifference| {
        let name = change.key.strip_prefix(source.prefix.as_bytes());
        comparison
            .changed()
            .any(|written| written.key.get(target.prefix.len()..) == name)
    };
    let source_keys = Range::prefix(&source.prefix);
    check.temporary =
        check::find_temporary_sets(&source.client, &source_keys, source.revision, is_copied).await;

    if arguments.dry_run || comparison.changed().next().is_none() {
        check.check_without_writing().await?;
        return Ok(None);
    }
    check.is_change_set = true;
    let description = change_set_description(arguments, sides, &check.temporary);
    let proposed = check.write(client.propose(&txn, &description)).await;
    Ok(Some(proposed.map_err(wording::explain_failed_proposal)?))
}

/// Warns if the target equals the source only because of a temporary change set. For example, staging has a limit of
/// 20, and production's limit of 10 is raised to 20 for a day. No difference is found, but production will return to
/// 10.
async fn warn_of_temporary_matches(Sides { source, target, .. }: &Sides, output: &mut Output) {
    let is_in_source = |change: &KeyDifference| {
        let name = change.key.strip_prefix(target.prefix.as_bytes());
        let entries = &source.content.entries;
        let Ok(at) = entries.binary_search_by_key(&name, |entry| entry.key.get(source.prefix.len()..)) else {
            return false;
        };
        // The source has the temporary value if undoing the change would alter the source's value too.
        let value = Some(entries[at].value.clone());
        let undone = undo_change(&change.key, [&change.before, &change.after], &value);
        !is_same_value(&undone.value, &value)
    };
    let keys = Range::prefix(&target.prefix);
    for (id, key) in check::find_temporary_sets(&target.client, &keys, target.revision, is_in_source).await {
        output.warn(&wording::match_is_temporary(&key, id));
    }
}

/// Builds the transaction with the comparison's writes. It applies only if the written keys, and the stored lists of
/// settings that are never promoted, are still as they were read.
async fn build_txn(comparison: &Comparison, target: &Side) -> Result<Txn, Failure> {
    let mut txn = Txn::new();
    for (key, revision) in &comparison.lists {
        txn = txn.if_revision(key, *revision);
    }
    let mut writes = BTreeMap::new();
    for key in comparison.changed() {
        txn = txn.if_revision(&key.key, key.revision);
        writes.insert(key.key.clone(), key.merged(UNLIMITED_BUDGET)?);
    }

    target.encrypt_variables(&mut writes, comparison).await?;
    for (key, value) in writes {
        txn = match value {
            Some(value) => txn.put(key, value),
            None => txn.delete(key),
        };
    }
    Ok(txn)
}

/// Returns the description of the change set: the user's comment, and where the values came from.
fn change_set_description(arguments: &Promote, sides: &Sides, temporary: &[(i64, Bytes)]) -> String {
    let comment = arguments.comment.as_deref().unwrap_or_default().trim();
    let cluster = arguments.environments.from_endpoints.as_ref();
    let cluster = cluster.map_or(String::new(), |endpoints| format!(" of {endpoints}"));
    let Side { prefix, revision, .. } = &sides.source;
    let mut text = format!("{comment}\n\nPromoted from {prefix}{cluster} at revision {revision}.");
    // A reviewer sees only the target, and may not be able to read the source.
    if !temporary.is_empty() {
        let ids = join_abbreviated(temporary.iter().map(|(id, _)| id.to_string()));
        text += &wording::source_had_temporary_values(&ids);
    }
    text
}

/// Fails if one of the keys is frozen, because a gradual release is rolling out another change of it. The promotion
/// would have to wait for that release, and would then be outdated.
///
/// A running release keeps its new value for a key, called the candidate, at `CANARY_PREFIX` followed by that key.
async fn refuse_frozen_keys(target: &Side, comparison: &Comparison) -> Result<(), Failure> {
    let range = Range::prefix([CANARY_PREFIX, target.prefix.as_bytes()].concat());
    let candidates = match target.client.range(&range).await {
        // A denial means that no release has ever run: the first one grants everybody who may read a key the right to
        // read its candidate too.
        Err(error) if error.kind == ErrorKind::Denied => return Ok(()),
        found => found?.kvs,
    };
    for key in comparison.changed() {
        let at = candidates.binary_search_by_key(&&key.key[..], |kv| &kv.key[CANARY_PREFIX.len()..]);
        if let Some(candidate) = at.ok().and_then(|at| Candidate::decode(&candidates[at].value)) {
            return Err(wording::key_is_frozen(&key.key, candidate.release));
        }
    }
    Ok(())
}

/// Prints the differences and the new change set. Nothing is printed before the proposal, because a closed standard
/// output would end the command with success, and without a proposal.
async fn report_proposed(
    comparison: &Comparison,
    sides: &Sides,
    set: &ChangeSet,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let outcome = "";
    report::print(comparison, sides, Some(set), outcome, output)?;
    let client = &sides.target.client;
    if !output.is_json() {
        return proposal::report_proposed(client, set, output).await;
    }
    check::print(&set.warnings);
    crate::print::change_set::text::print_timelines_to_stderr(client, set);
    Ok(ExitCode::SUCCESS)
}
