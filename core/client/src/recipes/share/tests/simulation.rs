//! Workers in virtual time, which are paused, killed and cut off, and whose requests commit late or twice.
//!
//! `CFGSTORE_SIMULATION_SEED` selects one seed in place of the fixed ones.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use super::{KeyValue, OwnedPart, Server, ShareConfig, Step, TTL, Worker, spread};
use crate::recipes::share::worker::{Decision, Roles};

const TICK: Duration = Duration::from_millis(25);
const TTL_TICKS: u32 = (TTL.as_millis() / TICK.as_millis()) as u32;
/// Faults strike together, and last for up to this long.
const FAULT_TICKS: u32 = 3 * TTL_TICKS;
/// The most time that a worker spends on its work between two calls.
const WORK_TICKS: u32 = TTL_TICKS / 4;

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    Paused,
    /// Paused, while an agent renews its lease.
    Hung,
    CutOff,
    Killed,
}

enum Phase {
    Working { until: u32 },
    Reading,
    Deciding(Vec<KeyValue>, i64),
    Writing(Step),
}

struct Process {
    lease: i64,
    worker: Worker,
    /// When the server ends the lease. The process counts its locks as lost from then on.
    expires: u32,
    phase: Phase,
    fault: Option<(Fault, u32)>,
}

struct World {
    server: Server,
    config: ShareConfig,
    random: StdRng,
    start: Instant,
    now: u32,
    processes: Vec<Process>,
    /// Requests whose senders have stopped waiting, with the time of their arrival.
    late: Vec<(u32, Step)>,
    /// For each part, the latest lock that any worker got, with its lease.
    latest: Vec<Option<(OwnedPart, i64)>>,
    /// When each part last had an owner.
    owned_at: Vec<u32>,
}

impl World {
    fn start_process(&mut self) {
        let (lease, worker) = self.server.worker(self.config);
        self.processes.push(Process {
            lease,
            worker,
            expires: self.now + TTL_TICKS,
            phase: Phase::Reading,
            fault: None,
        });
    }

    /// Strikes all processes but one with some probability, and starts new ones.
    fn strike(&mut self) {
        let spared = self.random.random_range(0..self.processes.len());
        for (index, process) in self.processes.iter_mut().enumerate() {
            let faults = [Fault::Paused, Fault::Hung, Fault::CutOff, Fault::Killed];
            if let Some(&fault) = faults.get(self.random.random_range(0..9))
                && index != spared
            {
                process.fault = Some((fault, self.now + self.random.random_range(1..FAULT_TICKS)));
            }
        }
        while self.processes.len() < 8 && self.random.random_bool(0.6) {
            self.start_process();
        }
    }

    fn run(&mut self, ticks: u32) {
        for _ in 0..ticks {
            self.now += 1;
            let now = self.now;
            for (_, step) in self.late.extract_if(.., |(arrival, _)| *arrival <= now) {
                self.server.write(step);
            }
            self.keep_leases();
            for index in 0..self.processes.len() {
                if self.processes[index].fault.is_none() {
                    self.advance(index);
                }
            }
            self.check();
        }
    }

    fn keep_leases(&mut self) {
        let now = self.now;
        for process in &mut self.processes {
            process
                .fault
                .take_if(|(fault, until)| *fault != Fault::Killed && *until <= now);
            if let Some((Fault::CutOff, until)) = process.fault
                && let Phase::Writing(step) = std::mem::replace(&mut process.phase, Phase::Reading)
            {
                self.late
                    .push((until + self.random.random_range(0..WORK_TICKS), step));
            }
            let is_renewed = process.fault.is_none_or(|(fault, _)| fault == Fault::Hung);
            if is_renewed && now < process.expires {
                process.expires = now + TTL_TICKS;
            }
        }
        for process in self.processes.extract_if(.., |process| process.expires <= now) {
            self.server.revoke(process.lease);
        }
    }

