//! What the rule achieves when all workers keep calling.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use super::{Server, ShareConfig, Step, TTL, Worker, spread};
use crate::error::ErrorKind;
use crate::recipes::requests::put;
use crate::recipes::share::board::{MAX_WORKERS, RoleRequest, new_entry_key};
use crate::recipes::share::worker::{Decision, Roles};

struct Group {
    server: Server,
    config: ShareConfig,
    workers: Vec<(i64, Worker)>,
    now: Instant,
    random: StdRng,
    /// Each part that a worker has gained, with that worker and whether it was the part's standby.
    gains: Vec<(usize, i64, bool)>,
}

impl Group {
    fn new(parts: i64, standbys: i64, seed: u64) -> Group {
        Group {
            server: Server::new(),
            config: ShareConfig::new(parts, standbys).unwrap(),
            workers: Vec::new(),
            now: Instant::now(),
            random: StdRng::seed_from_u64(seed),
            gains: Vec::new(),
        }
    }

    fn join(&mut self, config: ShareConfig) -> crate::error::Result<i64> {
        let (lease, worker) = self.server.worker(config);
        let (kvs, revision) = self.server.read();
        self.server
            .write(worker.registration_step(&kvs, revision)?.unwrap());
        self.workers.push((lease, worker));
        Ok(lease)
    }

    fn remove(&mut self, index: usize) -> Roles {
        let (lease, worker) = self.workers.remove(index);
        self.server.revoke(lease);
        worker.reported().clone()
    }

    /// Makes one call of a worker, and returns whether it wrote or had a new result.
    fn call(&mut self, index: usize) -> bool {
        let (lease, worker) = &mut self.workers[index];
        for writes in 0..100 {
            let (kvs, revision) = self.server.read();
            match worker.decide(&kvs, revision, self.now, true).unwrap() {
                Decision::Write(step) => self.server.write(step),
                Decision::Settled(roles) => {
                    let before = worker.reported().clone();
                    let gained = roles
                        .primary
                        .iter()
                        .filter(|owned| !before.primary.contains(owned));
                    let gains =
                        gained.map(|owned| (owned.part, *lease, before.standby.contains(&owned.part)));
                    self.gains.extend(gains);
                    worker.report(roles);
                    return writes > 0 || before != *worker.reported();
                }
            }
        }
        panic!("a call does not end");
    }

    /// Lets the workers call in random order until nothing changes, and checks the outcome.
    fn settle(&mut self) {
        self.gains.clear();
        let is_quiet = (0..100).any(|_| {
            self.workers.shuffle(&mut self.random);
            (0..self.workers.len()).filter(|&index| self.call(index)).count() == 0
        });
        assert!(is_quiet, "the parts keep moving");
        let roles = || self.workers.iter().map(|(_, worker)| worker.reported());
        let mut holders = vec![(0, 0); self.config.parts];
        for roles in roles() {
            roles.primary.iter().for_each(|owned| holders[owned.part].0 += 1);
            roles.standby.iter().for_each(|&part| holders[part].1 += 1);
        }
        let standbys = self.config.standbys.min(self.workers.len() - 1);
        assert_eq!(holders, vec![(1, standbys); self.config.parts]);
        assert!(spread(roles().map(|roles| roles.primary.len())) <= 1);
        assert!(spread(roles().map(|roles| roles.primary.len() + roles.standby.len())) <= 2);
    }

    fn parts_of(&self, index: usize) -> usize {
        self.workers[index].1.reported().primary.len()
    }
}

fn each_history(standbys: std::ops::RangeInclusive<i64>, change: fn(&mut Group, bool)) {
    for seed in 0..12 {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let mut group = Group::new(
            random.random_range(1..=32),
            random.random_range(standbys.clone()),
            seed,
        );
        for _ in 0..random.random_range(1..=6) {
            group.join(group.config).unwrap();
        }
        group.settle();
        for _ in 0..8 {
            let joins = group.workers.len() == 1 || random.random_bool(0.55);
            change(&mut group, joins);
        }
    }
}

#[test]
fn only_the_parts_of_a_worker_that_comes_or_goes_move() {
    each_history(0..=0, |group, joins| {
        if joins {
            let newcomer = group.join(group.config).unwrap();
            group.settle();
            assert!(group.gains.iter().all(|&(_, worker, _)| worker == newcomer));
            assert_eq!(group.gains.len(), group.config.parts / group.workers.len());
        } else {
            let left: Vec<_> = group.remove(0).primary.iter().map(|owned| owned.part).collect();
            group.settle();
            let mut moved: Vec<_> = group.gains.iter().map(|&(part, ..)| part).collect();
            moved.sort();
            assert_eq!(moved, left);
        }
    });
}

