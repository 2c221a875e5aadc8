//! Decides from counted requests whether a release is withdrawn, waits or may go on.
//!
//! A gradual release gives new values, its *candidates*, to some requests, which are the *canary* group. The others are
//! the *stable* group. It proceeds in *steps* that reach more and more requests. A step is *randomized* if chance
//! decides the group of each request or user, so that the groups are comparable. A step *follows users* (is *sticky*)
//! if each user, called a *subject*, stays in one group.
//!
//! [`judge`] is the entry point. The four rules below can withdraw a release. So can too many failures over a whole
//! step, a host that stays silent, and the [`comparison`] of responses.
//!
//! The module `wording` explains each decision. A request is *bad* if it has failed or was slow.
//!
//! **The test.** Let `p` be the canary's share of the requests. If the candidates make requests bad `r` times as often,
//! a bad request is a canary request with the probability `q(r) = rp / (rp + 1 - p)`. With `p` = 10% and `r` = 4, that
//! is 31% instead of 10%. The *evidence* says how much better some large `r` explains the bad requests than the
//! tolerated `r` does: it is the mean of their likelihood ratios. By Ville's inequality, a tolerated change reaches
//! [`EVIDENCE_THRESHOLD`] in at most 1 of 1,000 releases, however often the judge looks.
//!
//! The tolerated `r` is 1.25. Failed and slow requests are tested separately, and the evidence of the randomized steps
//! adds up. The bound also holds if one host is worse than the others, but assumes that one request's failure does not
//! cause another's.
//!
//! **The failure limit** applies to the failure rate of the last minute. It covers the steps that are not randomized,
//! and damage that reaches both groups. It does not withdraw a *repair*: a change whose requests work, while the stable
//! ones have failed since before the release.
//!
//! **The rule for few users.** A handful of users never reach the counts that the test or the failure limit need, so
//! `check_affected_users` also weighs how many users of each group had no bad request.
//!
//! **The rule for a stall.** Each worker process that hangs counts as only one slow request, so a small pool of workers
//! is blocked completely before the test has enough evidence.

use std::ops::Add;
use std::time::Duration;

use crate::comparison::{self, Coverage, Difference, Inconclusive};
use crate::records::Group;
use crate::responses::Responses;
use crate::steps::{Share, Target};
use crate::wording;

/// The evidence at which a release is withdrawn.
pub const EVIDENCE_THRESHOLD: f64 = 1_000.0;
/// The failure limit counts the requests of this sliding window.
pub const FAILURE_RATE_WINDOW: Duration = Duration::from_secs(60);
/// A host that has been silent for this long is lost, as by default for `cfgctl put --wait`.
pub const HOST_SILENCE_TIMEOUT: Duration = Duration::from_secs(300);
/// The failure limit needs at least this many failures.
const MIN_FAILURES_TO_WITHDRAW: u64 = 20;
/// The least number of failures, or of failing users, that is blamed on the change. Fewer may have causes of their own.
const MIN_BLAMED_FAILURES: u64 = 3;
/// The evidence that the rule for few users needs. It is higher, because users change from unaffected to affected while
/// the judge looks, so Ville's inequality does not apply. The simulation in the tests checks this margin.
const USER_EVIDENCE_THRESHOLD: f64 = 10.0 * EVIDENCE_THRESHOLD;
/// A stall needs at least this many canary requests that hang.
const MIN_STALLED_REQUESTS: u64 = 3;
/// A stall lasts this many times the limit for slow requests.
const STALL_TIMEOUT_FACTOR: u32 = 5;
/// A change may make requests bad this many times as often without being withdrawn by the test.
pub(crate) const TOLERATED_RATIO: f64 = 1.25;
/// The larger ratios that the test weighs against the tolerated one.
pub(crate) const TESTED_RATIOS: [f64; 4] = [2.0, 4.0, 16.0, 256.0];

/// The requests of one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Those that have ended, or whose worker has died.
    pub requests: u64,
    /// Those of `requests` that failed.
    pub failed: u64,
    /// Those that took too long, including the ones that still run.
    pub slow: u64,
}

