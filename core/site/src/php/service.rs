//! Finds the systemd service of a running server, and from that how to restart it, which files configure it, and which
//! directories it has to itself.

use std::path::PathBuf;

use crate::access::{Process, glob};

/// How an administrator restarts a server.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestartMethod {
    /// With `systemctl`, by this name.
    Unit(String),
    /// By hand, because this process has no system service.
    Process(u32),
}

impl RestartMethod {
    pub fn for_process(process: &Process) -> RestartMethod {
        // A user can give a service of its own the name of any service of the system, and root must not be told to
        // restart that one.
        let is_user_service = process
            .read_proc_file("cgroup")
            .is_some_and(|groups| groups.contains("/user@"));
        match find_systemd_service(process) {
            Some(unit) if !is_user_service => RestartMethod::Unit(unit),
            _ => RestartMethod::Process(process.id),
        }
    }
}

/// Returns the service in whose control group a process runs.
pub fn find_systemd_service(process: &Process) -> Option<String> {
    let groups = process.read_proc_file("cgroup")?;
    let paths = groups
        .lines()
        .filter(|line| line.starts_with("0::") || line.contains(":name=systemd:"));
    let mut units = paths.flat_map(|line| line.rsplit('/'));
    // The innermost unit decides. A scope, such as a login session, is no service.
    let unit = units.find(|name| name.ends_with(".service") || name.ends_with(".scope"))?;
    unit.ends_with(".service").then(|| unit.to_owned())
}

/// Returns the file of a unit, and then those that amend it.
pub(super) fn unit_files(unit: &str) -> Vec<PathBuf> {
    let folders = ["/etc/systemd/system", "/lib/systemd/system"].map(PathBuf::from);
    let main_file = folders
        .iter()
        .map(|folder| folder.join(unit))
        .find(|file| file.exists());
    let drop_ins = glob(&folders[0].join(format!("{unit}.d/*.conf"))).unwrap_or_default();
    main_file.into_iter().chain(drop_ins).collect()
}

/// Returns the directories, such as `/tmp`, of which systemd's `PrivateTmp=` gives the process a private version.
pub(super) fn private_dirs(process: &Process) -> Vec<PathBuf> {
    // The fourth field of a line in `mountinfo` is the mounted folder, and the fifth is the mount point.
    let private = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, _, _, source, dir, ..] if source.contains("/systemd-private-") => Some(dir.into()),
        _ => None,
    };
    let mounts = process.read_proc_file("mountinfo").unwrap_or_default();
    mounts.lines().filter_map(private).collect()
}
