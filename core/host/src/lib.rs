//! What a server does for its host: it publishes the mirror, and serves the sockets.
//!
//! An [`Agent`](agent::Agent) does so for remote members. A member, which is in `core/server`, uses the same parts
//! through a [`MemberRole`](role::MemberRole).
//!
//! The modules are declared below in groups, and each imports only the groups before its own.
//! `core/common/tests/order.rs` holds this order.

// Only the crates of the server use this one, so its documentation also explains the private parts.
#![allow(rustdoc::private_intra_doc_links)]

// The mirror, the rules for local processes, and lock streams.
pub mod host;

// Sockets, connections and their limits.
pub mod net;

// The gRPC protocol, and the paths of health checks.
pub mod grpc;
pub mod probe;

// What the listeners know of a member or an agent.
pub mod role;

// Service discovery; health checks, the page of metrics and the JSON gateway.
pub mod discovery;
pub mod http;

// The protocols on the sockets.
pub mod listeners;

// A server that follows remote members.
pub mod agent;

use cfgstore_proto::rpc;
