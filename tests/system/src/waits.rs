//! Describes what a process waits for, so that a test can tell a hang in the product from a slow machine.

use std::path::Path;

/// The innermost kernel functions that are shown for a thread.
const FRAMES: usize = 6;

/// Returns a line for each thread: its name, its state, and the kernel functions in which it sleeps.
pub fn waits_of(pid: i32) -> String {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else {
        return "    it has exited\n".to_owned();
    };

    let mut lines = String::new();
    for thread in threads.flatten() {
        let folder = thread.path();
        let name = read(&folder, "comm");
        let status = read(&folder, "status");
        let state = status.lines().find_map(|line| line.strip_prefix("State:\t"));
        let state = state.unwrap_or("ended");

        lines += &format!("    {name}: {state} in {}\n", kernel_functions(&folder));
    }
    lines
}

/// Returns the share of the last seconds in which processes had to wait for a core, the disk or memory.
pub fn machine_pressure() -> String {
    let mut lines = String::new();
    for resource in ["cpu", "io", "memory"] {
        let pressure = read(Path::new("/proc/pressure"), resource);
        lines += &format!("    {resource}: {}\n", pressure.replace('\n', "; "));
    }
    lines
}

/// Only root can read a thread's stack. Other users get the one function in which it sleeps.
fn kernel_functions(thread: &Path) -> String {
    let stack = read(thread, "stack");
    if stack.is_empty() {
        return read(thread, "wchan");
    }

    // A frame looks like `[<0>] futex_wait+0xb8/0x170`.
    let functions = stack.lines().filter_map(|frame| frame.split([' ', '+']).nth(1));
    functions.take(FRAMES).collect::<Vec<_>>().join(" < ")
}

fn read(folder: &Path, name: &str) -> String {
    let text = std::fs::read_to_string(folder.join(name)).unwrap_or_default();
    text.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Process, wait_until};
    use std::process::Command;

    #[test]
    fn a_sleeping_a_stopped_and_an_ended_process_are_told_apart() {
        let process = Process::spawn(Command::new("sleep").arg("1000"));
        let pid = process.pid();
        wait_until("the sleep", || {
            let waits = waits_of(pid);
            waits.contains("sleep: S (sleeping) in ") && waits.contains("nanosleep")
        });

        process.signal(libc::SIGSTOP);
        wait_until("the stop", || waits_of(pid).contains("sleep: T (stopped)"));

        process.kill();
        assert_eq!(waits_of(pid).trim(), "it has exited");
    }
}
