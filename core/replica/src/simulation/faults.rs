//! Fault injection. Each fault starts at a random time, and later ends or is repaired.

use std::path::Path;
use std::sync::Arc;

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::checks;
use super::host::damage;
use super::network::{self, Link};
use super::world::{FIRST, Role, World, random};
use crate::disk::Disk;
use crate::disk::sim::{SimDisk, Survival};
use crate::position::Position;
use crate::restore::restore_on;
use crate::snapshot::{self, SnapshotDir};
use crate::wal::format::{FRAME_HEADER_BYTES, Frame, SECTOR_BYTES, SegmentHeader};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    Kill,
    KillLeader,
    ShutDown,
    RollingRestart,
    PowerCut,
    PowerCutWhileWriting,
    PowerCutOfAll,
    Pause,
    PauseLeader,
    Stutter,
    Isolate,
    IsolateLeader,
    Split,
    OneWayCut,
    ResetConnections,
    LeaderSeemsDead,
    HighLatency,
    LowBandwidth,
    LossyLinks,
    ClockAhead,
    ClockBehind,
    ClockDrift,
    SlowDisk,
    FailedWrite,
    FullDisk,
    DamagedSnapshot,
    RemovedSnapshot,
    RemovedDirectory,
    AddMember,
    RemoveMember,
    LostDirectory,
    MoveLeader,
    Restore,
    RestoreWithoutOne,
    SmallPacketsOnly,
    HungDisk,
    DamagedLastWrite,
}

pub(super) const ALL: [Fault; 37] = [
    Fault::Kill,
    Fault::KillLeader,
    Fault::ShutDown,
    Fault::RollingRestart,
    Fault::PowerCut,
    Fault::PowerCutWhileWriting,
    Fault::PowerCutOfAll,
    Fault::Pause,
    Fault::PauseLeader,
    Fault::Stutter,
    Fault::Isolate,
    Fault::IsolateLeader,
    Fault::Split,
    Fault::OneWayCut,
    Fault::ResetConnections,
    Fault::LeaderSeemsDead,
    Fault::HighLatency,
    Fault::LowBandwidth,
    Fault::LossyLinks,
    Fault::ClockAhead,
    Fault::ClockBehind,
    Fault::ClockDrift,
    Fault::SlowDisk,
    Fault::FailedWrite,
    Fault::FullDisk,
    Fault::DamagedSnapshot,
    Fault::RemovedSnapshot,
    Fault::RemovedDirectory,
    Fault::AddMember,
    Fault::RemoveMember,
    Fault::LostDirectory,
    Fault::MoveLeader,
    Fault::Restore,
    Fault::RestoreWithoutOne,
    Fault::SmallPacketsOnly,
    Fault::HungDisk,
    Fault::DamagedLastWrite,
];

const HOUR_MS: i64 = 3_600_000;

