//! Recognises the copies of an application between which a deployment switches its symbolic link `current`.
//!
//! A deployment runs commands in the next copy before it switches, and those need the application's stored variables.
//! But a neighbour such as `staging` must not get them. So a folder counts as a copy only if its name differs from that
//! of the live one in nothing but a version: a number, a date, a commit, or a slot such as `blue`.

use std::path::{Path, PathBuf};

use crate::deployment::CURRENT;

/// The names of the two folders between which a blue-green deployment alternates.
const BLUE_GREEN_NAMES: [&str; 4] = ["a", "b", "blue", "green"];
/// A name that begins with so many digits begins with a date.
const DATE_DIGITS: usize = 8;
/// Git abbreviates a commit to at least so many digits.
const MIN_HASH_DIGITS: usize = 7;

/// Returns a folder's name without its version, such as `shop` for `shop-v2`. Returns `None` if it has no version.
fn name_without_version(folder: &Path) -> Option<String> {
    let name = folder.file_name()?.to_str()?.to_lowercase();
    // Only a separate word can be a version, because `shop2` may be another shop.
    let words = name.split(|character: char| !character.is_alphanumeric());

    // After a date, a branch's name may follow. So all of such a name is its version.
    let is_dated = name.bytes().take_while(u8::is_ascii_digit).count() >= DATE_DIGITS;
    let is_version = |word: &str| {
        is_dated || BLUE_GREEN_NAMES.contains(&word) || is_commit_hash(word) || is_number_or_timestamp(word)
    };

    let stem = String::from_iter(words.clone().filter(|word| !is_version(word)));
    let has_version = stem != String::from_iter(words);
    has_version.then_some(stem)
}

fn is_commit_hash(word: &str) -> bool {
    word.len() >= MIN_HASH_DIGITS && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns whether a word is like `12`, `v12`, or a time in ISO 8601 such as `20260102t1030z`.
fn is_number_or_timestamp(word: &str) -> bool {
    let digits = word.trim_start_matches('v');
    let mut date_and_time = digits.trim_end_matches('z').split('t');
    // A lone `v`, as in `shop-v-2`, counts too.
    digits.is_empty() || date_and_time.all(|part| part.parse::<u128>().is_ok())
}

/// Returns where a `directory` at or below `current` would lead after a switch to the copy around the `real` path.
///
/// With `current -> blue`, the directory `shop/current/web` and the real path `shop/green/web/index.php` give
/// `shop/green/web`. Returns `None` if `real` lies in no copy, as in `shop/staging`.
pub fn path_after_switch(directory: &Path, real: &Path) -> Option<PathBuf> {
    let current = directory.ancestors().find(|path| path.ends_with(CURRENT))?;
    let live_copy = current.canonicalize().ok()?;
    let next_copy = real
        .ancestors()
        .find(|folder| folder.parent() == live_copy.parent())?;
    let below_current = directory.strip_prefix(current).ok()?;

    // If the copies lie outside of the deployment's own folder, their neighbours may be other applications.
    let folder_of_copies = live_copy.parent()?;
    let deployment = current.parent()?.canonicalize().ok()?;
    if !folder_of_copies.starts_with(deployment) {
        return None;
    }

    if name_without_version(next_copy)? != name_without_version(&live_copy)? {
        return None;
    }
    Some(next_copy.iter().chain(below_current).collect())
}
