//! Turns the bytes of a file that a person has saved into text, whichever encoding and line ends the editor has used.
//!
//! Every reader of such files goes through [`decode`], so a file from Windows means the same as one from Linux.

use std::borrow::Cow;
use std::fmt;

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
    #[error("not UTF-8; if the file is in Windows-1252, Latin-1 or a similar encoding, save it as UTF-8")]
    NotUtf8,
    /// Half a character or half a surrogate pair.
    #[error("broken UTF-16, as if the file was cut or text in another encoding was added; save it as UTF-8")]
    BrokenUtf16,
    /// A code that is no character.
    #[error("broken UTF-32; save the file as UTF-8")]
    BrokenUtf32,
    /// U+0000, at which many readers silently stop.
    #[error("a zero byte (NUL); the file is binary or damaged, or a part of it is UTF-16; save it as UTF-8")]
    ZeroByte,
}

/// How the characters of a file are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8 without a byte order mark, or bytes that are no text at all.
    Plain,
    /// UTF-8 after a byte order mark.
    MarkedUtf8,
    /// UTF-16, with or without a mark.
    Utf16 {
        /// Whether the more significant byte comes first.
        big_endian: bool,
    },
    /// UTF-32 after a byte order mark.
    Utf32 {
        /// Whether the most significant byte comes first.
        big_endian: bool,
    },
}

impl Encoding {
    /// Detects the encoding from the first four bytes. UTF-16 without a byte order mark is recognised by its zero
    /// bytes, which other text never has: `ab` is `61 00 62 00` in little-endian.
    pub fn of(bytes: &[u8]) -> Encoding {
        match bytes {
            [0xef, 0xbb, 0xbf, ..] => Encoding::MarkedUtf8,
            [0xff, 0xfe, 0, 0, ..] => Encoding::Utf32 { big_endian: false },
            [0, 0, 0xfe, 0xff, ..] => Encoding::Utf32 { big_endian: true },
            [0xff, 0xfe, ..] | [1..=0x7f, 0, _, 0, ..] => Encoding::Utf16 { big_endian: false },
            [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, _, ..] => Encoding::Utf16 { big_endian: true },
            _ => Encoding::Plain,
        }
    }

    /// Returns the size of a code unit in bytes.
    pub fn unit_bytes(self) -> usize {
        match self {
            Encoding::Plain | Encoding::MarkedUtf8 => 1,
            Encoding::Utf16 { .. } => 2,
            Encoding::Utf32 { .. } => 4,
        }
    }

    /// Returns the value of one code unit.
    pub fn unit(self, bytes: &[u8]) -> u32 {
        let push = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);
        match self {
            Encoding::Utf16 { big_endian: true } | Encoding::Utf32 { big_endian: true } => {
                bytes.iter().fold(0, push)
            }
            _ => bytes.iter().rev().fold(0, push),
        }
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Encoding::Plain => "UTF-8",
            Encoding::MarkedUtf8 => "UTF-8 with a byte order mark",
            Encoding::Utf16 { .. } => "UTF-16",
            Encoding::Utf32 { .. } => "UTF-32",
        })
    }
}

