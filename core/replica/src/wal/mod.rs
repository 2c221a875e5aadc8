//! The write-ahead log: segment files that contain one frame per group commit. `core/replica/formats/wal.md` describes
//! the format.
//!
//! - [`mod@format`] encodes and decodes, without I/O.
//! - [`log`] commits, rotates and purges synchronously.
//! - [`pages`] passes the bytes to the operating system.
//! - [`recover`] reads, repairs or refuses the log at startup.
//! - [`index`] locates and reads entries.
//! - [`writer`] is the only thread that writes, and [`janitor`] prepares and removes files.
//!
//! A frame takes one write and one `fdatasync`, and its records are acknowledged only afterwards. This module
//! uses no types of Raft or the state machine.

pub(crate) mod format;
pub(crate) mod index;
mod janitor;
pub(crate) mod log;
mod pages;
pub(crate) mod recover;
pub(crate) mod writer;

#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod recover_tests;
#[cfg(test)]
mod test_support;
#[cfg(test)]
mod writer_tests;