/// Injects a fault if the cluster's state allows it. Returns whether it was injected.
pub(super) fn begin(world: &mut World, fault: Fault) -> bool {
    let members = world.with_member();
    let Some(&any) = members.choose(&mut rand::rng()) else {
        return false;
    };
    let leader = world.leader().unwrap_or(any);
    let lasts_ms = random(200, 20_000);
    tracing::info!(?fault, any, leader, lasts_ms, "a fault begins");
    checks::note((fault as u32, any));
    match fault {
        Fault::Kill => restart(world, any, lasts_ms, World::kill),
        Fault::KillLeader => restart(world, leader, lasts_ms, World::kill),
        Fault::ShutDown => world.hosts[any].shut_down(),
        Fault::RollingRestart => {
            for (number, host) in members.into_iter().enumerate() {
                world.after(number as u64 * 8_000, move |world| world.hosts[host].shut_down());
            }
        }
        Fault::PowerCut => restart(world, any, lasts_ms, cut_power),
        Fault::PowerCutWhileWriting => {
            let disk = &world.hosts[any].disk;
            disk.cut_at(disk.operations() + random(1, 12));
        }
        Fault::PowerCutOfAll => {
            for host in members {
                restart(world, host, random(100, 10_000), cut_power);
            }
        }
        Fault::Pause => world.hosts[any].paused_until_ms = world.now_ms + lasts_ms,
        Fault::PauseLeader => world.hosts[leader].paused_until_ms = world.now_ms + lasts_ms,
        Fault::Stutter => {
            for number in 0..20 {
                world.after(number * 700, move |world| {
                    world.hosts[any].paused_until_ms = world.now_ms + random(50, 650);
                });
            }
        }
        Fault::Isolate => links(world, lasts_ms, cut, move |from, to| from == any || to == any),
        Fault::IsolateLeader => links(world, lasts_ms, cut, move |from, to| {
            from == leader || to == leader
        }),
        Fault::Split => {
            let side = random(1, 31);
            let is_apart = move |from: usize, to: usize| (side >> from) & 1 != (side >> to) & 1;
            links(world, lasts_ms, cut, is_apart);
        }
        Fault::OneWayCut => {
            let other = *members.choose(&mut rand::rng()).unwrap_or(&any);
            let all = random(0, 2) == 0;
            links(world, lasts_ms, cut, move |from, to| {
                from == any && (all || to == other)
            });
        }
        Fault::ResetConnections => members.iter().for_each(|other| network::reset(any, *other)),
        Fault::LeaderSeemsDead => {
            links(world, lasts_ms, refuse, move |_, to| to == leader);
            members.iter().for_each(|other| network::reset(leader, *other));
        }
        Fault::HighLatency => {
            let latency_ms = random(20, 125);
            let longer =
                move |link: &mut Link| (link.latency_ms, link.jitter_ms) = (latency_ms, latency_ms / 4);
            links(world, 2 * lasts_ms, longer, |_, _| true);
        }
        Fault::LowBandwidth => {
            let bytes_per_ms = random(60, 1_250);
            links(
                world,
                2 * lasts_ms,
                move |link| link.bytes_per_ms = bytes_per_ms,
                |_, _| true,
            );
        }
        Fault::LossyLinks => {
            let lost_percent = random(1, 20) as u32;
            links(
                world,
                lasts_ms,
                move |link| link.lost_percent = lost_percent,
                |_, _| true,
            );
        }
        Fault::ClockAhead => {
            let ahead = [50, 5_000, HOUR_MS, 87_660 * HOUR_MS]
                .choose(&mut rand::rng())
                .copied();
            set_date(world, any, ahead.unwrap_or_default(), lasts_ms);
        }
        Fault::ClockBehind => set_date(
            world,
            any,
            -random(50, 30 * HOUR_MS as u64).cast_signed(),
            lasts_ms,
        ),
        Fault::ClockDrift => {
            world.hosts[any].drift_ppm = rand::rng().random_range(-10_000..10_000);
            world.after(5 * lasts_ms, move |world| world.hosts[any].drift_ppm = 0);
        }
        Fault::SlowDisk => {
            world.hosts[any].sync_ms = random(20, 3_000);
            world.after(lasts_ms, move |world| world.hosts[any].sync_ms = 1);
        }
        Fault::HungDisk => {
            world.hosts[any].sync_ms = super::HUNG;
            world.after(2 * lasts_ms, move |world| world.hosts[any].sync_ms = 1);
        }
        Fault::SmallPacketsOnly => {
            links(world, 2 * lasts_ms, drop_large, move |from, to| {
                from == any || to == any
            });
            world.request(|member| async move { super::workload::write_large(&member).await });
        }
        Fault::DamagedLastWrite => {
            if !world.may_lose(any) {
                return false;
            }
            restart(world, any, lasts_ms, World::kill);
            return damage_last_write(world, any);
        }
        Fault::FailedWrite => {
            let disk = &world.hosts[any].disk;
            disk.fail_at(disk.operations() + random(1, 30));
        }
        Fault::FullDisk => {
            let disk = &world.hosts[any].disk;
            disk.set_capacity(Some(disk.used() + random(0, 50_000) as usize));
            world.after(2 * lasts_ms, move |world| {
                world.hosts[any].disk.set_capacity(None)
            });
        }
        Fault::DamagedSnapshot => {
            let flip_a_byte = |disk: &SimDisk, path: &Path| damage(disk, path, random(0, 4_000) as usize);
            return world.may_lose(any) && spoil_snapshot(world, any, flip_a_byte);
        }
        Fault::RemovedSnapshot => return world.may_lose(any) && spoil_snapshot(world, any, SimDisk::unlink),
        Fault::RemovedDirectory => {
            if !world.may_lose(any) {
                return false;
            }
            // Unlike after `LostDirectory`, the process runs on until it has noticed.
            world.hosts[any].disk.displace_all();
            world.roles[any] = Role::Lost;
        }
        Fault::AddMember => return add_member(world),
        Fault::RemoveMember => {
            let chosen = checks::members().choose(&mut rand::rng()).cloned();
            // The remaining members must still tolerate the loss of one member's data.
            let Some((id, _)) = chosen.filter(|_| checks::voters() > FIRST) else {
                return false;
            };
            world.request(|member| async move { drop(member.remove_member(id).await) });
        }
        Fault::LostDirectory => {
            if !world.may_lose(any) {
                return false;
            }
            world.wipe(any, Role::Lost);
        }
        Fault::MoveLeader => {
            let chosen = checks::members().choose(&mut rand::rng()).cloned();
            let (Some(member), Some((id, _))) = (world.hosts[leader].member(), chosen) else {
                return false;
            };
            world.hosts[leader].spawn(async move { drop(member.move_leader(id).await) });
        }
        Fault::Restore => return restore(world, false),
        Fault::RestoreWithoutOne => return restore(world, true),
    }
    true
}

/// Stops a machine's process and starts it again later.
fn restart(world: &mut World, host: usize, after_ms: u64, end: impl Fn(&mut World, usize)) {
    end(world, host);
    world.after(after_ms, move |world| world.start(host));
}

pub(super) fn cut_power(world: &mut World, host: usize) {
    let kinds = Survival::ALL;
    let survival = kinds
        .choose(&mut rand::rng())
        .copied()
        .unwrap_or(Survival::Nothing);
    let now_ms = world.now_ms;
    world.hosts[host].cut_power(survival, now_ms);
}

