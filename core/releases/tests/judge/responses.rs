//! The comparison of responses on simulated sites. `--nocapture` prints the figures.

use cfgstore_releases::comparison::compare;
use cfgstore_releases::responses::{Class, MAX_SAMPLED_USERS, Response, Responses};

use super::*;

/// A status and a size.
type Page = (u16, u64);

const COMPARING: Limits = Limits {
    compares_responses: true,
    ..LIMITS
};
/// Front pages before and after a wrong password, folder or database name. The size of WordPress's is made up.
const HARMFUL: [(&str, [Page; 2]); 4] = [
    ("Roundcube", [(200, 5_409), (200, 634)]),
    ("phpMyAdmin", [(200, 141_607), (200, 13_260)]),
    ("DokuWiki", [(200, 9_961), (200, 608)]),
    ("WordPress", [(200, 50_000), (302, 0)]),
];

/// Twenty pages, each as both groups get it. The first `count` are `changed`.
fn site(random: &mut SmallRng, changed: [Page; 2], count: usize) -> Vec<[Page; 2]> {
    let mut pages = vec![changed; count];
    pages.resize_with(20, || {
        let status = [302, 304, 404].get(random.random_range(0..15)).unwrap_or(&200);
        [(*status, random.random_range(6.0..18.0_f64).exp2() as u64); 2]
    });
    pages
}

fn facts_of(target: &Target, hosts: &[Responses], canary_requests: u64) -> Observations {
    let mut responses = Responses::default();
    let mut tally = Tally::default();
    for ([stable, canary], users) in hosts.iter().map(Responses::to_report) {
        responses.add_report([&stable, &canary], &users);
    }
    tally.canary.requests = canary_requests;
    Observations {
        steps: vec![(target.clone(), tally)],
        elapsed: LIMITS.wait,
        difference: compare(&responses, target.is_sticky()),
        responses,
        is_last_comparison: target.share() == Some(Share(500_000)),
        ..Observations::default()
    }
}

/// Runs 1%, 10% and 50% on two hosts, each until it has passed or has had 2,048 canary requests. With `users`,
/// the steps are sticky, a few users send most requests, and each visits three pages of their own.
/// Returns the last verdict and the number of all canary requests.
fn run(random: &mut SmallRng, pages: &[[Page; 2]], users: usize) -> (Verdict, u64) {
    // The busiest user is always in the canary, so that even 1% has traffic.
    let user = |number| {
        (
            if number == 0 { 0 } else { random.random::<u32>() },
            random.random::<[u16; 3]>(),
        )
    };
    let users = Vec::from_iter((0..users).map(user));
    let mut exposed = 0;
    for share in [Share(10_000), TENTH, Share(500_000)] {
        let target = if users.is_empty() {
            Target::Requests(share)
        } else {
            Target::Users(share)
        };
        let mut hosts = <[Responses; 2]>::default();
        let mut requests = 0;
        let mut next_look = 2;
        loop {
            let user = users.get((random.random::<f64>().powi(2) * users.len() as f64) as usize);
            let (hash, page) = match user {
                Some((hash, pages)) => (*hash, pages[random.random_range(0..3)]),
                None => random.random(),
            };
            let group = [Group::Stable, Group::Canary][usize::from(share.contains(u64::from(hash) << 32))];
            let (status, bytes) = pages[usize::from(page) % pages.len()][group as usize];
            hosts[random.random_range(0..2)].add(Response {
                group,
                subject: user.map(|_| Subject::new(hash, group)),
                class: Class::of(status, Some(bytes)),
            });
            requests += group as u64;
            if requests < next_look {
                continue;
            }
            next_look *= 2;
            match judge(&facts_of(&target, &hosts, requests), &COMPARING).0 {
                Verdict::Passed => break,
                verdict if verdict == Verdict::Failed || requests >= 2_048 => {
                    return (verdict, exposed + requests);
                }
                _ => {}
            }
        }
        exposed += requests;
    }
    (Verdict::Passed, exposed)
}

