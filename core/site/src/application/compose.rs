//! Finds out what Docker Compose takes from an application's dotenv files.
//!
//! Compose passes a whole file to a container with `env_file`, and fills in `${NAME}` from the project's `.env`. It
//! parses these files differently than PHP, which matters to an import. And a container does not get the stored
//! variables that the host's PHP gets, which matters before `cfgctl env clean` removes their lines.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_documents::{Value, parse_yaml_as_text};
use cfgstore_links::deployment::list_entries;
use cfgstore_links::dotenv::ReadText;

use crate::access::{SiteReader, resolve_path};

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
    pub fn is_same_file(&self, file: &Path) -> bool {
        resolve_path(file).is_some_and(|target| target == self.path)
    }
}

/// Compose reads the variables with this prefix itself, such as the name of the project and so of its volumes.
pub const COMPOSE_VARIABLE_PREFIX: &str = "COMPOSE_";
const MAX_COMPOSE_FILES: usize = 100;

/// The ways in which the files of a Compose project use dotenv files.
#[derive(Default)]
pub struct DotenvUsage {
    pub env_files: Vec<EnvFile>,
    /// Every word that could be the name of a variable, as in `${NAME}`, `$NAME`, or a `NAME` that is passed on.
    pub words: BTreeSet<String>,
}

impl DotenvUsage {
    /// Reads Compose `files`, and the files that they include or extend. If `files` is empty, it starts with the
    /// Compose files in the project's `folder`.
    pub fn scan(site_reader: &SiteReader, folder: &Path, files: &[PathBuf]) -> DotenvUsage {
        let mut pending = if files.is_empty() {
            find_compose_files(folder)
        } else {
            files.to_vec()
        };
        let mut result = DotenvUsage::default();
        let mut seen = BTreeSet::new();

        while let Some(file) = pending.pop() {
            if seen.len() >= MAX_COMPOSE_FILES || !seen.insert(resolve_path(&file)) {
                continue;
            }
            let text = site_reader.text_of(&file);
            result.env_files.extend(parse_env_files(&text, folder));

            // Instead of parsing `include` and `extends`, this follows every word that names a YAML file.
            for line in text.lines().filter(|line| !line.trim().starts_with('#')) {
                result.words.extend(referenced_names(line).map(String::from));
                let words = line.split([' ', '"', '\'', '[', ']', ',']).map(Path::new);
                pending.extend(
                    words
                        .filter(|word| is_yaml(word))
                        .map(|other| file.with_file_name(other)),
                );
            }
        }
        result
    }
}

/// Returns the words of a line that could name a variable from a dotenv file.
///
/// A name that gets its value on the line does not count: `DB_HOST: ${HOST}` gives only `HOST`. A name without a value,
/// as in `- DB_HOST` or `DB_HOST: null`, does count, because Compose then looks the value up.
fn referenced_names(line: &str) -> impl Iterator<Item = &str> {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let line = line
        .trim()
        .trim_start_matches("- ")
        .trim_start_matches(['"', '\'']);
    let after_name = line.trim_start_matches(is_in_name);
    let has_inline_value =
        after_name.starts_with([':', '=']) && !["", "null", "~"].contains(&after_name[1..].trim());

    let rest = if has_inline_value { after_name } else { line };
    rest.split(move |letter| !is_in_name(letter))
        .filter(|word| !word.is_empty())
}

/// Lists the `env_file` entries of the Compose files in a folder.
pub fn find_env_files(site_reader: &SiteReader, folder: &Path) -> Vec<EnvFile> {
    let files = find_compose_files(folder).into_iter();
    let mut result =
        Vec::from_iter(files.flat_map(|file| parse_env_files(&site_reader.text_of(&file), folder)));
    result.sort();
    result.dedup();
    result
}

/// Lists the Compose files in a folder.
pub fn find_compose_files(folder: &Path) -> Vec<PathBuf> {
    list_entries(&folder.join("."))
        .filter(|file| is_compose_file(file))
        .collect()
}

fn parse_env_files(text: &str, folder: &Path) -> Vec<EnvFile> {
    let project = parse_yaml_as_text(text.as_bytes()).unwrap_or(Value::Null);
    let services = object_field(&project, "services")
        .into_iter()
        .flat_map(object_fields);
    let settings = services.filter_map(|(_, service)| object_field(service, "env_file"));
    settings
        .flat_map(|setting| parse_env_file_setting(setting, folder))
        .collect()
}

fn is_yaml(file: &Path) -> bool {
    file.extension()
        .is_some_and(|extension| extension == "yaml" || extension == "yml")
}

fn is_compose_file(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    is_yaml(file) && name.trim_start_matches("docker-").starts_with("compose")
}

fn object_fields(value: &Value) -> &[(String, Value)] {
    match value {
        Value::Object(members) => members,
        _ => &[],
    }
}

fn object_field<'a>(value: &'a Value, wanted: &str) -> Option<&'a Value> {
    let result = object_fields(value).iter().find(|(name, _)| name == wanted);
    result.map(|(_, value)| value)
}

/// Parses one `env_file` setting, which is a path, an object with a `path`, or a list of these.
fn parse_env_file_setting(setting: &Value, folder: &Path) -> Vec<EnvFile> {
    match object_field(setting, "path").unwrap_or(setting) {
        Value::Array(list) => list
            .iter()
            .flat_map(|entry| parse_env_file_setting(entry, folder))
            .collect(),
        Value::String(name) => {
            // `raw` is the only format that Compose lets an entry name.
            let is_raw = object_field(setting, "format").is_some();
            Vec::from_iter(resolve_path(&folder.join(name)).map(|path| EnvFile { path, is_raw }))
        }
        _ => Vec::new(),
    }
}
