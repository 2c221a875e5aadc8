//! Child processes that are killed with their test, and process statistics from `/proc`.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, channel};

use crate::{TIMEOUT, wait_for};

/// A child process whose standard output can be read line by line. It has its own process group, so dropping
/// it also kills its children, such as the workers of php-fpm and nginx.
#[derive(Debug)]
pub struct Process {
    child: Child,
    lines: Mutex<Receiver<String>>,
}

impl Process {
    /// Starts `command` with its standard output captured.
    ///
    /// # Panics
    /// Panics if it cannot be started.
    pub fn spawn(command: &mut Command) -> Process {
        let mut child = command
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        let stdout = child.stdout.take().expect("stdout was piped");
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        Process {
            child,
            lines: Mutex::new(lines),
        }
    }

    /// Like [`Process::spawn`], but the process is killed when the calling thread exits, so that it cannot
    /// survive a killed test.
    pub(crate) fn spawn_for_thread(command: &mut Command) -> Process {
        let die_with_me = || {
            // SAFETY: PR_SET_PDEATHSIG takes a signal and touches no memory.
            unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
            Ok(())
        };
        // SAFETY: between fork and exec, one system call is made, and nothing is allocated.
        unsafe { command.pre_exec(die_with_me) };
        Process::spawn(command)
    }

    /// Waits for the next line of standard output. Returns `None` at the end of the output.
    ///
    /// # Panics
    /// Panics after [`TIMEOUT`].
    pub fn line(&self) -> Option<String> {
        match self.lines.lock().expect("one reader").recv_timeout(TIMEOUT) {
            Ok(line) => Some(line),
            Err(std::sync::mpsc::RecvTimeoutError::Disconnected) => None,
            Err(std::sync::mpsc::RecvTimeoutError::Timeout) => panic!("no line within {TIMEOUT:?}"),
        }
    }

    /// Returns the next line of standard output without waiting.
    pub fn line_now(&self) -> Option<String> {
        self.lines.lock().expect("one reader").try_recv().ok()
    }

    /// Reads lines until one contains `text`, and returns it.
    ///
    /// # Panics
    /// Panics if the output ends first.
    pub fn line_with(&self, text: &str) -> String {
        let mut seen = Vec::new();
        while let Some(line) = self.line() {
            if line.contains(text) {
                return line;
            }
            seen.push(line);
        }
        panic!("the output ended without {text:?}: {seen:?}");
    }

    /// Returns the process id.
    pub fn pid(&self) -> i32 {
        self.child.id() as i32
    }

    /// Returns whether the process has exited, without reaping it.
    pub fn has_exited(&self) -> bool {
        has_exited(self.pid())
    }

    /// Sends a signal.
    pub fn signal(&self, signal: i32) {
        // SAFETY: kill has no memory effects; the child is not reaped before `wait`, so the pid is its own.
        unsafe { libc::kill(self.pid(), signal) };
    }

    /// Waits for the process to exit.
    ///
    /// # Panics
    /// Panics after three times [`TIMEOUT`].
    pub fn wait(mut self) -> ExitStatus {
        wait_for("the process to exit", || self.child.try_wait().expect("wait"))
    }

    /// Kills the process group with SIGKILL and reaps the process.
    pub fn kill(mut self) {
        self.end();
    }

    fn end(&mut self) {
        // SAFETY: kill has no memory effects; the child is not reaped before, so the group is its own.
        unsafe { libc::kill(-self.pid(), libc::SIGKILL) };
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.end();
    }
}

/// The main thread can be a zombie while others still hold the files.
pub(crate) fn has_exited(pid: i32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok();
    status.is_none_or(|it| it.contains("\nState:\tZ") && it.contains("\nThreads:\t1\n"))
}

/// Extracts the state letter from a `stat` file. It follows the name, which may itself contain parentheses.
fn state(stat: &str) -> Option<char> {
    stat.rsplit_once(") ")?.1.chars().next()
}

/// Reads the `/proc` file `name` of each thread of a process.
fn thread_files(pid: i32, name: &str) -> impl Iterator<Item = String> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    threads.filter_map(move |thread| std::fs::read_to_string(thread.path().join(name)).ok())
}

/// Returns whether all threads of a process are in a state of proc(5), such as `S` (sleeping) or `T`
/// (stopped).
pub fn all_threads_in_state(pid: i32, expected: char) -> bool {
    thread_files(pid, "stat").all(|stat| state(&stat) == Some(expected))
}

/// Returns the clock that PHP's `hrtime(true)` reads, in nanoseconds.
pub fn monotonic_ns() -> i64 {
    let mut now = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `now` is a valid timespec to write to.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &mut now) };
    now.tv_sec * 1_000_000_000 + now.tv_nsec
}

/// Returns the ids of the processes whose command line contains `text`.
pub fn processes_matching(text: &str) -> Vec<i32> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").expect("/proc").flatten() {
        let Some(pid) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse::<i32>().ok())
        else {
            continue;
        };
        let command = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        if String::from_utf8_lossy(&command).contains(text) && pid != std::process::id() as i32 {
            found.push(pid);
        }
    }
    found
}

/// Returns the ids of the processes in a process group, including zombies.
pub fn processes_in_group(group: i32) -> Vec<i32> {
    let pids = std::fs::read_dir("/proc").expect("/proc").flatten();
    pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(|&pid| {
            // SAFETY: getpgid has no memory effects.
            pid > 0 && unsafe { libc::getpgid(pid) } == group
        })
        .collect()
}

/// Returns the ids of the processes that a process has started and not waited for.
pub fn children(pid: i32) -> Vec<i32> {
    let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    children
        .split_whitespace()
        .filter_map(|pid| pid.parse().ok())
        .collect()
}

/// Returns how many file descriptors a process has open.
pub fn descriptors(pid: i32) -> usize {
    std::fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count)
}

/// Returns the proportional set size of a process in KiB. File-backed pages are excluded, because their share
/// changes with every other process that maps the same libraries.
pub fn memory_kib(pid: i32) -> u64 {
    let rollup = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default();
    let numbers = rollup.lines().filter_map(|line| {
        let rest = line
            .strip_prefix("Pss_Anon:")
            .or_else(|| line.strip_prefix("Pss_Shmem:"))?;
        let number = rest.split_whitespace().next().expect("a number");
        Some(number.parse::<u64>().expect("a number"))
    });
    numbers.sum()
}

/// Returns how many of a process's file descriptors are sockets.
pub fn sockets(pid: i32) -> usize {
    let open = std::fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten()
        .flatten();
    open.filter_map(|entry| std::fs::read_link(entry.path()).ok())
        .filter(|target| target.to_string_lossy().starts_with("socket:"))
        .count()
}

/// Returns how many of a process's memory mappings have `text` in their path.
pub fn mappings(pid: i32, text: &str) -> usize {
    let maps = std::fs::read_to_string(format!("/proc/{pid}/maps")).unwrap_or_default();
    maps.lines().filter(|line| line.contains(text)).count()
}

/// Returns whether this process runs as root.
pub fn is_root() -> bool {
    // SAFETY: geteuid has no preconditions.
    unsafe { libc::geteuid() == 0 }
}
