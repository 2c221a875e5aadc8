//! Removes assignments from a `.env` file that somebody else has written. Its other lines, its encoding and its line
//! ends stay as they were saved.

use std::collections::BTreeSet;

use cfgstore_common::text::{Encoding, LINE_ENDS};

use crate::env::{env_entries, placed_entries};
use crate::env_entry::Dialect;
use crate::error::ParseError;
use crate::format::decoded;

/// Returns the file without the assignments whose names `is_removed` selects. The line `# {comment}` is put first,
/// unless the file already has it somewhere. If removed lines stood between blank lines, only the blank lines above
/// them stay.
///
/// Fails if the other assignments would then be read differently. The caller must not remove a name to which a
/// remaining value refers.
pub fn env_without(
    bytes: &[u8],
    dialect: Dialect,
    is_removed: impl Fn(&str) -> bool,
    comment: &str,
) -> Result<Vec<u8>, ParseError> {
    let (removed, kept): (Vec<_>, Vec<_>) = placed_entries(bytes, dialect)?
        .into_iter()
        .partition(|assignment| is_removed(&assignment.entry.name));
    let removed_numbers = BTreeSet::from_iter(removed.into_iter().flat_map(|assignment| assignment.lines));
    let text = decoded(bytes)?;
    let raw_file = RawEnvFile::new(bytes);
    let comment = format!("# {comment}");

    // Collect the lines that stay. If a removed line follows a blank one, the blank lines after it are dropped too.
    let mut remaining: Vec<u8> = Vec::new();
    let mut has_comment = false;
    let mut follows_blank = false;
    let mut drops_blanks = false;
    for ((line, raw_line), number) in text.lines().map(str::trim).zip(&raw_file.lines).zip(1..) {
        if removed_numbers.contains(&number) {
            drops_blanks = follows_blank;
        } else if !(drops_blanks && line.is_empty()) {
            follows_blank = line.is_empty();
            drops_blanks = false;
            has_comment |= line == comment.trim();
            remaining.extend(*raw_line);
        }
    }

    let mut file = raw_file.byte_order_marks.to_vec();
    if !has_comment {
        file.extend(raw_file.encode_line(&comment));
    }
    file.extend(remaining);

    let kept_entries = kept.iter().map(|assignment| &assignment.entry);
    if env_entries(&file, dialect).is_ok_and(|entries| entries.iter().eq(kept_entries)) {
        return Ok(file);
    }
    Err(ParseError::new(
        0,
        "the remaining lines would not be read as before; edit the file by hand",
    ))
}

/// The bytes of a `.env` file, divided into lines without being decoded, so that a line can be copied unchanged.
pub(crate) struct RawEnvFile<'a> {
    /// The bytes before the first line.
    pub byte_order_marks: &'a [u8],
    /// The bytes of each line, with its end.
    pub lines: Vec<&'a [u8]>,
    /// The end of the first line, or else LF. New lines get this end too.
    pub default_line_end: Vec<u8>,
    encoding: Encoding,
    /// [`LINE_ENDS`] in the file's encoding.
    line_ends: [Vec<u8>; 4],
}

impl<'a> RawEnvFile<'a> {
    pub fn new(bytes: &'a [u8]) -> RawEnvFile<'a> {
        let encoding = Encoding::of(bytes);
        let body = strip_byte_order_marks(bytes, encoding);
        let line_ends = LINE_ENDS.map(|end| encoding.encode(end));
        let lines = split_lines(body, &line_ends, encoding);

        let first_line = lines.first().copied().unwrap_or_default();
        let first_end = line_ends.iter().find(|end| first_line.ends_with(end));
        RawEnvFile {
            byte_order_marks: &bytes[..bytes.len() - body.len()],
            lines,
            default_line_end: first_end.cloned().unwrap_or_else(|| encoding.encode("\n")),
            encoding,
            line_ends,
        }
    }

    /// Returns a text as a line of this file: in its encoding, and with its usual line end.
    pub fn encode_line(&self, text: &str) -> Vec<u8> {
        let mut line = self.encoding.encode(text);
        line.extend(&self.default_line_end);
        line
    }

    /// Returns whether bytes in this file's encoding end with a line end.
    pub fn ends_with_line_end(&self, bytes: &[u8]) -> bool {
        self.line_ends.iter().any(|end| bytes.ends_with(end))
    }
}

/// Returns the bytes after the byte order marks.
fn strip_byte_order_marks(mut bytes: &[u8], encoding: Encoding) -> &[u8] {
    let mark = encoding.encode("\u{feff}");
    while let Some(rest) = bytes.strip_prefix(&*mark) {
        bytes = rest;
    }
    bytes
}

/// Returns the bytes of each line, with its end.
fn split_lines<'a>(mut rest: &'a [u8], line_ends: &[Vec<u8>], encoding: Encoding) -> Vec<&'a [u8]> {
    let mut lines = Vec::new();
    while !rest.is_empty() {
        let length = (0..rest.len()).step_by(encoding.unit_bytes()).find_map(|at| {
            let end = line_ends.iter().find(|end| rest[at..].starts_with(end))?;
            Some(at + end.len())
        });
        let (line, after) = rest.split_at(length.unwrap_or(rest.len()));
        lines.push(line);
        rest = after;
    }
    lines
}
