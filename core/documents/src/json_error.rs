//! Explains why a text is not JSON, in terms of the mistakes that people usually make.
//!
//! serde_json's own errors name only what its grammar expects. The explanation looks at the text after the last token
//! that was read.

use crate::error::{Mistake, ParseError};
use crate::json::is_json;
use crate::scanner::{Scanner, is_blank};
use crate::wording::json::JsonMistake;

/// How far a text has been read.
#[derive(Default)]
pub(crate) struct Progress {
    /// The last token that was read.
    pub last: Token,
    /// The offset after that token.
    pub end: usize,
    /// The offsets of the brackets that are not closed yet.
    pub open_brackets: Vec<usize>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Token {
    #[default]
    StartOfText,
    OpeningBracket,
    Name,
    /// A scalar, or the bracket that closes an array or object.
    Value,
}

/// An array or object that is not closed yet.
#[derive(Clone, Copy)]
struct OpenBracket {
    /// The bracket that would close it.
    closer: char,
    line: usize,
    offset: usize,
}

impl OpenBracket {
    fn at(text: &str, offset: usize) -> OpenBracket {
        let (before, rest) = text.split_at(offset);
        OpenBracket {
            closer: if rest.starts_with('[') { ']' } else { '}' },
            line: 1 + before.matches('\n').count(),
            offset,
        }
    }
}

/// Explains why a text could not be read beyond `progress`.
pub(crate) fn explain(text: &str, progress: &Progress) -> ParseError {
    let mut scanner = Scanner::new(text);

    // serde_json reads `1_000` as the number 1, and fails only at what follows. The mistake is the whole word.
    let (read, rest) = text.split_at(progress.end);
    if read.ends_with(is_in_word) && rest.starts_with(is_in_word) {
        scanner.advance(read.trim_end_matches(is_in_word).len());
        return invalid_value(&mut scanner);
    }

    scanner.advance(progress.end);
    skip_whitespace(&mut scanner);
    let open = progress
        .open_brackets
        .last()
        .map(|offset| OpenBracket::at(text, *offset));
    match (open, progress.last) {
        (None, Token::Value) => text_after_document(&scanner),
        (None, _) if scanner.peek().is_none() => ParseError::new(
            0,
            Mistake::with_remedy("not JSON: the file is empty", "write {} or null"),
        ),
        (None, _) => invalid_value(&mut scanner),
        (Some(open), Token::Name) => invalid_member(&mut scanner, open),
        (Some(open), _) => invalid_item(&mut scanner, open, progress),
    }
}

fn is_in_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.' | '_')
}

fn skip_whitespace(scanner: &mut Scanner) {
    scanner.take_while(|c| is_blank(c) || c == '\n');
}

/// Explains the mistake after an opening bracket or after an item.
fn invalid_item(scanner: &mut Scanner, open: OpenBracket, progress: &Progress) -> ParseError {
    let comma = scanner.offset();
    if progress.last == Token::Value && !scanner.eat(",") {
        return missing_separator(scanner, open, progress.end);
    }
    skip_whitespace(scanner);
    match scanner.peek() {
        Some(next) if next == open.closer => error_at(scanner, comma, JsonMistake::TrailingComma),
        None | Some(']' | '}') => unclosed_bracket(scanner, open),
        Some(next) if open.closer == '}' && next != '"' => expected_name(scanner),
        Some(_) => invalid_value(scanner),
    }
}

/// Explains the mistake after a member's name.
fn invalid_member(scanner: &mut Scanner, open: OpenBracket) -> ParseError {
    let has_colon = scanner.eat(":");
    skip_whitespace(scanner);
    match scanner.peek() {
        None => unclosed_bracket(scanner, open),
        Some(_) if has_colon => invalid_value(scanner),
        Some(_) => error_at_next_char(scanner, JsonMistake::MissingColon),
    }
}

/// Returns the error "not JSON: …" at an offset of the file.
fn error_at(scanner: &Scanner, offset: usize, cause: JsonMistake) -> ParseError {
    scanner.error_at(offset, format!("not JSON: {cause}"))
}

/// Returns an error at the next character. Some characters reveal the mistake wherever they stand. For all others,
/// the cause is `fallback`.
fn error_at_next_char(scanner: &Scanner, fallback: JsonMistake) -> ParseError {
    let rest = scanner.rest();
    let cause = match scanner.peek() {
        _ if ["//", "/*", "#"].iter().any(|start| rest.starts_with(start)) => JsonMistake::Comment,
        Some('\'') => JsonMistake::SingleQuotes,
        Some('\u{2018}'..='\u{201f}') => JsonMistake::CurlyQuotes,
        Some('\u{a0}') => JsonMistake::NoBreakSpace,
        Some(c) if c.is_control() || c.is_whitespace() || matches!(c, '\u{200b}' | '\u{feff}') => {
            JsonMistake::InvisibleCharacter { c }
        }
        _ => fallback,
    };
    error_at(scanner, scanner.offset(), cause)
}

