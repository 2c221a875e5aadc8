//! Decides the state of each member for `cfgctl cluster status`, and whether a majority of them can commit writes.
//!
//! This member has asked each of the others for a report. If responses are missing, the fault may well be its own, so
//! it first assesses the cluster as a whole, and only then each member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_join::{Address, pb};
use cfgstore_replica::{MemberInfo, PeerCounters, Stall};
use cfgstore_vocabulary::{Finding, Level, NodeState, codes, release_0_6};

use super::client_port::PortFault;
use super::processes::{Processes, is_reporting};
use super::wording::{MajorityFault, MemberContext, MemberFault};
use crate::context::Context;
use crate::features::join::records::{Identity, JoinRecords};

/// The result of asking a member for its report, and of trying its client port.
#[derive(Clone)]
pub(super) struct ProbeResult {
    /// `None` if the member is unreachable. A report without a version means that it was reached, but did not answer.
    pub report: Option<pb::MemberReport>,
    /// A fault that a test of its client port has found.
    pub port_fault: Option<PortFault>,
}

pub(super) struct ProbedMember<'a> {
    pub info: &'a MemberInfo,
    pub probe: ProbeResult,
}

/// Adds the members to the status, and returns the findings about them.
pub(super) fn add_member_statuses(
    ctx: &Context,
    records: &JoinRecords,
    processes: &Processes,
    members: Vec<ProbedMember<'_>>,
    status: &mut pb::ClusterStatus,
) -> Vec<Finding> {
    let newest_revision = reports(&members).map(|report| report.revision).max().unwrap_or(0);
    status.last_backup = reports(&members)
        .map(|report| report.last_backup)
        .max()
        .unwrap_or(0);
    let ca_expiries = reports(&members).map(|report| report.ca_expires);
    status.ca_expires = ca_expiries.filter(|expiry| *expiry > 0).min().unwrap_or(0);

    let majority = Majority::of(ctx, &members, status.has_tokens);
    let majority_finding = majority.fault.map(|fault| fault.into_finding(status.has_tokens));
    let cluster = ClusterView::of(ctx, processes, &members, majority.leader, majority.size);
    let mut findings = Vec::new();
    if !cluster.has_repairable_cause() {
        findings.extend(majority_finding);
    }

    let mut working_voters = 0_usize;
    let mut advice = Vec::new();
    for ProbedMember { info, probe } in members {
        let identity = find_identity(records, info);
        let name = display_name(info, identity);
        let condition = cluster.member_condition(info, &name, &probe);
        let state = condition.state();
        // A member in an unknown state gets the benefit of the doubt.
        let is_working = cluster.leader.is_some() && matches!(state, NodeState::Up | NodeState::Unknown);
        if is_working && !info.is_learner {
            working_voters += 1;
        }

        if let MemberCondition::Faulty(fault) = &condition {
            findings.push(cluster.member_context(info, &name, identity).finding(fault));
        }
        let report = probe.report.unwrap_or_default();
        for mut finding in report.findings.into_iter().map(Finding::from) {
            if finding.level == Level::Advice {
                advice.push(finding);
            } else {
                finding.message = format!("member {name}: {}", finding.message);
                findings.push(finding);
            }
        }

        status.members.push(pb::NodeStatus {
            name,
            role: cluster.role_name(info).to_owned(),
            state: state.name(),
            lag: if report.revision > 0 {
                newest_revision - report.revision
            } else {
                0
            },
            certificate_expires: report.certificate_expires,
            version: report.version,
            retired: false,
            silent: false,
        });
    }

    findings.extend(shared_advice(advice, cluster.answered));
    status.members.sort_by_key(|member| member.name.clone());
    status.failures_tolerated = working_voters.saturating_sub(cluster.majority_size) as u32;
    findings
}

/// Returns the reports of the members that were reached.
fn reports<'a>(members: &'a [ProbedMember<'_>]) -> impl Iterator<Item = &'a pb::MemberReport> {
    members.iter().filter_map(|member| member.probe.report.as_ref())
}

/// Returns the record of a member that has joined with a token.
fn find_identity<'a>(records: &'a JoinRecords, member: &MemberInfo) -> Option<&'a Identity> {
    let is_its_address = |address: &Address| member.peer_urls.contains(&address.peer_url());
    let mut identities = records.nodes().map(|(_, identity)| identity);
    identities.find(|identity| identity.address.as_ref().is_some_and(is_its_address))
}

fn display_name(member: &MemberInfo, identity: Option<&Identity>) -> String {
    match identity {
        Some(identity) => identity.name.clone(),
        None if member.started => member.name.clone(),
        None => format!("{:x}", member.id),
    }
}

/// Returns the advice that all `answered` members have reported, once for each topic. Advice from only some members is
/// dropped, because it is enough that one member follows it. For example, only one has to copy its backups elsewhere.
fn shared_advice(mut advice: Vec<Finding>, answered: usize) -> Vec<Finding> {
    advice.sort_by_key(|finding| finding.topic.name());
    advice
        .chunk_by(|one, other| one.topic == other.topic)
        .filter(|same_topic| same_topic.len() >= answered)
        .map(|same_topic| same_topic[0].clone())
        .collect()
}

