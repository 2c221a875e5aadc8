//! The processes of the container, as `/proc` shows them.

use std::fs;

use cfgstore_os::{parent_process, process_and_ancestors, process_ids, process_stat};

pub fn descendants(process: u32) -> Vec<u32> {
    process_ids()
        .filter(|id| {
            process_and_ancestors(*id)
                .skip(1)
                .any(|ancestor| ancestor == process)
        })
        .collect()
}

/// Lists this process's descendants, except the servers and theirs. Process 1 also lists the commands of `docker exec`,
/// which end with it.
pub fn application_pids(servers: &[u32]) -> Vec<u32> {
    let own_pid = std::process::id();
    // The parent of a command of `docker exec` is outside the container, and shows as 0.
    let counts_as_own = |ancestor: u32| ancestor == own_pid || (ancestor == 0 && own_pid == 1);
    let is_remaining = |id: &u32| {
        let mut ancestors = process_and_ancestors(*id).take_while(|ancestor| !servers.contains(ancestor));
        *id != own_pid && ancestors.any(counts_as_own)
    };
    process_ids().filter(is_remaining).collect()
}

/// Returns a process's arguments, separated by NUL bytes. It is empty if the process is gone.
pub fn command_line(process: u32) -> String {
    String::from_utf8_lossy(&fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default()).into_owned()
}

/// Returns a process, its only child, the only child of that, and so on.
pub fn single_child_chain(process: u32) -> Vec<u32> {
    let below = descendants(process);
    let only_child = |parent: &u32| {
        let mut children = below.iter().filter(|id| parent_process(**id) == Some(*parent));
        let first = children.next().copied();
        if children.next().is_none() { first } else { None }
    };
    std::iter::successors(Some(process), only_child).collect()
}

/// Returns the file name of a process's program, which for a script is its interpreter.
pub fn program_name(process: u32) -> String {
    let line = command_line(process);
    let program = line.split(['\0', ' ']).next().unwrap_or_default();
    program.rsplit('/').next().unwrap_or_default().into()
}

/// Returns whether a process has been suspended, or has ended.
pub fn is_stopped_or_ended(process: u32) -> bool {
    // T and t mean stopped, and Z is a zombie.
    process_stat(process).is_none_or(|stat| matches!(stat.state, 'T' | 't' | 'Z'))
}
