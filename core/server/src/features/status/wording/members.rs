//! Words the findings of the status about the members. The remedies differ between a cluster with join tokens and one
//! that is set up by hand.

use cfgstore_common::version::OLDEST_SUPPORTED_VERSION;
use cfgstore_join::Address;
use cfgstore_replica::MemberInfo;
use cfgstore_vocabulary::remedies::UNSTALL;
use cfgstore_vocabulary::{Finding, Topic};

use crate::features::join::records::Identity;

const START_REMEDY: &str = "start its cfgstored, or check the network";
const NO_REPORT_REMEDY: &str = "read its log and check that it can reach this member's peer port";

/// Why the members together fail, or would fail with the loss of one.
pub enum MajorityFault {
    /// Only `reached` of the `total` voters respond, or they cannot agree on a leader.
    NoLeader { reached: usize, total: usize },
    /// There are fewer than three members, so the loss of one may stop all writes.
    TooFewMembers,
    /// The store serves only its own host.
    NoCluster,
}

impl MajorityFault {
    pub fn into_finding(self, has_tokens: bool) -> Finding {
        match self {
            MajorityFault::NoLeader { reached, total } => {
                let message =
                    format!("there is no leader, so writes fail: {reached} of {total} voters respond");
                let start = "start the missing members. Only if they are lost for good,";
                let remedy = if reached > total / 2 {
                    "if this lasts, check the members' logs and network".to_owned()
                } else if has_tokens {
                    format!(
                        "{start} run `cfgctl backup create` and, if that succeeds, `cfgctl backup restore` on one survivor; see docs/operate/incident.md#recover-a-lost-cluster"
                    )
                } else {
                    format!("{start} restart one survivor with --force-new-cluster")
                };
                Topic::Leader.problem("no_leader", message, &remedy)
            }
            MajorityFault::TooFewMembers => {
                let remedy = if has_tokens {
                    "`cfgctl token create member` prints the command that adds one"
                } else {
                    "see docs/other/manual-cluster.md"
                };
                Topic::Member.advice(
                    "too_few_members",
                    "it takes three members to survive the loss of any one",
                    remedy,
                )
            }
            MajorityFault::NoCluster => {
                let join =
                    "run `cfgctl join`, or begin a cluster with `cfgctl cluster create --address ADDRESS`";
                let message = "this host is in no cluster, and has a store of its own";
                Topic::Member.advice("no_cluster", message, join)
            }
        }
    }
}

/// A fault of one member.
pub enum MemberFault {
    /// It was added to the cluster, but has never started.
    NotStarted,
    /// Its machine no longer has the address at which the others know it.
    LostAddress,
    /// It reaches the others, but they cannot reach it.
    Unreachable,
    /// The other members have replaced the cluster's CA, and it still has the old one.
    MissedCaRotation,
    /// It is down as a member, but its machine reports under the same name as an application host, without a store.
    RunsAsHost,
    /// Its clock differs from that of the answering member by `secs`.
    WrongClock {
        secs: u64,
    },
    /// The answering member refuses it for its version.
    TooOld {
        version: String,
    },
    Down,
    /// It runs, but makes no progress, for example because its disk hangs.
    Stalled {
        code: String,
        reason: String,
    },
    /// It has no contact with the leader, although the cluster has one.
    LostLeader,
    /// It is reachable, but does not answer the question about itself.
    ReportsNothing,
    /// It replicates, but clients cannot connect to it at `endpoint`.
    ClientPortClosed {
        endpoint: String,
    },
}

/// The facts about a member on which its remedy depends.
pub struct MemberContext<'a> {
    pub member: &'a MemberInfo,
    pub name: &'a str,
    /// A member has an identity if it has joined with a token.
    pub identity: Option<&'a Identity>,
    pub is_only_voter: bool,
    pub has_leader: bool,
    /// Whether the answering member has reached enough members for a majority.
    pub is_majority_reached: bool,
}

