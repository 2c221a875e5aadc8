//! The gate of a member, and the gRPC services of etcd's API and of the host.
//!
//! Every call first passes the [`gate`], which finds its function among the [`methods`], here or in a feature. A
//! service either reads the member's state or proposes a command through the [`Context`](crate::context::Context).
//!
//! Each service has one module, and Watch is in [`crate::watch`]. Locks and elections share [`lock_queue`]
//! and [`session`].

mod access;
mod agent;
mod auth;
mod cluster;
mod election;
mod expiring;
mod gate;
mod health;
mod jobs;
mod kv;
mod lease;
mod lock;
mod lock_holders;
mod lock_queue;
mod maintenance;
mod methods;
mod observe;
mod range_stream;
pub(crate) mod session;
pub(crate) mod snapshot;

pub(crate) use gate::Gate;
