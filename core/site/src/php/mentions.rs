//! Searches the settings of the web servers for the names of stored variables.
//!
//! A site may get a variable from its web server. A *link* gives the site a stored environment's variables, which
//! outrank the server's, so `cfgctl env setup` warns of names that occur in both. The search understands no server's
//! syntax, so it only shows where a variable may be set.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::nginx::expand_include;
use super::service::{find_systemd_service, unit_files};
use crate::access::{Process, SiteReader, glob};

/// Each program with the folder in which distributions keep its settings.
const SERVER_CONFIG_FOLDERS: [(&str, &str); 8] = [
    ("nginx", "/etc/nginx"),
    ("openresty", "/etc/openresty"),
    ("apache2", "/etc/apache2"),
    ("httpd", "/etc/httpd"),
    ("caddy", "/etc/caddy"),
    ("frankenphp", "/etc/frankenphp"),
    ("lighttpd", "/etc/lighttpd"),
    ("litespeed", "/usr/local/lsws/conf"),
];
/// The words after which a server, or systemd, expects the path of further settings.
const INCLUDE_DIRECTIVES: [&str; 5] = [
    "include",
    "includeoptional",
    "import",
    "configfile",
    "environmentfile",
];
const CONFIG_OPTIONS: [&str; 3] = ["-c", "-f", "--config"];
const MAX_DEPTH: usize = 5;
const MAX_FILES: usize = 20_000;
const MAX_FILE_BYTES: usize = 4 << 20;

/// The result of a search.
#[derive(Default)]
pub struct Mentions {
    /// The names that each file mentions with another value.
    pub names_by_file: BTreeMap<PathBuf, BTreeSet<String>>,
    /// The files and patterns that could not be read.
    pub unread: BTreeSet<PathBuf>,
    /// The files that have been searched, so that each is read once.
    visited: BTreeSet<PathBuf>,
}

/// Returns the existing folders and files with which a search begins.
pub fn find_config_paths() -> BTreeSet<PathBuf> {
    let mut paths = BTreeSet::from_iter(SERVER_CONFIG_FOLDERS.map(|(_, folder)| PathBuf::from(folder)));

    // Add the settings that running servers name on their command lines. Only root's processes count, because any user
    // can name a process `nginx`, and must not choose what root reads.
    let servers =
        Process::find_by_name(|name| SERVER_CONFIG_FOLDERS.iter().any(|(program, _)| name == *program));
    for server in servers
        .iter()
        .filter(|server| server.user() == Some(0) && !server.is_in_container())
    {
        let line = server.read_proc_file("cmdline").unwrap_or_default();
        let words = Vec::from_iter(line.split(['\0', ' ']));
        let chosen = words.windows(2).filter(|pair| CONFIG_OPTIONS.contains(&pair[0]));
        paths.extend(chosen.map(|pair| PathBuf::from(pair[1])));

        // A server that was built from source keeps its settings in `conf`, beside its folder of programs.
        let program = server.proc_path("exe").read_link().unwrap_or_default();
        paths.extend(program.ancestors().nth(2).map(|prefix| prefix.join("conf")));
    }
    paths.retain(|path| path.is_absolute() && path.exists());
    paths
}

/// Returns the files from which the service of a process gets its variables.
pub fn find_service_files(process: u32) -> Vec<PathBuf> {
    let service = Process::find(process).and_then(|process| find_systemd_service(&process));
    service.map(|service| unit_files(&service)).unwrap_or_default()
}

impl Mentions {
    /// Searches some folders and files, and the files that those include. `stored` has the value of each variable.
    pub fn find(
        paths: impl IntoIterator<Item = PathBuf>,
        site_reader: &SiteReader,
        stored: &BTreeMap<String, String>,
    ) -> Mentions {
        let mut mentions = Mentions::default();
        for path in paths {
            let base = if path.is_dir() {
                path.clone()
            } else {
                path.with_file_name("")
            };
            let search = Search {
                site_reader,
                stored,
                base: &base,
            };
            search.visit(&path, 0, &mut mentions);
        }
        mentions
    }
}