/// Whether the voters can commit writes, as far as this member can tell.
struct Majority {
    /// The leader, if it can commit.
    leader: Option<u64>,
    /// The number of voters that form a majority.
    size: usize,
    fault: Option<MajorityFault>,
}

impl Majority {
    fn of(ctx: &Context, members: &[ProbedMember<'_>], has_tokens: bool) -> Majority {
        let voters = || members.iter().filter(|member| !member.info.is_learner);
        let total = voters().count();
        let reached = voters().filter(|voter| voter.probe.report.is_some()).count();
        // A voter that was added but never started may not count toward Raft's majority yet. If there is one, trust
        // Raft's own view of the leader, however few voters were reached.
        let may_commit = reached > total / 2 || voters().any(|voter| !voter.info.started);
        let leader = if may_commit {
            ctx.member.status().leader_id
        } else {
            None
        };

        // With a leader, fewer than three members are still a fault, because they tolerate no failure.
        let fault = if leader.is_none() {
            Some(MajorityFault::NoLeader { reached, total })
        } else if members.len() >= 3 {
            None
        } else if !has_tokens && ctx.config.listen.is_empty() {
            Some(MajorityFault::NoCluster)
        } else {
            Some(MajorityFault::TooFewMembers)
        };
        Majority {
            leader,
            size: total / 2 + 1,
            fault,
        }
    }
}

enum MemberCondition {
    Up,
    /// This member cannot tell, for a reason that has a finding of its own.
    Unknown,
    Faulty(MemberFault),
}

impl MemberCondition {
    fn state(&self) -> NodeState {
        let fault = match self {
            MemberCondition::Up => return NodeState::Up,
            MemberCondition::Unknown => return NodeState::Unknown,
            MemberCondition::Faulty(fault) => fault,
        };
        match fault {
            MemberFault::NotStarted => NodeState::Joining,
            MemberFault::LostAddress
            | MemberFault::Unreachable
            | MemberFault::MissedCaRotation
            | MemberFault::RunsAsHost
            | MemberFault::TooOld { .. }
            | MemberFault::WrongClock { .. }
            | MemberFault::Down => NodeState::Down,
            MemberFault::Stalled { .. } | MemberFault::LostLeader => NodeState::Stalled,
            MemberFault::ReportsNothing => NodeState::Unknown,
            MemberFault::ClientPortClosed { .. } => NodeState::Up,
        }
    }
}

/// This member's conclusions from all answers together.
struct ClusterView<'a> {
    ctx: &'a Context,
    processes: &'a Processes<'a>,
    /// Raft's statistics of each other member, by its id.
    peers: BTreeMap<u64, Arc<PeerCounters>>,
    leader: Option<u64>,
    majority_size: usize,
    /// The number of members that were reached, including this one.
    reached: usize,
    /// The number of those that also sent a report.
    answered: usize,
    /// This member's machine has lost its address.
    has_moved: bool,
    /// This member reaches the others, but they cannot reach it.
    is_unreachable: bool,
    /// The others have replaced the CA without this member.
    has_old_ca: bool,
    /// There is no leader, and two members' clocks differ too much for their certificates.
    has_wrong_clock: bool,
    /// There is no leader, and this member refuses another one for its version.
    refuses_old_member: bool,
}

impl<'a> ClusterView<'a> {
    fn of(
        ctx: &'a Context,
        processes: &'a Processes<'a>,
        members: &[ProbedMember<'_>],
        leader: Option<u64>,
        majority_size: usize,
    ) -> ClusterView<'a> {
        let reached = reports(members).count();
        let answered = reports(members)
            .filter(|report| !report.version.is_empty())
            .count();
        // The one report is this member's own.
        let has_only_own_report = answered == 1;
        let has_moved =
            ctx.config.node.iter().any(|node| processes.has_moved(&node.name)) && has_only_own_report;
        // A question travels on this member's connection, and the answer on the other member's. So if questions were
        // delivered but no answer came, the fault may be that nobody can connect to this member.
        let is_unreachable = has_only_own_report && reached > 1 && (ctx.is_cut_off() || has_moved);

        let probes = || members.iter().map(|member| &member.probe);
        let sees_newer_ca = probes()
            .any(|probe| probe.report.is_none() && probe.port_fault == Some(PortFault::NewerAuthority));
        let sees_other_clock =
            probes().any(|probe| matches!(probe.port_fault, Some(PortFault::ClockSkew(_))));
        let is_refused = |member: &ProbedMember<'_>| ctx.member.refused_version_of(member.info.id).is_some();
        ClusterView {
            ctx,
            processes,
            peers: ctx.member.stats().peers(),
            leader,
            majority_size,
            reached,
            answered,
            has_moved,
            is_unreachable,
            has_old_ca: leader.is_none() && sees_newer_ca,
            has_wrong_clock: leader.is_none() && sees_other_clock,
            refuses_old_member: leader.is_none() && members.iter().any(is_refused),
        }
    }

