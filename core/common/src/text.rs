//! Turns the bytes of a file that a person has saved into text: UTF-8, or UTF-16 with a byte order mark, with any line
//! ends.
//!
//! Every reader of such files goes through [`decode`], so a file from Windows means the same as one from Linux.

use std::borrow::Cow;
use std::fmt;

use encoding_rs::{UTF_8, UTF_16BE};
use zeroize::Zeroize;

/// The sequences that count as one line end, the longest first. A file that was converted twice has CR CR LF.
pub const LINE_ENDS: [&str; 4] = ["\r\r\n", "\r\n", "\r", "\n"];

/// The bytes are not text in an encoding that [`decode`] reads.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {cause}")]
pub struct TextError {
    /// The line of the first bad byte, starting at 1.
    pub line: usize,
    /// The fault in that line.
    pub cause: TextCause,
}

/// Why bytes are not text. The messages quote no content, because the file may hold secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TextCause {
    /// A sequence that UTF-8 does not have.
    #[error("not UTF-8; {hint}", hint = self.hint())]
    NotUtf8,
    /// Half a character or half a surrogate pair.
    #[error(
        "broken UTF-16, as if the file was cut or text in another encoding was added; {hint}",
        hint = self.hint()
    )]
    BrokenUtf16,
    /// U+0000, at which many readers silently stop. UTF-32, and UTF-16 without a byte order mark, are full of it.
    #[error(
        "a zero byte (NUL); the file is binary or damaged, or in UTF-32, or in UTF-16 without a byte order \
         mark; {hint}",
        hint = self.hint()
    )]
    ZeroByte,
}

impl TextCause {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::NotUtf8 => {
                "if the file is in Windows-1252, Latin-1 or a similar encoding, save it as UTF-8"
            }
            Self::BrokenUtf16 | Self::ZeroByte => "save it as UTF-8",
        }
    }
}

/// The encoding that a file's byte order mark declares. It matters to code that writes into the file, or that predicts
/// what another program will read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8 without a byte order mark, or bytes that are no text at all.
    Plain,
    /// UTF-8 after a byte order mark.
    MarkedUtf8,
    /// UTF-16 after a byte order mark.
    Utf16 {
        /// Whether the more significant byte comes first.
        big_endian: bool,
    },
}

impl Encoding {
    /// Returns the encoding in which [`decode`] reads these bytes.
    pub fn of(bytes: &[u8]) -> Encoding {
        match encoding_rs::Encoding::for_bom(bytes) {
            None => Encoding::Plain,
            Some((marked, _)) if marked == UTF_8 => Encoding::MarkedUtf8,
            Some((marked, _)) => Encoding::Utf16 {
                big_endian: marked == UTF_16BE,
            },
        }
    }

    /// Returns the size of a code unit in bytes.
    pub fn unit_bytes(self) -> usize {
        match self {
            Encoding::Plain | Encoding::MarkedUtf8 => 1,
            Encoding::Utf16 { .. } => 2,
        }
    }

    /// Returns a text in this encoding, and adds no byte order mark. encoding_rs cannot write UTF-16.
    pub fn encode(self, text: &str) -> Vec<u8> {
        match self {
            Encoding::Plain | Encoding::MarkedUtf8 => text.into(),
            Encoding::Utf16 { big_endian: true } => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            Encoding::Utf16 { big_endian: false } => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        }
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Encoding::Plain => "UTF-8",
            Encoding::MarkedUtf8 => "UTF-8 with a byte order mark",
            Encoding::Utf16 { .. } => "UTF-16",
        })
    }
}

/// Returns the text of a file, without its byte order mark and with `\n` for each of the [`LINE_ENDS`].
///
/// A caller that erases the text leaves no copy of a secret.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let (text, malformation) = decode_with_replacement(bytes);
    refuse_zero_byte(&text)?;
    match malformation {
        Some(cause) => Err(error_at_first(char::REPLACEMENT_CHARACTER, &text, cause)),
        None => Ok(text),
    }
}

/// Like [`decode`], but puts U+FFFD in the place of a malformed sequence. This is for files whose comments may be in
/// any encoding, such as PEM. The caller must not accept that character in a value.
pub fn decode_lossy(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let (text, _) = decode_with_replacement(bytes);
    refuse_zero_byte(&text)?;
    Ok(text)
}

