//! Finds edits that do not reach a linked site, for `cfgctl env status`. Somebody may change a password in `.env` out
//! of habit, and not notice that the link outranks that file.

use std::path::PathBuf;

use cfgstore_import::APP_ENV;
use cfgstore_links::{Link, dotenv};
use cfgstore_local::environment::Resolved;

use super::finding::any_of;
use super::folders::{directory_of, live};
use crate::access::SiteReader;
use crate::application::SiteRecord;

pub enum IneffectiveEdit {
    /// The link outranks these lines.
    Ignored { file: PathBuf, names: Vec<String> },
    /// This user may not read the file.
    NotCompared { file: PathBuf },
    /// `env setup` has found that the application keeps these variables' values elsewhere.
    Hidden { site: PathBuf, names: Vec<String> },
}

/// Examines the files of the live copy.
pub fn edits_of(link: &Link, variables: &Resolved) -> Vec<IneffectiveEdit> {
    let Some(application) = live(directory_of(link)) else {
        return Vec::new();
    };
    let reader = SiteReader::of_link(link);
    let stored = &variables.values;

    let record = SiteRecord::find(&link.directory).ok().flatten();
    let files = match &record {
        Some(record) if !record.has_usual_files => {
            let named = record.files.iter().map(|name| application.join(name));
            named.filter(|file| file.is_file()).collect()
        }
        _ => dotenv::files(&reader, &application, stored.get(APP_ENV).map(String::as_str)),
    };

    let closed = files.iter().filter(|file| !reader.can_open(file));
    let mut edits = Vec::from_iter(closed.map(|file| IneffectiveEdit::NotCompared { file: file.clone() }));

    // If the application loads its files so that they overwrite variables, no line is ignored.
    if dotenv::overwriting(&reader, &application, |name| stored.contains_key(name)).is_empty() {
        let ignored = dotenv::ignored(&reader, &files, stored, &variables.secrets);
        edits.extend(
            ignored
                .into_iter()
                .map(|(file, names)| IneffectiveEdit::Ignored { file, names }),
        );
    }

    if let Some(record) = record
        && let Some(names) = any_of(record.hidden.into_iter().filter(|name| stored.contains_key(name)))
    {
        edits.push(IneffectiveEdit::Hidden {
            site: record.root,
            names,
        });
    }
    edits
}
