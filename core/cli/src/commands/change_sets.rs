//! `cfgctl change` lists, shows and decides change sets.
//!
//! A change set is a stored proposal to change several keys. Others review it, and its publication writes the keys in
//! one revision, now or at a scheduled time.
//!
//! A change set may have a period: a start, at which only its changed fields are merged into the keys, and perhaps an
//! end, at which the old values return. One with an end is temporary, and an amendment replaces it while it runs. The
//! timelines of a change set give each key's values after every pending start and end. An approval covers the period
//! and those values too. A start is "held back" if it would produce a value that no reviewer has seen.

mod wording;

use bytes::Bytes;
use cfgstore_client::seal::is_managed;
use cfgstore_client::{ChangeSet, Client, KeyDifference, Period, Range, Schedule, TimelineOutcome};
use cfgstore_promotion::is_disabled_flag;

use crate::arguments::{Caution, ChangeSetCommand, Connection, Step, Wait};
use crate::clients::{connect_as_stored, connect_with_keyring};
use crate::failure::Failure;
use crate::output::Output;
use crate::print::change_set::json::{ChangeSetDetails, ChangeSetSummary};
use crate::print::change_set::text;
use crate::print::secrets::mask_change_set_for_log;
use crate::question::{is_foreground_job_leader, require_confirmation};
use crate::stderr;
use crate::steps::check::{self, ok_unless_outage};
use crate::steps::proposal::{self, UNDECIDED_STATES, collect_review_warnings, explain_refusal};
use crate::steps::sealed;
use crate::steps::wait::{Waiter, report_written};
use crate::time::Time;

/// The time with which to preview an immediate publication. The server takes any past time for "now", so this works
/// even if this host's clock is wrong.
const NOW_UNIX_MS: i64 = 1;

pub async fn run(
    connection: &Connection,
    command: ChangeSetCommand,
    output: &mut Output,
) -> Result<(), Failure> {
    // Only --reveal decrypts. `$CFGSTORE_KEYRING` may be set without the user's knowing, and the output may go to a
    // log.
    let client = &match command {
        ChangeSetCommand::Show { reveal: true, .. } => connect_with_keyring(connection)?,
        _ => connect_as_stored(connection)?,
    };

    // Each step that does not return early yields the change set in its new state.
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
        ChangeSetCommand::Publish {
            id,
            emergency,
            yes,
            wait,
        } => {
            return publish(client, id, emergency, yes, &wait, output).await;
        }
        ChangeSetCommand::Erase { id } => {
            client.erase_change_set(id).await?;
            let text = wording::erased(id);
            return output.print(text, serde_json::json!({ "id": id, "erased": true }));
        }
        ChangeSetCommand::Schedule {
            id,
            at,
            until,
            merge,
            from_permanent,
            grace,
            yes,
            release,
            plan,
        } => {
            let schedule = Schedule {
                at_unix_ms: at.0,
                // The server would take 0 for its default.
                grace_ms: grace.max(1),
                release: release.then(|| plan.into()),
            };
            let period = (merge || from_permanent || until.is_some()).then(|| new_period(at, until));
            warn_before_schedule(client, id, &schedule, period, yes).await?;
            return schedule_change_set(client, id, schedule, period, from_permanent, output).await;
        }
        ChangeSetCommand::Revert {
            step,
            propose,
            dry_run,
            caution,
        } => {
            let revert = |is_preview| client.revert(step.id, &step.comment, propose, is_preview);
            let is_preview = true;
            let preview = revert(is_preview).await?;
            let mut check = proposal::write_check_for(client, &preview, caution).undoing();
            check.is_dry_run = dry_run;
            check.temporary = find_ended_temporary_sets(client, step.id, &preview).await?;
            check.check_without_writing().await?;
            if dry_run {
                return Ok(print_dry_run(client, preview, output).await?);
            }

            text::print_timelines_to_stderr(client, &preview);
            // Only a revert that is published at once needs a confirmation. Any other stays open for review.
            let is_direct = !propose && preview.requirements.is_empty();
            if is_direct && (makes_step_fail(&preview) || turns_flag_on(&preview)) {
                check::object(caution, &preview.warnings)?;
            } else {
                check::advise(caution, &preview.warnings)?;
            }
            let is_preview = false;
            revert(is_preview).await?
        }
        ChangeSetCommand::Unschedule { step, end: true } => client.cancel_end(step.id, &step.comment).await?,
        ChangeSetCommand::Unschedule { step, .. } => client.unschedule(step.id, &step.comment).await?,
        ChangeSetCommand::Amend {
            step,
            with,
            until,
            propose,
            caution,
        } => {
            // An amendment is meant to change the keys of a running change set, so that deserves no warning.
            let check = check::WriteCheck {
                is_amendment: true,
                allows_plaintext: true,
                ..proposal::write_check_for(client, &client.change_set(with).await?, caution)
            };
            check.write(amend(client, &step, with, until, propose)).await?
        }
        ChangeSetCommand::Extend { step, until, propose } => {
            let keep_values = 0;
            amend(client, &step, keep_values, Some(until), propose).await?
        }
        ChangeSetCommand::Approve {
            step,
            at,
            until,
            yes,
            values,
        } => {
            let stated_period = at.map(|at| new_period(at, until));
            approve(client, &step, stated_period, values, yes, output).await?
        }
        ChangeSetCommand::Reject(step) => client.reject(step.id, &step.comment).await?,
        ChangeSetCommand::Discard(step) => client.discard(step.id, &step.comment).await?,
    };

    if output.is_json() {
        output.json(&ChangeSetSummary::of(&set))?;
    } else {
        output.line(&text::format_heading(&set))?;
    }
    Ok(())
}

