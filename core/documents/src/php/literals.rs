//! Reads the numbers and strings in a PHP file: quotes, heredocs and escapes. A string with a variable in it is
//! refused.

use super::datum::PhpValue;
use crate::error::ParseError;
use crate::scanner::{Scanner, is_blank};
use crate::wording::php::SyntaxError;

/// Returns whether PHP takes the character for a part of a name, which its grammar calls a label.
fn is_label_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii()
}

/// Consumes digits, with single underscores between them.
fn read_digits(scanner: &mut Scanner, base: u32) -> String {
    let mut digits = scanner.take_while(|c| c.is_digit(base)).to_owned();
    let starts_with_digit = |text: &str| text.starts_with(|c: char| c.is_digit(base));
    while !digits.is_empty() && scanner.rest().strip_prefix('_').is_some_and(starts_with_digit) {
        scanner.next();
        digits.push_str(scanner.take_while(|c| c.is_digit(base)));
    }
    digits
}

/// Parses an integer in any of PHP's bases, or a float.
pub(super) fn parse_number(scanner: &mut Scanner) -> Result<PhpValue, ParseError> {
    let start = scanner.offset();
    let prefixes = [("0x", 16), ("0X", 16), ("0b", 2), ("0B", 2), ("0o", 8), ("0O", 8)];
    let number = match prefixes.into_iter().find(|(prefix, _)| scanner.eat(prefix)) {
        Some((_, base)) => parse_integer(&read_digits(scanner, base), base),
        None => parse_unprefixed_number(scanner),
    };

    let is_followed_by_letter = scanner.peek().is_some_and(is_label_char);
    match number {
        Some(number) if !is_followed_by_letter => Ok(number),
        _ => Err(scanner.error_at(start, SyntaxError::InvalidNumber)),
    }
}

/// Consumes a decimal number, or an octal integer that only has a leading zero.
fn parse_unprefixed_number(scanner: &mut Scanner) -> Option<PhpValue> {
    let mut text = read_digits(scanner, 10);
    if scanner.eat(".") {
        text = format!("{text}.{}", read_digits(scanner, 10));
    }
    let exponent_marks = ["e+", "e-", "e", "E+", "E-", "E"];
    if let Some(mark) = exponent_marks.into_iter().find(|mark| scanner.eat(mark)) {
        text = format!("{text}{mark}{}", read_digits(scanner, 10));
    }

    if text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit()) {
        parse_integer(&text, 8)
    } else {
        PhpValue::parse_numeric(&text)
    }
}

fn parse_integer(digits: &str, base: u32) -> Option<PhpValue> {
    i64::from_str_radix(digits, base).ok().map(PhpValue::Int)
}

/// Parses a string in single or double quotes.
pub(super) fn parse_quoted(scanner: &mut Scanner) -> Result<String, ParseError> {
    let start = scanner.offset();
    let quote = scanner.next();
    let mut text = Vec::new();
    loop {
        match scanner.peek() {
            None => return Err(scanner.error_at(start, SyntaxError::UnclosedString)),
            next if next == quote => break,
            _ if quote == Some('"') => {
                if scanner.eat("\\\"") {
                    text.push(b'"');
                } else {
                    read_char_or_escape(scanner, &mut text)?;
                }
            }
            _ => {
                // Single quotes have only these two escapes.
                if scanner.rest().starts_with("\\'") || scanner.rest().starts_with("\\\\") {
                    scanner.next();
                }
                push_char(scanner.next(), &mut text);
            }
        }
    }
    scanner.next();
    decode_utf8(scanner, start, text)
}

/// Parses `<<<LABEL` and its lines. `expand` consumes each character or escape of a heredoc. A nowdoc, whose label is
/// in single quotes, has no escapes. The value is the text of the lines up to the one that begins with `LABEL`.
pub(super) fn parse_heredoc(
    scanner: &mut Scanner,
    expand: fn(&mut Scanner, &mut Vec<u8>) -> Result<(), ParseError>,
) -> Result<String, ParseError> {
    let start = scanner.offset();
    scanner.eat("<<<");
    scanner.take_while(is_blank);
    // The label may be in quotes. The empty string, which always matches, stands for none.
    let quote = ["'", "\"", ""]
        .into_iter()
        .find(|quote| scanner.eat(quote))
        .unwrap_or_default();
    let label = scanner.take_while(is_label_char);
    if !label.starts_with(|c: char| !c.is_ascii_digit()) || !scanner.eat(quote) || !scanner.eat("\n") {
        return Err(scanner.error(SyntaxError::InvalidHeredocStart));
    }

    let (line_count, indent) = find_heredoc_end(scanner.rest(), label)
        .ok_or_else(|| scanner.error_at(start, SyntaxError::UnclosedHeredoc))?;
    if indent.contains(' ') && indent.contains('\t') {
        return Err(scanner.error_at(start, SyntaxError::MixedHeredocIndentation));
    }

    // Each line loses as much indentation as the closing label has.
    let mut text = Vec::new();
    for _ in 0..line_count {
        let shared = indent
            .bytes()
            .zip(scanner.rest().bytes())
            .take_while(|(expected, found)| expected == found)
            .count();
        scanner.advance(shared);
        if shared < indent.len() && scanner.peek() != Some('\n') {
            return Err(scanner.error(SyntaxError::HeredocLineUnderindented));
        }
        while scanner.peek().is_some_and(|c| c != '\n') {
            match quote {
                "'" => push_char(scanner.next(), &mut text),
                _ => expand(scanner, &mut text)?,
            }
        }
        push_char(scanner.next(), &mut text);
    }

    // The last line break is not a part of the value.
    text.pop();
    scanner.advance(indent.len() + label.len());
    decode_utf8(scanner, start, text)
}

