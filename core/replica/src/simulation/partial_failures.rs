//! Members that still respond to heartbeats, but have lost a link, a disk or their last write.

use super::scenarios::{highest_term, roles, scenario, wait};
use super::world::{FIRST, World};
use super::{faults, network, workload};
use crate::{Member, Stall};

/// Returns whether the member is current, and its stall.
fn health(world: &World, host: usize) -> (bool, Option<Stall>) {
    let check = |member: &Member| (member.is_current(), member.check_progress());
    world.hosts[host].inspect(world.now_ms, check).unwrap()
}

fn revision(world: &World, host: usize) -> i64 {
    world.hosts[host].member().unwrap().state().revision()
}

/// Proposes a value that needs a large packet.
fn write(world: &mut World, host: usize) {
    let member = world.hosts[host].member().unwrap();
    world.hosts[host].spawn(async move { workload::write_large(&member).await });
    wait(world, 500);
}

#[test]
fn a_follower_that_gets_only_heartbeats_is_not_current() {
    scenario(|world| {
        let ([leader, follower, other], term) = (roles(world), highest_term(world));
        faults::links(world, 20_000, faults::drop_large, |_, to| to == follower);
        write(world, leader);
        wait(world, 6_000);
        for _ in 0..12 {
            assert_eq!(health(world, follower), (false, Some(Stall::Lag)));
            assert_eq!([leader, other].map(|host| health(world, host)), [(true, None); 2]);
            wait(world, 1_000);
        }
        wait(world, 10_000);
        assert_eq!(
            (health(world, follower), highest_term(world)),
            ((true, None), term)
        );
    });
}

#[test]
fn a_leader_that_cannot_replicate_steps_down() {
    scenario(|world| {
        let [leader, follower, _] = roles(world);
        faults::links(world, 60_000, faults::drop_large, |from, to| {
            from == leader || to == leader
        });
        write(world, leader);
        wait(world, 6_000);
        assert_eq!(health(world, leader).1, Some(Stall::Replication));
        wait(world, 8_000);
        let term = highest_term(world);
        let before = revision(world, follower);
        wait(world, 30_000);
        assert_ne!(roles(world)[0], leader);
        assert_eq!(highest_term(world), term);
        assert!(revision(world, follower) > before);
    });
}

/// Keeps the chosen machines from connecting, as a firewall that drops packets does.
fn block(world: &mut World, chosen: impl Fn(usize, usize) -> bool) {
    let [leader, one, other] = roles(world);
    faults::links(world, 20_000, |link| link.drops_calls = true, chosen);
    for (from, to) in [(one, leader), (other, leader), (one, other)] {
        network::reset(from, to);
    }
    wait(world, 7_000);
}

#[test]
fn a_leader_that_no_follower_can_call_hands_over() {
    scenario(|world| {
        let [leader, one, other] = roles(world);
        block(world, |_, to| to == leader);
        let term = highest_term(world);
        let before = revision(world, one);
        wait(world, 8_000);
        write(world, one);
        assert_eq!([one, other].map(|host| health(world, host)), [(true, None); 2]);
        assert!(revision(world, one) > before && !health(world, leader).0);
        wait(world, 10_000);
        assert_eq!((health(world, leader), highest_term(world)), ((true, None), term));
    });
}

#[test]
fn followers_that_can_call_nobody_are_stalled_and_keep_their_leader() {
    scenario(|world| {
        let ([leader, follower, _], term) = (roles(world), highest_term(world));
        block(world, |from, _| from != leader);
        assert_eq!(health(world, follower), (true, Some(Stall::Link)));
        wait(world, 18_000);
        assert_eq!(
            (health(world, follower), highest_term(world)),
            ((true, None), term)
        );
    });
}

#[test]
fn a_leader_whose_disk_hangs_hands_over() {
    scenario(|world| {
        let [leader, follower, _] = roles(world);
        world.hosts[leader].sync_ms = super::HUNG;
        wait(world, 14_000);
        assert_eq!(health(world, leader).1, Some(Stall::Disk));
        assert_ne!(roles(world)[0], leader);
        let before = revision(world, follower);
        write(world, follower);
        assert!(revision(world, follower) > before);
    });
}

#[test]
fn a_cluster_that_is_only_slow_keeps_its_leader() {
    scenario(|world| {
        let term = highest_term(world);
        let [leader, ..] = roles(world);
        for sync_ms in [4_000, super::HUNG] {
            world.hosts.iter_mut().for_each(|host| host.sync_ms = sync_ms);
            wait(world, 30_000);
        }
        // A follower whose disk recovers before the leader's rightly takes over.
        world.hosts[leader].sync_ms = 1;
        wait(world, 2_000);
        world.hosts.iter_mut().for_each(|host| host.sync_ms = 1);
        wait(world, 30_000);
        faults::links(
            world,
            30_000,
            |link| (link.bytes_per_ms, link.latency_ms) = (60, 125),
            |_, _| true,
        );
        wait(world, 30_000);
        assert_eq!(highest_term(world), term);
    });
}

/// Makes a write that only the leader and one follower have, and returns its revision.
fn write_without(world: &mut World, absent: usize) -> i64 {
    world.settle();
    workload::rest(true);
    wait(world, 5_000);
    let leader = world.leader().unwrap();
    let before = revision(world, leader);
    world.kill(absent);
    write(world, leader);
    assert_eq!(revision(world, leader), before + 1);
    before + 1
}

#[test]
fn a_member_with_a_damaged_last_write_elects_nobody_who_lacks_it() {
    scenario(|world| {
        let [leader, damaged, absent] = roles(world);
        let written = write_without(world, absent);
        world.kill(leader);
        world.kill(damaged);
        assert!(faults::damage_last_write(world, damaged));
        world.start(absent);
        // The second start finds a log without damage.
        for _ in 0..2 {
            world.kill(damaged);
            world.start(damaged);
            wait(world, 10_000);
            assert_eq!(
                (world.leader(), health(world, damaged).1),
                (None, Some(Stall::Repair))
            );
        }
        world.start(leader);
        wait(world, 10_000);
        assert_eq!([0, 1, 2].map(|host| revision(world, host)), [written; 3]);
        world.kill(leader);
        wait(world, 5_000);
        assert!(world.all_respond(), "the repaired member votes again");
    });
}

#[test]
fn one_intact_log_repairs_the_others() {
    scenario(|world| {
        let [leader, _, absent] = roles(world);
        let written = write_without(world, absent);
        (0..FIRST).for_each(|host| world.kill(host));
        assert!(faults::damage_last_write(world, leader) && faults::damage_last_write(world, absent));
        (0..FIRST).for_each(|host| world.start(host));
        wait(world, 15_000);
        assert_eq!([0, 1, 2].map(|host| revision(world, host)), [written; 3]);
    });
}