    /// Returns whether the missing majority has a cause that is easy to repair: an old CA, a wrong clock, an old
    /// version, or this member being unreachable. The finding about the majority is then left out, because it would
    /// advise a restore.
    fn has_repairable_cause(&self) -> bool {
        self.has_old_ca
            || self.has_wrong_clock
            || self.refuses_old_member
            || (self.is_unreachable && self.reached >= self.majority_size)
    }

    fn member_condition(&self, member: &MemberInfo, name: &str, probe: &ProbeResult) -> MemberCondition {
        let is_own = member.id == self.ctx.member_id;
        if let Some(version) = self.ctx.member.refused_version_of(member.id) {
            return MemberCondition::Faulty(MemberFault::TooOld { version });
        }
        if !member.started {
            return MemberCondition::Faulty(MemberFault::NotStarted);
        }
        if (is_own && self.has_moved) || (probe.report.is_none() && self.processes.has_moved(name)) {
            return MemberCondition::Faulty(MemberFault::LostAddress);
        }
        if is_own && self.is_unreachable {
            return MemberCondition::Faulty(MemberFault::Unreachable);
        }
        if is_own && self.has_old_ca {
            return MemberCondition::Faulty(MemberFault::MissedCaRotation);
        }

        let port_fault = probe.port_fault.as_ref();
        match &probe.report {
            Some(report) => self.reachable_member_condition(member, report, port_fault),
            None => self.unreachable_member_condition(member, name, port_fault),
        }
    }

    fn unreachable_member_condition(
        &self,
        member: &MemberInfo,
        name: &str,
        port_fault: Option<&PortFault>,
    ) -> MemberCondition {
        if self.has_old_ca {
            return MemberCondition::Unknown;
        }
        // A member reports without a user, so a report with one comes from an agent.
        let mut machines = self.processes.reports_of_node(name).iter();
        if machines.any(|entry| entry.user.is_some() && is_reporting(entry)) {
            return MemberCondition::Faulty(MemberFault::RunsAsHost);
        }
        // The leader's heartbeats arrive, but this member cannot connect to the leader. That is this member's own stall
        // (`Stall::Link`), which has its own finding, so do not report the leader as down.
        if self.leader == Some(member.id) && self.ctx.member.check_progress() == Some(Stall::Link) {
            return MemberCondition::Unknown;
        }
        match port_fault {
            Some(&PortFault::ClockSkew(secs)) => MemberCondition::Faulty(MemberFault::WrongClock { secs }),
            _ => MemberCondition::Faulty(MemberFault::Down),
        }
    }

    fn reachable_member_condition(
        &self,
        member: &MemberInfo,
        report: &pb::MemberReport,
        port_fault: Option<&PortFault>,
    ) -> MemberCondition {
        if self.is_unreachable {
            return MemberCondition::Unknown;
        }

        // A follower that cannot connect to the leader cannot send its report either. But it sets `wants_other_leader`
        // in its responses to heartbeats, so this member sees the problem if it is the leader.
        let is_blocked = self.leader == Some(self.ctx.member_id)
            && self
                .peers
                .get(&member.id)
                .is_some_and(|peer| peer.wants_other_leader.load(Relaxed));
        let fault = if is_blocked {
            MemberFault::Stalled {
                code: codes::STALLED.to_owned(),
                reason: Stall::Link.to_string(),
            }
        } else if report.version.is_empty() {
            MemberFault::ReportsNothing
        } else if !report.stall.is_empty() {
            let code = match report.stall_code.as_str() {
                "" => release_0_6::code_of_stall(&report.stall),
                code => code,
            };
            MemberFault::Stalled {
                code: code.to_owned(),
                reason: report.stall.clone(),
            }
        } else if report.is_cut_off && self.leader.is_some() {
            MemberFault::LostLeader
        } else if let Some(PortFault::Unreachable(endpoint)) = port_fault {
            MemberFault::ClientPortClosed {
                endpoint: endpoint.clone(),
            }
        } else {
            return MemberCondition::Up;
        };
        MemberCondition::Faulty(fault)
    }

    fn member_context<'m>(
        &self,
        member: &'m MemberInfo,
        name: &'m str,
        identity: Option<&'m Identity>,
    ) -> MemberContext<'m> {
        MemberContext {
            member,
            name,
            identity,
            is_only_voter: self.majority_size == 1 && !member.is_learner,
            has_leader: self.leader.is_some(),
            is_majority_reached: self.reached >= self.majority_size,
        }
    }

    fn role_name(&self, member: &MemberInfo) -> &'static str {
        if self.leader == Some(member.id) {
            "leader"
        } else if member.is_learner {
            "learner"
        } else {
            "voter"
        }
    }
}