/// Schedules a change set. With a period, its changed fields may be restored later.
async fn schedule_change_set(
    client: &Client,
    id: i64,
    schedule: Schedule,
    period: Option<Period>,
    from_permanent: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let scheduled = match period {
        Some(period) => {
            client
                .set_period(id, period, schedule.grace_ms, from_permanent)
                .await
        }
        None => client.schedule(id, schedule).await,
    };
    let set = match scheduled {
        Ok(set) => set,
        Err(error) => return Err(explain_refusal(client, id, error, output).await),
    };

    if output.is_json() {
        return Ok(output.json(&ChangeSetSummary::of(&set))?);
    }
    output.line(&text::format_heading(&set))?;
    let reveal_secrets = false;
    for line in text::format_timelines(client, &set, reveal_secrets) {
        output.line(&line)?;
    }
    Ok(())
}

/// Prints what a revert would do, without likely secrets, because it may go to a log.
async fn print_dry_run(client: &Client, preview: ChangeSet, output: &mut Output) -> std::io::Result<()> {
    let warnings = collect_review_warnings(client, &preview).await;
    let preview = mask_change_set_for_log(client, preview);
    let reveal_secrets = false;
    print_change_set(client, &preview, reveal_secrets, warnings, output)
}

/// Approves a change set, and tells the server which period and which values over time the reviewer has agreed to.
/// `stated_digest` identifies the values that `change show` has printed.
async fn approve(
    client: &Client,
    step: &Step,
    stated_period: Option<Period>,
    stated_digest: Option<String>,
    yes: bool,
    output: &Output,
) -> Result<ChangeSet, Failure> {
    let no_time = 0;
    let merges = false;
    let previewed = preview_publication(client, step.id, no_time, merges).await?;
    if let Some(set) = &previewed {
        proposal::print_review_warnings(client, set).await;
    }
    let agreed_period = match (stated_period, &previewed) {
        (Some(period), _) => Some(period),
        (None, Some(set)) => ask_to_approve_period(set, yes, output)?,
        (None, None) => None,
    };

    // The digest identifies the timelines, and tells the server which future values the reviewer approves. It is:
    // - the one from --values, if that is given;
    // - or else the present one, if the reviewer has agreed through --yes or the question in `ask_to_approve_period`;
    // - or else empty, which approves none, because the timelines may have changed since the reviewer ran `change
    //   show`.
    let was_asked = |set: &ChangeSet| stated_period.is_none() && set.period.is_some() && set.amends == 0;
    let confirmed = previewed.filter(|set| yes || was_asked(set));
    let digest = stated_digest
        .or(confirmed.map(|set| set.timelines_digest))
        .unwrap_or_default();
    let approved = client
        .approve_values(step.id, agreed_period, &digest, &step.comment)
        .await?;

    let mut steps = approved.timelines.iter().flat_map(|timeline| &timeline.steps);
    if digest.is_empty() && steps.any(|step| step.outcome() == TimelineOutcome::HeldBack) {
        stderr::hint(&wording::start_stays_held_back(&approved.timelines_digest));
    }
    Ok(approved)
}

