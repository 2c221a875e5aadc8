//! The temporary files of `cfgctl edit`, which hold the user's text until it is written to the store.
//!
//! They have a private directory, so that an editor's swap and backup files are private too, and are removed with
//! them. Nothing removes the directory implicitly, so an edit survives even a crash.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use cfgstore_client::cause;
use clap::ValueEnum;

use crate::arguments::EditFormat;
use crate::command_line::words_without;
use crate::failure::Failure;
use crate::value::{quoted, to_line};

const DIRECTORY_PREFIX: &str = "cfgctl-edit-";
/// The file that contains the name of the edited key.
const KEY_FILE: &str = ".key";
/// The file with the value from which the edit began. It is missing for a new key.
const BASE_FILE: &str = ".base";
/// An empty file, which exists if the value has to be sealed (encrypted) when it is written.
const SEALED_FILE: &str = ".sealed";
/// Limits the search for unfinished edits in a crowded temporary directory.
const MAX_SEARCHED_FILES: usize = 10_000;

/// One edit in progress: a directory with the user's text, and with [`KEY_FILE`], [`BASE_FILE`] and [`SEALED_FILE`].
pub struct Draft {
    pub directory: PathBuf,
    /// The file that the user edits.
    pub file: PathBuf,
    pub format: EditFormat,
    /// The value from which the edit began, or `None` for a new key. Another value in the store means a concurrent
    /// change.
    pub base: Option<Bytes>,
    /// Whether the files hold the plaintext of a sealed value.
    pub is_sealed: bool,
}

impl Draft {
    /// Creates the directory, with the text of `base` in the file for the editor.
    pub fn create(
        key: &str,
        base: Option<Bytes>,
        format: EditFormat,
        is_sealed: bool,
    ) -> Result<Draft, Failure> {
        let failed = |error| {
            Failure::internal(cause!("cannot create a temporary file: {error}").hint("check $TMPDIR"))
        };
        let mut builder = tempfile::Builder::new();
        builder
            .prefix(DIRECTORY_PREFIX)
            .permissions(Permissions::from_mode(0o700));
        let directory = builder.tempdir().map_err(failed)?;

        let mut draft = Draft::in_directory(directory.path(), key, format);
        draft.write_atomically(&directory.path().join(KEY_FILE), key.as_bytes())?;
        if is_sealed {
            draft.write_atomically(&directory.path().join(SEALED_FILE), b"")?;
            draft.is_sealed = true;
        }
        draft.replace(&format.print(base.as_deref()), base)?;

        // From here on, the directory outlives this process.
        drop(directory.keep());
        Ok(draft)
    }

    /// Describes the draft in a directory, without its base.
    fn in_directory(directory: &Path, key: &str, format: EditFormat) -> Draft {
        // The file is named after the key's last segment.
        let last_segment = key.rsplit('/').next().unwrap_or_default();
        let sanitize = |character: char| {
            if character.is_ascii_alphanumeric() {
                character
            } else {
                '_'
            }
        };
        let name: String = last_segment.chars().take(60).map(sanitize).collect();
        let name = if name.is_empty() { "value" } else { &name };
        Draft {
            directory: directory.to_owned(),
            file: directory.join(format!("{name}.{}", format.extension())),
            format,
            base: None,
            is_sealed: directory.join(SEALED_FILE).exists(),
        }
    }

    /// Returns the edit of `key` that a directory holds, if any.
    fn load_from(directory: &Path, key: &str) -> Option<Draft> {
        let is_draft_directory = directory
            .file_name()?
            .as_bytes()
            .starts_with(DIRECTORY_PREFIX.as_bytes());
        if !is_draft_directory || fs::read(directory.join(KEY_FILE)).ok()? != key.as_bytes() {
            return None;
        }

        // The extension of the file that exists tells the format.
        let mut drafts = EditFormat::value_variants()
            .iter()
            .map(|&format| Draft::in_directory(directory, key, format));
        Some(Draft {
            base: fs::read(directory.join(BASE_FILE)).ok().map(Bytes::from),
            ..drafts.find(|draft| draft.file.exists())?
        })
    }

