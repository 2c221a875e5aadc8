//! The values that a host's linked programs have: those that it keeps on its [`disk`] for an outage, and those that
//! each running process has got. After a change of a password, the latter show whether anything still uses the old one.
//!
//! Each process keeps a [`UsageRecord`] of its [`ValuesId`], a hash of its variables. A [`UsageSnapshot`] reads the
//! records and names the *laggards*: the processes and caches that lack the stored values. It serves the host's
//! reports, `cfgctl env links` and `doctor` alike. Events that must outlast their process are in the [`notes`].
//! `core/link-values/README.md` specifies the files.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

pub mod disk;

mod values;

pub mod notes;

#[path = "notes/container.rs"]
pub mod container;
#[path = "processes/earlier.rs"]
pub mod earlier;
#[path = "notes/kept_cache.rs"]
pub mod kept_cache;
#[path = "processes/record.rs"]
mod record;
#[path = "notes/worker.rs"]
mod worker_slot;

mod snapshot;

mod remarks;
pub mod wording;

pub use cfgstore_proto::cfgstore::v1::laggard::Cause;
pub use cfgstore_proto::cfgstore::v1::remark::Kind as RemarkKind;
pub use cfgstore_proto::cfgstore::v1::{Laggard, Remark};
pub use record::{Activity, RecordedProcess, UsageRecord, UsageRecords};
pub use remarks::EnvironmentNotes;
pub use snapshot::{UsageSnapshot, new_laggard, resolves_automatically};
pub use values::{EnvironmentTag, Fingerprint, ValuesId};
pub use worker_slot::WorkerSlot;
