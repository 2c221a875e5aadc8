//! Reads facts about processes and the boot from `/proc`.

use std::fs;

use procfs_core::FromRead;
pub use procfs_core::process::Stat as ProcessStat;

/// Returns the random id that the kernel has for this boot, or an empty string if it cannot be read.
pub fn boot_id() -> String {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    id.trim().to_owned()
}

/// Returns when the machine has booted, in seconds since 1970.
pub fn boot_unix_secs() -> Option<u64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    stat.lines()
        .find_map(|line| line.strip_prefix("btime "))?
        .parse()
        .ok()
}

/// Returns the unit of the times in `/proc`.
pub fn clock_ticks_per_sec() -> u64 {
    // SAFETY: the call takes no pointers.
    unsafe { libc::sysconf(libc::_SC_CLK_TCK) }.max(1).unsigned_abs()
}

/// Lists the ids of all visible processes. Whatever cannot be read is skipped.
pub fn process_ids() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Returns the `stat` file of a process, which may be a zombie. Bytes of its name that are not UTF-8 become U+FFFD.
pub fn process_stat(id: u32) -> Option<ProcessStat> {
    ProcessStat::from_file(format!("/proc/{id}/stat")).ok()
}

/// Returns the `stat` file of this process, even if `/proc` belongs to another PID namespace and has another id for it.
pub fn own_process_stat() -> Option<ProcessStat> {
    ProcessStat::from_file("/proc/self/stat").ok()
}

fn stat_unless_ended(id: u32) -> Option<ProcessStat> {
    process_stat(id).filter(|stat| stat.state != 'Z')
}

/// Returns the parent of a process that has not ended, or 0 if that is outside this namespace.
pub fn parent_process(id: u32) -> Option<u32> {
    stat_unless_ended(id)?.ppid.try_into().ok()
}

/// Returns a process and its ancestors, the nearest first. The last id is 0 if the walk reaches the top of this PID
/// namespace.
pub fn process_and_ancestors(process: u32) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(process), |child| parent_process(*child))
}

/// Returns when a process that has not ended was started, in [ticks](clock_ticks_per_sec) since the boot.
pub fn process_start_ticks(id: u32) -> Option<u64> {
    Some(stat_unless_ended(id)?.starttime)
}

/// Returns the ids on a line of `/proc/PID/status`. `label` begins the line, such as `Uid:`.
pub fn process_status_ids(process: u32, label: &str) -> Vec<u32> {
    let ids = read_status_line(process, label).unwrap_or_default();
    ids.split_whitespace().filter_map(|id| id.parse().ok()).collect()
}

/// Returns whether a signal is in one of the signal masks in `/proc/PID/status`. `mask` is the label of the line, such
/// as `SigIgn:` for the ignored signals.
pub fn is_signal_in_mask(process: u32, mask: &str, signal: libc::c_int) -> bool {
    let bits = read_status_line(process, mask).and_then(|digits| u64::from_str_radix(&digits, 16).ok());
    // The mask is hexadecimal, and its lowest bit stands for signal 1.
    (bits.unwrap_or(0) >> (signal - 1)) & 1 == 1
}

/// Returns what follows a label in `/proc/PID/status`. The parser of procfs refuses the whole file if the name of the
/// process is not UTF-8, which happens whenever the kernel cuts a name within a character.
fn read_status_line(process: u32, label: &str) -> Option<String> {
    let status = fs::read(format!("/proc/{process}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let value = status.lines().find_map(|line| line.strip_prefix(label))?;
    Some(value.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::io::{BufRead, BufReader};
    use std::os::unix::ffi::OsStrExt;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_process_is_read_whatever_its_name_is() {
        let script = r#"trap '' HUP; printf %s "$0" >/proc/$$/comm; echo; read line"#;
        for name in [&b"caf\xe9 \xff"[..], b"a (b) c", b") Z 1 (", b"a\nUid: 77"] {
            let mut child = Command::new("/bin/sh")
                .args(["-c", script])
                .arg(OsStr::from_bytes(name))
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let mut output = BufReader::new(child.stdout.take().unwrap());
            output.read_line(&mut String::new()).unwrap();
            let id = child.id();

            assert_eq!(process_stat(id).unwrap().comm, String::from_utf8_lossy(name));
            assert!(process_ids().any(|listed| listed == id));
            assert_eq!(parent_process(id), Some(std::process::id()));
            assert!(process_start_ticks(id).unwrap() >= own_process_stat().unwrap().starttime);
            assert_eq!(process_status_ids(id, "Uid:")[1], crate::effective_user_id());
            assert!(is_signal_in_mask(id, "SigIgn:", libc::SIGHUP));
            assert!(!is_signal_in_mask(id, "SigIgn:", libc::SIGKILL));

            child.wait().unwrap();
            assert_eq!(parent_process(id), None);
        }
    }
}
