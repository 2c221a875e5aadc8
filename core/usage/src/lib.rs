//! Which values of an environment the running processes of a host have.
//!
//! Each process keeps a [`Record`] of its [`Values`]. A [`Survey`] reads the records and names the laggards, for the
//! host's reports, `cfgctl env links` and `doctor` alike. `core/usage/README.md` specifies the files.

#![forbid(unsafe_code)]

mod values;

pub mod container;
pub mod earlier;
pub mod kept_cache;
mod record;

mod survey;
pub mod wording;

pub use cfgstore_proto::cfgstore::v1::Laggard;
pub use cfgstore_proto::cfgstore::v1::laggard::Cause;
pub use record::{Activity, Holder, Record, Records};
pub use survey::{Survey, goes_by_itself, laggard};
pub use values::{Fingerprint, Tag, Values};
