//! `cfgctl compare` shows how the keys below two prefixes differ, such as those of staging and production.
//! `cfgctl promote` proposes a change set that copies the differences from the source to the target.
//!
//! A change set is a stored proposal, which others review before it is published. A temporary one restores the old
//! values at a scheduled end.
//!
//! The crate `cfgstore_promotion` finds the differences. Its result, the plan, has a row for each difference, and rows
//! that are not to be copied are marked as skipped. The source may be in another cluster.

mod report;
mod sides;

use std::collections::BTreeMap;
use std::process::ExitCode;

use bytes::Bytes;
use cfgstore_client::{
    ChangeSet, Client, Error, ErrorCode, ErrorKind, KeyDifference, Options, Range, Txn, cause,
};
use cfgstore_common::listed;
use cfgstore_common::namespace::CANARY_PREFIX;
use cfgstore_promotion::{Budget, Comparison, ComparisonRequest, SkipReason, is_same, undo};
use cfgstore_releases::Candidate;
use cfgstore_write_warnings::carried_data;

use crate::arguments::{Connection, Environments, Promote, PromoteCommand};
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::check::{self, WriteCheck};
use crate::steps::proposal;
use crate::value::to_line;
use sides::{Side, Sides};

const NOT_PRUNED: SkipReason = SkipReason("not_pruned", "is only in the target; --prune deletes it");
const EXISTS: SkipReason = SkipReason("exists", "exists, and --missing only adds");
/// A budget that never ends a comparison. Only the server needs to bound that work.
const UNLIMITED: Budget = &|_| Ok(());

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
    let mut plan = Comparison::new(&ComparisonRequest {
        source: &sides.source.content,
        target: &target.content,
        outer: &target.read_outer().await?,
        only: &environments.only,
        except: &environments.except,
        secrets: environments.secrets,
        budget: UNLIMITED,
    })?;
    for warning in &plan.warnings {
        output.warn(&format!("warning: {warning}"));
    }
    warn_of_temporary_matches(&sides, output).await;

    // This begins the last line of the report.
    let mut outcome = "";
    if let PromoteCommand::Promote(arguments) = &command {
        skip_unrequested(&mut plan, arguments);
        if let Some(set) = propose(&plan, &sides, arguments).await? {
            return report_proposed(&plan, &sides, &set, output).await;
        }
        outcome = "nothing is proposed: ";
    }
    let no_change_set = None;
    report::print(&plan, &sides, no_change_set, outcome, output)?;
    let differs = plan.changed().next().is_some();
    Ok(if differs {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// With --from-context, sets the source's addresses and TLS files to those of that saved login.
async fn use_source_context(connection: &Connection, environments: &mut Environments) -> Result<(), Failure> {
    let Some(name) = &environments.from_context else {
        return Ok(());
    };
    let login = crate::contexts::saved(name)?;
    let patience = crate::time::seconds(connection.timeout);
    // The period of zero renews the login now, however recently that was tried.
    login.refresh(std::time::Duration::ZERO, patience).await?;

    environments.from_endpoints = Some(login.folder.node()?.urls());
    let of_login = login.folder.tls();
    let tls = &mut environments.source_security.tls;
    tls.from_cacert = of_login.ca_file;
    tls.from_cert = of_login.cert_file;
    tls.from_key = of_login.key_file;
    Ok(())
}

/// Skips deletions unless --prune is given, and with --missing all that exists in the target.
fn skip_unrequested(plan: &mut Comparison, arguments: &Promote) {
    for row in plan.keys.iter_mut().flat_map(|key| &mut key.rows) {
        row.skipped = row.skipped.or(match (&row.before, &row.after) {
            (_, None) if !arguments.prune => Some(NOT_PRUNED),
            (Some(_), _) if arguments.missing => Some(EXISTS),
            _ => None,
        });
    }
}

/// Checks the plan's writes, and proposes them. Returns `None` for a dry run, or if nothing differs.
async fn propose(
    plan: &Comparison,
    sides: &Sides,
    arguments: &Promote,
) -> Result<Option<ChangeSet>, Failure> {
    let Sides { source, target } = sides;
    let txn = txn(plan, target).await?;
    refuse_frozen(target, plan).await?;

    // `target.client` leaves values as they are stored. The proposal needs a client that encrypts secrets with the
    // keyring.
    let client = Client::new(Options {
        keyring: target.keyring.clone(),
        ..target.client.options().clone()
    })?;
    let mut check = WriteCheck::of_txn(&client, &txn, arguments.strict)?;
    check::print(&carried_data(plan, &source.content, &target.content, UNLIMITED));
    // Warn if a copied value comes from a temporary change set, because the copy would outlast its end.
    let is_copied = |change: &KeyDifference| {
        let name = change.key.strip_prefix(source.prefix.as_bytes());
        plan.changed()
            .any(|written| written.key.get(target.prefix.len()..) == name)
    };
    let source_keys = Range::prefix(&source.prefix);
    check.temporary = check::temporary(&source.client, &source_keys, source.revision, is_copied).await;

    if arguments.dry_run || plan.changed().next().is_none() {
        check.report().await?;
        return Ok(None);
    }
    check.is_change_set = true;
    let description = description(arguments, sides, &check.temporary);
    let proposed = check.write(client.propose(&txn, &description)).await;
    Ok(Some(proposed.map_err(explain)?))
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
        let undone = undo(&change.key, [&change.before, &change.after], &value);
        !is_same(&undone.value, &value)
    };
    let keys = Range::prefix(&target.prefix);
    for (id, key) in check::temporary(&target.client, &keys, target.revision, is_in_source).await {
        output.warn(&format!(
            "warning: {} has a value of the source only until change set {id} ends; promote it after that",
            to_line(&key)
        ));
    }
}

/// Builds the transaction with the plan's writes. It applies only if the written keys, and the stored lists of settings
/// that are never promoted, are still as they were read.
async fn txn(plan: &Comparison, target: &Side) -> Result<Txn, Failure> {
    let mut txn = Txn::new();
    for (key, revision) in &plan.lists {
        txn = txn.if_revision(key, *revision);
    }
    let mut writes = BTreeMap::new();
    for key in plan.changed() {
        txn = txn.if_revision(&key.key, key.revision);
        writes.insert(key.key.clone(), key.merged(UNLIMITED)?);
    }

    target.encrypt(&mut writes, plan).await?;
    for (key, value) in writes {
        txn = match value {
            Some(value) => txn.put(key, value),
            None => txn.delete(key),
        };
    }
    Ok(txn)
}

/// Returns the description of the change set: the user's comment, and where the values came from.
fn description(arguments: &Promote, sides: &Sides, temporary: &[(i64, Bytes)]) -> String {
    let comment = arguments.comment.as_deref().unwrap_or_default().trim();
    let cluster = arguments.environments.from_endpoints.as_ref();
    let cluster = cluster.map_or(String::new(), |endpoints| format!(" of {endpoints}"));
    let Side { prefix, revision, .. } = &sides.source;
    let mut text = format!("{comment}\n\nPromoted from {prefix}{cluster} at revision {revision}.");
    // A reviewer sees only the target, and may not be able to read the source.
    if !temporary.is_empty() {
        let ids = listed(temporary.iter().map(|(id, _)| id.to_string()));
        text +=
            &format!(" The source had temporary values (change set {ids}), and a copy of them has no end.");
    }
    text
}

/// Fails if one of the keys is frozen, because a gradual release is rolling out another change of it. The promotion
/// would have to wait for that release, and would then be outdated.
///
/// A running release keeps its new value for a key, called the candidate, at `CANARY_PREFIX` followed by that key.
async fn refuse_frozen(target: &Side, plan: &Comparison) -> Result<(), Failure> {
    let range = Range::prefix([CANARY_PREFIX, target.prefix.as_bytes()].concat());
    let candidates = match target.client.range(&range).await {
        // A denial means that no release has ever run: the first one grants everybody who may read a key the right to
        // read its candidate too.
        Err(error) if error.kind == ErrorKind::Denied => return Ok(()),
        found => found?.kvs,
    };
    for key in plan.changed() {
        let at = candidates.binary_search_by_key(&&key.key[..], |kv| &kv.key[CANARY_PREFIX.len()..]);
        if let Some(candidate) = at.ok().and_then(|at| Candidate::decode(&candidates[at].value)) {
            let message = cause!(
                "nothing is proposed: key {} is frozen while release {} runs",
                to_line(&key.key),
                candidate.release
            )
            .hint("wait for its end, or withdraw it");
            let code = Some(ErrorCode::KeyFrozen(candidate.release));
            return Err(Error::new(ErrorKind::Protected, message).with_code(code).into());
        }
    }
    Ok(())
}

/// Adds advice to the error of a proposal that is too large, or whose target has changed.
fn explain(error: Error) -> Failure {
    if error.kind == ErrorKind::TooLarge || error.code == Some(ErrorCode::TooManyChanges) {
        let why = "the differences do not fit into one change set; promote them in parts, with --only";
        return Failure::from(error).explained(&format!("{why}. The server says"));
    }
    if error.kind == ErrorKind::Conflict {
        return Failure::from(error).with_hint("the target has just changed; run the command again");
    }
    error.into()
}

/// Prints the differences and the new change set. Nothing is printed before the proposal, because a closed standard
/// output would end the command with success, and without a proposal.
async fn report_proposed(
    plan: &Comparison,
    sides: &Sides,
    set: &ChangeSet,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let outcome = "";
    report::print(plan, sides, Some(set), outcome, output)?;
    let client = &sides.target.client;
    if !output.is_json() {
        return proposal::report_proposed(client, set, output).await;
    }
    check::print(&set.warnings);
    crate::print::change_set::text::warn_of_timelines(client, set);
    Ok(ExitCode::SUCCESS)
}
