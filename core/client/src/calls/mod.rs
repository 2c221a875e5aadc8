//! The typed calls. Each module adds the methods for one subject to `Client`.

// Keys, leases, watches and retries.
pub(crate) mod conflicts;
pub(crate) mod fence;
pub(crate) mod keys;
pub(crate) mod leases;
pub(crate) mod watch;

// Subjects that need no other.
pub(crate) mod apply;
pub mod browse;
pub(crate) mod cluster;
pub mod descriptions;
pub(crate) mod expiring;
pub(crate) mod join;
pub(crate) mod json_call;
pub(crate) mod maintenance;
pub(crate) mod metrics;
pub(crate) mod notification_kind;
pub(crate) mod notification_target;
pub(crate) mod protection;
pub(crate) mod revision;
pub(crate) mod schemas;
pub mod services;
pub(crate) mod users;
pub mod zookeeper;

// Subjects that build on those.
pub mod environments;
pub mod fleet;
pub(crate) mod history;
pub(crate) mod names;
pub(crate) mod notifications;
pub(crate) mod readable;
pub(crate) mod status;
pub(crate) mod transfer;

// Subjects that build on the history.
pub(crate) mod blame;
pub(crate) mod change_sets;
pub(crate) mod difference;
pub(crate) mod follow;

// The history of names, which builds on all of those.
pub(crate) mod field_history;
