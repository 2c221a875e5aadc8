//! The state of each member, and of their majority.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_client::health::NodeState::{Down, Joining, Stalled, Unknown, Up};
use cfgstore_client::health::Topic::{Member, Stall};
use cfgstore_client::health::{Level, Topic, UNSTALL};
use cfgstore_join::{Address, pb};
use cfgstore_replica::MemberInfo;
use cfgstore_replica::Stall::Link;

use super::client_port::Fault;
use super::processes::{Processes, is_reporting};
use crate::context::Context;
use crate::features::join::records::Records;

const START: &str = "start its cfgstored, or check the network";
const UPGRADE: &str =
    "upgrade it if it is older, or read its log and check that it can reach this member's peer port";

type Reports<'a> = Vec<(&'a MemberInfo, Option<pb::MemberReport>, Option<Fault>)>;

/// Returns the leader, if it can commit, and the size of a majority.
fn judge_majority(ctx: &Context, members: &Reports, status: &mut pb::ClusterStatus) -> (Option<u64>, usize) {
    let voters = || members.iter().filter(|it| !it.0.is_learner);
    let (total, reached) = (voters().count(), voters().filter(|it| it.1.is_some()).count());
    // A voter that was added and never started does not count yet.
    let may_commit = reached > total / 2 || voters().any(|it| !it.0.started);
    let leader = ctx.member.status().leader_id.filter(|_| may_commit);
    if leader.is_none() {
        let message = format!("there is no leader, so writes fail: {reached} of {total} voters respond");
        let start = "start the missing members. Only if they are lost for good,";
        let remedy = match status.has_tokens {
            _ if reached > total / 2 => "if this lasts, check the members' logs and network".to_owned(),
            true => format!(
                "{start} run `cfgctl backup create` and, if that succeeds, `cfgctl backup restore` on one survivor; see docs/lost-cluster.md"
            ),
            false => format!("{start} restart one survivor with --force-new-cluster"),
        };
        status.findings.push(Topic::Leader.problem(message, &remedy));
    } else if members.len() < 3 {
        let too_few = "it takes three members to survive the loss of any one";
        let (message, remedy) = match (status.has_tokens, ctx.config.listen.is_empty()) {
            (true, _) => (
                too_few,
                "`cfgctl token create member` prints the command that adds one",
            ),
            (false, true) => (
                "this host is in no cluster, and has a store of its own",
                ctx.unless_data_is_lost("run `cfgctl join TOKEN`, or begin a cluster with `cfgctl cluster create --address ADDRESS`"),
            ),
            (false, false) => (too_few, "see docs/manual-cluster.md"),
        };
        status.findings.push(Topic::Member.advice(message, remedy));
    }
    (leader, total / 2 + 1)
}

/// Says how a member gets a new address.
fn relocation(member: &MemberInfo, has_joined: bool, is_only_voter: bool) -> String {
    let MemberInfo { id, name, .. } = member;
    match (has_joined, is_only_voter) {
        (false, _) => format!("run `cfgctl member update {id:x} --peer-urls URL` on another member"),
        (true, false) => format!(
            "run `cfgctl token create member` on a working member, and `cfgctl join TOKEN --address NEW` on {name}"
        ),
        (true, true) => format!(
            "run `cfgctl backup create` and `cfgctl backup restore --address NEW --name {name}` on it; \
             docs/lost-cluster.md says how the other machines follow"
        ),
    }
}

