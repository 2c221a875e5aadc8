//! Finds dotenv files that outrank the one that is being stored as a JSON document, as by `cfgctl apply`. The caller
//! warns of them.
//!
//! The framework may prefer another file beside it, such as `.env.local`. Once stored, however, the variables are real
//! environment variables, and outrank every file. So the application would silently get other values.

use std::path::Path;

use cfgstore_documents::{Format, MAX_DOCUMENT_BYTES, Value};
use cfgstore_links::deployment::list_entries;

use crate::access::SiteReader;

/// No server loads a file whose name has one of these parts.
const IGNORED_NAME_PARTS: [&str; 10] = [
    "bak", "backup", "dist", "example", "old", "sample", "swp", "template", "test", "testing",
];

/// Files that Symfony or Laravel prefer to the stored one.
pub struct OverridingFiles {
    /// The name of the stored file.
    pub stored: String,
    /// The name of each such file, with the variables that have other values in it. A file that cannot be read has an
    /// empty list.
    pub files: Vec<(String, Vec<String>)>,
}

/// Looks beside `file`, whose content is stored as `json`, for files that the framework prefers and that have other
/// values. Returns `None` if there are none, or if `file` is no dotenv file.
pub fn find_overriding_files(file: &Path, json: &[u8]) -> Option<OverridingFiles> {
    let stored = file.file_name()?.to_str()?;
    let stored_suffix = stored.strip_prefix(".env")?;
    let Ok(Value::Object(variables)) = Value::of_stored(json) else {
        return None;
    };

    let mut files = Vec::new();
    for other in list_entries(Path::new(".").join(file).parent()?) {
        let name = other.file_name()?.to_string_lossy().into_owned();
        let is_small_file = other
            .metadata()
            .is_ok_and(|metadata| metadata.is_file() && metadata.len() <= MAX_DOCUMENT_BYTES as u64);
        let takes_precedence = name
            .strip_prefix(".env")
            .is_some_and(|suffix| is_preferred(suffix, stored_suffix));
        if !is_small_file || !takes_precedence {
            continue;
        }

        match differing_names(&other, &variables) {
            Some(names) if names.is_empty() => {}
            // A file that cannot be read counts too. It may belong to the web server's user, or refer to variables of
            // the other files.
            names => files.push((name, names.unwrap_or_default())),
        }
    }

    files.sort();
    (!files.is_empty()).then(|| OverridingFiles {
        stored: stored.to_owned(),
        files,
    })
}

/// Returns whether a framework prefers one file to the stored one. Each suffix is what follows `.env` in the file's
/// name.
fn is_preferred(suffix: &str, stored_suffix: &str) -> bool {
    if !suffix.starts_with('.')
        || suffix == stored_suffix
        || suffix.split('.').any(|part| IGNORED_NAME_PARTS.contains(&part))
    {
        return false;
    }
    // Any other file may outrank the general files `.env`, `.env.local` and `.env.dist`. The file for one APP_ENV, such
    // as `.env.prod`, is outranked only by `.env.prod.local` and by Symfony's compiled `.env.local.php`.
    ["", ".local", ".dist"].contains(&stored_suffix)
        || suffix == ".local.php"
        || suffix == format!("{stored_suffix}.local")
}

/// Returns the stored variables that have another value in `file`, or `None` if that cannot be read or parsed.
fn differing_names(file: &Path, stored: &[(String, Value)]) -> Option<Vec<String>> {
    let format = if file.ends_with(".env.local.php") {
        Format::Php
    } else {
        Format::Env
    };
    let content = SiteReader::default().read(file, MAX_DOCUMENT_BYTES).ok()?;
    let Value::Object(mut variables) = format.parse(&content.bytes).ok()? else {
        return None;
    };

    variables.retain(|(name, value)| {
        stored
            .iter()
            .any(|(known, other)| known == name && other != value)
    });
    Some(variables.into_iter().map(|(name, _)| name).collect())
}
