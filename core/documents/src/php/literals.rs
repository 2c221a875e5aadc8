//! Reads the numbers and strings in a PHP file: quotes, heredocs and escapes. A string with a variable in it is
//! refused.

use super::datum::Datum;
use crate::error::ParseError;
use crate::scanner::{Scanner, is_blank};

/// Returns whether PHP takes the character for a part of a name, which its grammar calls a label.
fn is_label(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii()
}

/// Consumes digits, with single underscores between them.
fn digits(scanner: &mut Scanner, base: u32) -> String {
    let mut digits = scanner.take_while(|c| c.is_digit(base)).to_owned();
    let starts_with_digit = |text: &str| text.starts_with(|c: char| c.is_digit(base));
    while !digits.is_empty() && scanner.rest().strip_prefix('_').is_some_and(starts_with_digit) {
        scanner.next();
        digits.push_str(scanner.take_while(|c| c.is_digit(base)));
    }
    digits
}

/// Parses an integer in any of PHP's bases, or a float.
pub(super) fn number(scanner: &mut Scanner) -> Result<Datum, ParseError> {
    let start = scanner.offset();
    let prefixes = [("0x", 16), ("0X", 16), ("0b", 2), ("0B", 2), ("0o", 8), ("0O", 8)];
    let number = match prefixes.into_iter().find(|(prefix, _)| scanner.eat(prefix)) {
        Some((_, base)) => integer(&digits(scanner, base), base),
        None => unprefixed_number(scanner),
    };

    let is_followed_by_letter = scanner.peek().is_some_and(is_label);
    match number {
        Some(number) if !is_followed_by_letter => Ok(number),
        _ => {
            let message = "invalid number: expected an integer of 64 bits or a decimal number; a leading zero means octal";
            Err(scanner.error_at(start, message))
        }
    }
}

/// Consumes a decimal number, or an octal integer that only has a leading zero.
fn unprefixed_number(scanner: &mut Scanner) -> Option<Datum> {
    let mut text = digits(scanner, 10);
    if scanner.eat(".") {
        text = format!("{text}.{}", digits(scanner, 10));
    }
    let exponent_marks = ["e+", "e-", "e", "E+", "E-", "E"];
    if let Some(mark) = exponent_marks.into_iter().find(|mark| scanner.eat(mark)) {
        text = format!("{text}{mark}{}", digits(scanner, 10));
    }

    if text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit()) {
        integer(&text, 8)
    } else {
        Datum::of_numeric(&text)
    }
}

fn integer(digits: &str, base: u32) -> Option<Datum> {
    i64::from_str_radix(digits, base).ok().map(Datum::Int)
}

/// Parses a string in single or double quotes.
pub(super) fn quoted(scanner: &mut Scanner) -> Result<String, ParseError> {
    let start = scanner.offset();
    let quote = scanner.next();
    let mut text = Vec::new();
    loop {
        match scanner.peek() {
            None => return Err(scanner.error_at(start, "the string is not closed")),
            next if next == quote => break,
            _ if quote == Some('"') => {
                if scanner.eat("\\\"") {
                    text.push(b'"');
                } else {
                    expand_next(scanner, &mut text)?;
                }
            }
            _ => {
                // Single quotes have only these two escapes.
                if scanner.rest().starts_with("\\'") || scanner.rest().starts_with("\\\\") {
                    scanner.next();
                }
                push(scanner.next(), &mut text);
            }
        }
    }
    scanner.next();
    utf8(scanner, start, text)
}

/// Parses `<<<LABEL` and its lines. `expand` consumes each character or escape of a heredoc. A nowdoc, whose label is
/// in single quotes, has no escapes. The value is the text of the lines up to the one that begins with `LABEL`.
pub(super) fn heredoc(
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
    let label = scanner.take_while(is_label);
    if !label.starts_with(|c: char| !c.is_ascii_digit()) || !scanner.eat(quote) || !scanner.eat("\n") {
        return Err(scanner.error("expected a name and the end of the line after <<<"));
    }

    let (line_count, indent) = heredoc_end(scanner.rest(), label)
        .ok_or_else(|| scanner.error_at(start, "the heredoc is not closed"))?;
    if indent.contains(' ') && indent.contains('\t') {
        return Err(scanner.error_at(
            start,
            "the end of this heredoc is indented with both tabs and spaces",
        ));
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
            return Err(scanner.error("this line must be indented at least like the end of its heredoc"));
        }
        while scanner.peek().is_some_and(|c| c != '\n') {
            match quote {
                "'" => push(scanner.next(), &mut text),
                _ => expand(scanner, &mut text)?,
            }
        }
        push(scanner.next(), &mut text);
    }

    // The last line break is not a part of the value.
    text.pop();
    scanner.advance(indent.len() + label.len());
    utf8(scanner, start, text)
}

/// Finds the line with the closing label. Returns the number of lines before it, and its indentation.
fn heredoc_end<'a>(body: &'a str, label: &str) -> Option<(usize, &'a str)> {
    for (count, line) in body.split('\n').enumerate() {
        let unindented = line.trim_start_matches(is_blank);
        if let Some(after_label) = unindented.strip_prefix(label)
            && !after_label.starts_with(is_label)
        {
            return Some((count, &line[..line.len() - unindented.len()]));
        }
    }
    None
}

fn utf8(scanner: &Scanner, start: usize, text: Vec<u8>) -> Result<String, ParseError> {
    String::from_utf8(text).map_err(|_| scanner.error_at(start, "the escapes of this string are not UTF-8"))
}

fn push(character: Option<char>, text: &mut Vec<u8>) {
    if let Some(c) = character {
        text.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
    }
}

/// Consumes a character or an escape sequence of a double-quoted string or a heredoc.
pub(super) fn expand_next(scanner: &mut Scanner, text: &mut Vec<u8>) -> Result<(), ParseError> {
    let start = scanner.offset();
    let rest = scanner.rest();
    let begins_variable =
        |text: &str| text.starts_with(|c: char| c == '{' || is_label(c) && !c.is_ascii_digit());
    if rest.starts_with("{$") || rest.strip_prefix('$').is_some_and(begins_variable) {
        // The message does not show the variable's name, because in `"pa$sword"` that is the rest of a password.
        return Err(scanner.error(
            "a variable inside a string is not expanded: join the parts with a dot, or write \\$ for a dollar sign",
        ));
    }

    if !scanner.eat("\\") {
        push(scanner.next(), text);
        return Ok(());
    }
    if scanner.eat("u{") {
        let code = u32::from_str_radix(scanner.take_while(|c| c.is_ascii_hexdigit()), 16);
        let character = code.ok().and_then(char::from_u32);
        if character.is_none() || !scanner.eat("}") {
            return Err(scanner.error_at(start, "expected \\u{…} with the number of a character"));
        }
        push(character, text);
        return Ok(());
    }
    byte_escape(scanner, start, text)
}

/// Consumes the text after the backslash at `start`, in an escape that stands for one byte.
fn byte_escape(scanner: &mut Scanner, start: usize, text: &mut Vec<u8>) -> Result<(), ParseError> {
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
    text.push(
        u8::try_from(code).map_err(|_| scanner.error_at(start, "an octal escape must be at most \\377"))?,
    );
    Ok(())
}
