//! The steps that several commands share. They call the store or read the host.

pub mod check;
pub mod process_group;
pub mod sealed;

pub mod health;
pub mod hiding_key;
pub mod hints;
pub mod host_copy;
pub mod hosts;
pub mod left_behind;
pub mod local;
pub mod lost_schedules;
pub mod restart;
pub mod restore;
pub mod siblings;
pub mod tokens;
pub mod unlaunched;

pub mod paths;
pub mod program;
pub mod recoverable;
pub mod wait;
pub mod wrong_store;

pub mod proposal;
