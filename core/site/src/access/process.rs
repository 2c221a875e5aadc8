//! A running process, as `/proc` shows it. A process chooses its own name and title, so those prove nothing. It cannot
//! choose its user or its parent.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_os::{process_ids, process_stat, process_status_ids};

/// The limit for reading an entry in `/proc`. A process can make its own list of mappings very long.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// A process, which is distinct from later ones with the same id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    pub id: u32,
    /// The first 15 bytes of the name of its program.
    pub name: String,
    /// When it began, in clock ticks since the boot.
    pub start_ticks: u64,
}

impl Process {
    /// Returns `None` if the process has exited.
    pub fn find(id: u32) -> Option<Process> {
        let stat = process_stat(id)?;
        // A zombie counts as gone only once its other threads have exited too, because its files stay open until then.
        if matches!(stat.state, 'Z' | 'X') && stat.num_threads <= 1 {
            return None;
        }
        Some(Process {
            id,
            name: stat.comm,
            start_ticks: stat.starttime,
        })
    }

    /// Returns the processes with a name that `is_wanted` accepts.
    pub fn find_by_name(is_wanted: impl Fn(&str) -> bool) -> Vec<Process> {
        let all = process_ids().filter_map(Process::find);
        all.filter(|process| is_wanted(&process.name)).collect()
    }

    pub fn is_running(&self) -> bool {
        Process::find(self.id).is_some_and(|now| now.start_ticks == self.start_ticks)
    }

    /// Returns the path of one of its entries in `/proc`.
    pub fn proc_path(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.id).into()
    }

    /// Returns the text of one of its entries in `/proc`, if this user may read it.
    pub fn read_proc_file(&self, name: &str) -> Option<String> {
        let mut bytes = Vec::new();
        let file = File::open(self.proc_path(name)).ok()?;
        file.take(MAX_FILE_BYTES).read_to_end(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns the name of its program's file, if this user may see that. For a script, that is its interpreter.
    pub fn program_name(&self) -> Option<String> {
        let program = self.proc_path("exe").read_link().ok()?;
        Some(program.file_name()?.to_string_lossy().into_owned())
    }

    /// Returns when it began, in milliseconds since the boot.
    pub fn started_ms(&self) -> u64 {
        self.start_ticks * 1_000 / cfgstore_os::clock_ticks_per_sec()
    }

    /// Returns its real user.
    pub fn user(&self) -> Option<u32> {
        process_status_ids(self.id, "Uid:").first().copied()
    }

    /// Returns its primary and other groups.
    pub fn groups(&self) -> Vec<u32> {
        [
            process_status_ids(self.id, "Gid:"),
            process_status_ids(self.id, "Groups:"),
        ]
        .concat()
    }

    pub fn parent(&self) -> Option<u32> {
        process_status_ids(self.id, "PPid:").first().copied()
    }

    /// Returns its children that have the same name, as the workers of a server do.
    pub fn find_workers(&self) -> Vec<Process> {
        let mut workers = Process::find_by_name(|name| name == self.name);
        workers.retain(|worker| worker.parent() == Some(self.id));
        workers
    }

    /// Returns whether it has another root directory than this process. If this user cannot see that, the answer is no.
    pub fn is_in_container(&self) -> bool {
        let device_and_inode = |path: &Path| path.metadata().ok().map(|root| (root.dev(), root.ino()));
        device_and_inode(&self.proc_path("root"))
            .is_some_and(|root| Some(root) != device_and_inode(Path::new("/")))
    }

    /// Returns the paths of the files that it has mapped into memory, if this user may see them. The path of a file
    /// that has since been replaced ends in ` (deleted)`.
    pub fn read_mapped_files(&self) -> Option<Vec<String>> {
        let maps = self.read_proc_file("maps")?;
        let files = maps
            .lines()
            .filter_map(|line| Some(line[line.find('/')?..].to_owned()));
        Some(files.collect())
    }
}
