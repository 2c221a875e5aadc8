//! The other dotenv files of an application. Stored variables are real ones, so they outrank all of these.

use std::path::Path;

use cfgstore_common::{listed, printable};
use cfgstore_documents::{Format, MAX_DOCUMENT_BYTES, Value};

/// No server loads a file whose name has one of these parts.
const UNUSED: [&str; 10] = [
    "bak", "backup", "dist", "example", "old", "sample", "swp", "template", "test", "testing",
];

/// Returns a warning if files that Symfony or Laravel prefer to `file` give its variables other values.
pub fn overridden(file: &Path, json: &[u8]) -> Option<String> {
    let own = file.file_name()?.to_str()?.strip_prefix(".env")?;
    let Ok(Value::Object(imported)) = Value::of_stored(json) else {
        return None;
    };
    let mut found = Vec::new();
    for entry in Path::new(".").join(file).parent()?.read_dir().ok()?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some(suffix) = name
            .strip_prefix(".env")
            .filter(|it| it.starts_with('.') && *it != own)
        else {
            continue;
        };
        let outranks = ["", ".local", ".dist"].contains(&own)
            || suffix == ".local.php"
            || suffix == format!("{own}.local");
        let is_file = entry
            .path()
            .metadata()
            .is_ok_and(|it| it.is_file() && it.len() <= MAX_DOCUMENT_BYTES as u64);
        if !outranks || !is_file || suffix.split('.').any(|it| UNUSED.contains(&it)) {
            continue;
        }
        let format = if suffix == ".local.php" {
            Format::Php
        } else {
            Format::Env
        };
        // It may belong to the web server's user, or refer to variables of the other files.
        let Ok(Ok(Value::Object(other))) = std::fs::read(entry.path()).map(|bytes| format.parse(&bytes))
        else {
            found.push(name);
            continue;
        };
        let differing = other
            .iter()
            .filter(|(name, value)| imported.iter().any(|it| it.0 == *name && it.1 != *value));
        let variables = listed(differing.map(|it| it.0.clone()));
        found.extend((!variables.is_empty()).then(|| format!("{name} ({variables})")));
    }
    found.sort();
    found.first()?;
    Some(format!(
        "with cfgstore.env or `cfgctl exec`, the values of .env{} will override those of {}; if the application loads \
         such a file, import the values that it uses instead",
        printable(own),
        printable(&listed(found))
    ))
}
