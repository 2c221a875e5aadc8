//! The judge on simulated traffic.

mod responses;

use std::time::Duration;

use cfgstore_releases::judge::{
    Counts, EVIDENCE_THRESHOLD, Limits, Observations, SilentHost, Tally, Verdict, evidence, judge,
};
use cfgstore_releases::subjects::{RequestOutcome, Subject, SubjectOutcomes};
use cfgstore_releases::{Group, Share, StepOnHost, Target};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const TENTH: Share = Share(100_000);
const LIMITS: Limits = Limits {
    wait: Duration::from_secs(300),
    min_requests: 100,
    max_errors: Share(50_000),
    slow: Duration::from_secs(1),
    compares_responses: false,
};

/// Sends 30,000 requests to ten hosts, and looks after each failure. Returns the counts, and whether the test withdrew.
fn release(seed: u64, rate: impl Fn(usize, Group) -> f64) -> (Tally, bool) {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut tally = Tally::default();
    let step = StepOnHost {
        id: 1,
        step: 1,
        share: TENTH,
        is_host_chosen: false,
        is_sticky: false,
        slow_ms: 1_000,
    };
    for request in 0..30_000 {
        let group = step.choose_group(random.random());
        let has_failed = random.random_bool(rate(request % 10, group));
        let counts = match group {
            Group::Canary => &mut tally.canary,
            Group::Stable => &mut tally.stable,
        };
        counts.requests += 1;
        counts.failed += u64::from(has_failed);
        if has_failed
            && evidence(&[(Target::Requests(TENTH), tally)], |counts| counts.failed) >= EVIDENCE_THRESHOLD
        {
            return (tally, true);
        }
    }
    (tally, false)
}

#[test]
fn of_a_thousand_harmless_releases_at_most_two_are_withdrawn_although_one_host_fails_more() {
    let runs =
        Vec::from_iter((0..1_000).map(|seed| release(seed, |host, _| if host == 0 { 0.025 } else { 0.005 })));
    let withdrawn = runs.iter().filter(|(_, is_withdrawn)| *is_withdrawn).count();
    let sum = runs.iter().fold(Tally::default(), |sum, (tally, _)| sum + *tally);
    let share = sum.canary.requests as f64 / (sum.canary.requests + sum.stable.requests) as f64;
    println!("{withdrawn} of 1,000 were withdrawn; the observed share was {share:.5}");
    assert!(withdrawn <= 2 && (share - 0.1).abs() < 0.0005);
}

#[test]
fn a_harmful_change_is_found_after_few_requests() {
    for (rate, most) in [(1.0, 4), (0.2, 30), (0.05, 200)] {
        let found_after = |seed| {
            let (tally, is_withdrawn) =
                release(seed, |_, group| if group == Group::Canary { rate } else { 0.005 });
            assert!(is_withdrawn);
            tally.canary.requests
        };
        let mut needed = Vec::from_iter((0..201).map(found_after));
        needed.sort_unstable();
        println!(
            "a change that fails at the rate {rate} was found after {} requests (median)",
            needed[100]
        );
        assert!(needed[100] <= most);
    }
}

/// Sends 10,000 requests of 3,000 users to ten hosts in each of three steps, and judges after each failure. Five users
/// make a tenth of the requests, and always fail. Returns whether the judge withdrew.
fn sticky_release(seed: u64, canary_rate: f64, counts_once: bool) -> bool {
    let mut random = SmallRng::seed_from_u64(seed);
    let hashes = Vec::from_iter((0..3_000).map(|_| random.random::<u32>()));
    let mut facts = Observations::default();
    for share in [10_000, 100_000, 500_000].map(Share) {
        let step = StepOnHost {
            id: 1,
            step: 1,
            share,
            is_host_chosen: false,
            is_sticky: true,
            slow_ms: 1_000,
        };
        let mut hosts = vec![SubjectOutcomes::default(); 10];
        let mut listed = SubjectOutcomes::default();
        let mut plain = Tally::default();
        facts.steps.push((
            if counts_once {
                Target::Users(share)
            } else {
                Target::Requests(share)
            },
            plain,
        ));
        for request in 0..10_000 {
            let is_unlucky = random.random_bool(0.1);
            let subject =
                step.subject(hashes[random.random_range(0..if is_unlucky { 5 } else { hashes.len() })]);
            let (counts, rate) = match subject.group() {
                Group::Canary => (&mut plain.canary, canary_rate),
                Group::Stable => (&mut plain.stable, 0.005),
            };
            let has_failed = is_unlucky || random.random_bool(rate);
            counts.requests += 1;
            counts.failed += u64::from(has_failed);
            let host = &mut hosts[request % 10];
            if has_failed && (host.add((subject, RequestOutcome::Failed)) || !counts_once) {
                listed.add_samples(host.samples().each_ref().map(Vec::as_slice));
                (facts.listed, facts.subjects) = (listed.tally(), listed.tally());
                facts.steps.last_mut().unwrap().1 = plain;
                facts.recent = facts.tally_for_failure_limit();
                if judge(&facts, &LIMITS).0 == Verdict::Failed {
                    return true;
                }
            }
        }
    }
    false
}

