//! Finds the files that `cfgctl apply` reads in a directory tree. A file's key is its path without the extension. For
//! example, `db/main.yaml` gives the key `db/main`, to which the caller adds the prefix.
//!
//! To *prune* is to delete the stored keys that have no file, as --prune does.

use std::collections::BTreeMap;
use std::fs::{self, DirEntry};
use std::path::{Path, PathBuf};

use cfgstore_client::{Message, cause};
use cfgstore_documents::Format;

use super::wording::{EXTENSIONS, FileError};
use crate::input::document;

/// The extension of a *raw* file, whose bytes are stored without parsing. It is unusual on purpose: with an extension
/// such as `bin`, unrelated files in existing folders would become keys.
pub const RAW_EXTENSION: &str = "cfgstore-raw";

/// Returns the key of a file with the name `KEY.cfgstore-raw`.
pub fn raw_key(name: &str) -> Option<&str> {
    name.strip_suffix(RAW_EXTENSION)?.strip_suffix('.')
}

/// The files of a directory.
#[derive(Debug, Default)]
pub struct DirectoryListing {
    /// The documents' files by their keys. A raw file has no format.
    pub files: BTreeMap<String, (PathBuf, Option<Format>)>,
    pub skipped: Vec<SkippedFile>,
    /// The hidden folders, as prefixes of keys. They are not read, and their keys are never pruned.
    pub hidden_folders: Vec<String>,
    /// Files and directories that stop the run, each with the cause.
    pub problems: Vec<(PathBuf, Message)>,
}

/// A file that is not read.
#[derive(Debug)]
pub struct SkippedFile {
    pub file: PathBuf,
    pub reason: String,
    /// The keys that its author may have meant. They are never pruned: --prune deletes only keys without any file.
    pub keys: Vec<String>,
}

pub fn list_files(root: &Path) -> DirectoryListing {
    let mut listing = DirectoryListing::default();
    match fs::canonicalize(root) {
        Ok(real_root) => listing.scan_dir(&real_root, root, ""),
        Err(error) => listing.problems.push((root.to_owned(), Message::of_io(&error))),
    }
    listing
}

impl DirectoryListing {
    /// Adds all entries of `dir`, whose keys begin with `key`. `real_root` is the canonical path of the tree, which no
    /// symlink may leave. The system's limit on the length of a path bounds the recursion.
    fn scan_dir(&mut self, real_root: &Path, dir: &Path, key: &str) {
        let mut entries = match fs::read_dir(dir).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
            Ok(entries) => entries,
            Err(error) => return self.problems.push((dir.to_owned(), Message::of_io(&error))),
        };

        // Files with a low priority come last, so that `add_file` already knows any other file with the same key.
        entries.sort_by_cached_key(|entry| (has_low_priority(&entry.path()), entry.file_name()));
        for entry in entries {
            if let Err(reason) = self.add_entry(real_root, &entry, key) {
                self.problems.push((entry.path(), reason));
            }
        }
    }

    /// Adds a file or a subdirectory, or returns why it stops the run.
    fn add_entry(&mut self, real_root: &Path, entry: &DirEntry, dir_key: &str) -> Result<(), Message> {
        let path = entry.path();
        let name = entry.file_name();
        let name = name
            .to_str()
            .ok_or_else(|| cause!("the name is not UTF-8").hint("rename it"))?;
        if name.starts_with('.') && name != ".env" {
            self.add_hidden(path, name, dir_key);
            return Ok(());
        }

        let is_link = entry.file_type().map_err(|error| error.to_string())?.is_symlink();
        if is_link && !fs::canonicalize(&path).is_ok_and(|real| real.starts_with(real_root)) {
            return Err(FileError::LinkLeavesDirectory.into());
        }
        let metadata = fs::metadata(&path).map_err(|error| error.to_string())?;
        if metadata.is_dir() && is_link {
            return Err(FileError::LinkToDirectory.into());
        } else if metadata.is_dir() {
            self.scan_dir(real_root, &path, &format!("{dir_key}{name}/"));
            return Ok(());
        } else if !metadata.is_file() {
            return Err(FileError::SpecialFile.into());
        }
        self.add_file(path, name, dir_key)
    }

    /// Records a hidden file or folder, which is never read. Only a file that looks like a document, such as
    /// `.env.prod` or `.db.json`, is reported as skipped. Others, such as `.git` and `.gitignore`, get no message.
    fn add_hidden(&mut self, path: PathBuf, name: &str, dir_key: &str) {
        if path.is_dir() {
            self.hidden_folders.push(format!("{dir_key}{name}/"));
            return;
        }
        let environment = name.strip_prefix(".env.");
        let reason = if environment.is_some() {
            "it is hidden; to write it to the key env of its environment's prefix, name it after -f"
        } else if document(name).is_some() {
            "it is hidden"
        } else {
            return;
        };
        // The author of `.env.prod` may have meant the key `.env.prod`, `env.prod` or `prod`.
        let without_dot = &name[1..];
        self.skip_file(
            path,
            reason.to_owned(),
            dir_key,
            &[name, without_dot, environment.unwrap_or(name)],
        );
    }

    /// Adds a regular file under its key. Two files with one key are an error, such as `db.json` and `db.yaml`. The
    /// exception is a file of low priority beside an ordinary one: `db.toml` beside `db.json` is only skipped.
    fn add_file(&mut self, path: PathBuf, name: &str, dir_key: &str) -> Result<(), Message> {
        let parsed = document(name).map(|(stem, format)| (stem, Some(format)));
        let Some((stem, format)) = parsed.or(raw_key(name).map(|stem| (stem, None))) else {
            self.skip_file(path, format!("not {EXTENSIONS}"), dir_key, &[name]);
            return Ok(());
        };
        let key = format!("{dir_key}{stem}");
        let Some((other, _)) = self.files.get(&key) else {
            self.files.insert(key, (path, format));
            return Ok(());
        };

        let reason = Message::from(FileError::DuplicateKey { key: &key, other });
        if !has_low_priority(&path) || has_low_priority(other) {
            return Err(reason);
        }
        self.skip_file(path, reason.to_string(), dir_key, &[]);
        Ok(())
    }

    /// Skips a file. The keys that its author may have meant are the `names`, also without any number of extensions: for
    /// `db.json.txt`, these are `db`, `db.json` and `db.json.txt`.
    fn skip_file(&mut self, file: PathBuf, reason: String, dir_key: &str, names: &[&str]) {
        let stems = names.iter().flat_map(|name| {
            let ends = name.match_indices('.').map(|(at, _)| at).chain([name.len()]);
            ends.filter(|&end| end > 0)
                .map(move |end| format!("{dir_key}{}", &name[..end]))
        });
        let keys = stems.collect();
        self.skipped.push(SkippedFile { file, reason, keys });
    }
}

/// Returns whether a file is skipped in favour of another one with the same key. For compatibility, a folder may have
/// `db.json` beside `db.toml` or `db.JSON`, and `db.json` is read.
fn has_low_priority(file: &Path) -> bool {
    let extension = file.extension().and_then(|extension| extension.to_str());
    extension.is_some_and(|extension| {
        !["json", "yaml", "yml", "ini", "env", "php", RAW_EXTENSION].contains(&extension)
    })
}
