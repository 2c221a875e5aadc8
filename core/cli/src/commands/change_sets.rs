//! `cfgctl change`.

use bytes::Bytes;
use cfgstore_client::seal::is_managed;
use cfgstore_client::{ChangeSet, Client, KeyDifference, Period, Range, Schedule, TimelineOutcome};

use crate::arguments::{ChangeSetCommand, Connection, Step, Wait};
use crate::clients::{connect_as_stored, connect_with_keyring};
use crate::failure::Failure;
use crate::output::Output;
use crate::print::change_set::json::{Details, Summary};
use crate::print::change_set::text;
use crate::print::secrets::for_log;
use crate::question::{confirm, confirm_warning, is_typed_at_shell, leads_terminal};
use crate::stderr;
use crate::steps::check::{self, unless_refused};
use crate::steps::proposal::{self, UNDECIDED, explain_refusal, warnings};
use crate::steps::sealed;
use crate::steps::wait::{Waiter, report_written};
use crate::time::Time;

pub async fn run(
    connection: &Connection,
    command: ChangeSetCommand,
    output: &mut Output,
) -> Result<(), Failure> {
    // The environment may name a keyring, and the output may go to a log.
    let client = &match command {
        ChangeSetCommand::Show { reveal: true, .. } => connect_with_keyring(connection)?,
        _ => connect_as_stored(connection)?,
    };
    let set = match command {
        ChangeSetCommand::List {
            all,
            limit,
            key,
            prefix,
        } => {
            let keys = key.map(|key| {
                if prefix {
                    Range::prefix(key)
                } else {
                    Range::key(key)
                }
            });
            return list(client, all, limit, keys, output).await;
        }
        ChangeSetCommand::Show { id, reveal } => return show(client, id, reveal, output).await,
        ChangeSetCommand::Publish { id, emergency, wait } => {
            return publish(client, id, emergency, &wait, output).await;
        }
        ChangeSetCommand::Erase { id } => {
            client.erase_change_set(id).await?;
            let text = format!("change set {id} erased; its values leave the store with the next compaction");
            return output.print(text, serde_json::json!({ "id": id, "erased": true }));
        }
        ChangeSetCommand::Schedule {
            id,
            at,
            until,
            merge,
            from_permanent,
            grace,
            release,
            plan,
        } => {
            let schedule = Schedule {
                at_unix_ms: at.0,
                // The server would take 0 for its default.
                grace_ms: grace.max(1),
                release: release.then(|| plan.into()),
            };
            let period = (merge || from_permanent || until.is_some()).then(|| period_of(at, until));
            warn_before_schedule(client, id, schedule.at_unix_ms, period, !output.is_json()).await?;
            let scheduled = match period {
                Some(period) => {
                    client
                        .set_period_from(id, period, schedule.grace_ms, from_permanent)
                        .await
                }
                None => client.schedule(id, schedule).await,
            };
            match scheduled {
                Ok(set) if output.is_json() => set,
                Ok(set) => {
                    output.line(&text::heading(&set))?;
                    return Ok(text::timelines(client, &set, false)
                        .iter()
                        .try_for_each(|line| output.line(line))?);
                }
                Err(error) => return Err(explain_refusal(client, id, error, output).await),
            }
        }
        ChangeSetCommand::Revert {
            step,
            propose,
            dry_run,
            strict,
        } => {
            let mut preview = client.revert(step.id, &step.comment, propose, true).await?;
            let mut check = proposal::check(client, &preview, strict);
            check.temporary = ended_sales(client, step.id, &preview).await?;
            check.report().await?;
            if dry_run {
                let warnings = warnings(client, &preview).await;
                for it in preview.differences.iter_mut().filter(|_| !output.is_json()) {
                    it.change = for_log(client, b"", &it.change);
                }
                return Ok(print(client, &preview, false, warnings, output)?);
            }
            text::warn_of_timelines(client, &preview);
            let is_direct = !propose && preview.requirements.is_empty();
            ask(&preview.warnings, is_direct && !output.is_json())?;
            client.revert(step.id, &step.comment, propose, false).await?
        }
        ChangeSetCommand::Unschedule { step, end: true } => client.cancel_end(step.id, &step.comment).await?,
        ChangeSetCommand::Unschedule { step, .. } => client.unschedule(step.id, &step.comment).await?,
        ChangeSetCommand::Amend {
            step,
            with,
            until,
            propose,
            strict,
        } => {
            // The change set that it amends is no reason to refuse.
            let check = check::Check {
                is_amendment: true,
                ..proposal::check(client, &client.change_set(with).await?, strict)
            };
            check.write(amend(client, &step, with, until, propose)).await?
        }
        ChangeSetCommand::Extend { step, until, propose } => {
            amend(client, &step, 0, Some(until), propose).await?
        }
        ChangeSetCommand::Approve {
            step,
            at,
            until,
            yes,
            values,
        } => {
            let set = preview(client, step.id, 0, false).await?;
            if let Some(set) = &set {
                proposal::warn(client, set).await;
            }
            let seen = match (at, &set) {
                (Some(at), _) => Some(period_of(at, until)),
                (None, Some(set)) => confirm_period(set, yes, output)?,
                (None, None) => None,
            };
            // Values that were merely printed may differ from those that the reviewer saw in `change show`.
            let confirmed = set.filter(|it| yes || at.is_none() && it.period.is_some() && it.amends == 0);
            let digest = values
                .or(confirmed.map(|it| it.timelines_digest))
                .unwrap_or_default();
            let set = client
                .approve_values(step.id, seen, &digest, &step.comment)
                .await?;
            let mut steps = set.timelines.iter().flat_map(|it| &it.steps);
            if digest.is_empty() && steps.any(|it| it.outcome() == TimelineOutcome::HeldBack) {
                stderr::hint(&format!(
                    "a start stays held back; if you want its result, approve again with --values {}",
                    set.timelines_digest
                ));
            }
            set
        }
        ChangeSetCommand::Reject(step) => client.reject(step.id, &step.comment).await?,
        ChangeSetCommand::Discard(step) => client.discard(step.id, &step.comment).await?,
    };
    match output.is_json() {
        true => Ok(output.json(&Summary::of(&set))?),
        false => Ok(output.line(&text::heading(&set))?),
    }
}