#[test]
fn of_a_thousand_harmless_sticky_releases_at_most_two_are_withdrawn_although_some_users_fail_again_and_again()
{
    let withdrawn = |runs, rate, counts_once| {
        (0..runs)
            .filter(|seed| sticky_release(*seed, rate, counts_once))
            .count()
    };
    let harmless = withdrawn(1_000, 0.005, true);
    println!("{harmless} of 1,000 were withdrawn");
    assert!(harmless <= 2);
    // Counting each request would withdraw most of them, and counting each user once still finds a harmful change.
    assert!(withdrawn(20, 0.005, false) >= 15);
    assert_eq!(withdrawn(20, 0.2, true), 20);
}

#[test]
fn the_failures_of_few_users_hold_a_step_that_follows_users_and_those_of_many_withdraw_it() {
    for (users, verdict) in [
        (1, Verdict::WaitingForTraffic),
        (19, Verdict::WaitingForTraffic),
        (40, Verdict::Failed),
    ] {
        let facts = Observations {
            steps: vec![(Target::Users(Share::ALL), tally([[1_140, 570, 0], [0; 3]]))],
            subjects: tally([[users, users, 0], [0; 3]]),
            elapsed: LIMITS.wait,
            ..Observations::default()
        };
        assert_eq!(judge(&facts, &LIMITS).0, verdict);
    }
}

fn tally([canary, stable]: [[u64; 3]; 2]) -> Tally {
    let counts = |[requests, failed, slow]: [u64; 3]| Counts {
        requests,
        failed,
        slow,
    };
    Tally {
        canary: counts(canary),
        stable: counts(stable),
    }
}

#[test]
fn each_verdict_has_a_sentence_with_its_counts() {
    use Verdict::*;
    let label = Target::Label("ring=0".into());
    let tenth = Target::Requests(TENTH);
    #[rustfmt::skip]
    let cases = [
        (&tenth, [[0, 0, 0], [0, 0, 0]], 9_999, None, WaitingForTraffic, "0 of the 100 requests"),
        (&tenth, [[3, 3, 0], [30, 0, 0]], 1, None, WaitingForTraffic, "3 of the 100 requests"),
        (&tenth, [[4, 4, 0], [37, 0, 0]], 1, None, Failed, "4 of 4 requests with the change failed, and 0 of 37 without it"),
        (&tenth, [[0, 0, 4], [37, 0, 0]], 1, None, Failed, "4 of 4 requests with the change took longer than 1s, and 0 of 37"),
        (&tenth, [[100, 0, 0], [900, 1, 0]], 290, None, WaitingForTime, "10 s more; so far, 0 of 100"),
        (&tenth, [[100, 0, 0], [900, 1, 0]], 300, Some("host a"), WaitingForHosts, "counts from host a"),
        (&tenth, [[100, 0, 0], [900, 1, 0]], 300, None, Passed, "1 of 900 without it, so the failure rate with the change is probably below 3%"),
        (&tenth, [[100, 10, 0], [900, 90, 0]], 300, None, Failed, "90 of 900 requests without the change failed, which is more than 5%"),
        (&label, [[19, 19, 0], [900, 0, 0]], 300, None, WaitingForTraffic, "19 of the 100"),
        (&label, [[20, 20, 0], [900, 0, 0]], 1, None, Failed, "20 of 20 requests with the change failed"),
        (&label, [[100, 19, 0], [0, 0, 0]], 300, None, WaitingForTraffic, "a step passes with at most 5%"),
        (&label, [[400, 20, 0], [0, 0, 0]], 300, None, Passed, "20 of 400"),
        (&tenth, [[u64::MAX; 3], [u64::MAX, 0, 0]], 1, None, Failed, "with the change failed"),
    ];
    for (target, counts, secs, missing, verdict, text) in cases {
        let facts = Observations {
            steps: vec![(target.clone(), tally(counts))],
            recent: tally(counts),
            elapsed: Duration::from_secs(secs),
            missing: missing.map(str::to_owned),
            ..Observations::default()
        };
        let (found, reason) = judge(&facts, &LIMITS);
        assert!(
            found == verdict && reason.contains(text),
            "{counts:?}: {found:?}: {reason}"
        );
    }
}

