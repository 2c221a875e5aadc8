//! Puts the findings of the status into sentences, each with its remedy. Nothing here decides what is wrong.

mod cluster;
mod environment;
mod hosts;
mod members;

pub(super) use cluster::{ClusterFault, TokenExpiry};
pub(super) use environment::{UnknownBecause, no_such_environment, outdated_copy};
pub(super) use hosts::{HostFault, hosts_in_state};
pub(super) use members::{MajorityFault, MemberFault, MemberSituation};
