//! Searches the files with which this host starts cron jobs and workers: crontabs, systemd's units and Supervisor's
//! files.
//!
//! These files answer two questions:
//!
//! - Which users run a site's commands?
//! - Which jobs read a dotenv file without PHP?
//!
//! The search only looks at words, and does not parse shell syntax.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_links::dotenv::{self, ReadText};
use cfgstore_os::User;

use crate::access::{SiteReader, glob, resolve_path};

/// The system's crontabs, in which each line names the user that runs it.
const SYSTEM_CRONTABS: [&str; 2] = ["/etc/crontab", "/etc/cron.d/*"];
/// The users' own crontabs. Each file is named after its user, who can write anything into it.
const USER_CRONTABS: [&str; 3] = [
    "/var/spool/cron/crontabs/*",
    "/var/spool/cron/*",
    "/etc/crontabs/*",
];
/// The scripts that cron runs at fixed intervals.
const PERIODIC_SCRIPTS: [&str; 4] = [
    "/etc/cron.hourly/*",
    "/etc/cron.daily/*",
    "/etc/cron.weekly/*",
    "/etc/cron.monthly/*",
];
/// The files of systemd's services and of Supervisor's programs.
const SERVICE_FILES: [&str; 3] = [
    "/etc/systemd/system/*.service",
    "/etc/supervisor/conf.d/*",
    "/etc/supervisord.d/*",
];

/// Returns the users of the system's cron jobs whose line `matches_site` accepts.
pub fn find_system_cron_users(matches_site: impl Fn(&str) -> bool) -> Vec<u32> {
    let user_of = |line: &str| {
        // The user follows the schedule, which is either one word such as `@daily`, or five fields.
        let time_fields = if line.trim().starts_with('@') { 1 } else { 5 };
        User::id_of(line.split_whitespace().nth(time_fields)?)
    };

    let mut users = Vec::new();
    for (_, text) in read_matching_files(&SYSTEM_CRONTABS) {
        users.extend(text.lines().filter(|line| matches_site(line)).filter_map(user_of));
    }
    users
}

/// Returns the users whose own crontab `matches_site` accepts.
pub fn find_crontab_owners(matches_site: impl Fn(&str) -> bool) -> Vec<u32> {
    let crontabs = read_matching_files(&USER_CRONTABS).filter(|(_, text)| matches_site(text));
    crontabs
        .filter_map(|(file, _)| User::id_of(file.file_name()?.to_str()?))
        .collect()
}

/// Returns the users of the systemd units and Supervisor sections whose text `matches_site` accepts.
pub fn find_service_users(matches_site: impl Fn(&str) -> bool) -> Vec<u32> {
    let user_of = |section: &str| User::id_of(ini_value(section, "user")?.split_whitespace().next()?);

    let mut users = Vec::new();
    for (_, text) in read_matching_files(&SERVICE_FILES) {
        users.extend(
            text.split("\n[")
                .filter(|section| matches_site(section))
                .filter_map(user_of),
        );
    }
    users
}

/// The places that this module searches, as a phrase for messages.
pub const SEARCHED_PLACES: &str =
    "crontabs, the units in /etc/systemd/system, and Supervisor's files in /etc";

/// Returns the files of the jobs that read the dotenv file `real` themselves, and not through PHP. A job may name the
/// file, as `EnvironmentFile=` does, enter its folder for `. ./.env`, or start a shell script that does either.
pub fn find_jobs_reading(real: &Path, site_reader: &SiteReader) -> BTreeSet<PathBuf> {
    let crontabs = read_matching_files(&SYSTEM_CRONTABS).chain(read_matching_files(&USER_CRONTABS));
    let lines = crontabs
        .flat_map(|(file, text)| Vec::from_iter(text.lines().map(|line| (file.clone(), line.to_owned()))));

    // A job is one line of a crontab, or a whole unit or script. It may enter any folder that it mentions.
    let mut found = BTreeSet::new();
    for (file, job) in lines
        .chain(read_matching_files(&SERVICE_FILES))
        .chain(read_matching_files(&PERIODIC_SCRIPTS))
    {
        let folders = Vec::from_iter(absolute_paths_in(&job).filter(|path| path.is_dir()));
        if mentions_file(&job, &folders, real) {
            found.insert(file);
        }

        for script in candidate_files(&job, &folders) {
            if !script.is_file() || !is_shell_script(&script, site_reader) {
                continue;
            }

            // A script often changes to its own folder or to the one above, as with `cd "$(dirname "$0")/.."`.
            let script_folders = script.ancestors().skip(1).take(2);
            let text = site_reader.text_of(&script);
            let entered = absolute_paths_in(&text).filter(|path| path.is_dir());
            let folders = Vec::from_iter(folders.iter().copied().chain(script_folders).chain(entered));
            if mentions_file(&text, &folders, real) {
                found.insert(script.clone());
            }
        }
    }
    found
}

