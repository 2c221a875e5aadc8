//! The processes of the container, as `/proc` shows them.

use std::fs;

use cfgstore_os::lineage;

fn all() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|it| it.file_name().to_str()?.parse().ok())
}

pub fn descendants(process: u32) -> Vec<u32> {
    all()
        .filter(|id| lineage(*id).skip(1).any(|it| it == process))
        .collect()
}

/// Lists this process's descendants, except the servers. Process 1 also lists those of `docker exec`, which end with it.
pub fn remaining(servers: &[u32]) -> Vec<u32> {
    let own = std::process::id();
    let is_remaining = |id: &u32| {
        let mut line = lineage(*id).take_while(|it| !servers.contains(it));
        *id != own && line.any(|it| it == own || (it, own) == (0, 1))
    };
    all().filter(is_remaining).collect()
}

pub fn command_line(process: u32) -> String {
    String::from_utf8_lossy(&fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default()).into_owned()
}