/// Returns the text, and the cause if a part of it had to be replaced.
fn decode_with_replacement(bytes: &[u8]) -> (Cow<'_, str>, Option<TextCause>) {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    let cause = if encoding == UTF_8 {
        TextCause::NotUtf8
    } else {
        TextCause::BrokenUtf16
    };
    (normalize(text), is_malformed.then_some(cause))
}

/// Turns every line end into `\n`, and removes the further byte order marks of a file that was converted twice.
fn normalize(text: Cow<'_, str>) -> Cow<'_, str> {
    let mut rest = text.trim_start_matches('\u{feff}');
    if rest.len() == text.len() && !text.contains('\r') {
        return text;
    }

    // The text can only shrink, so this allocation never moves.
    let mut normalized = String::with_capacity(rest.len());
    while let Some(offset) = rest.find('\r') {
        let (line, tail) = rest.split_at(offset);
        normalized.extend([line, "\n"]);
        rest = LINE_ENDS
            .iter()
            .find_map(|end| tail.strip_prefix(end))
            .unwrap_or_default();
    }
    normalized.push_str(rest);

    if let Cow::Owned(mut copy) = text {
        copy.zeroize();
    }
    normalized.into()
}

fn refuse_zero_byte(text: &str) -> Result<(), TextError> {
    if text.contains('\0') {
        return Err(error_at_first('\0', text, TextCause::ZeroByte));
    }
    Ok(())
}

fn error_at_first(character: char, text: &str, cause: TextCause) -> TextError {
    let before = text.split(character).next().unwrap_or_default();
    TextError {
        line: 1 + before.matches('\n').count(),
        cause,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forms(text: &str) -> [Vec<u8>; 5] {
        let marked = format!("\u{feff}{text}");
        [
            text.into(),
            format!("\u{feff}{marked}").into_bytes(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.into_bytes(),
        ]
    }

    #[test]
    fn every_encoding_and_line_end_gives_the_same_text() {
        let clean = "a = é\n\nb = € 🙂\n";
        for end in ["\n", "\r\n", "\r", "\r\r\n"] {
            for bytes in forms(&clean.replace('\n', end)) {
                assert_eq!(decode(&bytes).unwrap(), clean, "{bytes:?}");
            }
        }
        assert!(matches!(decode(clean.as_bytes()), Ok(Cow::Borrowed(_))));
        assert_eq!(decode(b"").unwrap(), "");
        assert_eq!(decode(b"\xff\xfe").unwrap(), "");
    }

    #[test]
    fn an_error_has_its_line_and_cause() {
        for (bytes, line, cause) in [
            (&b"a\r\nb\rcaf\xe9\n"[..], 3, TextCause::NotUtf8),
            (b"one\n\0two", 2, TextCause::ZeroByte),
            (b"one\nt\0w\0o\0", 2, TextCause::ZeroByte),
            (b"\xff\xfea\0\n\0b", 2, TextCause::BrokenUtf16),
            (b"\xff\xfe\x00\xd8a\0", 1, TextCause::BrokenUtf16),
        ] {
            assert_eq!(decode(bytes), Err(TextError { line, cause }), "{bytes:?}");
        }
    }

    #[test]
    fn utf_32_and_unmarked_utf_16_are_refused() {
        for text in ["a=1", "é = 名\n"] {
            let mut files: Vec<Vec<u8>> = vec![
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            ];
            for text in [text.to_owned(), format!("\u{feff}{text}")] {
                files.push(text.chars().flat_map(|c| u32::from(c).to_le_bytes()).collect());
                files.push(text.chars().flat_map(|c| u32::from(c).to_be_bytes()).collect());
            }
            for file in files {
                assert_eq!(decode(&file).unwrap_err().cause, TextCause::ZeroByte, "{file:?}");
                assert_eq!(decode_lossy(&file), decode(&file));
            }
        }
    }

    #[test]
    fn lossy_decoding_marks_what_it_cannot_read() {
        assert_eq!(
            decode_lossy(b"\xef\xbb\xbf# caf\xe9\r\na").unwrap(),
            "# caf\u{fffd}\na"
        );
        assert_eq!(decode("\u{fffd}".as_bytes()).unwrap(), "\u{fffd}");
    }
}