/// Finds the line with the closing label. Returns the number of lines before it, and its indentation.
fn find_heredoc_end<'a>(body: &'a str, label: &str) -> Option<(usize, &'a str)> {
    for (count, line) in body.split('\n').enumerate() {
        let unindented = line.trim_start_matches(is_blank);
        if let Some(after_label) = unindented.strip_prefix(label)
            && !after_label.starts_with(is_label_char)
        {
            return Some((count, &line[..line.len() - unindented.len()]));
        }
    }
    None
}

fn decode_utf8(scanner: &Scanner, start: usize, text: Vec<u8>) -> Result<String, ParseError> {
    String::from_utf8(text).map_err(|_| scanner.error_at(start, SyntaxError::EscapesNotUtf8))
}

fn push_char(character: Option<char>, text: &mut Vec<u8>) {
    if let Some(c) = character {
        text.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
    }
}

/// Consumes a character or an escape sequence of a double-quoted string or a heredoc.
pub(super) fn read_char_or_escape(scanner: &mut Scanner, text: &mut Vec<u8>) -> Result<(), ParseError> {
    let start = scanner.offset();
    let rest = scanner.rest();
    let begins_variable =
        |text: &str| text.starts_with(|c: char| c == '{' || is_label_char(c) && !c.is_ascii_digit());
    if rest.starts_with("{$") || rest.strip_prefix('$').is_some_and(begins_variable) {
        // The message does not show the variable's name, because in `"pa$sword"` that is the rest of a password.
        return Err(scanner.error(SyntaxError::VariableInString));
    }

    if !scanner.eat("\\") {
        push_char(scanner.next(), text);
        return Ok(());
    }
    if scanner.eat("u{") {
        let code = u32::from_str_radix(scanner.take_while(|c| c.is_ascii_hexdigit()), 16);
        let character = code.ok().and_then(char::from_u32);
        if character.is_none() || !scanner.eat("}") {
            return Err(scanner.error_at(start, SyntaxError::InvalidUnicodeEscape));
        }
        push_char(character, text);
        return Ok(());
    }
    read_byte_escape(scanner, start, text)
}

/// Consumes the text after the backslash at `start`, in an escape that stands for one byte.
fn read_byte_escape(scanner: &mut Scanner, start: usize, text: &mut Vec<u8>) -> Result<(), ParseError> {
    let rest = scanner.rest();
    // This reads the digits of `\x41` or `\101`. It returns the escape's length and value, or `None` without digits.
    let numeric = |prefix_length: usize, max_digits: usize, base: u32| {
        let digits = &rest[prefix_length..];
        let digit_count = digits
            .chars()
            .take(max_digits)
            .take_while(|c| c.is_digit(base))
            .count();
        let code = u32::from_str_radix(&digits[..digit_count], base).ok()?;
        Some((prefix_length + digit_count, code))
    };

    // Each arm gives the length of the escape after its backslash, and the byte.
    let escape = match scanner.peek() {
        Some('n') => Some((1, 0x0a)),
        Some('t') => Some((1, 0x09)),
        Some('r') => Some((1, 0x0d)),
        Some('v') => Some((1, 0x0b)),
        Some('e') => Some((1, 0x1b)),
        Some('f') => Some((1, 0x0c)),
        Some(c @ ('\\' | '$')) => Some((1, c.into())),
        Some('x') => numeric(1, 2, 16),
        Some('{') => {
            // After a backslash, a brace begins no variable.
            text.push(b'\\');
            Some((1, '{'.into()))
        }
        _ => numeric(0, 3, 8),
    };

    // An unknown escape keeps its backslash.
    let (length, code) = escape.unwrap_or((0, '\\'.into()));
    scanner.advance(length);
    text.push(u8::try_from(code).map_err(|_| scanner.error_at(start, SyntaxError::OctalEscapeTooLarge))?);
    Ok(())
}
