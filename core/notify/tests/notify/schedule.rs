//! Tests the delivery order, retries and dead letters of one rule.

use std::time::Duration;

use cfgstore_notify::{DeadLetter, Failure, Found, Policy, Progress, Schedule, Step};
use cfgstore_vocabulary::release_0_6::HISTORY_LOST;
use proptest::prelude::*;

const SEC: Duration = Duration::from_secs(1);

fn failure(permanent: bool, retry_after: Option<Duration>) -> Result<(), Failure> {
    Err(Failure {
        reason: "target returned 500".into(),
        permanent,
        retry_after,
    })
}

/// Returns a state in which the first message is about to be sent.
fn at_first_message(policy: Policy) -> Schedule {
    let mut schedule = Schedule::new(policy, 10, Duration::ZERO);
    assert_eq!(schedule.step(Duration::ZERO), Step::Scan { after: 10 });
    schedule.found(Found::Message { revision: 12 }, Duration::ZERO);
    schedule
}

fn wait(until: Option<Duration>, or_changes: bool) -> Step {
    Step::Wait { until, or_changes }
}

fn record(schedule: &Schedule, now: Duration) -> Progress {
    match schedule.step(now) {
        Step::Record(progress) => progress,
        step => panic!("{step:?}"),
    }
}

#[test]
fn progress_is_recorded_when_idle() {
    let mut schedule = at_first_message(Policy::default());
    assert_eq!(schedule.step(SEC), Step::Send { revision: 12 });
    let now = Duration::from_millis(10);
    schedule.sent(Ok(()), now, 0.0);
    // Progress was recorded recently, so scanning for more changes comes first.
    assert_eq!(schedule.step(now), Step::Scan { after: 12 });
    let (through, is_newest) = (15, true);
    schedule.found(Found::Nothing { through, is_newest }, now);
    let progress = record(&schedule, now);
    assert_eq!((progress.done_through, progress.dead_letters.len()), (15, 0));
    schedule.recorded(&progress, now);
    assert_eq!(schedule.step(now), wait(None, true));
    schedule.changed();
    assert_eq!(schedule.step(now), Step::Scan { after: 15 });
}

#[test]
fn progress_is_recorded_periodically_under_load() {
    let mut schedule = at_first_message(Policy::default());
    let now = Duration::from_millis(100);
    schedule.sent(Ok(()), now, 0.0);
    let progress = record(&schedule, now);
    assert_eq!(progress.done_through, 12);
    schedule.not_recorded(now);
    // Sending pauses while recording fails, to limit duplicates after a leader change.
    assert_eq!(schedule.step(now), wait(Some(now + SEC), false));
    let progress = record(&schedule, now + SEC);
    schedule.recorded(&progress, now + SEC);
    assert_eq!(schedule.step(now + SEC), Step::Scan { after: 12 });
}

#[test]
fn skipped_revisions_are_recorded_rarely() {
    let mut schedule = Schedule::new(Policy::default(), 10, Duration::ZERO);
    let (through, is_newest) = (1000, true);
    schedule.found(Found::Nothing { through, is_newest }, SEC);
    assert_eq!(schedule.step(SEC), wait(Some(10 * SEC), true));
    assert_eq!(record(&schedule, 10 * SEC).done_through, 1000);
}

#[test]
fn backoff_doubles_up_to_a_limit_with_jitter() {
    let mut schedule = at_first_message(Policy::default());
    let mut now = Duration::ZERO;
    let mut pauses = Vec::new();
    for _ in 0..12 {
        schedule.sent(failure(false, None), now, 1.0);
        assert_eq!(schedule.last_error(), Some("target returned 500"));
        let Step::Wait {
            until: Some(until), ..
        } = schedule.step(now)
        else {
            panic!("it does not wait");
        };
        pauses.push((until - now).as_secs());
        now = until;
        assert_eq!(schedule.step(now), Step::Send { revision: 12 });
    }
    assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 300]);

    let mut schedule = at_first_message(Policy::default());
    schedule.sent(failure(false, None), SEC, 0.0);
    assert_eq!(schedule.step(SEC), wait(Some(SEC + SEC / 2), false));
    schedule.sent(Ok(()), 2 * SEC, 0.0);
    assert_eq!(schedule.last_error(), None);
}

