//! Finds out which values of an environment the running processes of a host have. After a change of a password, that
//! shows whether anything still uses the old one.
//!
//! Each process keeps a [`UsageRecord`] of its [`ValuesId`], a hash of its variables. A [`UsageSnapshot`] reads the
//! records and names the *laggards*: the processes and caches that lack the stored values. It serves the host's
//! reports, `cfgctl env links` and `doctor` alike. Events that must outlast their process are in the [`notes`].
//! `core/link-usage/README.md` specifies the files.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

mod values;

pub mod notes;

pub mod container;
pub mod earlier;
pub mod kept_cache;
mod record;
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