fn is_shell_script(script: &Path, site_reader: &SiteReader) -> bool {
    // The first bytes suffice for a line such as `#!/usr/bin/env bash`.
    let start = site_reader.read_prefix(script, 64);
    let start = String::from_utf8_lossy(&start);
    let first_line = start.lines().next().unwrap_or_default();
    script.extension().is_some_and(|extension| extension == "sh")
        || (first_line.starts_with("#!") && first_line.contains("sh"))
}

/// Returns whether a word of the text leads to the file `real`. A variable may hold the folder, as in `$APP/.env`, so
/// the last part of a word is also tried in each of the `folders`.
fn mentions_file(text: &str, folders: &[&Path], real: &Path) -> bool {
    let mut named = words_in(text)
        .map(Path::new)
        .filter(|word| dotenv::is_dotenv(word) || word.file_name() == real.file_name());
    let is_real = |path: &Path| resolve_path(path).is_some_and(|target| target == real);
    named.any(|word| {
        let name = word.file_name().unwrap_or_default();
        // An absolute path that exists is taken as it stands. Any other word may be relative to one of the folders.
        let is_existing_path = word.is_absolute() && word.exists();
        let names_it_directly = is_real(word) && word.is_absolute();
        names_it_directly || (!is_existing_path && folders.iter().any(|folder| is_real(&folder.join(name))))
    })
}

/// Returns the paths that the words of a job may stand for.
fn candidate_files(job: &str, folders: &[&Path]) -> BTreeSet<PathBuf> {
    let relative =
        words_in(job).filter(|word| !word.starts_with('/') && (word.contains('/') || word.ends_with(".sh")));
    let in_folders = relative.flat_map(|word| folders.iter().map(move |folder| folder.join(word)));
    absolute_paths_in(job)
        .map(PathBuf::from)
        .chain(in_folders)
        .collect()
}

/// Returns the last value of a setting, without its comment.
fn ini_value<'a>(section: &'a str, wanted: &str) -> Option<&'a str> {
    let mut settings = section.lines().filter_map(|line| line.split_once('='));
    let (_, value) = settings.rfind(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))?;
    value.split([';', '#']).next().map(str::trim)
}

/// Returns the words outside of comments.
fn words_in(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |character: char| character.is_whitespace() || "=;&'\"()<>|`".contains(character);
    let lines = text.lines().filter(|line| !line.trim().starts_with(['#', ';']));
    let words = lines.flat_map(move |line| line.split(is_separator));
    // systemd puts `-` before a path that may be missing, as in `EnvironmentFile=-/etc/app.env`.
    words.map(|word| word.trim_start_matches('-'))
}

/// Returns the absolute paths outside of comments.
pub fn absolute_paths_in(text: &str) -> impl Iterator<Item = &Path> {
    let words = words_in(text).flat_map(|word| word.split(':'));
    words.map(Path::new).filter(|path| path.is_absolute())
}

/// Returns each matching file with its text.
fn read_matching_files(patterns: &[&str]) -> impl Iterator<Item = (PathBuf, String)> {
    let files = patterns
        .iter()
        .flat_map(|pattern| glob(Path::new(pattern)).unwrap_or_default());
    files.map(|file| {
        let text = SiteReader::default().text_of(&file);
        (file, text)
    })
}
