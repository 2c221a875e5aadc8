//! The list of the PHP commands that were already running when their directory was linked.
//!
//! Such a command lacks the variables until it restarts, and has no record. Only root can find it in `/proc`, so
//! `cfgctl env link` writes this list for the server.

use std::fs::File;
use std::io::{self, BufReader, ErrorKind};
use std::path::Path;
use std::time::Duration;

use cfgstore_links::Role;
use cfgstore_mirror::boot_ms;
use cfgstore_os::data_dir::EARLIER_PROCESSES;
use cfgstore_os::{boot_id, open_nonblocking, process_start_ticks, replace_public_file};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};

use crate::EnvironmentTag;

/// A process that began before its link.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EarlierProcess {
    pub(crate) id: u32,
    /// The [`EnvironmentTag`] of the link's environment, which is a hash of its name.
    pub(crate) tag: u32,
    /// The number of its [`Role`].
    pub(crate) role: u32,
    /// The id of the boot. Together with `start`, it tells this process from a later one with the same id.
    boot: String,
    /// The time of its start, in clock ticks.
    start: u64,
}

impl EarlierProcess {
    /// Describes the running process `id`. Returns `None` if it has ended.
    pub fn new(id: u32, tag: EnvironmentTag, role: Role) -> Option<EarlierProcess> {
        Some(EarlierProcess {
            id,
            tag: tag.0,
            role: role as u32,
            boot: boot_id(),
            start: process_start_ticks(id)?,
        })
    }

    /// Adds processes to the list in `folder`, and drops those that have ended. A damaged list is replaced. The caller
    /// must hold the lock on the file of links.
    pub fn save_all(folder: &Path, mut processes: Vec<EarlierProcess>) -> io::Result<()> {
        let stored = read_running_processes(folder);
        // Nothing is written if the list already has all of these processes.
        if let Ok(stored) = &stored
            && processes.iter().all(|process| stored.contains(process))
        {
            return Ok(());
        }

        processes.extend(stored.unwrap_or_default());
        processes.sort();
        processes.dedup();
        replace_public_file(&folder.join(EARLIER_PROCESSES), &serde_json::to_vec(&processes)?)
    }

    /// In a system container, a sandboxed service sees the kernel's id of the boot, and other programs see the
    /// container's. So another id does not prove a reboot if the list `is_newer_than_boot`.
    fn is_running(&self, is_newer_than_boot: bool) -> bool {
        let has_same_boot_id = self.boot == boot_id();
        match process_start_ticks(self.id) {
            Some(start) => start == self.start && (has_same_boot_id || is_newer_than_boot),
            None => self.is_hidden() && has_same_boot_id,
        }
    }

    /// Returns whether a process with this id exists, but `/proc` hides it, as the mount option `hidepid` does for
    /// other users' processes. Signal 0 then fails with `EPERM`.
    ///
    /// The start time of a hidden process is unknown, so the caller assumes that it is still the listed process.
    fn is_hidden(&self) -> bool {
        if Path::new(&format!("/proc/{}/stat", self.id)).exists() {
            return false;
        }
        let pid = i32::try_from(self.id).ok().and_then(Pid::from_raw);
        pid.is_some_and(|pid| test_kill_process(pid) == Err(Errno::PERM))
    }
}

/// Returns the listed processes that still run.
pub fn read_running_processes(folder: &Path) -> io::Result<Vec<EarlierProcess>> {
    let file = match open_nonblocking(&folder.join(EARLIER_PROCESSES)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?,
    };
    let is_newer_than_boot = was_written_since_boot(&file).unwrap_or(false);

    let mut processes: Vec<EarlierProcess> = serde_json::from_reader(BufReader::new(file))?;
    processes.retain(|process| process.is_running(is_newer_than_boot));
    Ok(processes)
}

fn was_written_since_boot(file: &File) -> Option<bool> {
    let age = file.metadata().ok()?.modified().ok()?.elapsed().ok()?;
    Some(age < Duration::from_millis(boot_ms()))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn another_boot_id_drops_a_process_only_from_a_list_that_is_older_than_the_boot() {
        let folder = tempfile::tempdir().unwrap();
        let process = EarlierProcess {
            boot: "a container's".to_owned(),
            ..EarlierProcess::new(std::process::id(), EnvironmentTag(1), Role::Request).unwrap()
        };
        EarlierProcess::save_all(folder.path(), vec![process]).unwrap();
        assert_eq!(read_running_processes(folder.path()).unwrap().len(), 1);

        let list = File::open(folder.path().join(EARLIER_PROCESSES)).unwrap();
        list.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert!(read_running_processes(folder.path()).unwrap().is_empty());
    }
}
