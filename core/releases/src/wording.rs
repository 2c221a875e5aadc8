//! Explains the decisions of the [judge](crate::judge) in sentences with the counts.
//!
//! People read these sentences in the status of a release. The sentences call the canary group "with the change", and
//! the stable group "without it". A text that begins with a space is appended to another sentence.
//!
//! A release gives new values to the canary group of requests, in steps. A *subject* is a user in a step that keeps
//! each user in one group.

use crate::comparison::{Coverage, Difference, Inconclusive, LAST_BUCKET, MIN_SAMPLE_SIZE, ResponseFilter};
use crate::judge::{
    Counts, HOST_SILENCE_TIMEOUT, Limits, Observations, SilentHost, StepFinding, Symptom, Tally,
    WithdrawalReason,
};
use crate::records::Group;
use crate::responses::bucket_start;
use crate::steps::Share;

pub(crate) const LATE_SUBJECTS: &str = " Some requests set their subject too late, after reading a key of the release, \
    and get the stable values. Set it earlier, or use cfgstore.subject_cookie.";

/// Returns the reason for a verdict.
pub(crate) fn explain_finding(
    finding: &StepFinding<'_>,
    observations: &Observations,
    limits: &Limits,
) -> String {
    let so_far = failures_in_step(observations);
    match finding {
        StepFinding::Harmful(harm) => explain_withdrawal(harm, observations, limits),
        StepFinding::TooFewRequests => format!(
            "Waiting for traffic: {} of the {} requests that this step needs have used the change.{}",
            observations.running_tally().canary.requests,
            limits.min_requests,
            hint_about_users(observations)
        ),
        StepFinding::TooEarly(left) => {
            let secs = left.as_millis().div_ceil(1_000);
            format!("The step lasts {secs} s more; so far, {so_far}.")
        }
        StepFinding::UnclearFailures => format!(
            "Waiting for more traffic: {so_far}; a step passes with at most {}.{}",
            limits.max_errors,
            hint_about_users(observations)
        ),
        StepFinding::MissingCounts(missing) => {
            format!("Waiting for request counts from {missing}; so far, {so_far}.")
        }
        StepFinding::UnclearResponses(inconclusive) => format!(
            "Waiting for responses to compare: {}. To continue anyway, run `cfgctl release advance {}`.",
            explain_inconclusive(inconclusive, limits),
            observations.id
        ),
        StepFinding::Passed { bound, coverage } => {
            let responses = coverage.as_ref().map(no_difference_sentence).unwrap_or_default();
            format!(
                "The step has passed: {so_far}, so the failure rate with the change is probably below {bound}.{responses}"
            )
        }
    }
}

/// Returns the reason for which a release is withdrawn.
fn explain_withdrawal(harm: &WithdrawalReason<'_>, observations: &Observations, limits: &Limits) -> String {
    let max_errors = limits.max_errors;
    match *harm {
        WithdrawalReason::Significant {
            symptom,
            tally,
            share_of_users,
        } => {
            let predicate = match symptom {
                Symptom::Failed => "failed".to_owned(),
                Symptom::Slow => format!("took longer than {:?}", limits.slow),
            };
            let counts = match share_of_users {
                Some(share) => user_counts_clause(share, tally, symptom, &predicate),
                None => request_counts_clause(tally, symptom, &predicate),
            };
            format!("{counts}, which is statistically significant.")
        }
        WithdrawalReason::AboveFailureLimit { group, counts } => {
            let Counts { requests, failed, .. } = counts;
            let group = match group {
                Group::Canary => "with",
                Group::Stable => "without",
            };
            format!(
                "In the last minute, {failed} of {requests} requests {group} the change failed, which is more than {max_errors}."
            )
        }
        WithdrawalReason::Stall { period } => {
            let [stable, canary] = observations.overdue;
            format!(
                "{canary} requests with the change hang, and {stable} without it; none with it has ended for {period:?}."
            )
        }
        WithdrawalReason::AffectedUsers { symptom, share } => {
            let predicate = match symptom {
                Symptom::Failed => "failed",
                Symptom::Slow => "were slow",
            };
            let users = user_counts_clause(share, observations.listed, symptom, predicate);
            let requests = request_counts_clause(observations.running_tally(), symptom, predicate);
            format!("{users}: {requests}.")
        }
        WithdrawalReason::DifferentResponses(Difference { text, .. }) => format!(
            "The responses differ: {text}. If that is intended, propose the change again, and release it with \
             --expect-difference REASON."
        ),
        WithdrawalReason::TooManyFailuresInStep => format!(
            "In this step, {}; the limit is {max_errors}.",
            failures_in_step(observations)
        ),
    }
}

fn failures_in_step(observations: &Observations) -> String {
    request_counts_clause(observations.running_tally(), Symptom::Failed, "failed")
}

