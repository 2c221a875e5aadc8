//! The terms in which servers, clients and commands report to each other. This crate knows only the protocol.
//!
//! A [`Finding`] has a [`Level`], a [`Topic`] and a code, and an error has an [`ErrorCode`](cfgstore_proto::ErrorCode).
//! Programs decide by these, so a message may be reworded freely. Only two kinds of text have a meaning: those of
//! [`etcd`], and those that [release 0.6.0](release_0_6) sends without a code.
//!
//! A new finding needs no change here. Its code is a word beside its sentence:
//!
//! ```
//! use cfgstore_vocabulary::Topic;
//!
//! let finding = Topic::Certificate.warning("ca_expiring", "the CA expires soon", "run `cfgctl cluster rotate-ca`");
//! assert_eq!(finding.code, "ca_expiring");
//! ```

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

pub mod codes;
pub mod error_detail;
pub mod etcd;
mod finding;
pub mod release_0_6;
pub mod remedies;
mod revision;
mod terms;
mod warning;

pub use finding::{Finding, conclude};
pub use revision::StoreRevision;
pub use terms::{HostState, Level, NodeState, Topic};
pub use warning::Warning;
