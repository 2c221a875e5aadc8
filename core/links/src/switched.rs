//! Finds the copies of an application between which `current` switches. A deployment runs commands in the next one first.

use std::path::{Path, PathBuf};

use crate::deployment::CURRENT;

const SLOTS: [&str; 4] = ["a", "b", "blue", "green"];
const DATE_DIGITS: usize = 8;
const MIN_HASH_DIGITS: usize = 7;

/// Returns the letters of a folder's name without its number, commit or slot, if it has one.
fn stem(folder: &Path) -> Option<String> {
    let name = folder.file_name()?.to_str()?.to_lowercase();
    let words = name.split(|it: char| !it.is_alphanumeric());
    let is_hash = |it: &str| it.len() >= MIN_HASH_DIGITS && it.bytes().all(|it| it.is_ascii_hexdigit());
    // `shop2` may be another shop. After a date, a branch's name may follow.
    let is_number = |it: &str| {
        let digits = it.trim_start_matches('v');
        // ISO 8601 has these letters, as in `20260102t1030z`.
        digits.is_empty()
            || digits
                .trim_end_matches('z')
                .split('t')
                .all(|it| it.parse::<u128>().is_ok())
    };
    let is_dated = name.bytes().take_while(u8::is_ascii_digit).count() >= DATE_DIGITS;
    let stem = String::from_iter(
        words
            .clone()
            .filter(|it| !(is_dated || SLOTS.contains(it) || is_hash(it) || is_number(it))),
    );
    (stem != String::from_iter(words)).then_some(stem)
}

/// Returns what a `directory` at or below `current` becomes after a switch to the copy around the `real` path.
/// With `current -> blue`, `green` is such a copy, and `staging` is not.
pub fn after_switch(directory: &Path, real: &Path) -> Option<PathBuf> {
    let current = directory.ancestors().find(|it| it.ends_with(CURRENT))?;
    let target = current.canonicalize().ok()?;
    let copy = real.ancestors().find(|it| it.parent() == target.parent())?;
    let rest = directory.strip_prefix(current).ok()?;
    // A folder elsewhere may be shared with other applications.
    let is_own = target
        .parent()?
        .starts_with(current.parent()?.canonicalize().ok()?);
    (is_own && stem(copy)? == stem(&target)?).then(|| copy.iter().chain(rest).collect())
}