#[test]
fn the_wait_for_a_silent_host_ends_once_it_is_lost() {
    use Verdict::*;
    let remedy = "run `cfgctl release advance 7`";
    // The silence, whether the host has candidates, the canary requests, the age of the step, and whether it is held.
    for (secs, has_candidates, requests, elapsed, is_held, verdict, text) in [
        (299, false, 100, 400, false, WaitingForHosts, remedy),
        (300, false, 100, 400, false, Passed, "has passed"),
        (299, true, 100, 400, false, WaitingForHosts, remedy),
        (
            300,
            true,
            100,
            400,
            false,
            Failed,
            "web2 has been silent for 300 s",
        ),
        (20, true, 0, 400, false, WaitingForTraffic, "web2 has been silent"),
        (300, true, 0, 400, false, Failed, "because of the change"),
        (300, true, 100, 299, false, WaitingForTime, remedy),
        (999, true, 100, 999, true, WaitingForHosts, remedy),
    ] {
        let facts = Observations {
            id: 7,
            is_held,
            steps: vec![(Target::Requests(TENTH), tally([[requests, 0, 0], [900, 0, 0]]))],
            elapsed: Duration::from_secs(elapsed),
            silent: vec![SilentHost {
                name: "web2".into(),
                silence: Duration::from_secs(secs),
                has_candidates,
            }],
            ..Observations::default()
        };
        let (found, reason) = judge(&facts, &LIMITS);
        assert!(found == verdict && reason.contains(text), "{found:?}: {reason}");
    }
}

#[test]
fn failures_that_are_spread_over_a_long_step_withdraw_too() {
    let facts = Observations {
        steps: vec![(Target::Requests(Share::ALL), tally([[100, 20, 0], [0, 0, 0]]))],
        elapsed: LIMITS.wait,
        ..Observations::default()
    };
    assert_eq!(judge(&facts, &LIMITS).0, Verdict::Failed);
}

#[test]
fn a_stall_needs_three_canary_requests_that_hang_alone_and_for_long() {
    for (overdue, secs, is_withdrawn) in [
        ([0, 3], 5, true),
        ([0, 2], 99, false),
        ([0, 3], 4, false),
        ([2, 3], 99, false),
    ] {
        let facts = Observations {
            overdue,
            stalled: Duration::from_secs(secs),
            ..Observations::default()
        };
        assert_eq!(
            judge(&facts, &LIMITS).0 == Verdict::Failed,
            is_withdrawn,
            "{overdue:?} {secs}"
        );
    }
}

#[test]
fn evidence_carries_over_to_the_next_step() {
    let step = |share| (Target::Requests(Share(share)), tally([[100, 2, 0], [900, 0, 0]]));
    let verdict = |steps| {
        judge(
            &Observations {
                steps,
                ..Observations::default()
            },
            &LIMITS,
        )
        .0
    };
    assert_ne!(verdict(vec![step(50_000)]), Verdict::Failed);
    assert_eq!(verdict(vec![step(50_000), step(100_000)]), Verdict::Failed);
}

