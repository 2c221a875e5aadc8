//! Names the directory that is applied. Records belong to a directory, and --prune deletes only its keys.
//!
//! The name is `ORIGIN → PREFIX`. A pipeline may have its files at another path each time, so the origin is:
//!
//! - in a git checkout with a remote, `git:REMOTE//PATH`, with the path inside the repository;
//! - otherwise the absolute path, with `*` for what numbers a release, as in `/srv/shop/releases/*/config`.

use std::fs;
use std::path::{Path, PathBuf};

use super::git;
use crate::arguments::Apply;

const SEPARATOR: &str = " → ";
const GIT_LABEL: &str = "git:";
/// Words after which any number counts releases. After another word, a short one may tell apart teams or shards.
const RELEASE_WORDS: [&str; 13] = [
    "build",
    "checkout",
    "ci",
    "deploy",
    "deployment",
    "job",
    "r",
    "rc",
    "rel",
    "release",
    "run",
    "v",
    "workspace",
];

/// The directory that is applied.
#[derive(Default)]
pub struct Directory {
    /// Its name in the records.
    pub name: String,
}

impl Directory {
    /// Identifies the directory of `arguments`. A single file belongs to the one that it lies in.
    pub fn of(arguments: &Apply) -> Directory {
        let mut path = fs::canonicalize(&arguments.directory).unwrap_or_else(|_| arguments.directory.clone());
        if !path.is_dir() {
            path.pop();
        }
        let origin = match git::locate(&path) {
            Some((remote, inside)) => format!("{GIT_LABEL}{remote}//{}", inside.display()),
            None => without_release_numbers(&path).display().to_string(),
        };
        Directory {
            name: format!("{origin}{SEPARATOR}{}", arguments.prefix),
        }
    }

    /// Returns the text that marks the comment of a write for which the server stores no records.
    pub fn mark(&self) -> String {
        format!("[applied from {}]", split(&self.name).0)
    }

    /// Returns whether a directory of another name may be this one at an earlier place, or a copy of it.
    pub fn may_be(&self, other: &str) -> bool {
        let [(origin, prefix), (other_origin, other_prefix)] = [&self.name, other].map(split);
        let is_other_repository = remote(origin)
            .zip(remote(other_origin))
            .is_some_and(|(one, other)| one != other);
        prefix == other_prefix && !is_other_repository
    }
}

/// Returns the prefix to which the directory with this name was applied.
pub fn prefix_of(name: &str) -> &str {
    split(name).1
}

/// Returns the origin and the prefix in a directory's name.
fn split(name: &str) -> (&str, &str) {
    name.rsplit_once(SEPARATOR).unwrap_or((name, ""))
}

fn remote(origin: &str) -> Option<&str> {
    Some(origin.strip_prefix(GIT_LABEL)?.split_once("//")?.0)
}

fn without_release_numbers(path: &Path) -> PathBuf {
    path.iter()
        .map(|folder| without_release_number(&folder.to_string_lossy()))
        .collect()
}

/// Returns a folder's name with `*` for its version, date, commit or random part, if it has one.
fn without_release_number(folder: &str) -> String {
    // These are the names that `mktemp` and Python's `tempfile` choose.
    let random = folder.strip_prefix("tmp").unwrap_or_default();
    if random.len() >= 8 && (random.starts_with('.') || random.len() == 8) {
        return "*".to_owned();
    }

    let count_digits = |text: &str| text.bytes().filter(u8::is_ascii_digit).count();
    let is_release_word = |word: &str| RELEASE_WORDS.contains(&word.to_lowercase().as_str());
    let is_hex = |text: &str| text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    if folder.len() >= 7 && is_hex(folder) {
        return "*".to_owned();
    }
    let is_number = |part: &&str| {
        // Two folders that take turns hold the releases of one project too.
        if matches!(*part, "blue" | "green") {
            return true;
        }
        let word = part.trim_end_matches(|character: char| character.is_ascii_digit());
        let is_time = part
            .bytes()
            .all(|byte| byte.is_ascii_digit() || b"TZ".contains(&byte));
        count_digits(part) > 0 && (is_time || is_release_word(word) || (part.len() >= 7 && is_hex(part)))
    };
    let (numbers, words): (Vec<_>, Vec<_>) =
        folder.split(['-', '_', '.', ':', '+', '@']).partition(is_number);
    let is_long = numbers.len() > 1 || numbers.iter().any(|number| number.len() >= 4);
    if numbers.is_empty() || !(is_long || words.iter().all(|word| is_release_word(word))) {
        return folder.to_owned();
    }
    format!("{}*", words.join("-"))
}
