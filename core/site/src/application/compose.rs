//! Finds the dotenv files that reach an application through Docker Compose, which has its own way to read them.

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
    pub fn is(&self, file: &Path) -> bool {
        target_of(file).is_some_and(|target| target == self.path)
    }
}

/// Lists those that the Compose files in a folder name.
pub fn env_files(site: &SiteReader, folder: &Path) -> Vec<EnvFile> {
    let mut found = Vec::new();
    for file in children(&folder.join(".")).filter(|file| is_compose_file(file)) {
        let project = parse_yaml_as_text(site.text_of(&file).as_bytes()).unwrap_or(Value::Null);
        for (_, service) in member(&project, "services").into_iter().flat_map(members) {
            if let Some(setting) = member(service, "env_file") {
                found.extend(entries(setting, folder));
            }
        }
    }

    found.sort();
    found.dedup();
    found
}

fn is_compose_file(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_yaml = file
        .extension()
        .is_some_and(|extension| extension == "yaml" || extension == "yml");
    is_yaml && name.trim_start_matches("docker-").starts_with("compose")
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

fn entries(setting: &Value, folder: &Path) -> Vec<EnvFile> {
    match member(setting, "path").unwrap_or(setting) {
        Value::Array(list) => list.iter().flat_map(|entry| entries(entry, folder)).collect(),
        Value::String(name) => {
            let is_raw = member(setting, "format").is_some();
            Vec::from_iter(target_of(&folder.join(name)).map(|path| EnvFile { path, is_raw }))
        }
        _ => Vec::new(),
    }
}