#[test]
fn a_repair_goes_on_but_failures_that_begin_during_the_release_end_it() {
    use Verdict::*;
    // The counts, and the stable requests that succeeded before the first one failed.
    for (counts, successes, verdict) in [
        ([[0, 0, 0], [20, 20, 0]], 0, WaitingForTraffic),
        ([[1, 1, 0], [20, 20, 0]], 0, WaitingForTraffic),
        ([[100, 4, 0], [900, 900, 0]], 0, Passed),
        ([[100, 0, 0], [900, 90, 0]], 30, Passed),
        ([[100, 0, 60], [900, 900, 0]], 0, Passed),
        ([[3, 3, 0], [27, 27, 0]], 0, Failed),
        ([[100, 0, 0], [900, 90, 0]], 800, Failed),
    ] {
        let before = tally([[0; 3], [successes, 0, 0]]);
        let mut facts = Observations {
            steps: vec![(Target::Requests(TENTH), tally(counts))],
            recent: tally(counts),
            best_stable: before.stable,
            elapsed: LIMITS.wait,
            ..Observations::default()
        };
        assert_eq!(judge(&facts, &LIMITS).0, verdict, "{counts:?}");
        facts.best_stable = Counts::default();
        facts.steps.insert(0, (Target::Requests(Share(10_000)), before));
        assert_eq!(judge(&facts, &LIMITS).0, verdict, "{counts:?} in the second step");
    }
}

/// Lets each user make 60 requests in a step whose time has passed. Returns whether the judge withdrew.
fn small_release(
    share: Share,
    groups: &[Group],
    mut request: impl FnMut(u32, Group) -> RequestOutcome,
) -> bool {
    let mut marks = SubjectOutcomes::default();
    let mut all = Tally::default();
    (0..20).any(|_| {
        for (user, group) in (0..).zip(groups).flat_map(|user| [user; 3]) {
            let trouble = request(user, *group);
            let counts = if *group == Group::Canary {
                &mut all.canary
            } else {
                &mut all.stable
            };
            counts.requests += 1;
            counts.failed += u64::from(trouble == RequestOutcome::Failed);
            counts.slow += u64::from(trouble == RequestOutcome::Slow);
            marks.add((Subject::new(user, *group), trouble));
        }
        let facts = Observations {
            steps: vec![(Target::Users(share), all)],
            subjects: marks.tally(),
            listed: marks.tally(),
            users: marks.users(),
            elapsed: LIMITS.wait,
            ..Observations::default()
        };
        judge(&facts, &LIMITS).0 == Verdict::Failed
    })
}

#[test]
fn a_change_that_harms_few_users_is_withdrawn() {
    let half = Share(500_000);
    let mut random = SmallRng::seed_from_u64(1);
    for (share, canary, stable, trouble, rate, expected) in [
        (half, 8, 8, RequestOutcome::Failed, 1.0, true),
        (half, 8, 8, RequestOutcome::Failed, 0.2, true),
        (half, 8, 8, RequestOutcome::Slow, 1.0, true),
        (half, 3, 2, RequestOutcome::Failed, 1.0, true),
        (TENTH, 3, 13, RequestOutcome::Failed, 1.0, true),
        (Share::ALL, 16, 0, RequestOutcome::Failed, 1.0, true),
        (TENTH, 1, 15, RequestOutcome::Failed, 1.0, false),
    ] {
        let groups = [vec![Group::Canary; canary], vec![Group::Stable; stable]].concat();
        let request = |_, group| {
            if group == Group::Canary && random.random_bool(rate) {
                trouble
            } else {
                RequestOutcome::None
            }
        };
        assert_eq!(
            small_release(share, &groups, request),
            expected,
            "{canary} users, {trouble:?} at {rate}"
        );
    }
}

#[test]
fn of_a_thousand_harmless_releases_to_few_users_at_most_two_are_withdrawn() {
    let mut random = SmallRng::seed_from_u64(1);
    for (users, always_failing) in [(6, 1), (16, 1), (16, 3), (16, 5)] {
        for share in [TENTH, Share(500_000)] {
            let is_withdrawn = |_: &u32| {
                let draw =
                    |_| [Group::Stable, Group::Canary][usize::from(random.random_bool(share.fraction()))];
                let groups = Vec::from_iter((0..users).map(draw));
                small_release(share, &groups, |user, _| {
                    if user < always_failing || random.random_bool(0.02) {
                        RequestOutcome::Failed
                    } else {
                        RequestOutcome::None
                    }
                })
            };
            let withdrawn = (0..1_000).filter(is_withdrawn).count();
            println!(
                "{withdrawn} of 1,000 were withdrawn at {share}, with {always_failing} of {users} users failing"
            );
            assert!(withdrawn <= 2);
        }
    }
}