#[test]
fn retry_after_is_honoured_up_to_a_limit() {
    for (asked, given) in [(0, 1), (60, 60), (1_000_000, 3600)] {
        let mut schedule = at_first_message(Policy::default());
        schedule.sent(failure(false, Some(asked * SEC)), SEC, 1.0);
        assert_eq!(schedule.step(SEC), wait(Some(SEC + given * SEC), false));
    }
}

#[test]
fn permanent_failures_are_abandoned_sooner_than_transient_ones() {
    for (permanent, attempts) in [(true, 5), (false, 300)] {
        let mut schedule = at_first_message(Policy::default());
        let mut now = Duration::ZERO;
        let mut made = 0;
        let letter = loop {
            match schedule.step(now) {
                Step::Send { revision: 12 } => {
                    made += 1;
                    schedule.sent(failure(permanent, None), now, 1.0);
                }
                Step::Wait {
                    until: Some(until), ..
                } => now = until,
                Step::Record(progress) => {
                    schedule.recorded(&progress, now);
                    break progress.dead_letters[0].clone();
                }
                step => panic!("{step:?}"),
            }
        };
        assert!(made == attempts || !permanent && made > 200, "{made}");
        assert_eq!((letter.from_revision, letter.to_revision), (12, 12));
        assert!(
            letter
                .reason
                .contains(&format!("{made} attempts: target returned 500"))
        );
        if !permanent {
            assert!(now >= Policy::default().give_up_after);
        }
        // Delivery continues with the next revision.
        assert_eq!(schedule.step(now), Step::Scan { after: 12 });
    }
}

#[test]
fn history_that_is_gone_is_a_dead_letter_and_the_rest_is_sent() {
    let mut schedule = Schedule::new(Policy::default(), 10, Duration::ZERO);
    schedule.found(Found::Lost { from: 12, to: 99 }, SEC);
    let progress = record(&schedule, SEC);
    assert_eq!(progress.done_through, 10);
    let letter = &progress.dead_letters[0];
    assert_eq!((letter.from_revision, letter.to_revision), (12, 99));
    assert_eq!(letter.reason, HISTORY_LOST);
    schedule.recorded(&progress, SEC);
    assert_eq!(schedule.step(SEC), Step::Scan { after: 10 });
}

/// The progress recorded in the cluster, and the messages that the target received.
#[derive(Default)]
struct World {
    done_through: i64,
    dead_letters: Vec<DeadLetter>,
    arrived: Vec<i64>,
}

#[derive(Clone, Copy, Debug)]
enum Outcome {
    Delivered,
    /// The message arrives, but the response is lost.
    ResponseLost,
    Failed,
    Refused,
    /// The leader crashes before the action.
    Crash,
    /// The leader crashes after sending or recording.
    CrashAfter,
    /// Recording the progress fails.
    NotRecorded,
}

fn outcomes() -> impl Strategy<Value = Vec<Outcome>> {
    let outcome = prop_oneof![
        6 => Just(Outcome::Delivered),
        1 => Just(Outcome::ResponseLost),
        2 => Just(Outcome::Failed),
        1 => Just(Outcome::Refused),
        1 => Just(Outcome::Crash),
        1 => Just(Outcome::CrashAfter),
        1 => Just(Outcome::NotRecorded),
    ];
    proptest::collection::vec(outcome, 0..200)
}