struct Search<'a> {
    site_reader: &'a SiteReader,
    stored: &'a BTreeMap<String, String>,
    /// The folder against which the relative paths of includes are resolved.
    base: &'a Path,
}

impl Search<'_> {
    /// Searches a file, or a folder with all its entries. `depth` counts the folders and includes that have led here.
    fn visit(&self, path: &Path, depth: usize, mentions: &mut Mentions) {
        if mentions.visited.len() >= MAX_FILES {
            mentions.unread.insert(self.base.into());
            return;
        }
        if !path.is_dir() {
            if mentions.visited.insert(path.into()) {
                self.read(path, depth, mentions);
            }
            return;
        }

        // A symbolic link to a folder is not followed, because it leads to a server's modules or logs.
        if depth >= MAX_DEPTH || (depth > 0 && path.is_symlink()) {
            return;
        }
        if path.read_dir().is_err() {
            mentions.unread.insert(path.into());
        }
        for entry in glob(&path.join("*")).unwrap_or_default() {
            self.visit(&entry, depth + 1, mentions);
        }
    }

    /// Searches one file, and follows its includes. A file that is missing or not regular is skipped silently.
    fn read(&self, file: &Path, depth: usize, mentions: &mut Mentions) {
        let content = match self.site_reader.read(file, MAX_FILE_BYTES) {
            Ok(content) => content,
            Err(error) => {
                if matches!(
                    error.kind(),
                    ErrorKind::PermissionDenied | ErrorKind::FileTooLarge
                ) {
                    mentions.unread.insert(file.into());
                }
                return;
            }
        };
        // A file in `sites-enabled` is often a symbolic link to one in `sites-available`, which is searched only once.
        if content.real != file && !mentions.visited.insert(content.real) {
            return;
        }

        let text = String::from_utf8_lossy(&content.bytes);
        let statements = text.lines().filter(|line| !line.trim().starts_with('#'));
        for statement in statements.flat_map(|line| line.split_inclusive(';')) {
            for name in self.differing_names_in(statement) {
                mentions
                    .names_by_file
                    .entry(file.into())
                    .or_default()
                    .insert(name);
            }

            let Some(pattern) = parse_include(statement) else {
                continue;
            };
            // A path with a variable cannot be followed. `depth` counts both folders and includes, so the limit here is
            // twice that for folders alone.
            if pattern.contains('$') || depth >= 2 * MAX_DEPTH {
                mentions.unread.insert(pattern.into());
                continue;
            }
            for included in expand_include(file, self.base.join(pattern)) {
                self.visit(&included, depth + 1, mentions);
            }
        }
    }

    /// Returns the stored variables that a statement names. One whose stored value is in the statement too is left out,
    /// because the link would change nothing.
    fn differing_names_in(&self, statement: &str) -> Vec<String> {
        let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let has_value = |value: &String| words_in(statement).any(|word| word == value);

        let names = statement.split(|letter| !is_in_name(letter));
        let differing = names.filter(|name| self.stored.get(*name).is_some_and(|value| !has_value(value)));
        differing.map(String::from).collect()
    }
}

fn words_in(statement: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| letter.is_whitespace() || "=;\"'".contains(letter);
    statement.split(is_separator).filter(|word| !word.is_empty())
}

/// Returns the path or pattern that a statement includes, without the `-` that marks an optional file for systemd.
fn parse_include(statement: &str) -> Option<&str> {
    let is_include = |word: &&str| {
        INCLUDE_DIRECTIVES
            .iter()
            .any(|include| include.eq_ignore_ascii_case(word))
    };
    let path = words_in(statement).skip_while(|word| !is_include(word)).nth(1)?;
    Some(path.trim_start_matches('-'))
}