/// Returns the temporary change sets whose values a revert would bring back after their end.
async fn ended_sales(client: &Client, id: i64, revert: &ChangeSet) -> Result<Vec<(i64, Bytes)>, Failure> {
    let reverted = client.change_set(id).await?;
    let is_restored = |sale: &KeyDifference| {
        let mut changes = revert.differences.iter().map(|it| &it.change);
        changes.any(|it| {
            it.key == sale.key
                && cfgstore_promotion::overlap(&it.key, [it, sale].map(|it| [&it.before, &it.after]))
        })
    };
    let mut sales = check::temporary(
        client,
        &Range::prefix(&revert.prefix),
        reverted.revision - 1,
        is_restored,
    )
    .await;
    let pending = Vec::from_iter(
        revert
            .timelines
            .iter()
            .flat_map(|it| &it.steps)
            .map(|it| it.change_set),
    );
    sales.retain(|(sale, _)| ![id, reverted.amends].contains(sale) && !pending.contains(sale));
    Ok(sales)
}

async fn amend(
    client: &Client,
    step: &Step,
    values_from: i64,
    end: Option<Time>,
    propose: bool,
) -> Result<ChangeSet, Failure> {
    let end_unix_ms = end.map_or(0, |end| end.0.max(1));
    let set = client
        .amend(step.id, values_from, end_unix_ms, &step.comment, propose)
        .await?;
    text::warn_of_timelines(client, &set);
    Ok(set)
}

fn period_of(start: Time, end: Option<Time>) -> Period {
    Period {
        start_unix_ms: start.0,
        end_unix_ms: end.map_or(0, |end| end.0.max(1)),
    }
}

/// Returns the present period once the reviewer has agreed to it. The author may have changed it since `change show`.
fn confirm_period(set: &ChangeSet, yes: bool, output: &Output) -> Result<Option<Period>, Failure> {
    if let Some(period) = text::period(set) {
        let period = format!("change set {} {period}", set.id);
        // The times of an amendment never change.
        let yes = yes || set.amends != 0;
        if !yes && (output.is_json() || !leads_terminal()) {
            return Err(Failure::invalid(format!(
                "{period}; to approve that too, state its start with --at and any end with --until, or add --yes"
            )));
        }
        if !output.is_json() {
            stderr::say(&period);
        }
        if !yes {
            confirm("Approve it?")?;
        }
    }
    Ok(set.period)
}

/// Reads a change set before a step. Only an outage is an error, because the step explains its own refusal.
async fn preview(
    client: &Client,
    id: i64,
    at_unix_ms: i64,
    merges: bool,
) -> Result<Option<ChangeSet>, Failure> {
    Ok(unless_refused(
        client.change_set_at(id, at_unix_ms, merges).await,
    )?)
}

/// Prints the server's warnings about scheduled changes, which the user of a terminal confirms.
fn ask(warnings: &[String], may_ask: bool) -> Result<(), Failure> {
    check::print(warnings);
    if may_ask && !warnings.is_empty() && is_typed_at_shell() {
        confirm_warning("Continue?")?;
    }
    Ok(())
}

