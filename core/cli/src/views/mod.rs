//! What several commands print, with the reads that it takes.

pub mod check;
pub mod sealed;
pub mod secrets;

pub mod author;
pub mod difference;
pub mod health;
pub mod hints;
pub mod host_copy;
#[path = "../../../site/src/host_server.rs"]
pub mod host_server;
pub mod hosts;
pub mod leased;
pub mod left_behind;
#[path = "../../../site/src/link/stored.rs"]
pub mod links;
pub mod local;
pub mod restart;
pub mod restore;
pub mod rules;
pub mod show;
pub mod siblings;
pub mod tokens;

pub mod change_set;
#[path = "../../../site/src/link/exposure.rs"]
pub mod exposure;
pub mod paths;
pub mod program;
pub mod recoverable;
#[path = "../../../site/src/link/usage.rs"]
pub mod usage;
pub mod wait;
pub mod wrong_store;

pub mod proposal;
