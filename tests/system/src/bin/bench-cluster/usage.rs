//! The CPU time and memory of processes.

use std::collections::BTreeMap;
use std::fs::{read_dir, read_to_string};
use std::time::{Duration, Instant};

/// Describes the machine, and how busy it is.
pub fn machine() -> String {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let load = read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().unwrap_or_default();
    format!(
        "{cores} cores, load average {load}, data in {}",
        std::env::temp_dir().display()
    )
}

/// Returns the user and system time of these processes, including that of threads that have ended.
pub fn cpu(pids: &[i32]) -> Duration {
    let read = |&pid: &i32| {
        let mut clock = 0;
        let mut time = libc::timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        // SAFETY: each call writes only to the local variable that it receives.
        let is_read = unsafe {
            libc::clock_getcpuclockid(pid, &mut clock) == 0 && libc::clock_gettime(clock, &mut time) == 0
        };
        assert!(is_read, "process {pid} has ended");
        Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
    };
    pids.iter().map(read).sum()
}

/// Returns the CPU time of this process.
pub fn own_cpu() -> Duration {
    cpu(&[std::process::id() as i32])
}

/// Waits up to ten seconds for the processes to finish their background work. Returns their CPU time at the
/// start of the idle period.
pub fn cpu_when_idle(pids: &[i32]) -> Duration {
    /// etcd commits to its database at this interval.
    const PERIOD: Duration = Duration::from_millis(100);
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        let before = cpu(pids);
        std::thread::sleep(PERIOD);
        if cpu(pids) - before < PERIOD / 10 || Instant::now() > deadline {
            return before;
        }
    }
}

/// Returns the CPU time of the live threads by name.
pub fn cpu_by_thread(pids: &[i32]) -> BTreeMap<String, Duration> {
    let mut times = BTreeMap::new();
    for pid in pids {
        for thread in read_dir(format!("/proc/{pid}/task"))
            .expect("a running server")
            .flatten()
        {
            let read = |name| read_to_string(thread.path().join(name)).unwrap_or_default();
            if let Some(Ok(nanos)) = read("schedstat").split(' ').next().map(str::parse) {
                *times.entry(read("comm").trim().to_owned()).or_default() += Duration::from_nanos(nanos);
            }
        }
    }
    times
}

/// The total memory of some processes.
#[derive(Clone, Copy)]
pub struct Memory {
    /// Includes the resident pages of mapped files, such as etcd's database.
    pub resident_mib: f64,
    pub anonymous_mib: f64,
    /// The sum of each process's highest resident size.
    pub peak_mib: f64,
}

impl Memory {
    pub fn of(pids: &[i32]) -> Memory {
        let kib = |pid: &i32, field: &str| -> Option<f64> {
            let status = read_to_string(format!("/proc/{pid}/status")).ok()?;
            status
                .split_once(field)?
                .1
                .split_whitespace()
                .next()?
                .parse()
                .ok()
        };
        let mib = |field| {
            pids.iter()
                .map(|pid| kib(pid, field).expect("a running server") / 1024.0)
                .sum()
        };
        Memory {
            resident_mib: mib("VmRSS:"),
            anonymous_mib: mib("RssAnon:"),
            peak_mib: mib("VmHWM:"),
        }
    }
}