fn begins_value(rest: &str) -> bool {
    rest.starts_with(|c: char| matches!(c, '"' | '[' | '{' | '-' | '0'..='9'))
        || ["true", "false", "null"]
            .iter()
            .any(|word| rest.starts_with(word))
}

/// Explains text that follows a complete document.
fn text_after_document(scanner: &Scanner) -> ParseError {
    let cause = match scanner.peek() {
        Some(',') => JsonMistake::CommaAfterDocument,
        Some(']' | '}') => JsonMistake::UnmatchedClosingBracket,
        Some(':') => JsonMistake::NameOutsideObject,
        _ if begins_value(scanner.rest()) => JsonMistake::SeveralDocuments,
        _ => JsonMistake::TextAfterDocument,
    };
    error_at_next_char(scanner, cause)
}

/// Explains why neither a comma nor the closing bracket follows the item that ends at the offset `end`.
fn missing_separator(scanner: &Scanner, open: OpenBracket, end: usize) -> ParseError {
    match scanner.peek() {
        None | Some(']' | '}') => unclosed_bracket(scanner, open),
        Some(':') if open.closer == ']' => {
            error_at_next_char(scanner, JsonMistake::NameInList { line: open.line })
        }
        _ if begins_value(scanner.rest()) => error_at(scanner, end, JsonMistake::MissingComma),
        _ => error_at_next_char(
            scanner,
            JsonMistake::ExpectedCommaOrCloser { closer: open.closer },
        ),
    }
}

/// Explains the end of the file, or the wrong closing bracket, inside `open`.
fn unclosed_bracket(scanner: &Scanner, open: OpenBracket) -> ParseError {
    let OpenBracket { closer, line, offset } = open;
    let opener = if closer == ']' { '[' } else { '{' };

    match scanner.peek() {
        None => error_at(
            scanner,
            offset,
            JsonMistake::UnclosedAtEnd { opener, line, closer },
        ),
        Some(other) => error_at_next_char(
            scanner,
            JsonMistake::WrongCloser {
                opener,
                line,
                closer,
                other,
            },
        ),
    }
}

/// Explains why the next text is not a member's name.
fn expected_name(scanner: &Scanner) -> ParseError {
    let cause = match scanner.peek() {
        Some(',') => JsonMistake::ExtraComma,
        Some(c) if c.is_alphanumeric() || matches!(c, '_' | '$') => JsonMistake::UnquotedName,
        _ => JsonMistake::ExpectedName,
    };
    error_at_next_char(scanner, cause)
}

/// Explains why the next text is not a value.
fn invalid_value(scanner: &mut Scanner) -> ParseError {
    if scanner.peek() == Some('"') {
        return invalid_string(scanner);
    }
    let word = scanner.take_while(is_in_word);
    let unsigned = word.trim_start_matches(['+', '-']).to_ascii_lowercase();
    let cause = match unsigned.as_str() {
        _ if word.is_empty() && scanner.peek() == Some(',') => JsonMistake::CommaWithoutValue,
        _ if word.is_empty() => return error_at_next_char(scanner, JsonMistake::ExpectedValue),
        "true" | "false" | "null" | "none" | "nil" | "undefined" => JsonMistake::MisspelledKeyword,
        "nan" | "inf" | "infinity" => JsonMistake::NotFinite,
        // A word that has the syntax of JSON, such as `1e999`, can only have failed by its size.
        _ if is_json(word) => JsonMistake::NumberOutOfRange,
        _ if matches!(unsigned.as_bytes(), [b'0', b'0'..=b'9', ..]) => JsonMistake::LeadingZero,
        digits if digits.starts_with(|c: char| c.is_ascii_digit() || c == '.') => {
            JsonMistake::MalformedNumber
        }
        _ => JsonMistake::UnquotedText,
    };
    error_at(scanner, scanner.offset() - word.len(), cause)
}

/// Finds the first mistake in the invalid string whose opening quote comes next.
fn invalid_string(scanner: &Scanner) -> ParseError {
    let quoted = scanner.rest();
    let bytes = quoted.as_bytes();
    // The scan begins after the opening quote.
    let mut offset = 1;
    let cause = loop {
        // Each arm either names a mistake, or gives the length of a valid character or escape.
        offset += match (&bytes[offset..], parse_unicode_escape(quoted, offset)) {
            ([] | [b'\\'], _) => return error_at(scanner, scanner.offset(), JsonMistake::UnclosedString),
            ([b'\n' | b'\r', ..], _) if quoted[..offset].trim_end_matches([',', ' ']).ends_with("\\\"") => {
                break JsonMistake::EscapedClosingQuote;
            }
            ([b'\n' | b'\r', ..], _) => break JsonMistake::LineBreakInString,
            ([b'\t', ..], _) => break JsonMistake::TabInString,
            ([byte @ ..0x20, ..], _) => {
                return error_at(
                    scanner,
                    scanner.offset() + offset,
                    JsonMistake::ControlCharacterInString { byte: *byte },
                );
            }
            // A surrogate pair, such as `\ud83d\ude00`, is two escapes of six bytes each.
            (_, Some(0xd800..0xdc00))
                if matches!(parse_unicode_escape(quoted, offset + 6), Some(0xdc00..0xe000)) =>
            {
                12
            }
            (_, Some(0xd800..0xe000)) => {
                break JsonMistake::LoneSurrogate;
            }
            (_, Some(_)) => 6,
            ([b'\\', next, ..], _) if b"\"\\/bfnrt".contains(next) => 2,
            ([b'\\', ..], _) => {
                break JsonMistake::UnknownEscape;
            }
            _ => 1,
        };
    };
    error_at(scanner, scanner.offset() + offset, cause)
}

