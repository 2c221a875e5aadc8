//! Facilities that both a member and an agent provide to the processes of their host.
//!
//! - [`layout`] has the fixed settings, and [`state`] the one immutable value with what changes. Each thread gets both
//!   in a [`shared::SharedHost`], and shares data only through the types of [`sync`].
//! - [`guard`] stops the server when its data directory is taken away.
//! - [`mirror`] runs the thread that publishes the shared-memory mirror through a [`mirror_writer`]. The data
//!   comes from the local member ([`member_changes`]) or, in an [`agent`](crate::agent), from remote members.
//! - [`rules`] and [`site_users`] give roles to local processes, and [`mirrors`] keeps a mirror for each rule.
//! - [`report`] describes the host for `cfgctl hosts`, and [`readers`] its unix users.
//! - [`pools`] adds up what the PHP workers of each mirror count.
//! - [`releases`] converts the steps of releases for this host, and counts its requests in them.
//! - [`last_copy`] saves an agent's mirror to disk, so that the host can start without the members.
//! - [`saved`] keeps the linked environments on disk, so that their sites work without the server.
//! - [`displaced`] keeps the host's programs on their variables when an older backup is restored.
//! - [`usage_scan`] finds the processes that lack the stored values of an environment, and [`usage`] keeps the result.
//! - [`hold`] serves the streams that tie a lock to the lifetime of a client process, and [`handover`] records
//!   those locks for the next server.
//!
//! A write over the local socket returns once the host's mirror shows it (bounded wait, and no wait while the
//! mirror cannot be published). Freshness on a host therefore does not depend on thread scheduling.

pub mod applied_rights;
mod decryption;
pub mod displaced;
pub mod guard;
pub mod handover;
pub mod hold;
pub(crate) mod last_copy;
mod last_rules;
mod layout;
pub mod lender;
pub mod member_changes;
pub(crate) mod metrics;
pub mod mirror;
pub mod mirror_writer;
pub mod mirrors;
pub mod pools;
mod readers;
pub mod releases;
pub mod report;
pub mod retry;
pub mod role_keys;
pub mod rule;
pub mod rules;
pub mod saved;
pub mod shared;
mod site_users;
pub(crate) mod state;
pub mod sync;
pub mod usage;
mod usage_scan;
mod web_keys;
