//! Shared test helpers.

pub mod scripted;
pub mod worker;

use std::path::PathBuf;
use std::time::Duration;

pub use cfgstore_test_support::{Etcd, Proxy, TIMEOUT, free_port, options_for, wait_until};
use tempfile::TempDir;

/// Returns whether reading `fd` would not block within `timeout`.
pub fn is_readable(fd: std::os::fd::BorrowedFd<'_>, timeout: Duration) -> bool {
    use std::os::fd::AsRawFd;
    let mut polled = libc::pollfd {
        fd: fd.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    };
    // SAFETY: one valid `pollfd`.
    unsafe { libc::poll(&mut polled, 1, timeout.as_millis() as i32) > 0 }
}

pub fn socket_in(dir: &TempDir) -> PathBuf {
    dir.path().join("cfgstore.sock")
}
