//! Finds out what Docker Compose takes from an application's dotenv files.
//!
//! Compose passes a whole file to a container with `env_file`, and fills in `${NAME}` from the project's `.env`. It
//! parses these files differently than PHP, which matters to an import. And a container does not get the stored
//! variables that the host's PHP gets, which matters before `cfgctl env clean` removes their lines.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_documents::{Value, parse_yaml_as_text};
use cfgstore_links::deployment::children;
use cfgstore_links::dotenv::ReadText;

use crate::access::{SiteReader, target_of};

/// An entry of a service's `env_file`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct EnvFile {
    /// The real path. It may be anywhere, so it serves only for comparisons.
    pub path: PathBuf,
    /// With `format: raw`, quotes and comments are a part of each value.
    pub is_raw: bool,
}

impl EnvFile {
    /// Returns whether `file` leads to this file.
    pub fn is(&self, file: &Path) -> bool {
        target_of(file).is_some_and(|target| target == self.path)
    }
}

/// Compose reads the variables with this prefix itself, such as the name of the project and so of its volumes.
pub const OWN_PREFIX: &str = "COMPOSE_";
const MAX_FILES: usize = 100;

/// The ways in which the files of a Compose project use dotenv files.
#[derive(Default)]
pub struct DotenvUse {
    pub env_files: Vec<EnvFile>,
    /// Every word that could be the name of a variable, as in `${NAME}`, `$NAME`, or a `NAME` that is passed on.
    pub words: BTreeSet<String>,
}

impl DotenvUse {
    /// Reads Compose `files`, and the files that they include or extend. If `files` is empty, it starts with the
    /// Compose files in the project's `folder`.
    pub fn of(site: &SiteReader, folder: &Path, files: &[PathBuf]) -> DotenvUse {
        let mut waiting = if files.is_empty() {
            files_in(folder)
        } else {
            files.to_vec()
        };
        let mut found = DotenvUse::default();
        let mut seen = BTreeSet::new();

        while let Some(file) = waiting.pop() {
            if seen.len() >= MAX_FILES || !seen.insert(target_of(&file)) {
                continue;
            }
            let text = site.text_of(&file);
            found.env_files.extend(env_files_in(&text, folder));

            // Instead of parsing `include` and `extends`, this follows every word that names a YAML file.
            for line in text.lines().filter(|line| !line.trim().starts_with('#')) {
                found.words.extend(names_in(line).map(String::from));
                let words = line.split([' ', '"', '\'', '[', ']', ',']).map(Path::new);
                waiting.extend(
                    words
                        .filter(|word| is_yaml(word))
                        .map(|other| file.with_file_name(other)),
                );
            }
        }
        found
    }
}

/// Returns the words of a line that could name a variable from a dotenv file.
///
/// A name that gets its value on the line does not count: `DB_HOST: ${HOST}` gives only `HOST`. A name without a value,
/// as in `- DB_HOST` or `DB_HOST: null`, does count, because Compose then looks the value up.
fn names_in(line: &str) -> impl Iterator<Item = &str> {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let line = line
        .trim()
        .trim_start_matches("- ")
        .trim_start_matches(['"', '\'']);
    let after_name = line.trim_start_matches(is_in_name);
    let has_own_value =
        after_name.starts_with([':', '=']) && !["", "null", "~"].contains(&after_name[1..].trim());

    let rest = if has_own_value { after_name } else { line };
    rest.split(move |letter| !is_in_name(letter))
        .filter(|word| !word.is_empty())
}

/// Lists the `env_file` entries of the Compose files in a folder.
pub fn env_files(site: &SiteReader, folder: &Path) -> Vec<EnvFile> {
    let files = files_in(folder).into_iter();
    let mut found = Vec::from_iter(files.flat_map(|file| env_files_in(&site.text_of(&file), folder)));
    found.sort();
    found.dedup();
    found
}

/// Lists the Compose files in a folder.
pub fn files_in(folder: &Path) -> Vec<PathBuf> {
    children(&folder.join("."))
        .filter(|file| is_compose_file(file))
        .collect()
}

fn env_files_in(text: &str, folder: &Path) -> Vec<EnvFile> {
    let project = parse_yaml_as_text(text.as_bytes()).unwrap_or(Value::Null);
    let services = member(&project, "services").into_iter().flat_map(members);
    let settings = services.filter_map(|(_, service)| member(service, "env_file"));
    settings.flat_map(|setting| entries(setting, folder)).collect()
}

fn is_yaml(file: &Path) -> bool {
    file.extension()
        .is_some_and(|extension| extension == "yaml" || extension == "yml")
}

fn is_compose_file(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    is_yaml(file) && name.trim_start_matches("docker-").starts_with("compose")
}

fn members(value: &Value) -> &[(String, Value)] {
    match value {
        Value::Object(members) => members,
        _ => &[],
    }
}

fn member<'a>(value: &'a Value, wanted: &str) -> Option<&'a Value> {
    let found = members(value).iter().find(|(name, _)| name == wanted);
    found.map(|(_, value)| value)
}

/// Parses one `env_file` setting, which is a path, an object with a `path`, or a list of these.
fn entries(setting: &Value, folder: &Path) -> Vec<EnvFile> {
    match member(setting, "path").unwrap_or(setting) {
        Value::Array(list) => list.iter().flat_map(|entry| entries(entry, folder)).collect(),
        Value::String(name) => {
            // `raw` is the only format that Compose lets an entry name.
            let is_raw = member(setting, "format").is_some();
            Vec::from_iter(target_of(&folder.join(name)).map(|path| EnvFile { path, is_raw }))
        }
        _ => Vec::new(),
    }
}
