//! Reads and writes the lines of a `.env` file as CodeIgniter 4 understands them, so that a variable has the same value
//! in cfgstore as in the application.

use cfgstore_common::text::Encoding;

use crate::env::is_name_char;
use crate::env_entry::{EnvAssignment, PlacedAssignment};
use crate::env_lines::{
    NO_ASSIGNMENT, UNCLOSED, each_line, trimmed, until_quote, with_references, without_comment,
};
use crate::error::ParseError;

/// The longest value that is written in quotes. CodeIgniter parses quotes with a regular expression that needs stack
/// for each byte, and PHP runs out of that stack soon after this length.
const MAX_QUOTED_BYTES: usize = 6000;

/// Reads all assignments. `bytes` is the file as it was saved, and `text` is the decoded file.
pub(crate) fn entries(bytes: &[u8], text: &str) -> Result<Vec<PlacedAssignment>, ParseError> {
    check_encoding(bytes, text)?;
    each_line(text, |line| match line.split_once('=') {
        Some((name, value)) => entry(trimmed(name), trimmed(value)).map(Some),
        // CodeIgniter ignores a line without =.
        None => Ok(None),
    })
}

/// Refuses encodings and line ends that CodeIgniter misreads. It does not decode the file, so it would not see the
/// variables that an editor shows.
fn check_encoding(bytes: &[u8], text: &str) -> Result<(), ParseError> {
    let encoding = Encoding::of(bytes);
    // A byte order mark does harm only if it joins a name on the first line.
    let begins_with_name = text.lines().next().is_some_and(|line| line.contains('='));
    if encoding.unit_bytes() > 1 || (encoding == Encoding::MarkedUtf8 && begins_with_name) {
        return Err(ParseError::new(
            1,
            format!("CodeIgniter misreads {encoding}; save the file as plain UTF-8"),
        ));
    }

    let mut lines = bytes.split(|&byte| byte == b'\n');
    match lines.position(|line| line.trim_ascii().contains(&b'\r')) {
        Some(index) => Err(ParseError::new(
            index + 1,
            "a carriage return (CR) alone ends no line for CodeIgniter; save the file with LF",
        )),
        None => Ok(()),
    }
}

/// Builds an assignment from the two sides of the `=`. The name loses its `export` and its quotes.
fn entry(name: &str, value: &str) -> Result<EnvAssignment, &'static str> {
    let exported = name
        .strip_prefix("export")
        .filter(|rest| rest.starts_with([' ', '\t']));
    let name = exported
        .unwrap_or(name)
        .trim_start_matches([' ', '\t'])
        .replace(['\'', '"'], "");
    // A setting may have the full name of its class, as in Config\App.baseURL.
    let is_allowed = |c: char| is_name_char(c) || c.is_alphanumeric() || matches!(c, '-' | '\\');
    if name.is_empty() || !name.chars().all(is_allowed) {
        return Err(NO_ASSIGNMENT);
    }

    let pieces = Some(with_references(&unquoted(value)?));
    Ok(EnvAssignment { name, pieces })
}

/// Returns a value without its quotes, escapes and comment.
fn unquoted(value: &str) -> Result<String, &'static str> {
    match value.chars().next() {
        Some(quote @ ('\'' | '"')) if !value[1..].contains(quote) => Err(UNCLOSED),
        Some(quote @ ('\'' | '"')) => {
            // CodeIgniter knows two escapes: of the quote, and of the backslash. A value with any other backslash, such
            // as `'App\Handler'`, keeps its quotes, which CodeIgniter's configuration classes trim later.
            let inner = until_quote(&value[1..], quote, |c| c == quote || c == '\\').unwrap_or(value);
            Ok(inner
                .replace(&format!("\\{quote}"), &value[..1])
                .replace("\\\\", "\\"))
        }
        _ if without_comment(value).contains([' ', '\t', '\x0b', '\x0c']) => {
            Err("CodeIgniter refuses a space outside quotes; put the value in quotes")
        }
        _ => Ok(without_comment(value).to_owned()),
    }
}

/// Returns lines that may assign this value, the best first. The caller checks which of them is read back correctly.
pub(crate) fn spellings(name: &str, value: &str) -> Vec<String> {
    let mut lines = Vec::new();
    if value.len() <= MAX_QUOTED_BYTES {
        let escaped = value.replace('\\', "\\\\").replace('\'', "\\'");
        lines.push(format!("{name}='{escaped}'\n"));
    }
    if !value.starts_with(['\'', '"']) {
        lines.push(format!("{name}={value}\n"));
    }
    lines
}