/// Returns the temporary change sets that have ended, but whose values a revert of the change set `id` would restore.
///
/// For example, a sale lowers a price for a day, and `id` changes that price during the sale. A revert of `id` in the
/// next week brings the sale's price back for good.
async fn find_ended_temporary_sets(
    client: &Client,
    id: i64,
    revert: &ChangeSet,
) -> Result<Vec<(i64, Bytes)>, Failure> {
    // The revert restores the values from the revision before the publication, so look for temporary change sets there.
    let reverted = client.change_set(id).await?;
    let is_restored = |temporary: &KeyDifference| {
        let mut changes = revert.differences.iter().map(|proposed| &proposed.change);
        changes.any(|change| {
            let both = [
                [&change.before, &change.after],
                [&temporary.before, &temporary.after],
            ];
            change.key == temporary.key && cfgstore_promotion::changes_overlap(&change.key, both)
        })
    };
    let keys = Range::prefix(&revert.prefix);
    let mut sets = check::find_temporary_sets(client, &keys, reverted.revision - 1, is_restored).await;

    // Leave out the reverted change set, the one that it has amended, and those that have not ended, which still have a
    // step in the timelines.
    let steps = revert.timelines.iter().flat_map(|timeline| &timeline.steps);
    let pending = Vec::from_iter(steps.map(|step| step.change_set));
    sets.retain(|(set_id, _)| ![id, reverted.amends].contains(set_id) && !pending.contains(set_id));
    Ok(sets)
}

/// Amends a running temporary change set. It gets the values of the change set with the id `values_from`, where 0 keeps
/// its values, and a new end if `end` is given.
async fn amend(
    client: &Client,
    step: &Step,
    values_from: i64,
    end: Option<Time>,
    propose: bool,
) -> Result<ChangeSet, Failure> {
    let end_unix_ms = encode_end_time(end);
    let set = client
        .amend(step.id, values_from, end_unix_ms, &step.comment, propose)
        .await?;
    text::print_timelines_to_stderr(client, &set);
    Ok(set)
}

/// Encodes an optional end for the server. 0 means that none is given, so a given time is at least 1.
fn encode_end_time(end: Option<Time>) -> i64 {
    end.map_or(0, |end| end.0.max(1))
}

fn new_period(start: Time, end: Option<Time>) -> Period {
    Period {
        start_unix_ms: start.0,
        end_unix_ms: encode_end_time(end),
    }
}

/// Returns the present period once the reviewer has agreed to it. The author may have changed it since `change show`.
fn ask_to_approve_period(set: &ChangeSet, yes: bool, output: &Output) -> Result<Option<Period>, Failure> {
    if let Some(period) = text::describe_period(set) {
        let period = format!("change set {} {period}", set.id);
        // An amendment (`amends` is not 0) needs no confirmation, because its times never change.
        let yes = yes || set.amends != 0;
        if !yes && (output.is_json() || !is_foreground_job_leader()) {
            return Err(Failure::invalid(wording::period_needs_confirmation(&period)));
        }
        if !output.is_json() {
            stderr::say(&period);
        }
        if !yes {
            require_confirmation("Approve it?")?;
        }
    }
    Ok(set.period)
}

