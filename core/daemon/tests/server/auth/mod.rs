//! Users, roles and permissions.

mod administration;
mod audit;
mod certificates;
mod change_sets;
mod frames;
mod gateway;
mod lagging;
mod matrix;
mod permissions;
mod release_mirrors;
mod releases;
mod session;
mod withdrawal;