impl Counts {
    /// Returns the counts that show a low failure rate more convincingly, by their upper confidence bound. So 0
    /// failures in 1,000 requests are healthier than 0 in 10.
    pub fn healthier(self, other: Counts) -> Counts {
        std::cmp::min_by_key(self, other, |counts| failure_rate_upper_bound(*counts).0)
    }

    fn failure_rate(self) -> f64 {
        self.failed as f64 / self.requests.max(1) as f64
    }
}

/// The requests of both groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The requests with the stored values.
    pub stable: Counts,
    /// The requests with the candidates.
    pub canary: Counts,
}

impl Tally {
    /// Returns whether the change is a repair: without it, the failure rate is more than twice as high, plus 5 points.
    fn is_repair(self) -> bool {
        self.stable.failure_rate() > 2.0 * self.canary.failure_rate() + 0.05
    }

    fn combine(self, other: Tally, combine: fn(u64, u64) -> u64) -> Tally {
        let both = |a: Counts, b: Counts| Counts {
            requests: combine(a.requests, b.requests),
            failed: combine(a.failed, b.failed),
            slow: combine(a.slow, b.slow),
        };
        Tally {
            stable: both(self.stable, other.stable),
            canary: both(self.canary, other.canary),
        }
    }

    /// Returns the higher of each two counts.
    pub fn max_counts(self, other: Tally) -> Tally {
        self.combine(other, u64::max)
    }

    /// Returns the counts that were added since the `earlier` tally.
    pub fn since(self, earlier: Tally) -> Tally {
        self.combine(earlier, u64::saturating_sub)
    }
}

impl Add for Tally {
    type Output = Tally;

    fn add(self, other: Tally) -> Tally {
        self.combine(other, u64::saturating_add)
    }
}

/// The limits that the author of a release chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The least time of each step.
    pub wait: Duration,
    /// The least number of canary requests in each step.
    pub min_requests: u64,
    /// The share of failures above which a release is withdrawn.
    pub max_errors: Share,
    /// A request that takes longer is slow.
    pub slow: Duration,
    /// Whether the [`comparison`] of responses can withdraw the release, or hold its step.
    pub compares_responses: bool,
}

/// A host that took part in the running step, and has stopped reporting without a shutdown.
#[derive(Clone, Debug)]
pub struct SilentHost {
    /// The name, in a printable form.
    pub name: String,
    /// For how long the judge has listened for it in vain.
    pub silence: Duration,
    /// Whether the step gives the candidates to any of its requests.
    pub has_candidates: bool,
}

/// The input of the judge: all counts of one release at one moment.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The id of the release.
    pub id: i64,
    /// Whether only a person ends the step, because the release is manual or paused.
    pub is_held: bool,
    /// The steps so far. The last one is running.
    pub steps: Vec<(Target, Tally)>,
    /// If the running step follows users, this counts the [subjects](crate::subjects) who have had failed or slow
    /// requests, each as one request.
    pub subjects: Tally,
    /// The part of `subjects` that is in the hosts' samples, which name each user by a hash. Such a user counts once
    /// even if several hosts have served them. For the other users, hosts report only totals.
    pub listed: Tally,
    /// All users in the hosts' samples, with or without bad requests, at the index of their [`Group`].
    pub users: [u64; 2],
    /// Whether requests have set their subject too late to take part.
    pub has_late_subjects: bool,
    /// The stable part of [`Observations::tally_for_failure_limit`] at its [healthiest](Counts::healthier) in the
    /// running step.
    pub best_stable: Counts,
    /// The part of [`Observations::tally_for_failure_limit`] from the last [`FAILURE_RATE_WINDOW`].
    pub recent: Tally,
    /// The age of the running step.
    pub elapsed: Duration,
    /// The slow requests of the running step that still run, at the index of their [`Group`].
    pub overdue: [u64; 2],
    /// For how long canary requests have been overdue while none has ended.
    pub stalled: Duration,
    /// A host or a member of the cluster whose counts may not have arrived, as text such as `host web1`.
    pub missing: Option<String>,
    /// The hosts whose reports are overdue.
    pub silent: Vec<SilentHost>,
    /// The responses of the running step.
    pub responses: Responses,
    /// The difference that their [`comparison`] has found, if any.
    pub difference: Option<Difference>,
    /// Whether no later step is randomized, so that this is the last chance to compare responses.
    pub is_last_comparison: bool,
}