/// Reads a change set with the warnings that a publication at `at_unix_ms` would cause. `merges` says that this
/// publication would write only the changed fields. Returns `None` if the server refuses the preview, because the
/// action that follows, such as an approval, then reports the reason itself.
async fn preview_publication(
    client: &Client,
    id: i64,
    at_unix_ms: i64,
    merges: bool,
) -> Result<Option<ChangeSet>, Failure> {
    Ok(ok_unless_outage(
        client.change_set_at(id, at_unix_ms, merges).await,
    )?)
}

/// Returns whether a scheduled start will fail after the previewed publication.
fn makes_step_fail(preview: &ChangeSet) -> bool {
    let mut steps = preview.timelines.iter().flat_map(|timeline| &timeline.steps);
    steps.any(|step| step.outcome() == TimelineOutcome::Conflict)
}

fn turns_flag_on(set: &ChangeSet) -> bool {
    set.differences.iter().any(|proposed| {
        let KeyDifference {
            key, before, after, ..
        } = &proposed.change;
        is_disabled_flag(key, before) && after.is_some() && !is_disabled_flag(key, after)
    })
}

/// Prints the server's warnings about a publication. The user must insist if they predict harm.
fn confirm_if_harmful(warnings: &[String], is_harmful: bool, yes: bool) -> Result<(), Failure> {
    if is_harmful {
        return Ok(check::object(Caution { strict: false, yes }, warnings)?);
    }
    check::print(warnings);
    Ok(())
}

/// Warns of other scheduled changes of the same keys, and of approvals that a new period would void.
async fn warn_before_schedule(
    client: &Client,
    id: i64,
    schedule: &Schedule,
    period: Option<Period>,
    yes: bool,
) -> Result<(), Failure> {
    let merges = schedule.release.is_none();
    let Some(set) = preview_publication(client, id, schedule.at_unix_ms, merges).await? else {
        return Ok(());
    };
    check::print(&collect_review_warnings(client, &set).await);

    // The server's warnings are about collisions with other scheduled change sets.
    let mut is_harmful = makes_step_fail(&set);
    let mut warnings = set.warnings;
    let is_approved = set
        .requirements
        .iter()
        .any(|requirement| !requirement.approved_by.is_empty());
    if is_approved && period.is_some() && period != set.period {
        warnings.push(wording::approvals_become_void(id));
        is_harmful = true;
    }
    confirm_if_harmful(&warnings, is_harmful, yes)
}

async fn list(
    client: &Client,
    all: bool,
    limit: Option<u16>,
    keys: Option<Range>,
    output: &mut Output,
) -> Result<(), Failure> {
    // An empty list of states selects all of them, and the limit 0 means no limit.
    let states = if all { &[] } else { UNDECIDED_STATES };
    let mut sets = match &keys {
        Some(keys) => client.change_sets_of(keys, states, None).await?,
        None => client.change_sets(states, limit.map_or(0, usize::from)).await?,
    };

    // A published change set is still of interest while it awaits its end.
    if !all {
        let running = match &keys {
            // This lists the temporary change sets that are in effect at the latest revision.
            Some(keys) => client.change_sets_of(keys, states, Some(i64::MAX)).await?,
            None => client.scheduled_change_sets().await?,
        };
        sets.extend(running.into_iter().filter(|set| set.awaits_end));
        sets.sort_by_key(|set| -set.id);
    }
    sets.truncate(limit.map_or(usize::MAX, usize::from));

    if output.is_json() {
        let sets = Vec::from_iter(sets.iter().map(ChangeSetSummary::of));
        return Ok(output.json(&serde_json::json!({ "change_sets": sets }))?);
    }
    Ok(text::print_list(&sets, output)?)
}

