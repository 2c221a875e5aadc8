//! What a member and an agent both build on: settings, errors, metrics, traces and the data directory.
//!
//! `core/host` adds the sockets, the mirror and the agent, and `core/server` the member.
//!
//! The modules are declared below in groups, and each imports only the groups before its own.
//! `core/common/tests/order.rs` holds this order.

// Only the crates of the server use this one, so its documentation also explains the private parts.
#![allow(rustdoc::private_intra_doc_links)]

// Definitions that know nothing of a server.
pub mod framing;
pub mod placed;
pub mod runtime;
pub mod start_error;
pub mod stop;
pub mod sys;
pub mod violations;

pub mod data_dir;
pub mod errors;

pub mod otlp;
pub mod workers;

// What members and agents report.
pub mod metrics;
pub mod trace;

pub mod audit;
pub mod certificates;

// The link to the program.
pub mod supervisor;

// The settings of both roles.
pub mod config;

use cfgstore_proto::rpc;
