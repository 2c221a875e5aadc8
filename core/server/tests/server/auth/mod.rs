//! Users, roles and permissions.

mod administration;
mod audit;
mod certificates;
mod lagging;
mod matrix;
mod permissions;
mod session;
mod withdrawal;

/// The server's table of RPCs, which names the paths of the JSON gateway.
#[allow(dead_code)]
#[path = "../../../src/rpc.rs"]
mod rpc;
