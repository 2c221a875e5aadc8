//! `cfgctl release` starts and controls the gradual release of a change set.
//!
//! A change set is a stored proposal to change several keys. A release gives its new values to more readers in each
//! step. The server's canary analysis compares their requests with those of the other readers, and then
//! advances or withdraws the release.

mod follow;
mod text;
mod wording;

use cfgstore_client::{
    ChangeSet, ChangeSetState, Client, ErrorKind, ReleasePlan, Result as CallResult, TimelineStepKind,
};

use crate::arguments::{Follow, ReleaseCommand};
use crate::failure::Failure;
use crate::output::Output;
use crate::print::change_set::json::ChangeSetSummary;
use crate::retry;
use crate::steps::proposal::{explain_refusal, print_review_warnings};
use follow::ReleaseFollower;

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
            retry_if_outcome_unknown(async || client.pause_release(id, resumes).await).await?
        }
        ReleaseCommand::Resume { id } => {
            let resumes = true;
            retry_if_outcome_unknown(async || client.pause_release(id, resumes).await).await?
        }
        ReleaseCommand::Withdraw { id, reason } => {
            retry_if_outcome_unknown(async || client.withdraw_release(id, &reason).await).await?
        }
    };
    print_release(&set, output)
}

/// Makes a call, and retries it if its outcome is unknown, as after an election. If the retries fail too, the first
/// error is returned, because only that one tells the user that the call may have taken effect.
async fn retry_if_outcome_unknown(call: impl AsyncFn() -> CallResult<ChangeSet>) -> CallResult<ChangeSet> {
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
    let now_unix_ms = 1;
    let merges = false;
    if let Ok(set) = client.change_set_at(id, now_unix_ms, merges).await {
        print_review_warnings(client, &set).await;
        // A running release freezes its keys, so a scheduled change of one of them would have to wait.
        let mut steps = set.timelines.iter().flat_map(|timeline| &timeline.steps);
        if let Some(start) = steps.find(|step| step.kind() == TimelineStepKind::Start) {
            output.warn(&wording::release_blocks_start(start));
        }
    }

    let set = match retry_if_outcome_unknown(async || client.start_release(id, plan.clone()).await).await {
        Ok(set) => set,
        Err(error) => return Err(explain_refusal(client, id, error, output).await),
    };
    if follow.is_set {
        ReleaseFollower::new(client, id, follow)
            .run(Some(set), output)
            .await
    } else {
        print_release(&set, output)
    }
}

async fn status(client: &Client, id: i64, follow: &Follow, output: &mut Output) -> Result<(), Failure> {
    if follow.is_set {
        let not_started_here = None;
        return ReleaseFollower::new(client, id, follow)
            .run(not_started_here, output)
            .await;
    }
    let set = client.release_status(id).await?;
    if output.is_json() {
        return Ok(output.json(&ChangeSetSummary::of(&set))?);
    }
    Ok(text::print_details(&set, output)?)
}

async fn advance(client: &Client, id: i64, step: Option<u32>) -> Result<ChangeSet, Failure> {
    // The call names the step to leave, which by default is the present one. That makes it safe to retry: if the first
    // attempt or the canary analysis has advanced the release already, no further step is skipped.
    let step = match step {
        Some(step) => step,
        None => (client.release_status(id).await?.release).map_or(0, |release| release.steps.len() as u32),
    };
    match retry_if_outcome_unknown(async || client.advance_release(id, step).await).await {
        Ok(set) => Ok(set),
        Err(error) if error.maybe_committed => {
            Err(Failure::from(error).with_hint(wording::how_to_repeat_advance(id, step)))
        }
        Err(error) if error.kind == ErrorKind::Protected => {
            Err(Failure::from(error).with_hint(wording::approval_is_void(id)))
        }
        Err(error) => Err(error.into()),
    }
}

async fn list(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let no_limit = 0;
    let mut sets = client.change_sets(&[ChangeSetState::Releasing], no_limit).await?;
    // A listing lacks the verdicts of the canary analysis, so each release is read again. There are at most eight.
    for set in &mut sets {
        *set = client.release_status(set.id).await?;
    }
    if output.is_json() {
        let sets = Vec::from_iter(sets.iter().map(ChangeSetSummary::of));
        return Ok(output.json(&serde_json::json!({ "releases": sets }))?);
    }
    if sets.is_empty() {
        // This goes to standard error, because scripts take each line of standard output for a release.
        output.warn(wording::NO_RELEASE_IS_RUNNING);
    }
    Ok(text::print_list(&sets, output)?)
}

fn print_release(set: &ChangeSet, output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        return Ok(output.json(&ChangeSetSummary::of(set))?);
    }
    Ok(output.line(&text::format_heading(set))?)
}
