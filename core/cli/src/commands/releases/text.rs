//! Shows a gradual release as text.
//!
//! A release gives the values of a change set (a stored proposal) to more readers in each step. The server compares the
//! requests of those readers, the canary, with those of readers that have the old values, the baseline. Its verdict
//! says how the step is going. The reason for a verdict may be a user's text, so it is escaped.

use std::io;

use cfgstore_client::{
    ChangeSet, ChangeSetState, ReleasePlan, ReleaseProgress, ReleaseVerdict, RequestCounts,
};
use cfgstore_common::printable;
use cfgstore_releases::Share;

use crate::output::Output;
use crate::print::change_set::text::{format_keys, format_release_step, title};
use crate::time::{duration_text, utc};

/// Returns the reason for the server's verdict, or why the release has ended.
pub fn verdict_reason(set: &ChangeSet) -> &str {
    set.release.as_ref().map_or("", |release| &release.reason)
}

/// Returns the state of a release: its step and the server's verdict, or how it has ended.
fn format_status(set: &ChangeSet) -> String {
    let verdict = set.release.as_ref().map(ReleaseProgress::verdict);
    match (set.state, verdict.unwrap_or_default()) {
        (ChangeSetState::Published, _) => format!("published as revision {}", set.revision),
        (ChangeSetState::Withdrawn, _) => format!("withdrawn at {}", format_release_step(set)),
        (_, ReleaseVerdict::None) => format_release_step(set),
        (_, verdict) => {
            let verdict = verdict.as_str_name().to_lowercase().replace('_', " ");
            format!("{}, {verdict}", format_release_step(set))
        }
    }
}

pub fn format_heading(set: &ChangeSet) -> String {
    format!("release {}: {}", set.id, format_status(set))
}

pub fn print_list(sets: &[ChangeSet], output: &mut Output) -> io::Result<()> {
    let row = |set: &ChangeSet| {
        [
            set.id.to_string(),
            format_status(set),
            format_keys(set),
            title(set),
        ]
    };
    output.table("", sets.iter().map(row))
}

/// Prints the state, a table with a row for each planned step, and the limits. A step that has not begun has empty
/// cells.
pub fn print_details(set: &ChangeSet, output: &mut Output) -> io::Result<()> {
    output.line(&format_heading(set))?;
    output.line(&format!("> {}", printable(&title(set))))?;
    let Some(release) = &set.release else {
        return Ok(());
    };
    output.line(&printable(&release.reason))?;
    output.line("")?;

    let plan = release.plan.clone().unwrap_or_default();
    let row = |(index, target): (usize, &String)| {
        let begun = release.steps.get(index);
        let [began, canary, stable] = begun.map_or_else(Default::default, |step| {
            [
                utc(step.began_unix_ms),
                format_counts(step.canary),
                format_counts(step.stable),
            ]
        });
        [(index + 1).to_string(), target.clone(), began, canary, stable]
    };
    let head = ["STEP", "TARGET", "BEGAN", "CANARY", "BASELINE"].map(str::to_owned);
    output.table(
        "",
        [head].into_iter().chain(plan.steps.iter().enumerate().map(row)),
    )?;
    output.line("")?;
    output.line(&format!("plan: {}", format_plan_options(&plan)))
}

fn format_counts(counts: Option<RequestCounts>) -> String {
    let RequestCounts {
        requests,
        failed,
        slow,
    } = counts.unwrap_or_default();
    format!("{requests} requests, {failed} failed, {slow} slow")
}

/// Returns the limits as the options of `release start`, whose help explains them.
fn format_plan_options(plan: &ReleasePlan) -> String {
    let responses = match plan.expected_difference.as_str() {
        "" if plan.compare_responses => " --compare-responses".to_owned(),
        "" => String::new(),
        reason => format!(" --expect-difference {reason:?}"),
    };
    format!(
        "--every {} --min-requests {} --slow {} --max-errors {}{}{responses}",
        duration_text(plan.wait_ms()),
        plan.min_requests(),
        duration_text(plan.slow_ms()),
        // `max_errors` is a fraction, and `Share` prints it as a percentage.
        Share((plan.max_errors() * f64::from(Share::ALL.0)).round() as u32),
        if plan.manual { " --manual" } else { "" }
    )
}
