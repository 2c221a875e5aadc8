//! Gradual releases, as far as the readers of every language share them.
//!
//! A release proposes new values, its *candidates*. In each of its *steps*, a larger share of the requests (the canary
//! group) reads them, while the others (the stable group) read the stored values.
//!
//! [`RunningSteps`] finds the candidates of a snapshot. [`GroupAssignments`] decides, once for each release, whether a
//! request gets them. A [`RequestCounter`] reports the request's group and result to the host's agent.

mod counter;
mod groups;
mod steps;

pub use cfgstore_releases::responses::Class;
pub use cfgstore_releases::{Group, StepOnHost};
pub use counter::RequestCounter;
pub use groups::{GroupAssignments, MAX_SUBJECT_BYTES, ReleaseMode, check_subject};
pub use steps::{CandidateEntry, RunningSteps};
