//! Notices when a linked process writes one of its site's dotenv files, as an application's settings page does.
//!
//! A *linked* process gets its variables from the store, and those outrank the dotenv files. So the page would say
//! "saved" without any effect. This module wraps the functions that write, and `edited_file` judges the result.
//!
//! `boundary` runs Rust code on behalf of PHP. If that code fails, it raises the error in PHP and returns `None`.

use std::cell::RefCell;
use std::ffi::{CStr, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use cfgstore_links::{Link, Role, dotenv};
use ext_php_rs::ffi;
use ext_php_rs::types::Zval;
use ext_php_rs::zend::ExecuteData;

use super::edited_file::{Refusal, WrittenFile};
use super::facts::STARTUP_ENV;
use super::hooks::OriginalFn;
use super::sys::{self, Handler};
use super::{applied_edits, left_out, wording};
use crate::engine::{self, arguments, zval};
use crate::failure::{Result, boundary, ignore_panic};
use crate::module::globals;

const MAX_TRACKED_FILES: usize = 8;

/// The functions that write a whole file, with their wrappers. In `write_hook::<INDEX, POSITION>`, `INDEX` is the
/// position in this list, and `POSITION` is that of the argument with the written path.
const WRITE_FUNCTIONS: [(&CStr, Handler); 3] = [
    (c"file_put_contents", write_hook::<0, 0>),
    (c"rename", write_hook::<1, 1>),
    (c"copy", write_hook::<2, 1>),
];
/// The indexes of `file_put_contents()`, `rename()` and `copy()` in [`WRITE_FUNCTIONS`].
const PUT_CONTENTS_INDEX: usize = 0;
const RENAME_INDEX: usize = 1;
const COPY_INDEX: usize = 2;
static ORIGINALS: [OriginalFn<Handler>; WRITE_FUNCTIONS.len()] =
    [const { OriginalFn::new() }; WRITE_FUNCTIONS.len()];
static ORIGINAL_FOPEN: OriginalFn<Handler> = OriginalFn::new();
/// The functions that write or close a stream, with their wrappers.
const STREAM_FUNCTIONS: [(&CStr, Handler); 3] = [
    (c"fwrite", stream_hook::<0, false>),
    (c"fputs", stream_hook::<1, false>),
    (c"fclose", stream_hook::<2, true>),
];
static STREAM_ORIGINALS: [OriginalFn<Handler>; STREAM_FUNCTIONS.len()] =
    [const { OriginalFn::new() }; STREAM_FUNCTIONS.len()];

/// The running request's writes.
#[derive(Default)]
pub struct EditTracker {
    /// The files that it has written, and that are named like dotenv files.
    dotenv_files: RefCell<Vec<TrackedFile>>,
    /// The path that `file_put_contents()` has written last.
    last_written: RefCell<Vec<u8>>,
}

struct TrackedFile {
    written: WrittenFile,
    /// The address of the resource through which the script is writing it.
    stream: Option<usize>,
    /// Why a write to that stream has failed. The file is put back when the stream is closed.
    refusal: Option<Refusal>,
    /// Whether a request has written it, and has changed none of its variables.
    is_unchanged: bool,
}

/// A step in the writing of a file.
#[derive(Clone, Copy, PartialEq)]
enum Step {
    /// A stream has got some of the content.
    Part,
    /// The content is complete.
    Whole,
    /// It is a copy of another file.
    Copied,
}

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
        for (original, (name, wrapper)) in STREAM_ORIGINALS.iter().zip(STREAM_FUNCTIONS) {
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
        let tracked = text_argument(frame, POSITION).and_then(|path| env.edits.before_write(path));
        ORIGINALS[INDEX].get()(frame, result);

        if let Some(position) = tracked {
            let step = if INDEX == COPY_INDEX {
                Step::Copied
            } else {
                Step::Whole
            };
            if (*result).is_true() || (*result).is_long() {
                boundary(|| env.edits.after_write(position, step, &mut *result));
            }
        } else if let Some(path) = text_argument(frame, POSITION)
            && zval::type_of(&*result) != ffi::IS_FALSE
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

/// Wraps `fopen()`. The script writes only later, so this remembers the stream.
unsafe extern "C" fn fopen_hook(frame: *mut ExecuteData, result: *mut Zval) {
    const PATH_ARGUMENT: usize = 0;
    const MODE_ARGUMENT: usize = 1;
    // SAFETY: the arguments are the engine's.
    unsafe {
        let is_for_writing = |mode: &[u8]| !mode.starts_with(b"r") || mode.contains(&b'+');
        let edits = &globals().env.edits;
        let mut tracked = None;
        if text_argument(frame, MODE_ARGUMENT).is_some_and(is_for_writing) {
            tracked = text_argument(frame, PATH_ARGUMENT).and_then(|path| edits.before_write(path));
        }
        ORIGINAL_FOPEN.get()(frame, result);

        if let Some(position) = tracked
            && let Some(stream) = (*result).resource()
            && let Some(file) = edits.dotenv_files.borrow_mut().get_mut(position)
        {
            file.stream = Some(stream.addr());
        }
    }
}

/// Wraps one of [`STREAM_FUNCTIONS`].
unsafe extern "C" fn stream_hook<const INDEX: usize, const CLOSES: bool>(
    frame: *mut ExecuteData,
    result: *mut Zval,
) {
    let edits = &globals().env.edits;
    // SAFETY: the arguments are the engine's.
    unsafe {
        if edits.dotenv_files.borrow().is_empty() {
            return STREAM_ORIGINALS[INDEX].get()(frame, result);
        }
        let stream = arguments::of_frame(&mut *frame).first().and_then(Zval::resource);
        STREAM_ORIGINALS[INDEX].get()(frame, result);

        let Some(stream) = stream else { return };
        let is_its_file = |file: &TrackedFile| file.stream == Some(stream.addr());
        let tracked = edits.dotenv_files.borrow().iter().position(is_its_file);
        if let Some(position) = tracked {
            let step = if CLOSES { Step::Whole } else { Step::Part };
            if CLOSES {
                edits.dotenv_files.borrow_mut()[position].stream = None;
            }
            boundary(|| edits.after_write(position, step, &mut *result));
        }
    }
}

impl EditTracker {
    /// Judges the streams that the script has not closed itself.
    #[inline]
    pub fn end_request(&self) {
        self.last_written.borrow_mut().clear();
        if !self.dotenv_files.borrow().is_empty() {
            for file in self.dotenv_files.take() {
                // No script is left that a failure to log could stop.
                ignore_panic(|| _ = file.finish());
            }
        }
    }

    /// Remembers a file that is about to be written, if it is named like a dotenv file. Returns its position.
    #[inline]
    fn before_write(&self, path: &[u8]) -> Option<usize> {
        let mut position = None;
        ignore_panic(|| {
            if may_be_dotenv(path) {
                position = self.track(as_path(path.strip_prefix(b"file://").unwrap_or(path)));
            }
        });
        position
    }

    #[cold]
    fn track(&self, path: &Path) -> Option<usize> {
        let path = std::path::absolute(path).ok()?;
        let mut files = self.dotenv_files.borrow_mut();
        let known = files.iter().position(|file| file.written.path == path);
        if known.is_none() {
            // A temporary file that has been renamed makes room.
            if files.len() >= MAX_TRACKED_FILES {
                files.retain(|file| file.written.path.exists());
            }
            if files.len() >= MAX_TRACKED_FILES {
                return None;
            }
            files.push(TrackedFile {
                written: WrittenFile::new(path),
                stream: None,
                refusal: None,
                is_unchanged: false,
            });
        }
        let position = known.unwrap_or(files.len() - 1);
        // What an unclosed stream has written is judged together with this write.
        if files[position].stream.is_none() {
            files[position].written.begin_write();
        }
        Some(position)
    }

    /// Judges a write, and makes its function fail if it is refused.
    #[cold]
    fn after_write(&self, position: usize, step: Step, result: &mut Zval) -> Result {
        // PHP code may run meanwhile, such as an error handler that writes a file, so nothing stays borrowed.
        let mut files = self.dotenv_files.take();
        let judged = files.get_mut(position).map(|file| file.judge(step));
        self.dotenv_files.replace(files);

        match judged.transpose()?.flatten() {
            Some(refusal) => {
                result.set_bool(false);
                engine::warn(ffi::E_WARNING, refusal)
            }
            None if step == Step::Part => Ok(()),
            None => globals().env.follow_edits(),
        }
    }
}

impl TrackedFile {
    /// Records, undoes or reports what has been written. Returns the message if the write is refused.
    fn judge(&mut self, step: Step) -> Result<Option<String>> {
        let env = &globals().env;
        let Some((linked_path, stored)) = env.granted_path().zip(env.stored_set()) else {
            return Ok(None);
        };
        let link = &linked_path.link;
        let files = env.applied_edits.dotenv_files(&linked_path, &stored);
        let Some(edit) = self.written.compare(files, link, &stored) else {
            return Ok(None);
        };

        // A request that copies a missing file from its sample has chosen none of the values.
        let applies = serves_requests() && (step != Step::Copied || self.written.has_existed());
        let mut refusal = self.refusal.take();
        if applies && refusal.is_none() {
            refusal = edit.find_refusal(step != Step::Part);
        }
        if step == Step::Part {
            let message = refusal.as_ref().map(|refusal| self.describe(link, refusal));
            self.refusal = refusal;
            return Ok(message);
        }

        if refusal.is_none()
            && let Err(error) = edit.add_records(applies)
            && applies
        {
            refusal = Some(Refusal::NotRecorded(error));
        }
        if let Some(refusal) = refusal {
            // If this fails, the store still outranks the new lines.
            let _ = self.written.undo(&refusal);
            applied_edits::announce_edit();
            return Ok(Some(self.describe(link, &refusal)));
        }

        if applies {
            // After a failure, the file only has a comment too many.
            let _ = edit.remove_needless_records();
        }
        applied_edits::announce_edit();
        edit.report_ignored_edits()?;
        self.is_unchanged = applies && !edit.has_changed_lines;
        Ok(None)
    }

    fn describe(&self, link: &Link, refusal: &Refusal) -> String {
        wording::edit_refused(link, &self.written.path, refusal)
    }

    /// Runs at the end of the request.
    #[cold]
    fn finish(mut self) -> Result {
        let env = &globals().env;
        let Some((linked_path, stored)) = env.granted_path().zip(env.stored_set()) else {
            return Ok(());
        };
        if self.stream.is_some() {
            if let Some(refusal) = self.judge(Step::Whole)? {
                return left_out::log_error(refusal);
            }
            env.applied_edits.reload(&linked_path, &stored);
        }

        if !self.is_unchanged {
            return Ok(());
        }
        let files = env.applied_edits.dotenv_files(&linked_path, &stored);
        let edit = self.written.compare(files, &linked_path.link, &stored);
        edit.map_or(Ok(()), |edit| edit.report_outdated_lines())
    }
}

/// Returns whether the script answers web requests. The workers of Octane and RoadRunner do so as commands.
fn serves_requests() -> bool {
    let command = globals().env.command.borrow().clone();
    command.is_none_or(|command| {
        let role = Role::of(&command, &STARTUP_ENV);
        matches!(role, Role::Octane | Role::OctaneSwoole | Role::RoadRunner)
    })
}