    fn advance(&mut self, index: usize) {
        let process = &mut self.processes[index];
        process.phase = match std::mem::replace(&mut process.phase, Phase::Reading) {
            Phase::Working { until } if self.now < until => Phase::Working { until },
            Phase::Working { .. } | Phase::Reading => {
                let (kvs, revision) = self.server.read();
                Phase::Deciding(kvs, revision)
            }
            Phase::Deciding(kvs, revision) => {
                match process
                    .worker
                    .decide(&kvs, revision, self.start + TICK * self.now, true)
                    .unwrap()
                {
                    Decision::Write(step) => Phase::Writing(step),
                    Decision::Settled(roles) => return self.report(index, roles),
                }
            }
            Phase::Writing(step) => {
                let luck = self.random.random_range(0..10);
                if luck < 2 {
                    self.late
                        .push((self.now + self.random.random_range(1..TTL_TICKS), step.clone()));
                }
                if luck > 0 {
                    self.server.write(step);
                }
                Phase::Reading
            }
        };
    }

    fn report(&mut self, index: usize, roles: Roles) {
        let lease = self.processes[index].lease;
        for owned in &roles.primary {
            if let Some((earlier, holder)) = self.latest[owned.part].replace((owned.clone(), lease))
                && earlier != *owned
            {
                assert!(earlier.token < owned.token, "a token does not grow");
                // An earlier token never becomes valid again, because a create revision is used once.
                assert!(!self.server.accepts(&earlier), "two tokens are valid");
                let is_alive = self.processes.iter().any(|process| process.lease == holder);
                assert!(!is_alive || earlier.is_given_up(), "two locks count as held");
            }
        }
        let process = &mut self.processes[index];
        process.worker.report(roles);
        process.phase = Phase::Working {
            until: self.now + self.random.random_range(0..WORK_TICKS),
        };
    }

    fn check(&mut self) {
        let state = self.server.store.state();
        for process in &self.processes {
            for owned in &process.worker.reported().primary {
                let is_valid = state
                    .get(&owned.key)
                    .is_some_and(|key| key.create_revision() == owned.token);
                assert!(
                    is_valid && !owned.is_given_up(),
                    "a part was taken from a worker at work"
                );
                if process.fault.is_none() {
                    self.owned_at[owned.part] = self.now;
                }
            }
        }
        let is_hung = |process: &&Process| process.fault.is_some_and(|(fault, _)| fault == Fault::Hung);
        if self.now.is_multiple_of(8) && self.processes.iter().any(|process| is_hung(&process)) {
            // Like a lock, a part stays with a process that hangs.
            let board = super::board::Board::read(&self.server.keys, self.config, &self.server.read().0);
            for process in self.processes.iter().filter(is_hung) {
                for (queue, owned_at) in board.queues.iter().zip(&mut self.owned_at) {
                    if queue.first().is_some_and(|owner| owner.worker == process.lease) {
                        *owned_at = self.now;
                    }
                }
            }
        }
        let longest = self.now - self.owned_at.iter().min().unwrap();
        assert!(
            longest <= 2 * TTL_TICKS,
            "a part has had no running owner for two TTLs"
        );
    }
}

fn simulate(seed: u64) {
    println!("CFGSTORE_SIMULATION_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let config = ShareConfig::new(random.random_range(1..=16), (seed % 3) as i64).unwrap();
    let mut world = World {
        server: Server::new(),
        config,
        random,
        start: Instant::now(),
        now: 0,
        processes: Vec::new(),
        late: Vec::new(),
        latest: vec![None; config.parts],
        owned_at: vec![0; config.parts],
    };
    world.start_process();
    for _ in 0..4 {
        // The faults strike while parts move to a new worker.
        world.start_process();
        let delay = world.random.random_range(0..2 * WORK_TICKS);
        world.run(delay);
        world.strike();
        world.run(FAULT_TICKS + WORK_TICKS);
    }
    world.run(4 * TTL_TICKS);
    let revision = world.server.store.revision();
    world.run(TTL_TICKS);
    assert_eq!(world.server.store.revision(), revision, "the parts keep moving");
    let roles = world.processes.iter().map(|process| process.worker.reported());
    assert!(spread(roles.clone().map(|roles| roles.primary.len())) <= 1);
    let standbys = config.parts * config.standbys.min(world.processes.len() - 1);
    assert_eq!(roles.map(|roles| roles.standby.len()).sum::<usize>(), standbys);
}

#[test]
fn no_part_has_two_owners_and_each_has_one_within_two_ttls() {
    match std::env::var("CFGSTORE_SIMULATION_SEED") {
        Ok(seed) => simulate(seed.parse().unwrap()),
        Err(_) => (0..18).for_each(simulate),
    }
}