    /// Opens the draft that an earlier run has left, for `--resume`. Any other file is refused, because a finished edit
    /// removes the file's whole directory.
    pub fn resume(key: &str, file: &Path) -> Result<Draft, Failure> {
        let draft = fs::canonicalize(file)
            .ok()
            .and_then(|file| Draft::load_from(file.parent()?, key));
        draft.ok_or_else(|| {
            Failure::invalid(
                cause!(
                    "{} is not a kept edit of key {key:?}",
                    to_line(file.as_os_str().as_bytes())
                )
                .hint("to store a file, use `cfgctl put KEY @FILE`"),
            )
        })
    }

    /// Returns the files of this user's other unfinished edits of the key. The user may not know of them: if the
    /// terminal hung up, the message that says where an edit is kept was never seen.
    pub fn find_other_drafts(&self, key: &str) -> Vec<PathBuf> {
        let owner = |path: &Path| Some(fs::symlink_metadata(path).ok()?.uid());
        let entries = fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten();
        let entries = entries.take(MAX_SEARCHED_FILES);
        entries
            .filter(|entry| {
                entry
                    .file_name()
                    .as_bytes()
                    .starts_with(DIRECTORY_PREFIX.as_bytes())
            })
            .map(|entry| entry.path())
            .filter(|path| {
                path.file_name() != self.directory.file_name() && owner(path) == owner(&self.directory)
            })
            .filter_map(|path| Some(Draft::load_from(&path, key)?.file))
            .collect()
    }

    pub fn read(&self) -> Result<Vec<u8>, Failure> {
        fs::read(&self.file).map_err(|error| io_failure("read", &self.file, &error))
    }

    /// Replaces the user's text, and records the value on which the new text is based.
    pub fn replace(&mut self, text: &str, base: Option<Bytes>) -> Result<(), Failure> {
        self.write_atomically(&self.file, text.as_bytes())?;
        let path = self.directory.join(BASE_FILE);
        match &base {
            Some(value) => self.write_atomically(&path, value)?,
            None if self.base.is_some() => {
                fs::remove_file(&path).map_err(|error| io_failure("remove", &path, &error))?
            }
            None => {}
        }
        self.base = base;
        Ok(())
    }

    /// Replaces a file atomically, with mode 0600, so that a full disk leaves the old content.
    fn write_atomically(&self, path: &Path, content: &[u8]) -> Result<(), Failure> {
        let written = tempfile::NamedTempFile::new_in(&self.directory).and_then(|mut file| {
            file.write_all(content)?;
            Ok(file.persist(path)?)
        });
        written
            .map(drop)
            .map_err(|error| io_failure("write", path, &error))
    }

    /// Returns whether the file still has the text of the stored value.
    pub fn is_unchanged(&self) -> bool {
        self.read()
            .is_ok_and(|text| text == self.format.print(self.base.as_deref()).as_bytes())
    }

    /// Returns whether the editor has left a file, from which it may recover what was not saved.
    pub fn has_editor_files(&self) -> bool {
        let own = [
            self.file.clone(),
            self.directory.join(KEY_FILE),
            self.directory.join(BASE_FILE),
            self.directory.join(SEALED_FILE),
        ];
        fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten()
            .any(|entry| !own.contains(&entry.path()))
    }

    pub fn remove(&self) -> Result<(), Failure> {
        fs::remove_dir_all(&self.directory).map_err(|error| io_failure("remove", &self.directory, &error))
    }
}

fn io_failure(verb: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::internal(cause!(
        "cannot {verb} {}: {error}",
        to_line(path.as_os_str().as_bytes())
    ))
}

/// Returns this process's command line for a shell, with `--resume` for this file and without a password.
pub fn resume_command_line(file: &Path) -> String {
    let mut words = words_without(&["--resume"]);
    // Nothing after `--` counts as an option, so `--resume` must be inserted before it.
    let end_of_options = words.iter().position(|word| word == "--").unwrap_or(words.len());
    words.splice(end_of_options..end_of_options, ["--resume".into(), file.into()]);
    Vec::from_iter(words.iter().map(quoted)).join(" ")
}