impl MemberContext<'_> {
    pub fn finding(&self, fault: &MemberFault) -> Finding {
        let name = self.name;
        let peer_urls = self.member.peer_urls.join(", ");
        let about = |what: &str| format!("member {name} {what}");
        match fault {
            MemberFault::NotStarted => {
                let finish = if self.identity.is_some() {
                    "repeat `cfgctl join` on it"
                } else {
                    START_REMEDY
                };
                Topic::Member.problem(
                    "member_joining",
                    about("has not finished joining"),
                    &self.with_removal_advice(finish),
                )
            }
            MemberFault::LostAddress => {
                let what = format!("no longer has its address {peer_urls}");
                Topic::Address.problem(
                    "lost_address",
                    about(&what),
                    &self.with_dns_advice(&self.relocation_advice()),
                )
            }
            MemberFault::Unreachable => {
                let what = format!("reaches the others, but they cannot reach it at {peer_urls}");
                let remedy = format!(
                    "open that port. If the address has changed, {}",
                    self.relocation_advice()
                );
                Topic::Address.problem(
                    "unreachable_address",
                    about(&what),
                    &self.with_dns_advice(&remedy),
                )
            }
            MemberFault::MissedCaRotation => {
                let what = "has missed a rotation of the CA, and the others work without it";
                let remedy = format!(
                    "check the peer ports. If its disk was reverted, run `cfgctl cluster remove {name}` and \
                     `cfgctl token create member` on a working member, and `cfgctl join` on {name}"
                );
                Topic::Certificate.problem("missed_ca_rotation", about(what), &remedy)
            }
            MemberFault::RunsAsHost => {
                let remedy = "run `cfgctl token create member` on a working member, and `cfgctl join` on it";
                Topic::Member.problem(
                    "runs_as_host",
                    about("is down, and its machine runs as an application host"),
                    remedy,
                )
            }
            MemberFault::WrongClock { secs } => {
                let what = format!("runs, but its clock differs from this member's by {secs} seconds");
                let remedy = "correct the wrong one, for example with `timedatectl set-ntp true`";
                Topic::Member.problem("wrong_clock", about(&what), remedy)
            }
            MemberFault::TooOld { version } => {
                let what = format!("runs version {version}, which cannot share a cluster with this one");
                let remedy = format!(
                    "install {OLDEST_SUPPORTED_VERSION} on every member first, and then upgrade them again"
                );
                Topic::Member.problem("member_too_old", about(&what), &remedy)
            }
            MemberFault::Down => Topic::Member.problem(
                "member_down",
                about("is down"),
                &self.with_dns_advice(&self.with_removal_advice(START_REMEDY)),
            ),
            MemberFault::Stalled { code, reason } => {
                Finding::of_stall(code, about(&format!("is stalled: {reason}")))
            }
            MemberFault::LostLeader => {
                Topic::Stall.problem("lost_leader", about("has lost the leader"), UNSTALL)
            }
            MemberFault::ReportsNothing => {
                Topic::Member.warning("no_report", about("runs, but reports nothing"), NO_REPORT_REMEDY)
            }
            MemberFault::ClientPortClosed { endpoint } => {
                let what = format!("runs, but its client port {endpoint} is unreachable");
                Topic::Address.problem(
                    "client_port_closed",
                    about(&what),
                    "open that port to all members and application hosts",
                )
            }
        }
    }

    /// Returns the remedy `first`, followed by how to remove the member. Without a leader, no removal is possible, so
    /// `first` stands alone.
    fn with_removal_advice(&self, first: &str) -> String {
        if !self.has_leader {
            first.to_owned()
        } else if self.identity.is_some() {
            format!(
                "{first}; if it is lost, run `cfgctl cluster remove {}` and join another",
                self.name
            )
        } else {
            let id = format!("{:x}", self.member.id);
            format!("{first}; if it is lost, run `cfgctl member remove {id}`")
        }
    }

    /// Puts the advice to wait for DNS before a remedy, if the member's address is a name.
    fn with_dns_advice(&self, remedy: &str) -> String {
        let address = self.identity.and_then(|identity| identity.address.as_ref());
        if address.is_some_and(Address::is_dns_name) {
            format!("if it has just started, wait a minute for the caches of DNS. Otherwise {remedy}")
        } else {
            remedy.to_owned()
        }
    }

    /// Says how the member gets a new address.
    fn relocation_advice(&self) -> String {
        let MemberInfo { id, name, .. } = self.member;
        if self.identity.is_none() {
            return format!("run `cfgctl member update {id:x} --peer-urls URL` on another member");
        }

        let relocate = if self.is_only_voter {
            format!(
                "run `cfgctl backup create` and `cfgctl backup restore --address NEW --name {name}` on it; \
                 docs/operate/incident.md#recover-a-lost-cluster says how the other machines follow"
            )
        } else {
            format!(
                "run `cfgctl token create member` on a working member, and `cfgctl join --address NEW` on {name}"
            )
        };
        if !self.has_leader && !self.is_majority_reached {
            return format!("{relocate}; {}", cfgstore_join::enroll::MAJORITY_MOVED_HINT);
        }
        relocate
    }
}
