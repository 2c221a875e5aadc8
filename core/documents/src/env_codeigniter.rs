//! Reads and writes the lines of a `.env` file as CodeIgniter 4 understands them, so that a variable has the same value
//! in cfgstore as in the application.

use cfgstore_common::text::Encoding;

use crate::env::is_name_char;
use crate::env_entry::{AssignmentWithLines, EnvAssignment};
use crate::env_lines::{
    parse_lines, split_references, strip_comment, text_before_closing_quote, trim_like_php,
};
use crate::error::ParseError;
use crate::wording::env::EnvError;

/// The longest value that is written in quotes. CodeIgniter parses quotes with a regular expression that needs stack
/// for each byte, and PHP runs out of that stack soon after this length.
const MAX_QUOTED_BYTES: usize = 6000;

/// Reads all assignments. `bytes` is the file as it was saved, and `text` is the decoded file.
pub(crate) fn parse_assignments(bytes: &[u8], text: &str) -> Result<Vec<AssignmentWithLines>, ParseError> {
    check_encoding(bytes, text)?;
    parse_lines(text, |line| match line.split_once('=') {
        Some((name, value)) => parse_assignment(trim_like_php(name), trim_like_php(value)).map(Some),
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
        return Err(ParseError::new(1, EnvError::CodeigniterEncoding { encoding }));
    }

    let mut lines = bytes.split(|&byte| byte == b'\n');
    match lines.position(|line| line.trim_ascii().contains(&b'\r')) {
        Some(index) => Err(ParseError::new(
            index + 1,
            EnvError::CodeigniterLoneCarriageReturn,
        )),
        None => Ok(()),
    }
}

/// Builds an assignment from the two sides of the `=`. The name loses its `export` and its quotes.
fn parse_assignment(name: &str, value: &str) -> Result<EnvAssignment, EnvError<'static>> {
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
        return Err(EnvError::NotAnAssignment);
    }

    let pieces = Some(split_references(&unquote_value(value)?));
    Ok(EnvAssignment { name, pieces })
}

/// Returns a value without its quotes, escapes and comment.
fn unquote_value(value: &str) -> Result<String, EnvError<'static>> {
    match value.chars().next() {
        Some(quote @ ('\'' | '"')) if !value[1..].contains(quote) => Err(EnvError::QuoteUnclosedOnLine),
        Some(quote @ ('\'' | '"')) => {
            // CodeIgniter knows two escapes: of the quote, and of the backslash. A value with any other backslash, such
            // as `'App\Handler'`, keeps its quotes, which CodeIgniter's configuration classes trim later.
            let inner =
                text_before_closing_quote(&value[1..], quote, |c| c == quote || c == '\\').unwrap_or(value);
            Ok(inner
                .replace(&format!("\\{quote}"), &value[..1])
                .replace("\\\\", "\\"))
        }
        _ if strip_comment(value).contains([' ', '\t', '\x0b', '\x0c']) => {
            Err(EnvError::CodeigniterUnquotedSpace)
        }
        _ => Ok(strip_comment(value).to_owned()),
    }
}

/// Returns lines that may assign this value, the best first. The caller checks which of them is read back correctly.
pub(crate) fn candidate_lines(name: &str, value: &str) -> Vec<String> {
    let mut lines = Vec::new();
    if value.len() <= MAX_QUOTED_BYTES {
        // A shell does not read `\'` as CodeIgniter does, so an apostrophe is safer in double quotes.
        for quote in ['\'', '"'] {
            let escaped = value.replace('\\', "\\\\").replace(quote, &format!("\\{quote}"));
            lines.push(format!("{name}={quote}{escaped}{quote}\n"));
        }
    }
    if !value.starts_with(['\'', '"']) {
        lines.push(format!("{name}={value}\n"));
    }
    lines
}