pub(super) fn cut(link: &mut Link) {
    link.is_cut = true;
}

pub(super) fn drop_large(link: &mut Link) {
    // h2 splits a larger frame into two writes, the first of 1 KiB.
    link.max_bytes = 1_000;
}

pub(super) fn refuse(link: &mut Link) {
    link.refuses = true;
}

/// Changes the selected links for `lasts_ms`.
pub(super) fn links(
    world: &mut World,
    lasts_ms: u64,
    change: impl Fn(&mut Link),
    chosen: impl Fn(usize, usize) -> bool,
) {
    let hosts = world.hosts.len();
    let pairs = (0..hosts).flat_map(|from| (0..hosts).map(move |to| (from, to)));
    let pairs: Vec<_> = pairs
        .filter(|(from, to)| from != to && chosen(*from, *to))
        .collect();
    for (from, to) in &pairs {
        network::change(*from, *to, &change);
    }
    world.after(lasts_ms, move |_| {
        for (from, to) in pairs {
            network::change(from, to, |link| *link = Link::default());
        }
    });
}

fn set_date(world: &mut World, host: usize, ahead_ms: i64, lasts_ms: u64) {
    world.hosts[host].date_ahead_ms = ahead_ms;
    world.after(5 * lasts_ms, move |world| world.hosts[host].date_ahead_ms = 0);
}

/// Adds a member on a spare machine. Returns `false` if no machine is spare.
pub(super) fn add_member(world: &mut World) -> bool {
    let Some(spare) = world.roles.iter().position(|role| *role == Role::Spare) else {
        return false;
    };
    let url = format!("http://{}", network::address(spare));
    let learner = random(0, 3) == 0;
    world.request(|member| async move { drop(member.add_member(vec![url], learner).await) });
    true
}

/// Corrupts one byte in the last frame of a stopped member's log, if its newest segment has one.
pub(super) fn damage_last_write(world: &mut World, host: usize) -> bool {
    let (dir, disk) = (Path::new("/simulated/wal"), world.hosts[host].disk.clone());
    let names = disk.list(dir).unwrap_or_default();
    let Some(name) = names.iter().filter(|name| name.ends_with(".wal")).max() else {
        return false;
    };
    let bytes = disk.content(&dir.join(name));
    let salt = SegmentHeader::decode(&bytes).unwrap().salt;
    let mut offsets = (0..bytes.len()).step_by(SECTOR_BYTES).rev();
    let Some((offset, frame)) = offsets.find_map(|at| Some((at, Frame::decode(&bytes[at..], salt)?))) else {
        return false;
    };
    let within = random(0, (FRAME_HEADER_BYTES + frame.payload_bytes) as u64);
    damage(&disk, &dir.join(name), offset + within as usize);
    world.damaged = Some(host);
    true
}

/// Applies `spoil` to the newest snapshot file, if there is one.
fn spoil_snapshot(world: &mut World, host: usize, spoil: impl FnOnce(&SimDisk, &Path)) -> bool {
    let dir = Path::new("/simulated/snapshot");
    let disk = world.hosts[host].disk.clone();
    let names = disk.list(dir).unwrap_or_default();
    let Some(name) = names.iter().filter(|name| name.ends_with(".snap")).max() else {
        return false;
    };
    world.damaged = Some(host);
    spoil(&disk, &dir.join(name));
    true
}

/// Restores a backup of the newest state as a new cluster. With `without_one`, one initial member starts
/// empty.
fn restore(world: &mut World, without_one: bool) -> bool {
    let serving = world.serving();
    let newest = serving.iter().max_by_key(|(_, member)| member.state().revision());
    let Some((_, member)) = newest else { return false };
    let state = member.state();
    for host in 0..world.hosts.len() {
        world.wipe(host, Role::Spare);
    }
    let store = copy(&state);
    world.token = format!("restored {}", world.now_ms);
    checks::begin(&store.state());
    let unrestored = without_one.then(|| random(0, FIRST as u64) as usize);
    for host in 0..FIRST {
        let role = world.first_role();
        if let Role::Member(bootstrap) = &role
            && unrestored != Some(host)
        {
            let config = world.config(host, bootstrap.clone());
            let disk = Arc::new(world.hosts[host].disk.clone());
            restore_on(disk, &config, &store).expect("an empty disk takes a restored state");
        }
        world.roles[host] = role;
        world.after(random(0, 5_000), move |world| world.start(host));
    }
    true
}

/// Copies a state into a new store through a snapshot file.
fn copy(state: &Arc<cfgstore_store::State>) -> cfgstore_store::Store {
    let disk = Arc::new(SimDisk::default());
    let position = Position {
        log_id: Some(crate::wal::format::LogId {
            term: 1,
            leader: 1,
            index: 1,
        }),
        membership: Arc::default(),
        state: state.clone(),
    };
    let written = SnapshotDir::open(disk.clone(), "/copy".into(), 1)
        .and_then(|snapshots| snapshots.write(&position))
        .and_then(|info| snapshot::load(&*disk, &info.expect("it has an entry").file.path, 1));
    written.expect("an empty disk takes a snapshot").0
}
