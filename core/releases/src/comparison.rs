//! Finds a clear difference between the HTTP [responses](crate::responses) of the two groups of a gradual release: the
//! *canary* requests, which get the new values, and the *baseline* (or stable) requests, which do not.
//!
//! Each status class and each of several size ranges gets the [judge](crate::judge)'s likelihood-ratio test, which asks
//! whether one group has such responses more often than chance explains. It is run in both directions: an error page
//! may have the size of a healthy one, and then shows only in the page that has disappeared. The *evidence* is the mean
//! likelihood ratio of all tests, so their number adds no false alarms.
//!
//! The test uses the observed share of the canary, because the responses are a sample. The judge's bound on false
//! alarms (Ville's inequality) therefore holds only approximately, and `tests/judge/responses.rs` measures them. A
//! release proceeds in *steps*, which reach more and more requests, and each step is tested alone.
//!
//! A response's *class* is its status or, for a success, the *bucket* of its size. A set of classes is a `u32` with one
//! bit for each class. An array of two counts is `[stable, canary]`.

use crate::judge::{
    EVIDENCE_THRESHOLD, Limits, Observations, TESTED_RATIOS, TOLERATED_RATIO, log_likelihood_ratio,
};
use crate::records::Group;
use crate::responses::{Class, Responses, SIZE_BUCKETS};
use crate::wording;

/// With this many responses or users in each group, a change that breaks every page has enough evidence.
pub(crate) const MIN_SAMPLE_SIZE: u64 = 20;
/// A step does not pass with this much evidence, but waits until further traffic decides.
const SUSPICION_THRESHOLD: f64 = 10.0;
const ALL_CLASSES: u32 = u32::MAX;
pub(crate) const LAST_BUCKET: u8 = SIZE_BUCKETS - 1;

/// The responses that one test counts.
#[derive(Clone, Copy)]
pub(crate) enum ResponseFilter {
    /// A set of classes, and how a message names it.
    Status(u32, &'static str),
    /// The successful responses from a first to a last size bucket.
    Sizes(u8, u8),
}

/// Returns the set of the size buckets from `first` to `last`, which has exactly those bits set. For example,
/// `bucket_mask(1, 3)` is `0b1110`.
fn bucket_mask(first: u8, last: u8) -> u32 {
    (2 << last) - (1 << first)
}

impl ResponseFilter {
    /// Returns every filter that is tested. Narrow ones come first, so that the most precise of equal results is shown.
    fn all() -> impl Iterator<Item = ResponseFilter> {
        let successes = bucket_mask(0, LAST_BUCKET) | Class::HEAD.bit() | Class::NOT_MODIFIED.bit();
        let statuses = [
            ResponseFilter::Status(Class::REDIRECT.bit(), "a redirect (status 3xx)"),
            ResponseFilter::Status(Class::CLIENT_ERROR.bit(), "the status 4xx"),
            ResponseFilter::Status(successes, "the status 2xx"),
        ];
        // A range of sizes has at most three buckets, or is open at one end.
        let sizes = (0..LAST_BUCKET)
            .flat_map(|width| (width..SIZE_BUCKETS).map(move |last| (last - width, last)))
            .filter(|(first, last)| last - first < 3 || *first == 0 || *last == LAST_BUCKET);
        statuses
            .into_iter()
            .chain(sizes.map(|(first, last)| ResponseFilter::Sizes(first, last)))
    }

