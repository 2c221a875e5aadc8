//! The rules of gradual releases that members, hosts and readers share. This crate performs no I/O.
//!
//! A release tries the values of a change set (a proposal to change several keys) in [steps](Target) on more and more
//! requests, before it is published. The store holds a [`Candidate`] with the new value of each key, and the
//! [`RunningStep`] step. An application host turns that step into an [`StepOnHost`] in its *mirror*, the copy of the
//! store that its programs read. By that, each request is assigned at random to the group with the new values or the
//! one without. The [`judge`] compares the requests of both groups.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

pub mod comparison;
pub mod judge;
mod records;
pub mod responses;
mod set_time;
mod steps;
pub mod subjects;
mod wording;

pub use records::{Candidate, Group, Host, RunningStep, StepOnHost, canary_key, rank_cutoff, release_key};
pub use set_time::{ScheduleVerdict, ScheduledTime};
pub use steps::{DEFAULT_STEPS, MAX_STEPS, Share, StepError, Target, parse_label, parse_steps};

/// Maximum number of releases that run at the same time.
pub const MAX_RELEASES: usize = 8;

/// Readers of a mirror that has not been confirmed for this time use the stable values, because a withdrawal could not
/// reach them.
pub const MAX_MIRROR_AGE_MS: u64 = 30_000;
