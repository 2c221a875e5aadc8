//! Gives a site the values that its settings page has written into a dotenv file, in place of the stored ones.
//!
//! [`cfgstore_link_values::edits`] describes the record of such an edit. A worker looks for records once a second, as it
//! does for links, so the usual request makes no system call. The workers of one server also share a count of the edits,
//! because the request after a save must show the new value.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use cfgstore_link_values::edits::find_applied_edits;
use cfgstore_link_values::notes::{Event, file_version};
use cfgstore_links::deployment::before_star;
use cfgstore_links::dotenv::{self, DirectReader, EDIT_RECORD, ReadText, Values};
use cfgstore_links::file::RELOAD_INTERVAL_MS;
use cfgstore_links::frameworks::cakephp;
use cfgstore_links::{Link, LinkedPath};
use foldhash::fast::RandomState;

use super::declared::VariableSet;
use super::{facts, notes};
use crate::engine::protect;
use crate::failure::Result;
use crate::module::globals;
use crate::read::now_ms;

/// Under a link of all scripts, a script lies at most so many folders below its application.
const MAX_SCRIPT_DEPTH: usize = 5;
const MAX_SCRIPTS: usize = 1_024;

/// The number of edits by this server's workers. It is `None` if the memory could not be mapped.
static EDIT_COUNT: LazyLock<Option<&AtomicU64>> = LazyLock::new(|| cfgstore_local::shared_words(1)?.first());

/// Creates the shared memory before the web server forks its workers.
pub fn startup() {
    LazyLock::force(&EDIT_COUNT);
}

/// Makes all workers of this server read the records again for their next request.
pub fn announce_edit() {
    if let Some(count) = *EDIT_COUNT {
        count.fetch_add(1, Ordering::Release);
    }
}

/// The variables that one application has from its files.
#[derive(PartialEq)]
pub struct AppliedEdits {
    /// The files that it loads, which identify it.
    pub files: Vec<PathBuf>,
    pub values: Values,
}

/// One thread's knowledge of the edits.
#[derive(Default)]
pub struct EditCache {
    by_script: RefCell<HashMap<OsString, Rc<ScriptEdits>, RandomState>>,
    /// The entry of the running request or command.
    current: RefCell<Option<Rc<ScriptEdits>>>,
}

/// The result of one look at the files of a script's application.
pub struct ScriptEdits {
    script: PathBuf,
    /// The dotenv files that the application loads.
    files: Vec<PathBuf>,
    expires_ms: u64,
    edit_count: u64,
    /// The stored variables with which the records were compared. It is `None` if there are no records.
    compared_with: Option<Weak<VariableSet>>,
    pub applied: Option<Rc<AppliedEdits>>,
}

impl EditCache {
    /// Returns the edits for the request or command that is starting. `stored` are its variables without them.
    #[inline]
    pub fn begin_request(
        &self,
        linked_path: &LinkedPath,
        stored: &Rc<VariableSet>,
    ) -> Result<Rc<ScriptEdits>> {
        let mut script = linked_path.path.as_path();
        // The link of `cfgstore.environment` does not know a request's script.
        if script.as_os_str().is_empty() {
            script = protect(facts::request_script)?.unwrap_or(script);
        }

        let known = self.by_script.borrow().get(script.as_os_str()).cloned();
        let edits = match known {
            Some(known) if known.is_current(stored) => known,
            known => self.read_again(linked_path, script, stored, known.as_deref()),
        };
        self.current.replace(Some(edits.clone()));
        Ok(edits)
    }

    #[inline]
    pub fn end_request(&self) {
        self.current.take();
    }

    /// Reads the edits again after the running script has written a dotenv file.
    pub fn reload(&self, linked_path: &LinkedPath, stored: &Rc<VariableSet>) -> Option<Rc<ScriptEdits>> {
        let previous = self.current.borrow().clone()?;
        let edits = self.read_again(linked_path, &previous.script, stored, Some(&previous));
        self.current.replace(Some(edits.clone()));
        Some(edits)
    }

    /// Returns the files that the running script's application would load now.
    pub fn dotenv_files(&self, linked_path: &LinkedPath, stored: &VariableSet) -> Vec<PathBuf> {
        let current = self.current.borrow().clone();
        current.map_or_else(Vec::new, |current| {
            find_dotenv_files(linked_path, &current.script, stored)
        })
    }

    /// Returns whether the running script has any variable from an edit.
    pub fn is_any_applied(&self) -> bool {
        (self.current.borrow().as_ref()).is_some_and(|current| current.applied.is_some())
    }

    /// Returns whether the running command would have other edits if it started now.
    pub fn has_changed(&self) -> bool {
        let (Some(current), Some(stored)) = (self.current.borrow().clone(), globals().env.stored_set())
        else {
            return false;
        };
        let mut values = Values::new();
        if has_records(&current.files) {
            let by_file =
                find_applied_edits(&DirectReader, &current.files, &stored.values(), &stored.editable);
            values.extend(by_file.into_values().flatten());
        }
        (current.applied.as_ref()).map_or(!values.is_empty(), |applied| applied.values != values)
    }