    /// Returns the three sets of classes `[selected, similar, ambiguous]`. A test compares the selected responses of
    /// one group with the similar and ambiguous ones of the other, so that a harmless shift is no difference.
    ///
    /// - `similar` adds the neighbouring size buckets, because a few bytes can move a page into the next bucket.
    /// - `ambiguous` has the responses that may have been selected ones in other circumstances. A 304 becomes a full
    ///   page if the change alters the ETag, and a failure becomes any response if the change repairs it. Failures have
    ///   their own test.
    fn classes(self) -> [u32; 3] {
        match self {
            ResponseFilter::Status(classes, _) => [classes, classes, Class::FAILED.bit()],
            ResponseFilter::Sizes(first, last) => [
                bucket_mask(first, last),
                bucket_mask(first.saturating_sub(1), LAST_BUCKET.min(last + 1)),
                Class::FAILED.bit() | Class::NOT_MODIFIED.bit(),
            ],
        }
    }
}

/// A difference that chance is unlikely to explain.
#[derive(Clone, Debug)]
pub struct Difference {
    /// Whether the evidence is enough to withdraw a release.
    pub is_clear: bool,
    /// The counts that differ most, as a clause.
    pub text: String,
}

/// Compares the groups of a step in which chance decides the group of each request, or with `by_user`, of each user.
/// Returns `None` if a group is empty, or if there is not even a suspicious difference.
pub fn compare(responses: &Responses, by_user: bool) -> Option<Difference> {
    let totals = responses.count(ALL_CLASSES, by_user);
    if totals.contains(&0) {
        return None;
    }

    let mut sum_of_evidence = 0.0;
    let mut tests = 0.0;
    let mut best_score = 0.0;
    let mut best_filter = None;
    for filter in ResponseFilter::all() {
        let [selected, similar, ambiguous] =
            filter.classes().map(|classes| responses.count(classes, by_user));
        // `preference` only decides which difference the message names. A response that the canary gets more often
        // tells a person more than one that it lacks.
        for (group, preference) in [(Group::Canary, 3.0), (Group::Stable, 1.0)] {
            let own = group as usize;
            let other = 1 - own;
            // Multiplying by `scale` converts a count of this group to the size of the other.
            let scale = totals[other] as f64 / totals[own] as f64;
            // For example, if the other group has 30 more failures than this one at equal size, these may be 30 of the
            // selected responses, so they are added to its count.
            let hidden = (ambiguous[other] as f64 - ambiguous[own] as f64 * scale).max(0.0);
            let in_own = selected[own] as f64;
            let in_other = similar[other] as f64 + hidden;

            // A test within the tolerated ratio counts towards the mean, but adds no evidence.
            tests += TESTED_RATIOS.len() as f64;
            if in_own * scale <= TOLERATED_RATIO * in_other {
                continue;
            }
            let own_share = 1.0 / (1.0 + scale);
            for ratio in TESTED_RATIOS {
                let logarithm = log_likelihood_ratio(ratio, own_share, in_own, in_other);
                sum_of_evidence += logarithm.exp();
                if logarithm * preference > best_score {
                    best_score = logarithm * preference;
                    best_filter = Some((filter, selected));
                }
            }
        }
    }

    let evidence = sum_of_evidence / tests;
    let (filter, selected) = best_filter?;
    let is_suspicious = evidence >= SUSPICION_THRESHOLD;
    if !is_suspicious {
        return None;
    }
    Some(Difference {
        is_clear: evidence >= EVIDENCE_THRESHOLD,
        text: wording::describe_difference(filter, selected, totals, by_user),
    })
}

/// How many requests with the change have reported their response.
pub(crate) struct Coverage {
    /// The canary requests whose response is known.
    pub recorded: u64,
    /// All canary requests of the step.
    pub requests: u64,
}

/// Why the comparison keeps a step from passing.
pub(crate) enum Inconclusive<'a> {
    TooFewResponses(Coverage),
    /// There is a difference, which further traffic must confirm or refute.
    UnclearDifference(&'a Difference),
    /// No later step can compare the groups, and one of them has too few responses or users.
    SmallSample {
        stable: u64,
        canary: u64,
        by_user: bool,
    },
}

/// Checks whether the responses let the running step pass. Returns `Ok(None)` if the step does not split its requests
/// by chance, and so has no groups to compare.
pub(crate) fn check_responses<'a>(
    observations: &'a Observations,
    limits: &Limits,
) -> Result<Option<Coverage>, Inconclusive<'a>> {
    let Some((target, tally)) = observations
        .steps
        .last()
        .filter(|(target, _)| target.random_share().is_some())
    else {
        return Ok(None);
    };
    // The coverage counts requests, even in a step that compares users.
    let by_user = false;
    let [_, recorded] = observations.responses.count(ALL_CLASSES, by_user);
    let coverage = Coverage {
        recorded,
        requests: tally.canary.requests.max(recorded),
    };
    if recorded < limits.min_requests {
        return Err(Inconclusive::TooFewResponses(coverage));
    }
    if let Some(difference) = &observations.difference {
        return Err(Inconclusive::UnclearDifference(difference));
    }

    let by_user = target.is_sticky();
    let [stable, canary] = observations.responses.count(ALL_CLASSES, by_user);
    if observations.is_last_comparison && stable.min(canary) < MIN_SAMPLE_SIZE {
        return Err(Inconclusive::SmallSample {
            stable,
            canary,
            by_user,
        });
    }
    Ok(Some(coverage))
}
