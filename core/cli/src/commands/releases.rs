//! `cfgctl release` starts and controls the gradual release of a change set.
//!
//! A change set is a stored proposal to change several keys. A release gives its new values to more readers in each
//! step. The server's judge (its canary analysis) compares their requests with those of the other readers, and then
//! advances or withdraws the release.

mod follow;
mod text;

use cfgstore_client::{
    ChangeSet, ChangeSetState, Client, ErrorKind, ReleasePlan, Result as CallResult, TimelineStepKind,
};

use crate::arguments::{Follow, ReleaseCommand};
use crate::failure::Failure;
use crate::output::Output;
use crate::print::change_set::json::ChangeSetSummary;
use crate::retry;
use crate::steps::proposal::{explain_refusal, warn};
use follow::Follower;

pub async fn run(client: &Client, command: ReleaseCommand, output: &mut Output) -> Result<(), Failure> {
    let set = match command {
        ReleaseCommand::Start { id, plan, follow } => {
            return start(client, id, plan.into(), &follow, output).await;
        }
        ReleaseCommand::Status { id: None, .. } => return list(client, output).await,
        ReleaseCommand::Status { id: Some(id), follow } => {
            return status(client, id, &follow, output).await;
        }
        ReleaseCommand::Advance { id, step } => advance(client, id, step).await?,
        ReleaseCommand::Pause { id } => {
            let resumes = false;
            repeat_if_unsure(async || client.pause_release(id, resumes).await).await?
        }
        ReleaseCommand::Resume { id } => {
            let resumes = true;
            repeat_if_unsure(async || client.pause_release(id, resumes).await).await?
        }
        ReleaseCommand::Withdraw { id, reason } => {
            repeat_if_unsure(async || client.withdraw_release(id, &reason).await).await?
        }
    };
    report(&set, output)
}

/// Makes a call, and retries it if its outcome is unknown, as after an election. If the retries fail too, the first
/// error is returned, because only that one tells the user that the call may have taken effect.
async fn repeat_if_unsure(call: impl AsyncFn() -> CallResult<ChangeSet>) -> CallResult<ChangeSet> {
    match call().await {
        Err(error) if error.maybe_committed => retry::idempotent(call).await.or(Err(error)),
        result => result,
    }
}

async fn start(
    client: &Client,
    id: i64,
    plan: ReleasePlan,
    follow: &Follow,
    output: &mut Output,
) -> Result<(), Failure> {
    // Preview an immediate publication, to get its warnings. The server takes any past time, such as 1, for "now". A
    // failed preview is ignored, because the start below reports its own error.
    let (now_unix_ms, merges) = (1, false);
    if let Ok(set) = client.change_set_at(id, now_unix_ms, merges).await {
        warn(client, &set).await;
        // A running release freezes its keys, so a scheduled change of one of them would have to wait.
        let mut steps = set.timelines.iter().flat_map(|timeline| &timeline.steps);
        if let Some(start) = steps.find(|step| step.kind() == TimelineStepKind::Start) {
            output.warn(&format!(
                "warning: change set {} cannot start at {} if this release is still running then",
                start.change_set,
                crate::time::utc(start.at_unix_ms)
            ));
        }
    }

    let set = match repeat_if_unsure(async || client.start_release(id, plan.clone()).await).await {
        Ok(set) => set,
        Err(error) => return Err(explain_refusal(client, id, error, output).await),
    };
    if follow.is_set {
        Follower::new(client, id, follow).run(Some(set), output).await
    } else {
        report(&set, output)
    }
}

async fn status(client: &Client, id: i64, follow: &Follow, output: &mut Output) -> Result<(), Failure> {
    if follow.is_set {
        let not_started_here = None;
        return Follower::new(client, id, follow)
            .run(not_started_here, output)
            .await;
    }
    let set = client.release_status(id).await?;
    if output.is_json() {
        return Ok(output.json(&ChangeSetSummary::of(&set))?);
    }
    Ok(text::details(&set, output)?)
}

async fn advance(client: &Client, id: i64, step: Option<u32>) -> Result<ChangeSet, Failure> {
    // The call names the step to leave, which by default is the present one. That makes it safe to retry: if the first
    // attempt or the server's judge has advanced the release already, no further step is skipped.
    let step = match step {
        Some(step) => step,
        None => (client.release_status(id).await?.release).map_or(0, |release| release.steps.len() as u32),
    };
    match repeat_if_unsure(async || client.advance_release(id, step).await).await {
        Ok(set) => Ok(set),
        Err(error) if error.maybe_committed => Err(Failure::from(error).with_hint(format!(
            "`cfgctl release advance {id} --step {step}` is safe to repeat"
        ))),
        Err(error) if error.kind == ErrorKind::Protected => Err(Failure::from(error).with_hint(format!(
            "an approval no longer counts; restore its user's role, or run `cfgctl release withdraw {id}`"
        ))),
        Err(error) => Err(error.into()),
    }
}

async fn list(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let no_limit = 0;
    let mut sets = client.change_sets(&[ChangeSetState::Releasing], no_limit).await?;
    // A listing lacks the judge's verdicts, so each release is read again. There are at most eight.
    for set in &mut sets {
        *set = client.release_status(set.id).await?;
    }
    if output.is_json() {
        let sets = Vec::from_iter(sets.iter().map(ChangeSetSummary::of));
        return Ok(output.json(&serde_json::json!({ "releases": sets }))?);
    }
    if sets.is_empty() {
        // This goes to standard error, because scripts take each line of standard output for a release.
        output.warn("no release is running; `cfgctl change list --all` lists those that have ended");
    }
    Ok(text::list(&sets, output)?)
}

fn report(set: &ChangeSet, output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        return Ok(output.json(&ChangeSetSummary::of(set))?);
    }
    Ok(output.line(&text::heading(set))?)
}