/// Returns the UTF-16 code unit of a `\uXXXX` at this offset, if there is one.
fn parse_unicode_escape(text: &str, offset: usize) -> Option<u32> {
    let digits = text.get(offset..offset + 6)?.strip_prefix("\\u")?;
    digits
        .chars()
        .try_fold(0, |unit, c| Some(unit * 16 + c.to_digit(16)?))
}

#[cfg(test)]
mod tests {
    use crate::json::parse;

    #[test]
    fn an_error_names_its_cause_and_place_but_no_value() {
        for (text, line, column, cause) in [
            (" \n", 0, 0, "empty"),
            ("{\n  \"a\": 1,\n}", 2, 9, "trailing comma"),
            ("[1, ]", 1, 3, "trailing comma"),
            ("[1,,2]", 1, 4, "extra comma"),
            ("// secret\n{}", 1, 1, "comment"),
            ("{\"a\": 1 /* secret */}", 1, 9, "comment"),
            ("{\"a\": 1, # secret\n}", 1, 10, "comment"),
            ("{} // secret", 1, 4, "comment"),
            ("{'a': 1}", 1, 2, "single quotes"),
            ("[\"é\", 'secret']", 1, 7, "single quotes"),
            ("[“secret”]", 1, 2, "curly quotes"),
            ("{\"a\":\u{a0}1}", 1, 6, "U+00A0"),
            ("{}\x1a", 1, 3, "U+001A"),
            ("{a: 1}", 1, 2, "unquoted name"),
            ("{\"a\" 1}", 1, 6, "colon"),
            ("{\"a\": }", 1, 7, "expected a value"),
            ("{\"a\": 1\n \"b\": 2}", 1, 8, "comma is missing"),
            ("[\"a \"secret\"\"]", 1, 6, "quote within a string"),
            ("[\"secret\nb\"]", 1, 9, "line break"),
            ("[\"secret\tb\"]", 1, 9, "a tab"),
            ("[\"\x1b\"]", 1, 3, "U+001B"),
            (r#"["C:\secret"]"#, 1, 5, "Windows path"),
            (r#"["C:\users\é"]"#, 1, 5, "Windows path"),
            ("[\"C:\\\",\n\"b\"]", 1, 8, "backslash escapes its quote"),
            (r#"["\ud83d\ude00\ud83d"]"#, 1, 15, "lone surrogate"),
            (r#"["\ude00"]"#, 1, 3, "lone surrogate"),
            ("[\"secret", 1, 2, "string is not closed"),
            ("[True]", 1, 2, "lower case"),
            ("[None]", 1, 2, "None"),
            ("[-Infinity]", 1, 2, "NaN"),
            ("[0777]", 1, 2, "leading zero"),
            ("[.777]", 1, 2, "a number in a form"),
            ("[777_000]", 1, 2, "a number in a form"),
            ("[nullable]", 1, 2, "unquoted text"),
            ("[1,,[2]]", 1, 4, "extra comma"),
            ("{\"\\ude00\": 1}", 1, 3, "lone surrogate"),
            ("[777e999]", 1, 2, "range"),
            ("[secret]", 1, 2, "unquoted text"),
            ("{}\n{}\n", 2, 1, "JSON Lines"),
            ("{}}", 1, 3, "closes nothing"),
            ("{\n\"a\": [\n1,\n", 2, 6, "[ on line 2 is not closed"),
            ("{\n\"a\": [1\n}", 3, 1, "[ on line 2 is not closed"),
            ("{\"a\": [1,\n\"b\": 2}", 2, 4, "list that begins on line 1"),
            ("{\n\"a\":", 1, 1, "{ on line 1 is not closed"),
            ("{\"a\": 1, \"a\": 2}", 1, 10, "twice"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.message.contains(cause), "{text}: {error}");
            assert_eq!((error.line, error.column), (line, column), "{text}: {error}");
            assert!(
                !error.message.contains("secret") && !error.message.contains("777"),
                "{error}"
            );
        }
    }
}