#[test]
fn at_most_5_of_1000_harmless_releases_are_stopped() {
    let is_stopped = |seed: &usize| {
        let random = &mut SmallRng::seed_from_u64(*seed as u64);
        let boundary = [96, 128][seed % 2] << random.random_range(0..13);
        let [below, above] = [(200, boundary - 2), (200, boundary + 3)];
        let count = random.random_range(1..=12);
        let pages = site(
            random,
            [[below; 2], [below, above], [above, below]][seed % 3],
            count,
        );
        run(random, &pages, [0, 0, 0, 0, 0, 100, 2_000][seed % 7]).0 != Verdict::Passed
    };
    let stopped = (0..1_000).filter(is_stopped).count();
    println!("{stopped} of 1000 harmless releases were withdrawn or held");
    assert!(stopped <= 5);
}

#[test]
fn an_error_page_is_stopped_also_if_it_is_part_of_the_traffic() {
    for (name, change) in HARMFUL {
        for (percent, users) in [(100, 0), (100, 2_000), (50, 2_000), (25, 0)] {
            let mut ends = Vec::from_iter((0..10).map(|seed| {
                let random = &mut SmallRng::seed_from_u64(seed);
                let pages = site(random, change, percent / 5);
                run(random, &pages, users)
            }));
            ends.sort_by_key(|(_, exposed)| *exposed);
            let withdrawn = ends
                .iter()
                .filter(|(verdict, _)| *verdict == Verdict::Failed)
                .count();
            println!(
                "{name}, {percent}% of the pages, {users} users: {withdrawn} withdrawn, median {:?}",
                ends[5]
            );
            // A small sample of users may only hold its step.
            assert!(ends.iter().all(|(verdict, _)| *verdict != Verdict::Passed));
            assert!(withdrawn == ends.len() || users > 0 && percent < 100);
        }
    }
}

/// Judges a step of 50% with 100 canary requests, and these numbers of responses by group.
fn verdict_on(counts: &[(Page, [u32; 2])]) -> (Verdict, String) {
    let mut host = Responses::default();
    for ((status, bytes), counts) in counts {
        for group in [Group::Stable, Group::Canary] {
            let subject = None;
            let class = Class::of(*status, Some(*bytes));
            (0..counts[group as usize]).for_each(|_| {
                host.add(Response {
                    group,
                    subject,
                    class,
                })
            });
        }
    }
    judge(
        &facts_of(&Target::Requests(Share(500_000)), &[host], 100),
        &COMPARING,
    )
}

#[test]
fn replacing_failures_or_304_is_no_difference() {
    for before in [500, 304] {
        let counts = [
            ((before, 0), [500, 0]),
            ((200, 9_000), [0, 500]),
            ((200, 100), [500, 500]),
        ];
        assert_eq!(verdict_on(&counts).0, Verdict::Passed);
    }
}

#[test]
fn a_rare_page_that_disappears_is_noticed() {
    let (verdict, reason) = verdict_on(&[((200, 141_607), [50, 0]), ((200, 13_260), [950, 1_000])]);
    let expected =
        "0 of 1000 requests with the change got a body of 128 KiB to 192 KiB, and 50 of 1000 without it";
    assert!(
        verdict == Verdict::Failed && reason.contains(expected),
        "{reason}"
    );
}

#[test]
fn a_step_waits_for_missing_and_doubtful_responses() {
    for (counts, expected) in [
        (&[][..], "0 of 100 requests with the change have reported one"),
        (&[((200, 9), [19, 100])], "each group needs 20 requests"),
        (
            &[((200, 9), [100, 83]), ((404, 0), [0, 17])],
            "not yet statistically significant",
        ),
    ] {
        let (verdict, reason) = verdict_on(counts);
        assert!(
            verdict == Verdict::WaitingForTraffic && reason.contains(expected),
            "{reason}"
        );
    }
}

#[test]
fn a_report_with_any_numbers_stays_bounded() {
    let mut responses = Responses::default();
    let random = &mut SmallRng::seed_from_u64(1);
    for _ in 0..3 {
        responses.add_report([&[u64::MAX; 99], &[1]], &random.random::<[u64; 999]>());
        for by_user in [false, true] {
            compare(&responses, by_user);
        }
    }
    assert_eq!(responses.to_report().1.len(), 2 * MAX_SAMPLED_USERS);
}
