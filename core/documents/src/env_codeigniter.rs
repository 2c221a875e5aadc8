//! Reads and spells the lines of a `.env` file for CodeIgniter 4.

use cfgstore_common::text::Encoding;

use crate::env::is_name_char;
use crate::env_entry::{Entry, Placed};
use crate::env_lines::{
    NO_ASSIGNMENT, UNCLOSED, each_line, trimmed, until_quote, with_references, without_comment,
};
use crate::error::ParseError;

/// CodeIgniter's regular expression needs stack for each byte in quotes, and PHP's runs out soon after this.
const MAX_QUOTED_BYTES: usize = 6000;

pub(crate) fn entries(bytes: &[u8], text: &str) -> Result<Vec<Placed>, ParseError> {
    check_saving(bytes, text)?;
    // CodeIgniter ignores a line without =.
    each_line(text, |line| {
        line.split_once('=')
            .map(|(name, value)| entry(trimmed(name), trimmed(value)))
            .transpose()
    })
}

/// CodeIgniter does not decode the file, so it would not see the variables that an editor shows.
fn check_saving(bytes: &[u8], text: &str) -> Result<(), ParseError> {
    let encoding = Encoding::of(bytes);
    let begins_with_name = text.lines().next().is_some_and(|it| it.contains('='));
    if encoding.unit_bytes() > 1 || encoding == Encoding::MarkedUtf8 && begins_with_name {
        return Err(ParseError::new(
            1,
            format!("CodeIgniter misreads {encoding}; save the file as plain UTF-8"),
        ));
    }
    match bytes
        .split(|&it| it == b'\n')
        .position(|it| it.trim_ascii().contains(&b'\r'))
    {
        Some(index) => Err(ParseError::new(
            index + 1,
            "a carriage return (CR) alone ends no line for CodeIgniter; save the file with LF",
        )),
        None => Ok(()),
    }
}

fn entry(name: &str, value: &str) -> Result<Entry, &'static str> {
    let exported = name
        .strip_prefix("export")
        .filter(|it| it.starts_with([' ', '\t']));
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
    Ok(Entry { name, pieces })
}

fn unquoted(value: &str) -> Result<String, &'static str> {
    match value.chars().next() {
        Some(quote @ ('\'' | '"')) if !value[1..].contains(quote) => Err(UNCLOSED),
        Some(quote @ ('\'' | '"')) => {
            // With any other backslash, as in 'App\Handler', the quotes stay. Configuration classes trim them later.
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

/// Returns lines that may have this value, the best first.
pub(crate) fn spellings(name: &str, value: &str) -> Vec<String> {
    let escaped = value.replace('\\', "\\\\").replace('\'', "\\'");
    let quoted = (value.len() <= MAX_QUOTED_BYTES).then(|| format!("{name}='{escaped}'\n"));
    let bare = (!value.starts_with(['\'', '"'])).then(|| format!("{name}={value}\n"));
    quoted.into_iter().chain(bare).collect()
}
