//! The types, storage and network that openraft needs. openraft's types are converted to this crate's own
//! formats before they are written to disk.

pub(crate) mod applier;
pub(crate) mod codec;
pub(crate) mod commit_notice;
pub(crate) mod log_store;
pub(crate) mod network;
pub(crate) mod state_machine;
pub(crate) mod summary;
pub(crate) mod types;

#[cfg(test)]
mod suite_tests;
