//! Finds edits that do not reach a linked site, for `cfgctl env status`. Somebody may change a password in `.env` out
//! of habit, and not notice that the link outranks that file.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. A site that was linked with `env setup`
//! also has a [`SiteRecord`], which names its dotenv files.

use std::path::PathBuf;

use cfgstore_import::APP_ENV;
use cfgstore_links::{Link, dotenv};
use cfgstore_local::environment::ResolvedEnvironment;

use super::finding::collect_non_empty;
use super::folders::{live_copy, search_directory_of};
use crate::access::SiteReader;
use crate::application::SiteRecord;

/// A way in which an edit of a dotenv file, or of the store, may not reach the application.
pub enum IneffectiveEdit {
    /// The link outranks these lines.
    Ignored { file: PathBuf, names: Vec<String> },
    /// This user may not read the file.
    NotCompared { file: PathBuf },
    /// `env setup` has found that the application keeps these variables' values elsewhere.
    Hidden { site: PathBuf, names: Vec<String> },
}

/// Compares the dotenv files of the application's live copy, such as the current release, with the stored `variables`.
pub fn find_ineffective_edits(link: &Link, variables: &ResolvedEnvironment) -> Vec<IneffectiveEdit> {
    let Some(application) = live_copy(search_directory_of(link)) else {
        return Vec::new();
    };
    let reader = SiteReader::for_link(link);
    let stored = &variables.values;

    // Use the recorded files if they are fixed. Otherwise the stored APP_ENV chooses them.
    let record = SiteRecord::find(&link.directory).ok().flatten();
    let files = match &record {
        Some(record) if !record.has_usual_files => {
            let named = record.files.iter().map(|name| application.join(name));
            named.filter(|file| file.is_file()).collect()
        }
        _ => dotenv::loaded_files(&reader, &application, stored.get(APP_ENV).map(String::as_str)),
    };

    let unreadable = files.iter().filter(|file| !reader.can_open(file));
    let mut edits =
        Vec::from_iter(unreadable.map(|file| IneffectiveEdit::NotCompared { file: file.clone() }));

    // If the application loads its files so that they overwrite variables, no line is ignored.
    if dotenv::find_overwriting_files(&reader, &application, |name| stored.contains_key(name)).is_empty() {
        let ignored = dotenv::find_ignored_lines(&reader, &files, stored, &variables.secrets);
        edits.extend(
            ignored
                .into_iter()
                .map(|(file, names)| IneffectiveEdit::Ignored { file, names }),
        );
    }

    if let Some(record) = record
        && let Some(names) =
            collect_non_empty(record.hidden.into_iter().filter(|name| stored.contains_key(name)))
    {
        edits.push(IneffectiveEdit::Hidden {
            site: record.root,
            names,
        });
    }
    edits
}