impl Observations {
    /// Returns the requests of the running step as the failure limit counts them. In a step that follows users, all
    /// failures of one user count as one request.
    pub fn tally_for_failure_limit(&self) -> Tally {
        let successes = |all: Counts| Counts {
            requests: all.requests.saturating_sub(all.failed),
            ..Counts::default()
        };
        match self.steps.last() {
            Some((Target::Users(_), all)) => {
                let successes = Tally {
                    stable: successes(all.stable),
                    canary: successes(all.canary),
                };
                self.subjects + successes
            }
            _ => self.running_tally(),
        }
    }

    /// Returns all requests of the running step.
    pub(crate) fn running_tally(&self) -> Tally {
        self.steps.last().map(|(_, tally)| *tally).unwrap_or_default()
    }

    /// Returns the counts that the test uses. A user keeps their group, so the steps that follow users are not
    /// independent, and each is tested alone.
    pub fn tallies_to_test(&self) -> Vec<(Target, Tally)> {
        // A repair must not look like a slowdown. A stable request that fails at once is never slow, while the repaired
        // request does its whole work. So for a repair, failed stable requests count as slow too.
        let comparable = |mut counted: Tally, all: &Tally| {
            if all.is_repair() {
                counted.stable.slow = counted.stable.slow.saturating_add(counted.stable.failed);
            }
            counted
        };
        match self.steps.last() {
            Some((target, all)) if target.is_sticky() => vec![(target.clone(), comparable(self.listed, all))],
            _ => Vec::from_iter(
                self.steps
                    .iter()
                    .filter(|(target, _)| !target.is_sticky())
                    .map(|(target, all)| (target.clone(), comparable(*all, all))),
            ),
        }
    }
}

/// The judge's conclusion about the running step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The step has had too few canary requests.
    WaitingForTraffic,
    /// The step's time has not passed.
    WaitingForTime,
    /// Counts may be missing.
    WaitingForHosts,
    /// The release may go on. That is no proof that it is harmless.
    Passed,
    /// The release must be withdrawn.
    Failed,
}

/// The way in which a request is bad.
#[derive(Clone, Copy)]
pub(crate) enum Symptom {
    Failed,
    Slow,
}

impl Symptom {
    pub(crate) fn count(self, counts: &Counts) -> u64 {
        match self {
            Symptom::Failed => counts.failed,
            Symptom::Slow => counts.slow,
        }
    }
}

pub(crate) enum WithdrawalReason<'a> {
    /// The test has enough evidence. If `share_of_users` is set, the tally has users instead of requests.
    Significant {
        symptom: Symptom,
        tally: Tally,
        share_of_users: Option<Share>,
    },
    /// Too many of a group's recent requests have failed.
    AboveFailureLimit {
        group: Group,
        counts: Counts,
    },
    /// Canary requests hang, and none has ended for this period.
    Stall {
        period: Duration,
    },
    /// The few users with the change have bad requests.
    AffectedUsers {
        symptom: Symptom,
        share: Share,
    },
    DifferentResponses(&'a Difference),
    /// Too many canary requests have failed during the whole step.
    TooManyFailuresInStep,
}

