//! `cfgctl change`.

use cfgstore_client::{ChangeSet, Client, Period, Range, Schedule};

use crate::arguments::{ChangeSetCommand, Connection, Wait};
use crate::clients::{connect_as_stored, connect_with_keyring};
use crate::failure::Failure;
use crate::output::Output;
use crate::question::{confirm, confirm_warning, is_typed_at_shell};
use crate::stderr;
use crate::time::Time;
use crate::views::change_set::json::{Details, Summary};
use crate::views::change_set::text;
use crate::views::check::{self, unless_refused};
use crate::views::proposal::{self, UNDECIDED, explain_refusal, warnings};
use crate::views::secrets::for_log;
use crate::views::wait::{Waiter, report_written};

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
        ChangeSetCommand::List { all, limit } => return list(client, all, limit, output).await,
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
            let period = (merge || until.is_some()).then(|| period_of(at, until));
            warn_before_schedule(client, id, schedule.at_unix_ms, period, !output.is_json()).await?;
            let scheduled = match period {
                Some(period) => client.set_period(id, period, schedule.grace_ms).await,
                None => client.schedule(id, schedule).await,
            };
            match scheduled {
                Ok(set) => set,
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
            proposal::check(client, &preview, strict).report().await?;
            if dry_run {
                let warnings = warnings(client, &preview).await;
                for it in preview.differences.iter_mut().filter(|_| !output.is_json()) {
                    it.change = for_log(client, b"", &it.change);
                }
                return Ok(print(&preview, warnings, output)?);
            }
            let is_direct = !propose && preview.requirements.is_empty();
            ask(&preview.warnings, is_direct && !output.is_json())?;
            client.revert(step.id, &step.comment, propose, false).await?
        }
        ChangeSetCommand::Unschedule { step, end: true } => client.cancel_end(step.id, &step.comment).await?,
        ChangeSetCommand::Unschedule { step, .. } => client.unschedule(step.id, &step.comment).await?,
        ChangeSetCommand::Approve { step, at, until, yes } => {
            let seen = match at {
                Some(at) => Some(period_of(at, until)),
                None => confirm_period(client, step.id, yes, output).await?,
            };
            client.approve_period(step.id, seen, &step.comment).await?
        }
        ChangeSetCommand::Reject(step) => client.reject(step.id, &step.comment).await?,
        ChangeSetCommand::Discard(step) => client.discard(step.id, &step.comment).await?,
    };
    match output.is_json() {
        true => Ok(output.json(&Summary::of(&set))?),
        false => Ok(output.line(&text::heading(&set))?),
    }
}

fn period_of(start: Time, end: Option<Time>) -> Period {
    Period {
        start_unix_ms: start.0,
        end_unix_ms: end.map_or(0, |end| end.0.max(1)),
    }
}

/// Returns the present period once the reviewer has agreed to it. The author may have changed it since `change show`.
async fn confirm_period(
    client: &Client,
    id: i64,
    yes: bool,
    output: &mut Output,
) -> Result<Option<Period>, Failure> {
    let set = preview(client, id, 0, false).await?;
    if let Some(period) = set.as_ref().and_then(text::period) {
        let period = format!("change set {id} {period}");
        if !yes && (output.is_json() || !is_typed_at_shell()) {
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
    Ok(set.and_then(|it| it.period))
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
    if let Some(last) = warnings.iter_mut().rfind(|it| it.contains("the same key")) {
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

async fn list(client: &Client, all: bool, limit: Option<u16>, output: &mut Output) -> Result<(), Failure> {
    let states = if all { &[] } else { UNDECIDED };
    let mut sets = client.change_sets(states, limit.map_or(0, usize::from)).await?;
    if !all {
        sets.extend(
            client
                .scheduled_change_sets()
                .await?
                .into_iter()
                .filter(|set| set.awaits_end),
        );
        sets.sort_by_key(|set| -set.id);
        sets.truncate(limit.map_or(usize::MAX, usize::from));
    }
    if output.is_json() {
        let sets = Vec::from_iter(sets.iter().map(Summary::of));
        return Ok(output.json(&serde_json::json!({ "change_sets": sets }))?);
    }
    Ok(text::list(&sets, output)?)
}

async fn show(client: &Client, id: i64, reveal: bool, output: &mut Output) -> Result<(), Failure> {
    if reveal && client.options().keyring.is_none() {
        return Err(Failure::invalid(
            "--reveal needs a keyring: use --keyring FILE, or set $CFGSTORE_KEYRING".to_owned(),
        ));
    }
    let mut set = client.as_stored().change_set(id).await?;
    let warnings = warnings(client, &set).await;
    if reveal {
        set = client.change_set(id).await?;
    }
    print(&set, warnings, output)?;
    let unopened = set.differences.into_iter().find_map(|it| it.change.unopened);
    unopened.map_or(Ok(()), |error| Err((*error).into()))
}

fn print(set: &ChangeSet, mut warnings: Vec<String>, output: &mut Output) -> std::io::Result<()> {
    warnings.extend(set.warnings.iter().cloned());
    match output.is_json() {
        true => output.json(&Details::of(set, warnings)),
        false => text::details(set, &warnings, output),
    }
}

async fn publish(
    client: &Client,
    id: i64,
    emergency: Option<String>,
    wait: &Wait,
    output: &mut Output,
) -> Result<(), Failure> {
    // A time in the past means now, whatever this host's clock says.
    if let Some(set) = preview(client, id, 1, false).await? {
        if emergency.is_none() {
            check::print(&warnings(client, &set).await);
        }
        ask(&set.warnings, emergency.is_none() && !output.is_json())?;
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
        Ok(set) => report_written(set.revision, waiter, output).await,
        Err(error) => Err(explain_refusal(client, id, error, output).await),
    }
}
