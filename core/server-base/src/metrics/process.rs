//! Resource usage of this process, read from `/proc`.

use std::fs;

use super::page::{Page, table};
use crate::sys;

/// A sample of the resource usage. Values that cannot be read are 0.
#[derive(Debug, Default)]
struct Process {
    cpu_secs: f64,
    resident_bytes: u64,
    virtual_bytes: u64,
    start_unix_secs: f64,
    open_fds: u64,
    max_fds: u64,
}

impl Process {
    fn now() -> Process {
        let mut process = Process {
            open_fds: fs::read_dir("/proc/self/fd").map_or(0, |files| files.count() as u64),
            max_fds: sys::max_open_files(),
            ..Process::default()
        };
        if let Some(stat) = cfgstore_os::own_process_stat() {
            let ticks_per_sec = cfgstore_os::clock_ticks_per_sec() as f64;
            let boot_unix_secs = cfgstore_os::boot_unix_secs().unwrap_or(0) as f64;
            process.cpu_secs = (stat.utime + stat.stime) as f64 / ticks_per_sec;
            process.virtual_bytes = stat.vsize;
            process.resident_bytes = stat.rss * sys::page_bytes();
            process.start_unix_secs = boot_unix_secs + stat.starttime as f64 / ticks_per_sec;
        }
        process
    }
}

/// Writes the metrics that Prometheus' libraries report for every process.
pub(super) fn write(page: &mut Page) {
    let process = Process::now();
    table! { page:
        counter "process_cpu_seconds_total" = process.cpu_secs,
            "User and system CPU time in seconds.";
        gauge "process_open_fds" = process.open_fds,
            "Number of open file descriptors.";
        gauge "process_max_fds" = process.max_fds,
            "Maximum number of open file descriptors.";
        gauge "process_resident_memory_bytes" = process.resident_bytes,
            "Resident memory size in bytes.";
        gauge "process_virtual_memory_bytes" = process.virtual_bytes,
            "Virtual memory size in bytes.";
        gauge "process_start_time_seconds" = process.start_unix_secs,
            "Start time of the process in seconds since the Unix epoch.";
    }
    page.gauge("os_fd_used", "Number of open file descriptors.", process.open_fds);
    table! { page:
        gauge "os_fd_limit" = process.max_fds,
            "Maximum number of open file descriptors.";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_usage_is_plausible() {
        let process = Process::now();
        assert!(process.resident_bytes > 1 << 16, "{process:?}");
        assert!(process.virtual_bytes >= process.resident_bytes, "{process:?}");
        assert!(
            process.open_fds >= 3 && process.max_fds >= process.open_fds,
            "{process:?}"
        );
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        assert!(
            (now - 86_400.0..=now + 60.0).contains(&process.start_unix_secs),
            "{process:?}"
        );
    }
}