/// The judge's finding about the running step, with the details that its explanation needs.
pub(crate) enum StepFinding<'a> {
    Harmful(WithdrawalReason<'a>),
    TooFewRequests,
    /// This much of the step's time is left.
    TooEarly(Duration),
    /// The failure rate is above the limit, but the failures are too few for a withdrawal.
    UnclearFailures,
    /// The counts of this host or member have not arrived.
    MissingCounts(&'a str),
    UnclearResponses(Inconclusive<'a>),
    /// The failure rate is probably below the `bound`. There is a `coverage` if responses were compared.
    Passed {
        bound: Share,
        coverage: Option<Coverage>,
    },
}

impl StepFinding<'_> {
    fn verdict(&self) -> Verdict {
        match self {
            Self::Harmful(_) => Verdict::Failed,
            Self::TooFewRequests | Self::UnclearFailures | Self::UnclearResponses(_) => {
                Verdict::WaitingForTraffic
            }
            Self::TooEarly(_) => Verdict::WaitingForTime,
            Self::MissingCounts(_) => Verdict::WaitingForHosts,
            Self::Passed { .. } => Verdict::Passed,
        }
    }
}

/// Returns the probability that a bad request is a canary request. This is `q(r)` in the module's comment.
fn canary_probability(ratio: f64, share: f64) -> f64 {
    ratio * share / (ratio * share + 1.0 - share)
}

/// Returns the log-likelihood ratio of "a group's requests are bad `ratio` times as often" to the tolerated ratio. The
/// group has this `share` of all requests, and `inside` and `outside` count the bad requests in it and in the other.
pub(crate) fn log_likelihood_ratio(ratio: f64, share: f64, inside: f64, outside: f64) -> f64 {
    let suspected = canary_probability(ratio, share);
    let tolerated = canary_probability(TOLERATED_RATIO, share);
    inside * (suspected / tolerated).ln() + outside * ((1.0 - suspected) / (1.0 - tolerated)).ln()
}

/// Returns the test's evidence that the candidates make requests bad. `bad` selects the failed or the slow ones.
pub fn evidence(steps: &[(Target, Tally)], bad: fn(&Counts) -> u64) -> f64 {
    let likelihood_ratio = |ratio: f64| {
        let logarithms = steps.iter().filter_map(|(target, tally)| {
            let share = target.random_share()?.fraction();
            let canary = bad(&tally.canary) as f64;
            let stable = bad(&tally.stable) as f64;
            Some(log_likelihood_ratio(ratio, share, canary, stable))
        });
        // The evidence is capped, because it is reported in JSON, which has no infinity.
        logarithms.sum::<f64>().min(100.0).exp()
    };
    TESTED_RATIOS.map(likelihood_ratio).iter().sum::<f64>() / TESTED_RATIOS.len() as f64
}

/// Returns the verdict, and its reason as a sentence with the counts.
pub fn judge(observations: &Observations, limits: &Limits) -> (Verdict, String) {
    // A release waits for a silent host, because its counts are missing. The exception is a lost host that got no
    // candidates, which has nothing to tell about them. Hosts with candidates are named first.
    let awaited_host = observations
        .silent
        .iter()
        .filter(|host| host.has_candidates || host.silence < HOST_SILENCE_TIMEOUT)
        .max_by_key(|host| (host.has_candidates, host.silence));
    let awaited_name = awaited_host.map(|host| format!("host {}", host.name));
    let missing = awaited_name.as_deref().or(observations.missing.as_deref());

    let finding = examine_step(observations, limits, missing);
    let verdict = finding.verdict();
    let mut reason = wording::explain_finding(&finding, observations, limits);
    if verdict == Verdict::Failed {
        return (verdict, reason);
    }

    if observations.has_late_subjects {
        reason += wording::LATE_SUBJECTS;
    }
    if let Some(host) = awaited_host {
        // The change itself may have brought the host down, so its loss withdraws the release, unless a person is in
        // charge.
        if host.silence >= HOST_SILENCE_TIMEOUT
            && observations.elapsed >= limits.wait
            && !observations.is_held
        {
            return (Verdict::Failed, wording::lost_host(host));
        }
        reason += &wording::awaited_host(host, observations);
    }
    (verdict, reason)
}

/// Applies the rules that can withdraw a release, and then checks whether the step may pass. `missing` names a host
/// whose counts have not arrived.
fn examine_step<'a>(
    observations: &'a Observations,
    limits: &Limits,
    missing: Option<&'a str>,
) -> StepFinding<'a> {
    let harm = check_significance(observations)
        .or_else(|| check_failure_limit(observations, limits.max_errors))
        .or_else(|| check_stall(observations, limits))
        .or_else(|| check_affected_users(observations, limits))
        .or_else(|| check_response_difference(observations, limits));
    if let Some(harm) = harm {
        return StepFinding::Harmful(harm);
    }

    let canary = observations.running_tally().canary;
    if canary.requests < limits.min_requests {
        return StepFinding::TooFewRequests;
    }
    if observations.elapsed < limits.wait {
        return StepFinding::TooEarly(limits.wait - observations.elapsed);
    }

    // With little traffic, one minute never has enough failures for the failure limit. So the whole step is checked
    // too.
    if canary.failed as f64 > canary.requests as f64 * limits.max_errors.fraction() {
        // The failures of a few users hold a step that follows users, but do not withdraw it.
        if exceeds_failure_limit(observations.tally_for_failure_limit().canary, limits.max_errors) {
            return StepFinding::Harmful(WithdrawalReason::TooManyFailuresInStep);
        }
        return StepFinding::UnclearFailures;
    }
    if let Some(missing) = missing {
        return StepFinding::MissingCounts(missing);
    }

    let responses = if limits.compares_responses {
        comparison::check_responses(observations, limits)
    } else {
        Ok(None)
    };
    match responses {
        Ok(coverage) => StepFinding::Passed {
            bound: failure_rate_upper_bound(canary),
            coverage,
        },
        Err(inconclusive) => StepFinding::UnclearResponses(inconclusive),
    }
}

