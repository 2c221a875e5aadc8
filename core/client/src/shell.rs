//! Quotes a path or a name for a shell, so that a command which a message suggests can be copied and run safely.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use cfgstore_common::is_unprintable;

/// Returns a path or name as one word of a shell command.
pub fn shell_word(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref().as_bytes();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/.,:=@+_-".contains(c);
    match str::from_utf8(word) {
        Ok(text) if !text.is_empty() && text.chars().all(is_plain) => text.to_owned(),
        Ok(text) if !text.contains(is_unprintable) => {
            format!("'{}'", text.replace('\'', r"'\''"))
        }
        // Only this form of quotes has escapes for control characters and other bytes.
        _ => format!("$'{}'", word.escape_ascii()),
    }
}