async fn show(client: &Client, id: i64, reveal: bool, output: &mut Output) -> Result<(), Failure> {
    // A managed secret is an environment variable that the server decrypts, so --reveal needs no keyring for it.
    let stored = client.as_stored().change_set(id).await;
    if reveal && client.options().keyring.is_none() && !stored.as_ref().is_ok_and(has_managed_secret) {
        return Err(Failure::invalid(wording::reveal_needs_keyring()));
    }

    // The warnings are about the values as they are stored.
    let mut set = stored?;
    let warnings = collect_review_warnings(client, &set).await;
    if reveal {
        set = read_decrypted(client, id).await?;
    }
    print_change_set(client, &set, reveal, warnings, output)?;

    // A value that could not be decrypted fails the command, after all else has been printed.
    let unopened = set
        .differences
        .into_iter()
        .find_map(|proposed| proposed.change.unopened);
    unopened.map_or(Ok(()), |error| Err((*error).into()))
}

fn has_managed_secret(set: &ChangeSet) -> bool {
    let changes = set.differences.iter().map(|proposed| &proposed.change);
    let mut values = changes
        .flat_map(|change| [&change.before, &change.after])
        .flatten();
    values.any(|value| is_managed(value))
}

/// Reads a change set through the client's keyring, and has the server decrypt the secrets of environments in it.
async fn read_decrypted(client: &Client, id: i64) -> Result<ChangeSet, Failure> {
    let mut set = client.change_set(id).await?;
    for proposed in &mut set.differences {
        let KeyDifference {
            key, before, after, ..
        } = &mut proposed.change;
        for value in [before, after].into_iter().flatten() {
            let mut revealed = sealed::reveal_managed_secrets(client, [(&*key, &*value)].into_iter()).await?;
            if let Some(plaintext) = revealed.remove(key) {
                *value = plaintext;
            }
        }
    }
    Ok(set)
}

fn print_change_set(
    client: &Client,
    set: &ChangeSet,
    reveal_secrets: bool,
    mut warnings: Vec<String>,
    output: &mut Output,
) -> std::io::Result<()> {
    warnings.extend(set.warnings.iter().cloned());
    if output.is_json() {
        output.json(&ChangeSetDetails::of(set, warnings))
    } else {
        text::print_details(client, set, reveal_secrets, &warnings, output)
    }
}

async fn publish(
    client: &Client,
    id: i64,
    emergency: Option<String>,
    yes: bool,
    wait: &Wait,
    output: &mut Output,
) -> Result<(), Failure> {
    // A publication in an emergency does not wait for a preview.
    let merges = false;
    if emergency.is_none()
        && let Some(set) = preview_publication(client, id, NOW_UNIX_MS, merges).await?
    {
        proposal::print_review_warnings(client, &set).await;
        confirm_if_harmful(&set.warnings, makes_step_fail(&set), yes)?;
    }

    // With --wait, the command ends only once the hosts have the new values. A single key is its own common prefix.
    let mut waiter = None;
    if wait.wait {
        let ChangeSet {
            keys,
            prefix,
            differences,
            ..
        } = client.change_set(id).await?;
        let range = if keys == 1 {
            Range::key(&prefix)
        } else {
            Range::prefix(&prefix)
        };
        let written = differences.iter().map(|proposed| &proposed.change.key);
        waiter = Waiter::prepare(client, &range, written, wait).await?;
    }

    match client.publish(id, emergency.as_deref()).await {
        Ok(set) => {
            if emergency.is_some() {
                text::print_timelines_to_stderr(client, &set);
            }
            report_written(set.revision, waiter, output).await
        }
        Err(error) => Err(explain_refusal(client, id, error, output).await),
    }
}