/// Applies the statistical test, first to the failed requests and then to the slow ones.
fn check_significance(observations: &Observations) -> Option<WithdrawalReason<'_>> {
    let tested = observations.tallies_to_test();
    let symptom = if evidence(&tested, |counts| counts.failed) >= EVIDENCE_THRESHOLD {
        Symptom::Failed
    } else if evidence(&tested, |counts| counts.slow) >= EVIDENCE_THRESHOLD {
        Symptom::Slow
    } else {
        return None;
    };

    let randomized_steps = tested
        .iter()
        .filter(|(target, _)| target.random_share().is_some());
    let tally = randomized_steps.fold(Tally::default(), |sum, (_, tally)| sum + *tally);
    let share_of_users = match tested[..] {
        [(Target::Users(share), _)] => Some(share),
        _ => None,
    };
    Some(WithdrawalReason::Significant {
        symptom,
        tally,
        share_of_users,
    })
}

/// Applies the rule for few users to a step that follows users, once the unaffected ones have had time to appear.
fn check_affected_users<'a>(observations: &Observations, limits: &Limits) -> Option<WithdrawalReason<'a>> {
    let (target @ Target::Users(share), all) = observations.steps.last()? else {
        return None;
    };
    if observations.elapsed < limits.wait.min(FAILURE_RATE_WINDOW) {
        return None;
    }

    // An outage is a canary group that is down, while the stable group is either healthy or down too. A group is down
    // if more users have failed than requests have succeeded. Each user counts as one failure, so reloading a broken
    // page cannot cause that.
    let is_down = |counted: Counts| counted.failure_rate() > 0.5;
    let counted = observations.tally_for_failure_limit();
    let is_stable_healthy = all.stable.failure_rate() <= limits.max_errors.fraction();
    let is_outage = is_down(counted.canary) && (is_stable_healthy || is_down(counted.stable));

    // A symptom is widespread if several canary users have it, and its share of the canary requests is above the limit.
    let is_widespread = |symptom: Symptom| {
        // `exceeds_failure_limit` looks only at `failed`, so the count of either symptom goes there.
        let bad_requests = Counts {
            failed: symptom.count(&all.canary),
            ..all.canary
        };
        symptom.count(&observations.listed.canary) >= MIN_BLAMED_FAILURES
            && exceeds_failure_limit(bad_requests, limits.max_errors)
    };
    // It is evident if chance is very unlikely to have put the affected and the unaffected users into their groups.
    let is_evident = |symptom: Symptom| {
        let affected =
            [&observations.listed.stable, &observations.listed.canary].map(|users| symptom.count(users));
        target.random_share().is_some_and(|share| {
            evidence_of_users(share, affected, observations.users) >= USER_EVIDENCE_THRESHOLD
        })
    };

    let symptom = if is_widespread(Symptom::Failed) && (is_outage || is_evident(Symptom::Failed)) {
        Symptom::Failed
    } else if is_widespread(Symptom::Slow) && is_evident(Symptom::Slow) && !all.is_repair() {
        Symptom::Slow
    } else {
        return None;
    };
    Some(WithdrawalReason::AffectedUsers {
        symptom,
        share: *share,
    })
}

