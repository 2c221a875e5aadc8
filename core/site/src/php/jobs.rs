//! The files with which this host starts cron jobs and workers.

use std::path::{Path, PathBuf};

use cfgstore_links::dotenv::text_of;

use crate::sys::host::glob;

/// Each line of these names its user.
pub const SYSTEM_CRONTABS: [&str; 2] = ["/etc/crontab", "/etc/cron.d/*"];
/// These have the name of their user.
pub const USER_CRONTABS: [&str; 3] = [
    "/var/spool/cron/crontabs/*",
    "/var/spool/cron/*",
    "/etc/crontabs/*",
];
pub const UNITS: [&str; 3] = [
    "/etc/systemd/system/*.service",
    "/etc/supervisor/conf.d/*",
    "/etc/supervisord.d/*",
];

pub fn files(patterns: &[&str]) -> impl Iterator<Item = PathBuf> {
    patterns
        .iter()
        .flat_map(|it| glob(Path::new(it)).unwrap_or_default())
}

/// Returns the absolute paths outside of comments.
pub fn words(text: &str) -> impl Iterator<Item = &Path> {
    let lines = text.lines().filter(|it| !it.trim().starts_with(['#', ';']));
    let all = lines.flat_map(|it| it.split(|it: char| it.is_whitespace() || "=:;&'\"()".contains(it)));
    all.map(|it| Path::new(it.trim_start_matches('-')))
        .filter(|it| it.is_absolute())
}

/// Returns those that name a file with this real path, as `. /var/www/shop/.env` and `EnvironmentFile=` do.
pub fn naming(real: &Path) -> Vec<PathBuf> {
    let all = files(&SYSTEM_CRONTABS)
        .chain(files(&USER_CRONTABS))
        .chain(files(&UNITS));
    all.filter(|job| {
        words(&text_of(job))
            .flat_map(Path::canonicalize)
            .any(|it| it == real)
    })
    .collect()
}
