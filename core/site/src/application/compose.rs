//! Finds the dotenv files that reach an application through Docker Compose, which has its own way to read them.

use std::path::{Path, PathBuf};

use cfgstore_documents::{Value, parse_yaml_as_text};
use cfgstore_links::deployment::children;
use cfgstore_links::dotenv::text_of;

/// An entry of a service's `env_file`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct EnvFile {
    /// The real path.
    pub path: PathBuf,
    /// With `format: raw`, quotes and comments are a part of each value.
    pub is_raw: bool,
}

impl EnvFile {
    pub fn is(&self, file: &Path) -> bool {
        file.canonicalize().is_ok_and(|it| it == self.path)
    }
}

fn is_compose_file(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    name.trim_start_matches("docker-").starts_with("compose")
        && file.extension().is_some_and(|it| it == "yaml" || it == "yml")
}

fn members(value: &Value) -> &[(String, Value)] {
    match value {
        Value::Object(members) => members,
        _ => &[],
    }
}

fn member<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    members(value).iter().find(|it| it.0 == name).map(|it| &it.1)
}

fn entries(value: &Value, dir: &Path) -> Vec<EnvFile> {
    match member(value, "path").unwrap_or(value) {
        Value::Array(list) => list.iter().flat_map(|it| entries(it, dir)).collect(),
        Value::String(name) => {
            let is_raw = member(value, "format").is_some();
            Vec::from_iter(dir.join(name).canonicalize().map(|path| EnvFile { path, is_raw }))
        }
        _ => Vec::new(),
    }
}

/// Lists those that the Compose files in a directory name.
pub fn env_files(dir: &Path) -> Vec<EnvFile> {
    let mut found = Vec::new();
    for file in children(&dir.join(".")).filter(|it| is_compose_file(it)) {
        let project = parse_yaml_as_text(text_of(&file).as_bytes()).unwrap_or(Value::Null);
        for (_, service) in member(&project, "services").into_iter().flat_map(members) {
            found.extend(
                member(service, "env_file")
                    .into_iter()
                    .flat_map(|it| entries(it, dir)),
            );
        }
    }
    found.sort();
    found.dedup();
    found
}