async fn warn_before_schedule(
    client: &Client,
    id: i64,
    at_unix_ms: i64,
    period: Option<Period>,
    may_ask: bool,
) -> Result<(), Failure> {
    let Some(set) = preview(client, id, at_unix_ms, period.is_some()).await? else {
        return Ok(());
    };
    check::print(&warnings(client, &set).await);
    let mut warnings = set.warnings;
    let mut steps = set.timelines.iter().flat_map(|it| &it.steps);
    let all_merge = period.is_some() && steps.all(|it| it.merges || it.change_set == id);
    if let Some(last) = warnings.last_mut().filter(|_| !all_merge) {
        *last += " To run both, schedule each with --merge.";
    }
    let is_approved = set.requirements.iter().any(|it| !it.approved_by.is_empty());
    if is_approved && period.is_some() && period != set.period {
        warnings.push(format!(
            "The approvals of change set {id} do not cover this schedule, so it needs new ones."
        ));
    }
    ask(&warnings, may_ask)
}

async fn list(
    client: &Client,
    all: bool,
    limit: Option<u16>,
    keys: Option<Range>,
    output: &mut Output,
) -> Result<(), Failure> {
    let states = if all { &[] } else { UNDECIDED };
    let mut sets = match &keys {
        Some(keys) => client.change_sets_of(keys, states, None).await?,
        None => client.change_sets(states, limit.map_or(0, usize::from)).await?,
    };
    if !all {
        let running = match &keys {
            Some(keys) => client.change_sets_of(keys, states, Some(i64::MAX)).await?,
            None => client.scheduled_change_sets().await?,
        };
        sets.extend(running.into_iter().filter(|set| set.awaits_end));
        sets.sort_by_key(|set| -set.id);
    }
    sets.truncate(limit.map_or(usize::MAX, usize::from));
    if output.is_json() {
        let sets = Vec::from_iter(sets.iter().map(Summary::of));
        return Ok(output.json(&serde_json::json!({ "change_sets": sets }))?);
    }
    Ok(text::list(&sets, output)?)
}

async fn show(client: &Client, id: i64, reveal: bool, output: &mut Output) -> Result<(), Failure> {
    let stored = client.as_stored().change_set(id).await;
    let changes = stored.iter().flat_map(|it| &it.differences).map(|it| &it.change);
    let has_managed = changes
        .flat_map(|it| [&it.before, &it.after])
        .flatten()
        .any(|it| is_managed(it));
    if reveal && client.options().keyring.is_none() && !has_managed {
        return Err(Failure::invalid(
            "--reveal needs a keyring: use --keyring FILE, or set $CFGSTORE_KEYRING".to_owned(),
        ));
    }
    let mut set = stored?;
    let warnings = warnings(client, &set).await;
    if reveal {
        set = client.change_set(id).await?;
        for KeyDifference {
            key, before, after, ..
        } in set.differences.iter_mut().map(|it| &mut it.change)
        {
            for value in [before, after].into_iter().flatten() {
                let plain = sealed::reveal(client, [(&*key, &*value)].into_iter())
                    .await?
                    .remove(key);
                *value = plain.unwrap_or(value.clone());
            }
        }
    }
    print(client, &set, reveal, warnings, output)?;
    let unopened = set.differences.into_iter().find_map(|it| it.change.unopened);
    unopened.map_or(Ok(()), |error| Err((*error).into()))
}

fn print(
    client: &Client,
    set: &ChangeSet,
    reveals: bool,
    mut warnings: Vec<String>,
    output: &mut Output,
) -> std::io::Result<()> {
    warnings.extend(set.warnings.iter().cloned());
    match output.is_json() {
        true => output.json(&Details::of(set, warnings)),
        false => text::details(client, set, reveals, &warnings, output),
    }
}

async fn publish(
    client: &Client,
    id: i64,
    emergency: Option<String>,
    wait: &Wait,
    output: &mut Output,
) -> Result<(), Failure> {
    // A time in the past means now, whatever this host's clock says. An emergency does not wait for a preview.
    if emergency.is_none()
        && let Some(set) = preview(client, id, 1, false).await?
    {
        proposal::warn(client, &set).await;
        ask(&set.warnings, !output.is_json())?;
    }
    let mut waiter = None;
    if wait.wait {
        let ChangeSet { keys, prefix, .. } = client.change_set(id).await?;
        let range = if keys == 1 {
            Range::key(&prefix)
        } else {
            Range::prefix(&prefix)
        };
        waiter = Waiter::prepare(client, &range, wait).await?;
    }
    match client.publish(id, emergency.as_deref()).await {
        Ok(set) => {
            if emergency.is_some() {
                text::warn_of_timelines(client, &set);
            }
            report_written(set.revision, waiter, output).await
        }
        Err(error) => Err(explain_refusal(client, id, error, output).await),
    }
}