#[test]
fn every_new_primary_was_a_standby() {
    each_history(1..=4, |group, joins| {
        let most_moves = if joins {
            group.join(group.config).unwrap();
            group.config.parts / group.workers.len()
        } else {
            2 * group.remove(0).primary.len()
        };
        group.settle();
        assert!(group.gains.iter().all(|&(.., was_standby)| was_standby));
        assert!(group.gains.len() <= most_moves, "{:?}", group.gains);
    });
}

#[test]
fn a_worker_that_makes_no_calls_keeps_its_parts_and_gets_no_others() {
    let mut group = Group::new(12, 0, 0);
    for _ in 0..3 {
        group.join(group.config).unwrap();
    }
    group.settle();
    group.remove(2);
    group.call(0);
    assert_eq!(group.parts_of(0), 6);
    group.now += TTL / 4;
    group.call(0);
    assert_eq!((group.parts_of(0), group.call(0)), (8, false));
    assert!((group.workers[1].1.reported().primary.iter()).all(|owned| group.server.accepts(owned)));
    group.settle();
}

#[test]
fn a_late_step_of_a_standby_does_not_remove_it_once_it_is_primary() {
    let mut group = Group::new(3, 1, 0);
    let [primary, standby, asker] = [(); 3].map(|()| group.join(group.config).unwrap());
    let request = RoleRequest {
        for_primary: true,
        token: group.server.store.revision() + 1,
        is_ready: true,
    };
    for (part, lease, value) in [
        (0, primary, String::new()),
        (0, standby, String::new()),
        (0, asker, request.text()),
        (1, primary, String::new()),
        (1, standby, String::new()),
        (2, standby, String::new()),
        (2, primary, String::new()),
    ] {
        let key = new_entry_key(&group.server.keys, part, lease, 0);
        group.server.write(Step {
            writes: vec![put(key, value, lease)],
            ..Step::default()
        });
    }
    let (kvs, revision) = group.server.read();
    let Ok(Decision::Write(late)) = group.workers[1].1.decide(&kvs, revision, group.now, true) else {
        panic!("the standby does not make way for the worker that asks");
    };
    group.remove(0);
    group.call(0);
    group.server.write(late);
    let parts = &group.workers[0].1.reported().primary;
    assert_eq!(parts.len(), 3);
    assert!(parts.iter().all(|owned| group.server.accepts(owned)));
    group.settle();
}

#[test]
fn a_worker_that_may_not_claim_still_hands_over() {
    let mut group = Group::new(2, 0, 0);
    let writes = |group: &mut Group, index: usize| {
        let (kvs, revision) = group.server.read();
        let next = group.workers[index].1.decide(&kvs, revision, group.now, false);
        matches!(next.unwrap(), Decision::Write(_))
    };
    for index in 0..2 {
        group.join(group.config).unwrap();
        assert!(!writes(&mut group, index) && group.call(index));
    }
    group.call(0);
    assert!(writes(&mut group, 0));
}

#[test]
fn the_limits_hold() {
    let kind = |parts, standbys| ShareConfig::new(parts, standbys).unwrap_err().kind;
    assert_eq!([kind(0, 0), kind(1, -1)], [ErrorKind::InvalidArgument; 2]);
    assert_eq!([kind(1025, 0), kind(1, 5)], [ErrorKind::TooLarge; 2]);

    let mut group = Group::new(1024, 4, 0);
    for _ in 0..2 {
        group.join(group.config).unwrap();
        group.settle();
    }

    let mut group = Group::new(1, 0, 0);
    let outcomes = (0..=MAX_WORKERS).map(|_| group.join(group.config).err().map(|error| error.kind));
    let first_failure = outcomes
        .enumerate()
        .find_map(|(index, kind)| Some((index, kind?)));
    assert_eq!(first_failure, Some((MAX_WORKERS, ErrorKind::Exhausted)));
}

#[test]
fn of_two_workers_that_disagree_only_one_is_admitted() {
    let mut server = Server::new();
    let workers = [8, 16].map(|parts| server.worker(ShareConfig::new(parts, 0).unwrap()).1);
    let (kvs, revision) = server.read();
    for worker in &workers {
        server.write(worker.registration_step(&kvs, revision).unwrap().unwrap());
    }
    let (kvs, revision) = server.read();
    assert!(workers[0].registration_step(&kvs, revision).unwrap().is_none());
    let message = workers[1]
        .registration_step(&kvs, revision)
        .err()
        .unwrap()
        .message;
    assert!(
        message.contains(r#""parts=8 standbys=0", not "parts=16 standbys=0""#),
        "{message}"
    );
}