/// Returns the likelihood ratio of "the change decides who is affected" to "chance does". It is high if the affected
/// users are mostly in the canary group, and the unaffected ones mostly in the stable group. It is the mean for a
/// strong effect (16 times) and a very strong one (256 times). The arrays are `[stable, canary]`.
fn evidence_of_users(share: Share, affected: [u64; 2], users: [u64; 2]) -> f64 {
    let share = share.fraction();
    let unaffected = [0, 1].map(|group| users[group].saturating_sub(affected[group]));
    let logarithm = |[stable, canary]: [u64; 2], ratio: f64| {
        let probability = canary_probability(ratio, share);
        canary as f64 * (probability / share).ln()
            + stable as f64 * ((1.0 - probability) / (1.0 - share)).ln()
    };
    let at_ratio = |ratio: f64| (logarithm(affected, ratio) + logarithm(unaffected, 1.0 / ratio)).exp();
    f64::midpoint(at_ratio(16.0), at_ratio(256.0))
}

/// Returns whether there are enough failures to act on, at a rate above the limit.
fn exceeds_failure_limit(counts: Counts, max_errors: Share) -> bool {
    counts.failed >= MIN_FAILURES_TO_WITHDRAW
        && counts.failed as f64 > counts.requests as f64 * max_errors.fraction()
}

/// Applies the failure limit to the recent requests of each group.
fn check_failure_limit(observations: &Observations, max_errors: Share) -> Option<WithdrawalReason<'_>> {
    let Tally { stable, canary } = observations.recent;
    if exceeds_failure_limit(canary, max_errors) {
        return Some(WithdrawalReason::AboveFailureLimit {
            group: Group::Canary,
            counts: canary,
        });
    }

    // The candidates can also harm the stable group, for example by overloading a shared database. Its failures are
    // blamed on the release in two cases:
    // - They began during the release: the group was once within the limit, and now fails over three times as often.
    // - The canary fails too, and the change is no repair.
    let earlier_steps = observations.steps.iter().rev().skip(1);
    let best = earlier_steps.fold(observations.best_stable, |best, (_, all)| {
        best.healthier(all.stable)
    });
    let began_in_release = best.failure_rate() <= max_errors.fraction()
        && 3.0 * failure_rate_upper_bound(best).fraction() < stable.failure_rate();
    let fails_in_both = canary.failed >= MIN_BLAMED_FAILURES
        && canary.failure_rate() > max_errors.fraction()
        && !observations.recent.is_repair();
    if exceeds_failure_limit(stable, max_errors) && (began_in_release || fails_in_both) {
        return Some(WithdrawalReason::AboveFailureLimit {
            group: Group::Stable,
            counts: stable,
        });
    }
    None
}

/// Applies the rule for a stall: several canary requests hang, and none has ended for a long time.
fn check_stall<'a>(observations: &Observations, limits: &Limits) -> Option<WithdrawalReason<'a>> {
    let [stable, canary] = observations.overdue;
    let period = limits.slow * STALL_TIMEOUT_FACTOR;
    // Stable requests that hang too point to another cause.
    let is_stalled = canary >= MIN_STALLED_REQUESTS && canary > 2 * stable && observations.stalled >= period;
    is_stalled.then_some(WithdrawalReason::Stall { period })
}

/// Reports a clear difference between the responses of the groups, if the release is meant to compare them.
fn check_response_difference<'a>(
    observations: &'a Observations,
    limits: &Limits,
) -> Option<WithdrawalReason<'a>> {
    let difference = observations.difference.as_ref()?;
    if !limits.compares_responses || !difference.is_clear {
        return None;
    }
    Some(WithdrawalReason::DifferentResponses(difference))
}

/// Approximates the upper 95 % confidence bound for the rate of failures, which is 3 in `n` if none of `n` requests has
/// failed. 1.645 is the 95 % quantile of the normal distribution.
fn failure_rate_upper_bound(counts: Counts) -> Share {
    // This is the bound for a Poisson count. Without failures, the numerator is 1 + 1.645 + 0.35, or about 3.
    let next = counts.failed as f64 + 1.0;
    let rate = (next + 1.645 * next.sqrt() + 0.35) / counts.requests.max(1) as f64;
    let millionths = (rate.min(1.0) * 1e6).ceil() as u32;
    // The result is rounded up to two significant digits.
    let rounding_unit = 10_u32.pow(millionths.max(10).ilog10() - 1);
    Share(millionths.next_multiple_of(rounding_unit))
}