/// Returns a clause such as "3 of 100 requests with the change failed, and 0 of 900 without it". `predicate` is the
/// verb for the symptom, here "failed".
fn request_counts_clause(tally: Tally, symptom: Symptom, predicate: &str) -> String {
    let [canary, stable] = [tally.canary, tally.stable].map(|counts| {
        let bad = symptom.count(&counts);
        // A slow request may not have ended yet, and is then missing from `requests`.
        format!("{bad} of {}", counts.requests.max(bad))
    });
    format!("{canary} requests with the change {predicate}, and {stable} without it")
}

/// Like [`request_counts_clause`], for a tally of users. `share` is the part of all users who get the change.
fn user_counts_clause(share: Share, users: Tally, symptom: Symptom, predicate: &str) -> String {
    let canary = symptom.count(&users.canary);
    let stable = symptom.count(&users.stable);
    format!(
        "Requests {predicate} for {canary} users among the {share} with the change, and for {stable} without it"
    )
}

/// Returns a sentence on why a step for a share of the users may be waiting, or an empty string.
fn hint_about_users(observations: &Observations) -> String {
    let follows_users = observations
        .steps
        .last()
        .is_some_and(|(target, _)| target.is_sticky());
    if !follows_users {
        return String::new();
    }
    if observations.running_tally() == Tally::default() && !observations.has_late_subjects {
        return " A request needs a subject: set cfgstore.subject_cookie, or call setSubject().".into();
    }
    match observations.subjects.canary.failed {
        0 => String::new(),
        users => format!(" The number of users with failures is {users}, too few for an automatic rollback."),
    }
}

/// Returns the reason for a withdrawal because a host has stayed silent.
pub(crate) fn lost_host(host: &SilentHost) -> String {
    let advice = "If the host is gone for another reason, propose the change again";
    format!(
        "{}, possibly because of the change. {advice}.",
        silence_clause(host)
    )
}

/// Returns the sentences that say that the release waits for a silent host.
pub(crate) fn awaited_host(host: &SilentHost, observations: &Observations) -> String {
    let lost = HOST_SILENCE_TIMEOUT.as_secs();
    let outlook = if !host.has_candidates {
        format!("and the release waits up to {lost} s for it")
    } else if observations.is_held {
        "possibly because of the change".to_owned()
    } else {
        format!("possibly because of the change; after {lost} s, the release is rolled back")
    };
    let advice = format!(
        "To continue without it, run `cfgctl release advance {}`",
        observations.id
    );
    format!(" {}, {outlook}. {advice}.", silence_clause(host))
}

fn silence_clause(host: &SilentHost) -> String {
    format!(
        "Host {} has been silent for {} s",
        host.name,
        host.silence.as_secs()
    )
}

/// Says why the comparison of responses does not let the step pass yet.
fn explain_inconclusive(inconclusive: &Inconclusive<'_>, limits: &Limits) -> String {
    match inconclusive {
        Inconclusive::TooFewResponses(Coverage { recorded, requests }) => format!(
            "{recorded} of {requests} requests with the change have reported one, and this step needs {}. Jobs, \
             RoadRunner and Swoole report none",
            limits.min_requests
        ),
        Inconclusive::UnclearDifference(Difference { text, .. }) => {
            format!("{text}, which is not yet statistically significant")
        }
        Inconclusive::SmallSample {
            stable,
            canary,
            by_user,
        } => format!(
            "each group needs {MIN_SAMPLE_SIZE} {}, and there are {canary} with the change and {stable} without it",
            unit_name(*by_user)
        ),
    }
}

/// Returns the sentence that is appended to a passed step whose responses were compared.
fn no_difference_sentence(Coverage { recorded, requests }: &Coverage) -> String {
    format!(
        " The responses show no clear difference; {recorded} of {requests} requests with the change have reported one."
    )
}

/// Says how many in each group got the selected responses. The arrays are by [`Group`].
pub(crate) fn describe_difference(
    filter: ResponseFilter,
    selected: [u64; 2],
    totals: [u64; 2],
    by_user: bool,
) -> String {
    let [stable, canary] = selected;
    let [all_stable, all_canary] = totals;
    let unit = unit_name(by_user);
    let response = describe_filter(filter);
    format!(
        "{canary} of {all_canary} {unit} with the change got {response}, and {stable} of {all_stable} without it"
    )
}

/// Names the responses that a test has counted, such as "a body of 96 bytes to 192 bytes".
fn describe_filter(filter: ResponseFilter) -> String {
    let start = |bucket: u8| match bucket_start(bucket) {
        bytes @ ..1024 => format!("{bytes} bytes"),
        bytes => format!("{} KiB", bytes as f64 / 1024.0),
    };
    match filter {
        ResponseFilter::Status(_, text) => text.to_owned(),
        ResponseFilter::Sizes(0, last) => format!("a body of less than {}", start(last + 1)),
        ResponseFilter::Sizes(first, LAST_BUCKET) => format!("a body of {} or more", start(first)),
        ResponseFilter::Sizes(first, last) => format!("a body of {} to {}", start(first), start(last + 1)),
    }
}

fn unit_name(by_user: bool) -> &'static str {
    if by_user { "users" } else { "requests" }
}
