//! The commands that began before their link. Only root can find them, so `cfgctl env link` lists them for the server.

use std::fs::{self, Permissions};
use std::io::{self, BufReader, ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use cfgstore_links::Role;
use cfgstore_os::data_dir::EARLIER_PROCESSES;
use cfgstore_os::{StagedFile, open_without_waiting, process_start};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};

use crate::Tag;

/// A process without a record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Earlier {
    pub(crate) id: u32,
    pub(crate) tag: u32,
    pub(crate) role: u32,
    boot: String,
    start: u64,
}

fn boot() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id")
        .unwrap_or_default()
        .trim()
        .to_owned()
}

impl Earlier {
    /// Returns `None` if the process has ended.
    pub fn new(id: u32, tag: Tag, role: Role) -> Option<Earlier> {
        Some(Earlier {
            id,
            tag: tag.0,
            role: role as u32,
            boot: boot(),
            start: process_start(id)?,
        })
    }

    fn is_running(&self) -> bool {
        // With hidepid, /proc lacks the processes of other users.
        let is_hidden = || {
            !Path::new(&format!("/proc/{}/stat", self.id)).exists()
                && i32::try_from(self.id)
                    .ok()
                    .and_then(Pid::from_raw)
                    .is_some_and(|it| test_kill_process(it) == Err(Errno::PERM))
        };
        process_start(self.id).map_or_else(is_hidden, |it| it == self.start) && self.boot == boot()
    }
}

/// Returns the listed processes that still run.
pub fn read(folder: &Path) -> io::Result<Vec<Earlier>> {
    let mut all: Vec<Earlier> = match open_without_waiting(&folder.join(EARLIER_PROCESSES)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        file => serde_json::from_reader(BufReader::new(file?))?,
    };
    all.retain(Earlier::is_running);
    Ok(all)
}

/// Extends the list, or replaces a damaged one. The caller has locked the links.
pub fn add(folder: &Path, mut found: Vec<Earlier>) -> io::Result<()> {
    let known = read(folder);
    if known
        .as_ref()
        .is_ok_and(|known| found.iter().all(|it| known.contains(it)))
    {
        return Ok(());
    }
    found.extend(known.unwrap_or_default());
    found.sort();
    found.dedup();
    let mut staged = StagedFile::with_suffix(&folder.join(EARLIER_PROCESSES), ".new", 0o644)?;
    staged.file.set_permissions(Permissions::from_mode(0o644))?;
    staged.file.write_all(&serde_json::to_vec(&found)?)?;
    staged.commit()
}
