//! Notices when a linked process writes one of its site's dotenv files, as an application's settings page does.
//!
//! A *linked* process gets its variables from the store, and those outrank the dotenv files. So such an edit has no
//! effect, although the page says "saved". This module compares the file before and after the write, and names the
//! variables in PHP's log and the host's status.
//!
//! `boundary` runs Rust code on behalf of PHP. If that code fails, it raises the error in PHP and returns `None`.

use std::cell::RefCell;
use std::ffi::{CStr, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use cfgstore_link_values::notes::{Event, file_version};
use cfgstore_links::LinkedPath;
use cfgstore_links::deployment::is_same_file;
use cfgstore_links::dotenv::{self, DirectReader};
use ext_php_rs::types::Zval;
use ext_php_rs::zend::ExecuteData;

use super::declared::VariableSet;
use super::hooks::OriginalFn;
use super::sys::{self, Handler};
use super::{left_out, notes, wording};
use crate::engine::{arguments, zval};
use crate::failure::{Result, boundary, ignore_panic};
use crate::module::globals;

/// A script lies at most so many folders below its application.
const MAX_SCRIPT_DEPTH: usize = 5;
const MAX_TRACKED_FILES: usize = 8;

/// The functions that write a whole file, with their wrappers. In `write_hook::<INDEX, POSITION>`, `INDEX` is the
/// position in this list, and `POSITION` is that of the argument with the written path.
const WRITE_FUNCTIONS: [(&CStr, Handler); 3] = [
    (c"file_put_contents", write_hook::<0, 0>),
    (c"rename", write_hook::<1, 1>),
    (c"copy", write_hook::<2, 1>),
];
/// The indexes of `file_put_contents()` and `rename()` in [`WRITE_FUNCTIONS`].
const PUT_CONTENTS_INDEX: usize = 0;
const RENAME_INDEX: usize = 1;
static ORIGINALS: [OriginalFn<Handler>; WRITE_FUNCTIONS.len()] =
    [const { OriginalFn::new() }; WRITE_FUNCTIONS.len()];
static ORIGINAL_FOPEN: OriginalFn<Handler> = OriginalFn::new();

/// The running request's writes.
#[derive(Default)]
pub struct EditTracker {
    /// The dotenv files that are being written, each with its assignments from before the write.
    dotenv_files: RefCell<Vec<(PathBuf, Assignments)>>,
    /// The path that `file_put_contents()` has written last.
    last_written: RefCell<Vec<u8>>,
}

type Assignments = std::collections::BTreeMap<String, dotenv::DotenvLine>;

/// Installs the wrappers.
///
/// # Safety
/// It may be called only once for an engine.
pub unsafe fn wrap_functions() {
    // SAFETY: the names are C strings.
    unsafe {
        for (original, (name, wrapper)) in ORIGINALS.iter().zip(WRITE_FUNCTIONS) {
            original.wrap(sys::cfg_function_handler(name.as_ptr()), wrapper);
        }
        ORIGINAL_FOPEN.wrap(sys::cfg_function_handler(c"fopen".as_ptr()), fopen_hook);
    }
}

/// Returns the string argument at `position`. Returns `None` if it is no string, or if the request has no stored
/// variables.
///
/// # Safety
/// `frame` must be that of the running function.
#[inline]
unsafe fn text_argument<'a>(frame: *mut ExecuteData, position: usize) -> Option<&'a [u8]> {
    // `table` holds the request's variables, and is null if it has none.
    if globals().env.table.get().is_null() {
        return None;
    }
    // SAFETY: the caller guarantees the frame, which owns its arguments.
    let argument = unsafe { arguments::of_frame(&mut *frame) }.get(position)?;
    zval::as_string(argument).map(zval::bytes)
}

fn as_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// Returns whether a path is named like a dotenv file. Every request writes its session, so a cheap test comes first:
/// the file name must have a dot.
#[inline]
fn may_be_dotenv(path: &[u8]) -> bool {
    let mut name_backwards = path.iter().rev().take_while(|byte| **byte != b'/');
    name_backwards.any(|byte| *byte == b'.') && dotenv::is_dotenv(as_path(path))
}

/// Wraps one of [`WRITE_FUNCTIONS`]. It compares a dotenv file before and after the call. It also notices when Laravel
/// writes the configuration cache that its link lets it keep.
unsafe extern "C" fn write_hook<const INDEX: usize, const POSITION: usize>(
    frame: *mut ExecuteData,
    result: *mut Zval,
) {
    let env = &globals().env;
    // SAFETY: the arguments are the engine's.
    unsafe {
        let is_dotenv = match text_argument(frame, POSITION) {
            Some(path) => env.edits.before_write(path),
            None => false,
        };
        ORIGINALS[INDEX].get()(frame, result);

        if is_dotenv {
            boundary(|| env.edits.report_ignored_edits());
        } else if let Some(path) = text_argument(frame, POSITION)
            && zval::type_of(&*result) != ext_php_rs::ffi::IS_FALSE
        {
            // Only a file that this request has written is known to have the present values. Laravel writes its cache
            // in place, or renames a temporary file. Any other move or copy may put an older cache in place.
            let is_fresh = match INDEX {
                PUT_CONTENTS_INDEX => {
                    path.clone_into(&mut env.edits.last_written.borrow_mut());
                    true
                }
                RENAME_INDEX => text_argument(frame, 0) == Some(&env.edits.last_written.borrow()),
                _ => false,
            };
            if is_fresh && path.ends_with(b".php") {
                ignore_panic(|| env.record_if_kept_cache(as_path(path)));
            }
        }
    }
}

/// Wraps `fopen()`. The script writes only later, so the end of the request compares the file.
unsafe extern "C" fn fopen_hook(frame: *mut ExecuteData, result: *mut Zval) {
    const PATH_ARGUMENT: usize = 0;
    const MODE_ARGUMENT: usize = 1;
    // SAFETY: the arguments are the engine's.
    unsafe {
        let is_for_writing = |mode: &[u8]| !mode.starts_with(b"r") || mode.contains(&b'+');
        if text_argument(frame, MODE_ARGUMENT).is_some_and(is_for_writing)
            && let Some(path) = text_argument(frame, PATH_ARGUMENT)
        {
            globals().env.edits.before_write(path);
        }
        ORIGINAL_FOPEN.get()(frame, result);
    }
}

impl EditTracker {
    #[inline]
    pub fn end_request(&self) {
        self.last_written.borrow_mut().clear();
    }

    /// Remembers the lines of a file that is about to be written. Returns whether it is named like a dotenv file.
    #[inline]
    fn before_write(&self, path: &[u8]) -> bool {
        let mut is_dotenv = false;
        ignore_panic(|| {
            is_dotenv = may_be_dotenv(path);
            if is_dotenv {
                self.snapshot_file(as_path(path));
            }
        });
        is_dotenv
    }

    /// Reads the present assignments of a file, unless it is remembered already or too many others are.
    #[cold]
    fn snapshot_file(&self, path: &Path) {
        let (Ok(file), Some(variable_set)) = (std::path::absolute(path), globals().env.variable_set()) else {
            return;
        };
        let mut tracked = self.dotenv_files.borrow_mut();
        if tracked.len() < MAX_TRACKED_FILES && tracked.iter().all(|(known, _)| *known != file) {
            let before = dotenv::read_last_assignments(
                &DirectReader,
                std::slice::from_ref(&file),
                &variable_set.values(),
            );
            tracked.push((file, before));
        }
    }

    /// Compares the remembered files with what they have now, and reports the edits that have no effect.
    #[inline]
    pub fn report_ignored_edits(&self) -> Result {
        if self.dotenv_files.borrow().is_empty() {
            return Ok(());
        }
        let env = &globals().env;
        for (file, before) in self.dotenv_files.take() {
            if let Some((linked_path, variable_set)) = env.granted_path().zip(env.variable_set()) {
                report_file_edits(&linked_path, &variable_set, &file, &before)?;
            }
        }
        Ok(())
    }
}

/// Names the variables whose lines were edited in a file, if the link outranks them.
#[cold]
fn report_file_edits(
    linked_path: &LinkedPath,
    variable_set: &VariableSet,
    written: &Path,
    before: &Assignments,
) -> Result {
    let Some((files, file)) = find_written_dotenv(linked_path, variable_set, written) else {
        return Ok(());
    };
    let stored = variable_set.values();
    let names =
        dotenv::find_ignored_lines(&DirectReader, &files, &stored, &variable_set.secrets).remove(&file);
    let names = names.unwrap_or_default();

    // The status names all ignored lines of the file, but the log only those that this edit has changed.
    let after = dotenv::read_last_assignments(&DirectReader, std::slice::from_ref(&file), &stored);
    let value_in = |lines: &Assignments, name: &str| lines.get(name).map(|line| line.value.clone());
    let is_edited = |name: &&str| value_in(before, name) != value_in(&after, name);
    let edited = Vec::from_iter(names.iter().map(String::as_str).filter(is_edited));
    if edited.is_empty() {
        return Ok(());
    }

    let line = wording::edit_overridden(&linked_path.link, &file, &edited);
    let event = Event::Edited {
        version: file_version(&file).unwrap_or_default(),
        revision: globals().registry.scope_of_default_store()?.store.revision(),
        file,
        names,
    };
    notes::save_note(&linked_path.link, event);
    left_out::log_error(line)
}

/// Returns the dotenv files of the script's application, and the one among them that was written. It tries each folder
/// above the script as the application, and returns `None` if none loads that file.
fn find_written_dotenv(
    linked_path: &LinkedPath,
    variable_set: &VariableSet,
    written: &Path,
) -> Option<(Vec<PathBuf>, PathBuf)> {
    linked_path
        .path
        .ancestors()
        .take(MAX_SCRIPT_DEPTH)
        .find_map(|application| {
            let files = dotenv::loaded_files(&DirectReader, application, variable_set.app_env.as_deref());
            let file = files.iter().find(|file| is_same_file(file, written))?.clone();
            Some((files, file))
        })
}
