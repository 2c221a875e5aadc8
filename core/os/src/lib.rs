//! Safe wrappers for the system calls that several crates need and the standard library lacks, and the [`data_dir`].
//!
//! A call that only one crate makes stays in that crate's module `sys`.
//!
//! `data_dir` names every file of the data directory, says whether the store or the host owns it, and replaces a
//! store in steps that survive a crash.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

mod accounts;
pub mod container;
pub mod data_dir;
mod durable;
mod files;
mod glob;
mod listen;
mod machine;
mod poll;
mod proc;
mod process;
pub mod service_links;

pub use accounts::{User, effective_user_id, group_id, group_members, group_name};
pub use durable::{StagedFile, create_dirs, replace_file, replace_public_file, write_files};
pub use files::{
    ByteLock, free_bytes, is_byte_locked, is_out_of_space, locked_ranges, open_nonblocking, scratch_dir,
    set_byte_lock, try_lock, unlock,
};
pub use glob::{glob, glob_readable};
pub use listen::listen_with_freebind;
pub use machine::Machine;
pub use poll::{Epoll, EventFd, is_readable, wait_readable, wait_while_equal, wake_all};
pub use proc::{
    ProcessStat, boot_id, boot_unix_secs, clock_ticks_per_sec, is_signal_in_mask, own_process_stat,
    parent_process, process_and_ancestors, process_ids, process_start_ticks, process_stat,
    process_status_ids,
};
pub use process::{block_all_signals, close, fork_count, on_fork_in_child, start_counting_forks};

/// Returns the milliseconds since 1970 by this host's clock, or 0 if the clock is before that year.
pub fn now_unix_ms() -> u64 {
    let since = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
