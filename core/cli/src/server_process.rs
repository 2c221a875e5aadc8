//! Finds the server of a data directory in `/proc`, as the process that holds the directory's lock, and tells whether
//! its program has been upgraded since it started.
//!
//! The process id in the lock file is not used: it outlives the server, and may be that of another container.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_client::AgentStatus;
use cfgstore_client::host::HostPaths;
pub use cfgstore_site::access::Process;

/// How many times `/proc/locks` is read, because it can omit a line while other locks change.
const MAX_LOCK_TABLE_READS: u32 = 5;

/// Returns the process that has an exclusive `flock` on `file`, if this process can see it.
pub fn find_lock_holder(file: &File) -> io::Result<Option<Process>> {
    let wanted = name_in_lock_table(file)?;
    for _ in 0..MAX_LOCK_TABLE_READS {
        let table = fs::read_to_string("/proc/locks")?;
        let mut holders = table
            .lines()
            .filter_map(|line| parse_exclusive_holder(line, &wanted));
        if let Some(first) = holders.next() {
            // Files in different subvolumes of btrfs can have the same device and inode numbers. If several processes
            // match, the holder is unknown.
            return Ok(holders.all(|other| other == first).then_some(first));
        }
    }
    Ok(None)
}

/// Returns the process in a line of `/proc/locks`, if that line is an exclusive `flock` on the wanted file.
fn parse_exclusive_holder(line: &str, wanted: &str) -> Option<Process> {
    // A line looks like `1: FLOCK ADVISORY WRITE 4242 fd:01:131 0 EOF`.
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, "FLOCK", _, "WRITE", id, locked, ..] if locked == wanted => Process::find(id.parse().ok()?),
        _ => None,
    }
}

/// Returns the path of a process's program if that file was removed or replaced since the start.
fn find_replaced_program(process: &Process) -> Option<PathBuf> {
    let proc = PathBuf::from(format!("/proc/{}", process.id));
    let arguments = fs::read(proc.join("cmdline")).ok()?;
    let started_as = std::str::from_utf8(arguments.split(|&byte| byte == 0).next()?).ok()?;

    let Ok(program) = fs::read_link(proc.join("exe")) else {
        // In a container, even root may not see the program of another user's process. The file then counts as replaced
        // if it has changed after the process started, with a second of tolerance for rounding.
        let changed_secs = fs::metadata(started_as).ok()?.ctime();
        let is_newer = started_as.starts_with('/') && changed_secs > start_unix_secs(process)? + 1;
        return is_newer.then(|| started_as.into());
    };
    if let Some(path) = program.to_str()?.strip_suffix(" (deleted)") {
        return Some(path.into());
    }

    // An installation can also rename the old file, or change a symbolic link. So compare the running file with the one
    // that the same path leads to now, within the process's own root directory.
    let file_id = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    let installed = file_id(&proc.join("root").join(started_as.strip_prefix('/')?))?;
    let running = file_id(&proc.join("exe"))?;
    (installed != running).then(|| started_as.into())
}

fn start_unix_secs(process: &Process) -> Option<i64> {
    let secs_since_boot = process.start_ticks / cfgstore_os::clock_ticks_per_sec();
    i64::try_from(cfgstore_os::boot_unix_secs()? + secs_since_boot).ok()
}

/// Returns the `MAJOR:MINOR:INODE` by which `/proc/locks` names a file. The device numbers are looked up in the table
/// of mounts, because on btrfs and overlayfs, `stat` reports different ones.
fn name_in_lock_table(file: &File) -> io::Result<String> {
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd()))?;
    let mounts = fs::read("/proc/self/mountinfo")?;
    let mounts = String::from_utf8_lossy(&mounts);
    let metadata = file.metadata()?;

    let mount_device = || -> Option<(u32, u32)> {
        let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:"))?.trim();
        let mount = mounts.lines().find(|line| line.split(' ').next() == Some(id))?;
        let (major, minor) = mount.split(' ').nth(2)?.split_once(':')?;
        Some((major.parse().ok()?, minor.parse().ok()?))
    };
    // Fall back to `stat`, because a process in a chroot does not see the mount that contains its root.
    let (major, minor) = mount_device().unwrap_or((libc::major(metadata.dev()), libc::minor(metadata.dev())));
    Ok(format!("{major:02x}:{minor:02x}:{}", metadata.ino()))
}

/// Returns a warning if the server that reported `agent` runs a program that is no longer installed.
pub fn outdated_program_warning(agent: &AgentStatus) -> Option<String> {
    // The server's user could have replaced the lock file with a pipe, whose opening would block.
    let lock = cfgstore_os::open_nonblocking(&HostPaths::new(&agent.data_dir).lock()).ok()?;

    let process = find_lock_holder(&lock).ok()?;
    let process = process.filter(|process| process.id == agent.pid && is_server(process))?;
    Some(format!(
        "process {} is older than its file: {} was replaced or removed after it started",
        process.id,
        find_replaced_program(&process)?.display()
    ))
}

/// Returns whether a process is `cfgstored`. An application that embeds the store can hold the lock too.
pub fn is_server(process: &Process) -> bool {
    process.name.starts_with("cfgstored")
}
