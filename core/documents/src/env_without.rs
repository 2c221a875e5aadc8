//! Removes assignments from a `.env` file, and keeps its other bytes.

use std::collections::BTreeSet;

use cfgstore_common::text::Encoding;

use crate::env::{env_entries, placed_entries};
use crate::env_entry::Dialect;
use crate::error::ParseError;
use crate::format::decoded;

/// What decoding takes for one line end, the longest first.
pub(crate) const LINE_ENDS: [&str; 4] = ["\r\r\n", "\r\n", "\r", "\n"];

/// Returns the file without any assignment of the chosen names, and with `# {comment}` as its first line unless it
/// has that line. Where the removal joins runs of blank lines, the first run stays.
///
/// Fails if the other assignments would then be read differently. The caller must keep the names that they refer to.
pub fn env_without(
    bytes: &[u8],
    dialect: Dialect,
    is_removed: impl Fn(&str) -> bool,
    comment: &str,
) -> Result<Vec<u8>, ParseError> {
    let (removed, kept): (Vec<_>, Vec<_>) = placed_entries(bytes, dialect)?
        .into_iter()
        .partition(|it| is_removed(&it.entry.name));
    let removed = BTreeSet::from_iter(removed.into_iter().flat_map(|it| it.lines));
    let (text, encoding, comment) = (decoded(bytes)?, Encoding::of(bytes), format!("# {comment}"));
    let body = without_marks(bytes, encoding);
    let (mut file, mut lines) = (bytes[..bytes.len() - body.len()].to_vec(), Vec::new());
    let ends = LINE_ENDS.map(|it| encoded(it, encoding));
    let saved = saved_lines(body, &ends, encoding);
    let (mut follows_blank, mut drops_blanks) = (false, false);
    for ((line, saved), number) in text.lines().map(str::trim).zip(&saved).zip(1..) {
        if removed.contains(&number) {
            drops_blanks = follows_blank;
        } else if !(drops_blanks && line.is_empty()) {
            (follows_blank, drops_blanks) = (line.is_empty(), false);
            lines.push((line, *saved));
        }
    }
    if lines.iter().all(|it| it.0 != comment.trim()) {
        let end = ends
            .into_iter()
            .find(|end| saved.first().is_some_and(|it| it.ends_with(end)));
        file.extend(encoded(&comment, encoding));
        file.extend(end.unwrap_or_else(|| encoded("\n", encoding)));
    }
    file.extend(lines.into_iter().flat_map(|it| it.1));
    if env_entries(&file, dialect).is_ok_and(|read| read.iter().eq(kept.iter().map(|it| &it.entry))) {
        return Ok(file);
    }
    Err(ParseError::new(
        0,
        "the remaining lines would not be read as before; edit the file by hand",
    ))
}

/// Returns what follows the byte order marks.
pub(crate) fn without_marks(mut bytes: &[u8], encoding: Encoding) -> &[u8] {
    let mark = encoded("\u{feff}", encoding);
    while let Some(rest) = bytes.strip_prefix(&*mark) {
        bytes = rest;
    }
    bytes
}

/// Returns the bytes of each line, with its end.
pub(crate) fn saved_lines<'a>(mut rest: &'a [u8], ends: &[Vec<u8>], encoding: Encoding) -> Vec<&'a [u8]> {
    let mut lines = Vec::new();
    while !rest.is_empty() {
        let length = (0..rest.len())
            .step_by(encoding.unit_bytes())
            .find_map(|at| Some(at + ends.iter().find(|it| rest[at..].starts_with(it))?.len()));
        let (line, after) = rest.split_at(length.unwrap_or(rest.len()));
        lines.push(line);
        rest = after;
    }
    lines
}

pub(crate) fn encoded(text: &str, encoding: Encoding) -> Vec<u8> {
    let (utf16, utf32) = (text.encode_utf16(), text.chars().map(u32::from));
    match encoding {
        Encoding::Plain | Encoding::MarkedUtf8 => text.into(),
        Encoding::Utf16 { big_endian: true } => utf16.flat_map(u16::to_be_bytes).collect(),
        Encoding::Utf16 { big_endian: false } => utf16.flat_map(u16::to_le_bytes).collect(),
        Encoding::Utf32 { big_endian: true } => utf32.flat_map(u32::to_be_bytes).collect(),
        Encoding::Utf32 { big_endian: false } => utf32.flat_map(u32::to_le_bytes).collect(),
    }
}
