//! Puts the findings of the status into sentences, each with its remedy. Nothing here decides what is wrong.

mod cluster;
mod environment;
mod hosts;
mod members;

pub(super) use cluster::{ClusterFault, TokenExpiry};
pub(super) use environment::{
    ForgetError, Gone, UnknownReason, advise_forgetting, outdated_copy_finding, unknown_environment_error,
    word_without_details,
};
pub(super) use hosts::{HostFault, host_state_finding};
pub(super) use members::{MajorityFault, MemberContext, MemberFault};