pub(super) fn judge(
    ctx: &Context,
    records: &Records,
    processes: &Processes,
    members: Reports,
    status: &mut pb::ClusterStatus,
) {
    let reports = || members.iter().filter_map(|it| it.1.as_ref());
    let revision = reports().map(|it| it.revision).max().unwrap_or(0);
    status.last_backup = reports().map(|it| it.last_backup).max().unwrap_or(0);
    let ca_ends = reports().map(|it| it.ca_expires).filter(|at| *at > 0);
    status.ca_expires = ca_ends.min().unwrap_or(0);
    let ((leader, majority), mut working) = (judge_majority(ctx, &members, status), 0_usize);
    let answered = reports().filter(|it| !it.version.is_empty()).count();
    let has_moved = ctx.config.node.iter().any(|it| processes.has_moved(&it.name)) && answered == 1;
    // Answers come on the others' connections, so a member that they cannot reach must not blame them.
    let reached = reports().count();
    let is_unreachable = answered == 1 && reached > 1 && (ctx.is_cut_off() || has_moved);
    let has_old_ca = leader.is_none()
        && members
            .iter()
            .any(|it| it.1.is_none() && it.2 == Some(Fault::NewerAuthority));
    // A restore would be the wrong remedy.
    let has_wrong_clock = leader.is_none() && members.iter().any(|it| matches!(it.2, Some(Fault::Clock(_))));
    if has_old_ca || has_wrong_clock || is_unreachable && reached >= majority {
        status.findings.clear();
    }
    let (peers, mut advice) = (ctx.member.stats().peers(), Vec::new());
    for (member, report, port) in members {
        let is_its = |at: &Address| member.peer_urls.contains(&at.peer_url());
        let identity = records.nodes().find(|it| it.1.address.iter().any(is_its));
        let id = format!("{:x}", member.id);
        let name = identity.map_or(if member.started { &member.name } else { &id }, |it| &it.1.name);
        let or_remove = |first: &str| match identity {
            _ if leader.is_none() => first.to_owned(),
            Some(_) => format!("{first}; if it is lost, run `cfgctl cluster remove {name}` and join another"),
            None => format!("{first}; if it is lost, run `cfgctl member remove {id}`"),
        };
        let mut note = |state, topic: Topic, what: &str, remedy: &str| {
            let finding = if state == Unknown {
                Topic::warning
            } else {
                Topic::problem
            };
            status
                .findings
                .push(finding(topic, format!("member {name} {what}"), remedy));
            state
        };
        let (at, is_own) = (member.peer_urls.join(", "), member.id == ctx.member_id);
        let finish = or_remove(identity.map_or(START, |_| "repeat `cfgctl join` on it"));
        let mut relocate = relocation(member, identity.is_some(), majority == 1 && !member.is_learner);
        if identity.is_some() && leader.is_none() && reached < majority {
            relocate = format!("{relocate}; {}", cfgstore_join::enroll::MAJORITY_HAS_MOVED);
        }
        let after_dns = |remedy: &str| match identity
            .and_then(|it| it.1.address.as_ref())
            .is_some_and(Address::is_name)
        {
            true => {
                format!("if it has just started, wait a minute for the caches of DNS. Otherwise {remedy}")
            }
            false => remedy.to_owned(),
        };
        // A follower that cannot send its report still responds to heartbeats.
        let is_blocked = leader == Some(ctx.member_id)
            && peers
                .get(&member.id)
                .is_some_and(|it| it.wants_other_leader.load(Relaxed));
        let state = match &report {
            _ if !member.started => note(Joining, Member, "has not finished joining", &finish),
            _ if is_own && has_moved || report.is_none() && processes.has_moved(name) => {
                let what = format!("no longer has its address {at}");
                note(Down, Topic::Address, &what, &after_dns(&relocate))
            }
            _ if is_own && is_unreachable => {
                let what = format!("reaches the others, but they cannot reach it at {at}");
                let remedy = format!("open that port. If the address has changed, {relocate}");
                note(Down, Topic::Address, &what, &after_dns(&remedy))
            }
            _ if is_own && has_old_ca => {
                let what = "has missed a rotation of the CA, and the others work without it";
                let remedy = format!(
                    "check the peer ports. If its disk was reverted, run `cfgctl cluster remove {name}` and \
                     `cfgctl token create member` on a working member, and `cfgctl join TOKEN` on {name}"
                );
                note(Down, Topic::Certificate, what, &remedy)
            }
            None if has_old_ca => Unknown,
            // A member reports without a user.
            None if processes
                .of_node(name)
                .iter()
                .any(|it| it.user.is_some() && is_reporting(it)) =>
            {
                let remedy =
                    "run `cfgctl token create member` on a working member, and `cfgctl join TOKEN` on it";
                note(
                    Down,
                    Member,
                    "is down, and its machine runs as an application host",
                    remedy,
                )
            }
            // Its heartbeats arrive, and this member's own stall names the cause.
            None if leader == Some(member.id) && ctx.member.check_progress() == Some(Link) => Unknown,
            None => match port {
                Some(Fault::Clock(secs)) => {
                    let what = format!("runs, but its clock differs from this member's by {secs} seconds");
                    note(
                        Down,
                        Member,
                        &what,
                        "correct the wrong one, for example with `timedatectl set-ntp true`",
                    )
                }
                _ => note(Down, Member, "is down", &after_dns(&or_remove(START))),
            },
            Some(_) if is_unreachable => Unknown,
            Some(_) if is_blocked => note(Stalled, Stall, &format!("is stalled: {Link}"), UNSTALL),
            Some(it) if it.version.is_empty() => note(Unknown, Member, "runs, but reports nothing", UPGRADE),
            Some(it) if !it.stall.is_empty() => {
                note(Stalled, Stall, &format!("is stalled: {}", it.stall), UNSTALL)
            }
            Some(it) if it.is_cut_off && leader.is_some() => {
                note(Stalled, Stall, "has lost the leader", UNSTALL)
            }
            Some(_) => Up,
        };
        if let (Up, Some(Fault::Unreachable(endpoint))) = (state, port) {
            let what = format!("runs, but its client port {endpoint} is unreachable");
            note(
                Up,
                Topic::Address,
                &what,
                "open that port to all members and application hosts",
            );
        }
        working += usize::from(!member.is_learner && leader.is_some() && matches!(state, Up | Unknown));
        let report = report.unwrap_or_default();
        for mut it in report.findings {
            if Level::of(&it.level) == Some(Level::Advice) {
                advice.push(it);
                continue;
            }
            it.message = format!("member {name}: {}", it.message);
            status.findings.push(it);
        }
        let role = if member.is_learner { "learner" } else { "voter" };
        let shown = Some(report.revision).filter(|it| *it > 0);
        status.members.push(pb::NodeStatus {
            name: name.clone(),
            role: if leader == Some(member.id) { "leader" } else { role }.to_owned(),
            state: state.name(),
            lag: shown.map_or(0, |shown| revision - shown),
            certificate_expires: report.certificate_expires,
            version: report.version,
            retired: false,
            silent: false,
        });
    }
    // It is enough that one member follows a piece of advice.
    advice.sort_by_key(|it| it.topic.clone());
    let shared = advice
        .chunk_by(|a, b| a.topic == b.topic)
        .filter(|it| it.len() >= answered);
    status.findings.extend(shared.map(|it| it[0].clone()));
    status.members.sort_by_key(|it| it.name.clone());
    status.failures_tolerated = working.saturating_sub(majority) as u32;
}