/// Returns the text of a file in UTF-8, UTF-16 or UTF-32, without its byte order mark and with `\n` for every
/// line end (CR LF, CR, or the CR CR LF of a file that was converted twice).
///
/// The text is built in one allocation that never moves, so a caller that erases it leaves no copy of a secret.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let encoding = Encoding::of(bytes);
    let units = bytes.chunks(encoding.unit_bytes());
    // An incomplete code unit at the end is `None`.
    let whole_units = units.map(|unit| (unit.len() == encoding.unit_bytes()).then(|| encoding.unit(unit)));

    match encoding {
        Encoding::Plain | Encoding::MarkedUtf8 => {
            // The usual file needs no copy.
            if let Ok(text) = std::str::from_utf8(bytes)
                && !bytes.contains(&b'\r')
                && !bytes.contains(&0)
            {
                return Ok(text.trim_start_matches(BYTE_ORDER_MARK).into());
            }

            // This yields each character, and a `None` for each invalid sequence.
            let characters = bytes.utf8_chunks().flat_map(|chunk| {
                let invalid = (!chunk.invalid().is_empty()).then_some(None);
                chunk.valid().chars().map(Some).chain(invalid)
            });
            collect_normalized(characters, bytes.len(), TextCause::NotUtf8)
        }
        Encoding::Utf16 { .. } => {
            // Half a unit at the end becomes half a surrogate pair, which is an error too.
            let units = whole_units.map(|unit| unit.map_or(0xd800, |unit| unit as u16));
            let characters = char::decode_utf16(units).map(Result::ok);
            // A code unit of UTF-16 takes at most three bytes in UTF-8.
            collect_normalized(characters, bytes.len() / 2 * 3, TextCause::BrokenUtf16)
        }
        Encoding::Utf32 { .. } => {
            let characters = whole_units.map(|unit| char::from_u32(unit?));
            collect_normalized(characters, bytes.len(), TextCause::BrokenUtf32)
        }
    }
}

/// Like [`decode`], but returns bytes that are no text as they are, without a UTF-8 byte order mark. This is for PEM
/// files, which may have comments in any encoding, or may turn out to be binary DER.
pub fn decode_or_keep(bytes: &[u8]) -> Vec<u8> {
    match decode(bytes) {
        Ok(text) => text.into_owned().into_bytes(),
        Err(_) => bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes).to_vec(),
    }
}

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Builds the text, and turns every line end into `\n`. A character that could not be decoded is `None`, and fails with
/// the cause `on_invalid`. `max_bytes` is the most that the text can have.
fn collect_normalized(
    characters: impl Iterator<Item = Option<char>>,
    max_bytes: usize,
    on_invalid: TextCause,
) -> Result<Cow<'static, str>, TextError> {
    let mut text = String::with_capacity(max_bytes);
    // This counts the CRs directly before the current character. Each has already been written as a line end.
    let mut carriage_returns = 0;
    for character in characters.skip_while(|&character| character == Some(BYTE_ORDER_MARK)) {
        match character {
            Some('\r') => {
                carriage_returns += 1;
                text.push('\n');
            }
            Some('\n') if carriage_returns > 0 => {
                // The CR before this LF has already ended the line. CR CR LF is only one line end too, so the second
                // `\n` that was written for it is removed.
                text.truncate(text.len() - usize::from(carriage_returns > 1));
                carriage_returns = 0;
            }
            Some('\0') | None => {
                return Err(TextError {
                    line: 1 + text.matches('\n').count(),
                    cause: character.map_or(on_invalid, |_| TextCause::ZeroByte),
                });
            }
            Some(character) => {
                carriage_returns = 0;
                text.push(character);
            }
        }
    }
    Ok(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forms(text: &str) -> Vec<Vec<u8>> {
        let marked = format!("{BYTE_ORDER_MARK}{text}");
        let mut forms = vec![format!("{BYTE_ORDER_MARK}{marked}").into_bytes()];
        for text in [text, &marked] {
            forms.push(text.into());
            forms.push(text.encode_utf16().flat_map(u16::to_le_bytes).collect());
            forms.push(text.encode_utf16().flat_map(u16::to_be_bytes).collect());
        }
        forms.push(marked.chars().flat_map(|c| u32::from(c).to_le_bytes()).collect());
        forms.push(marked.chars().flat_map(|c| u32::from(c).to_be_bytes()).collect());
        forms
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
            (b"\xff\xfe\0\0\0\0\x11\0", 1, TextCause::BrokenUtf32),
        ] {
            assert_eq!(decode(bytes), Err(TextError { line, cause }), "{bytes:?}");
        }
    }
}
