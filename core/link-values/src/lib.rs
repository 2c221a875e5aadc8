//! The values that a host's linked programs have: those that it keeps on its [`disk`] for an outage, and those that
//! each running process has got. After a change of a password, the latter show whether anything still uses the old one.
//!
//! What is known about a process has one of two lifetimes:
//!
//! | lifetime | is recorded as | is read as |
//! |---|---|---|
//! | It ends with the process. | a [`UsageRecord`] of its [`ValuesId`] | [`Processes`] |
//! | It outlasts the process. | one of the [`notes`] | [`Notes`](notes::Notes) |
//!
//! A [`UsageSnapshot`] has both, and names the *laggards*: the processes and caches that lack the stored values. It
//! serves the host's reports, `cfgctl env links` and `doctor` alike. `core/link-values/README.md` specifies the files.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

pub mod container_variables;
pub mod disk;
pub mod edits;

mod values;

pub mod notes;
mod processes;

mod laggards;
mod remarks;

mod snapshot;
pub mod wording;

pub use cfgstore_proto::cfgstore::v1::laggard::Cause;
pub use cfgstore_proto::cfgstore::v1::remark::Kind as RemarkKind;
pub use cfgstore_proto::cfgstore::v1::{Laggard, Remark};
pub use laggards::{
    displaced_laggard, edited_laggard, held_copy_laggard, is_edit_of, is_holding, may_hold, new_laggard,
    resolves_automatically,
};
pub use processes::{Activity, EarlierProcess, Processes, UsageRecord};
pub use snapshot::UsageSnapshot;
pub use values::{EnvironmentTag, Fingerprint, ValuesId};