/// Runs a rule to completion. The revisions in `matching` match it, and those up to `lost` are pruned.
/// Actions have the given outcomes, and succeed once these run out.
fn run(newest: i64, matching: &[i64], lost: i64, outcomes: Vec<Outcome>, world: &mut World) {
    let policy = Policy {
        max_refusals: 2,
        ..Policy::default()
    };
    let mut outcomes = outcomes.into_iter();
    let mut now = Duration::ZERO;
    let mut schedule = Schedule::new(policy.clone(), world.done_through, now);
    loop {
        now += Duration::from_millis(30);
        match schedule.step(now) {
            Step::Wait { until: None, .. } => return,
            Step::Wait {
                until: Some(until), ..
            } => now = now.max(until),
            Step::Scan { after } => {
                let known = |letter: &DeadLetter| letter.reason == HISTORY_LOST;
                let found = if after < lost && !world.dead_letters.iter().any(known) {
                    Found::Lost { from: 1, to: lost }
                } else {
                    match matching.iter().find(|&&revision| revision > after.max(lost)) {
                        Some(&revision) => Found::Message { revision },
                        None => Found::Nothing {
                            through: newest,
                            is_newest: true,
                        },
                    }
                };
                schedule.found(found, now);
            }
            Step::Send { revision } => match outcomes.next().unwrap_or(Outcome::Delivered) {
                Outcome::Delivered | Outcome::NotRecorded => {
                    world.arrived.push(revision);
                    schedule.sent(Ok(()), now, 0.5);
                }
                Outcome::ResponseLost => {
                    world.arrived.push(revision);
                    schedule.sent(failure(false, None), now, 0.5);
                }
                Outcome::Failed => schedule.sent(failure(false, None), now, 0.5),
                Outcome::Refused => schedule.sent(failure(true, None), now, 0.5),
                Outcome::Crash => schedule = Schedule::new(policy.clone(), world.done_through, now),
                Outcome::CrashAfter => {
                    world.arrived.push(revision);
                    schedule = Schedule::new(policy.clone(), world.done_through, now);
                }
            },
            Step::Record(progress) => match outcomes.next().unwrap_or(Outcome::Delivered) {
                Outcome::NotRecorded => schedule.not_recorded(now),
                Outcome::Crash => schedule = Schedule::new(policy.clone(), world.done_through, now),
                outcome => {
                    assert!(progress.done_through >= world.done_through);
                    world.done_through = progress.done_through;
                    world.dead_letters.extend(progress.dead_letters.iter().cloned());
                    schedule.recorded(&progress, now);
                    if matches!(outcome, Outcome::CrashAfter) {
                        schedule = Schedule::new(policy.clone(), world.done_through, now);
                    }
                }
            },
        }
    }
}

proptest! {
    #[test]
    fn each_revision_arrives_in_order_or_is_a_dead_letter(
        matching in proptest::collection::btree_set(1_i64..60, 0..40),
        lost in 0_i64..20,
        outcomes in outcomes(),
    ) {
        let matching: Vec<i64> = matching.into_iter().collect();
        let mut world = World::default();
        run(60, &matching, lost, outcomes, &mut world);
        prop_assert_eq!(world.done_through, 60);

        let is_dead = |revision: i64| {
            let within = |letter: &DeadLetter| (letter.from_revision..=letter.to_revision).contains(&revision);
            world.dead_letters.iter().any(within)
        };
        let mut firsts: Vec<i64> = Vec::new();
        for &revision in &world.arrived {
            if !firsts.contains(&revision) {
                firsts.push(revision);
            }
        }
        prop_assert!(firsts.is_sorted(), "out of order: {:?}", firsts);
        for &revision in &matching {
            prop_assert!(firsts.contains(&revision) || is_dead(revision), "{} is missing", revision);
        }
        prop_assert!(firsts.iter().all(|revision| matching.contains(revision)));
    }
}

#[test]
fn an_hour_of_outage_loses_nothing_and_ends_with_the_next_attempt() {
    let end = 3600 * SEC;
    let made: Vec<i64> = (12..32).collect();
    let mut schedule = Schedule::new(Policy::default(), 10, Duration::ZERO);
    let mut now = Duration::ZERO;
    let mut delivered = Vec::new();
    let mut attempts = 0;
    loop {
        match schedule.step(now) {
            Step::Scan { after } => {
                let next = made.iter().find(|&&revision| revision > after);
                let newest = Found::Nothing {
                    through: 31,
                    is_newest: true,
                };
                schedule.found(next.map_or(newest, |&revision| Found::Message { revision }), now);
            }
            Step::Send { revision } if now < end => {
                assert_eq!(revision, 12, "later messages must wait");
                attempts += 1;
                schedule.sent(failure(false, None), now, 1.0);
            }
            Step::Send { revision } => {
                delivered.push(revision);
                schedule.sent(Ok(()), now, 1.0);
            }
            Step::Record(progress) => {
                assert_eq!(progress.dead_letters, []);
                schedule.recorded(&progress, now);
            }
            Step::Wait { until: None, .. } => break,
            Step::Wait { until, .. } => now = until.unwrap(),
        }
    }
    assert_eq!(delivered, made);
    assert!(attempts < 30, "{attempts} failed attempts");
    assert!(now <= end + 300 * SEC, "delivered {:?} late", now - end);
}
