//! Scenarios that random faults rarely produce.

use super::runs::in_virtual_time;
use super::world::{FIRST, World, random};
use super::{checks, faults, network};

/// A leader that has lost its quorum refuses writes until the quorum returns, possibly in the same term.
/// Followers must retry the probes that it refused meanwhile.
#[test]
fn all_members_write_again_when_their_leader_regains_its_quorum() {
    let violation = in_virtual_time(1, || {
        let mut world = World::new();
        world.run(15_000);
        // With two of three members running, the follower cannot be elected without reaching the leader.
        let leader = world.leader();
        if let Some(other) = (0..FIRST).find(|host| Some(*host) != leader) {
            world.kill(other);
        }
        for _ in 0..20 {
            // The cut lasts longer than the keep-alive timeout.
            let lasts_ms = random(5_000, 7_000);
            faults::links(&mut world, lasts_ms, faults::cut, |_, _| true);
            world.run(world.now_ms + lasts_ms);
            let deadline = world.now_ms + 60_000;
            while !world.all_respond() && checks::violation().is_none() {
                if world.now_ms > deadline {
                    checks::violated(format!("a member cannot write: {}", world.describe()));
                }
            }
        }
        let violation = checks::violation();
        drop(world);
        network::clear();
        violation
    });
    assert_eq!(violation, None);
}
