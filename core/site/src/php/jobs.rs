//! The files with which this host starts cron jobs and workers.

use std::path::{Path, PathBuf};

use cfgstore_links::dotenv::ReadText;
use cfgstore_os::User;

use crate::access::{SiteReader, glob, target_of};

/// Each line of these names its user.
const SYSTEM_CRONTABS: [&str; 2] = ["/etc/crontab", "/etc/cron.d/*"];
/// These have the name of their user, who can write anything into them.
const USER_CRONTABS: [&str; 3] = [
    "/var/spool/cron/crontabs/*",
    "/var/spool/cron/*",
    "/etc/crontabs/*",
];
const UNITS: [&str; 3] = [
    "/etc/systemd/system/*.service",
    "/etc/supervisor/conf.d/*",
    "/etc/supervisord.d/*",
];

/// Returns the users of the system's cron jobs whose line `is_meant`.
pub fn users_of_system_cron(is_meant: impl Fn(&str) -> bool) -> Vec<u32> {
    let user_of = |line: &str| {
        let time_fields = if line.trim().starts_with('@') { 1 } else { 5 };
        User::id_of(line.split_whitespace().nth(time_fields)?)
    };

    let mut users = Vec::new();
    for (_, text) in read(&SYSTEM_CRONTABS) {
        users.extend(text.lines().filter(|line| is_meant(line)).filter_map(user_of));
    }
    users
}

/// Returns the users whose own crontab `is_meant`.
pub fn users_of_own_cron(is_meant: impl Fn(&str) -> bool) -> Vec<u32> {
    let crontabs = read(&USER_CRONTABS).filter(|(_, text)| is_meant(text));
    crontabs
        .filter_map(|(file, _)| User::id_of(file.file_name()?.to_str()?))
        .collect()
}

/// Returns the users of those of systemd's and Supervisor's sections that are meant.
pub fn users_of_workers(is_meant: impl Fn(&str) -> bool) -> Vec<u32> {
    let user_of = |section: &str| {
        let mut settings = section.lines().filter_map(|line| line.split_once('='));
        let (_, value) = settings.find(|(name, _)| name.trim().eq_ignore_ascii_case("user"))?;
        User::id_of(value.split_whitespace().next()?)
    };

    let mut users = Vec::new();
    for (_, text) in read(&UNITS) {
        users.extend(
            text.split("\n[")
                .filter(|section| is_meant(section))
                .filter_map(user_of),
        );
    }
    users
}

/// Returns the files that name a file with this real path, as `. /var/www/shop/.env` and `EnvironmentFile=` do.
pub fn naming(real: &Path) -> Vec<PathBuf> {
    let all = read(&SYSTEM_CRONTABS)
        .chain(read(&USER_CRONTABS))
        .chain(read(&UNITS));
    let names_file = |text: &str| paths_in(text).filter_map(target_of).any(|target| target == real);
    all.filter(|(_, text)| names_file(text))
        .map(|(file, _)| file)
        .collect()
}

/// Returns the absolute paths outside of comments.
pub fn paths_in(text: &str) -> impl Iterator<Item = &Path> {
    let is_separator = |character: char| character.is_whitespace() || "=:;&'\"()".contains(character);
    let lines = text.lines().filter(|line| !line.trim().starts_with(['#', ';']));
    let words = lines.flat_map(move |line| line.split(is_separator));
    words
        .map(|word| Path::new(word.trim_start_matches('-')))
        .filter(|path| path.is_absolute())
}

/// Returns each matching file with its text.
fn read(patterns: &[&str]) -> impl Iterator<Item = (PathBuf, String)> {
    let files = patterns
        .iter()
        .flat_map(|pattern| glob(Path::new(pattern)).unwrap_or_default());
    files.map(|file| {
        let text = SiteReader::default().text_of(&file);
        (file, text)
    })
}