    #[cold]
    fn read_again(
        &self,
        linked_path: &LinkedPath,
        script: &Path,
        stored: &Rc<VariableSet>,
        previous: Option<&ScriptEdits>,
    ) -> Rc<ScriptEdits> {
        // The count is read first, so that an edit during the read outdates the result.
        let mut edits = ScriptEdits {
            script: script.into(),
            expires_ms: now_ms() + RELOAD_INTERVAL_MS,
            edit_count: edit_count(),
            files: find_dotenv_files(linked_path, script, stored),
            compared_with: None,
            applied: None,
        };
        let had_edits = previous.is_some_and(|previous| previous.applied.is_some());
        if had_edits || has_records(&edits.files) {
            edits.compared_with = Some(Rc::downgrade(stored));
            edits.applied = read_and_report(&linked_path.link, &edits.files, stored, had_edits);
        }

        let edits = Rc::new(edits);
        let mut by_script = self.by_script.borrow_mut();
        if by_script.len() >= MAX_SCRIPTS {
            by_script.clear();
        }
        by_script.insert(script.into(), edits.clone());
        edits
    }
}

impl ScriptEdits {
    #[inline]
    fn is_current(&self, stored: &Rc<VariableSet>) -> bool {
        now_ms() < self.expires_ms
            && self.edit_count == edit_count()
            && (self.compared_with.as_ref()).is_none_or(|compared| compared.as_ptr() == Rc::as_ptr(stored))
    }
}

#[inline]
fn edit_count() -> u64 {
    EDIT_COUNT.map_or(0, |count| count.load(Ordering::Acquire))
}

fn has_records(files: &[PathBuf]) -> bool {
    files
        .iter()
        .any(|file| DirectReader.text_of(file).contains(EDIT_RECORD))
}

/// Reads the edits, and tells the host's status of them. That is done on every read, because a note ends with a reboot,
/// and with any change of its file. If the script `had_edits`, their end is reported too.
fn read_and_report(
    link: &Link,
    files: &[PathBuf],
    stored: &VariableSet,
    had_edits: bool,
) -> Option<Rc<AppliedEdits>> {
    let mut by_file = find_applied_edits(&DirectReader, files, &stored.values(), &stored.editable);
    let scope = globals().registry.scope_of_default_store();
    let revision = scope.map_or(0, |scope| scope.store.revision());

    let mut values = Values::new();
    for file in files {
        let of_file = by_file.remove(file).unwrap_or_default();
        if had_edits || !of_file.is_empty() {
            let event = Event::Edited {
                version: file_version(file).unwrap_or_default(),
                file: file.canonicalize().unwrap_or_else(|_| file.clone()),
                revision,
                names: of_file.keys().cloned().collect(),
                is_applied: true,
            };
            notes::save_note(link, event);
        }
        values.extend(of_file);
    }

    if values.is_empty() {
        return None;
    }
    let files = files.to_vec();
    Some(Rc::new(AppliedEdits { files, values }))
}

/// Returns the dotenv files that a script's application loads. That is the nearest folder above it that has any.
fn find_dotenv_files(linked_path: &LinkedPath, script: &Path, stored: &VariableSet) -> Vec<PathBuf> {
    let link = &linked_path.link;
    let is_below_link =
        script.starts_with(before_star(&link.directory)) && script.ends_with(&linked_path.rest);
    let script = if is_below_link && script.is_absolute() {
        script.to_owned()
    } else {
        script.canonicalize().unwrap_or_default()
    };

    // The search ends at the linked directory, because a file above it may be a neighbour's.
    let depth = if link.covers_all_scripts() {
        MAX_SCRIPT_DEPTH
    } else {
        linked_path.rest.iter().count()
    };
    let app_env = stored.app_env.as_deref();
    let has_dotenv = |folder: &&Path| {
        dotenv::exists_in(folder)
            || folder.join(cakephp::DOTENV).is_file()
            || app_env.is_some_and(|app_env| folder.join(format!(".env.{app_env}")).is_file())
    };
    let Some(application) = script.ancestors().take(depth + 1).find(has_dotenv) else {
        return Vec::new();
    };

    let mut files = dotenv::loaded_files(&DirectReader, application, app_env);
    // A link of all scripts has no such end, so there the owner shows whether a file is the site's.
    if link.covers_all_scripts() {
        let owner_of = |path: &Path| Some(path.metadata().ok()?.uid());
        let trusted = [Some(0), Some(cfgstore_os::effective_user_id()), owner_of(&script)];
        files.retain(|file| trusted.contains(&owner_of(file)));
    }
    files
}
