//! Finds edits that do not reach a linked site, for `cfgctl env status`. Somebody may change a password in `.env` out
//! of habit, and not notice that the link outranks that file.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. A site that was linked with `env setup`
//! also has a [`SiteRecord`], which names its dotenv files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_client::environment::Name;
use cfgstore_client::{Error, Options};
use cfgstore_import::APP_ENV;
use cfgstore_link_values::edits::{EditableVariables, find_applied_edits};
use cfgstore_links::Link;
use cfgstore_links::dotenv::{self, Values};
use cfgstore_links::file::read_links_or_empty;
use cfgstore_local::Source;
use cfgstore_local::environment::{EnvironmentCopy, ResolvedEnvironment, Variables};

use super::finding::collect_non_empty;
use super::folders::{live_copy, search_directory_of};
use crate::access::{SiteReader, resolve_path};
use crate::application::SiteRecord;
use crate::host_server::with_host_copy;

/// A way in which an edit of a dotenv file, or of the store, may not reach the application.
pub enum IneffectiveEdit {
    /// The application has edited these lines, which outrank the store.
    Applied { file: PathBuf, names: Vec<String> },
    /// The link outranks these lines.
    Ignored { file: PathBuf, names: Vec<String> },
    /// This user may not read the file.
    NotCompared { file: PathBuf },
    /// `env setup` has found that the application keeps these variables' values elsewhere.
    Hidden { site: PathBuf, names: Vec<String> },
}

/// Returns the recorded dotenv files of an application if they are fixed, and otherwise those of the stored `APP_ENV`.
fn find_files(
    reader: &SiteReader,
    application: &Path,
    record: Option<&SiteRecord>,
    stored: &Values,
) -> Vec<PathBuf> {
    match record {
        Some(record) if !record.has_usual_files => {
            let named = record.files.iter().map(|name| application.join(name));
            named.filter(|file| file.is_file()).collect()
        }
        _ => dotenv::loaded_files(reader, application, stored.get(APP_ENV).map(String::as_str)),
    }
}

/// Returns the values that a link's site has from its settings page instead of the `variables`, which are from `copy`.
fn read_site_edits(link: &Link, variables: &Variables, copy: &EnvironmentCopy) -> Result<Values, Error> {
    let Some(application) = live_copy(search_directory_of(link)) else {
        return Ok(Values::new());
    };
    let reader = SiteReader::for_link(link);
    let stored = variables.clone().resolve(|_, _| None)?.values;
    let record = SiteRecord::find(&link.directory).ok().flatten();
    let files = find_files(&reader, &application, record.as_ref(), &stored);
    let applied = find_applied_edits(&reader, &files, &stored, &copy.editable(variables));
    Ok(applied.into_values().flatten().collect())
}

/// Returns the `variables` as a link's site has them, with the edits of its settings page.
pub(crate) fn with_site_edits(
    link: &Link,
    variables: Variables,
    copy: &EnvironmentCopy,
) -> Result<Variables, Error> {
    let edits = read_site_edits(link, &variables, copy)?;
    Ok(variables.with_own_values(&edits))
}

/// Returns the variables of an environment that any site of this host has from its settings page, as far as this user
/// can see.
pub fn find_edited_names(store: &Options, environment: &Name) -> BTreeSet<String> {
    let mut links = read_links_or_empty();
    links.retain(|link| link.environment().trim_matches('/') == environment.as_str());
    if links.is_empty() {
        return BTreeSet::new();
    }
    let read = |source: &mut Source| source.environment(environment).ok();
    let Some((variables, copy)) = with_host_copy(store.clone(), read).flatten() else {
        return BTreeSet::new();
    };
    let edits = links
        .iter()
        .filter_map(|link| read_site_edits(link, &variables, &copy).ok());
    edits.flat_map(Values::into_keys).collect()
}

/// Compares the dotenv files of the application's live copy, such as the current release, with the stored `variables`.
pub fn find_ineffective_edits(
    link: &Link,
    variables: &ResolvedEnvironment,
    editable: &EditableVariables,
) -> Vec<IneffectiveEdit> {
    let Some(application) = live_copy(search_directory_of(link)) else {
        return Vec::new();
    };
    let reader = SiteReader::for_link(link);
    let stored = &variables.values;

    let record = SiteRecord::find(&link.directory).ok().flatten();
    let files = find_files(&reader, &application, record.as_ref(), stored);

    let unreadable = files.iter().filter(|file| !reader.can_open(file));
    let mut edits =
        Vec::from_iter(unreadable.map(|file| IneffectiveEdit::NotCompared { file: file.clone() }));

    let applied = find_applied_edits(&reader, &files, stored, editable);
    for (file, values) in &applied {
        edits.push(IneffectiveEdit::Applied {
            file: resolve_path(file).unwrap_or_else(|| file.clone()),
            names: values.keys().cloned().collect(),
        });
    }

    // If the application loads its files so that they overwrite variables, no line is ignored.
    if dotenv::find_overwriting_files(&reader, &application, |name| stored.contains_key(name)).is_empty() {
        for (file, mut names) in dotenv::find_ignored_lines(&reader, &files, stored, &variables.secrets) {
            names.retain(|name| applied.values().all(|values| !values.contains_key(name)));
            if !names.is_empty() {
                edits.push(IneffectiveEdit::Ignored { file, names });
            }
        }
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
