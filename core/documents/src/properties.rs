//! Java's `.properties` files, as `java.util.Properties.load(Reader)` reads them: flat names with strings.
//!
//! The `java-properties` crate is not used because it refuses the surrogate pairs that Java writes for emoji.
//!
//! Refused are a malformed `\u`, an invisible character in a name or before a value, and a name that is repeated
//! after Spring's `#---`.

use std::fmt::Write;

use indexmap::IndexMap;

use crate::error::{ParseError, PrintError};
use crate::pasted::is_invisible;
use crate::scanner::Scanner;
use crate::value::{Value, join_path};
use crate::wording::properties::PropertiesError;

pub(crate) fn parse(text: &str) -> Result<Value, ParseError> {
    let mut scanner = Scanner::new(text);
    let mut members = IndexMap::new();
    // Spring Boot begins another document at a line `#---`. This counts the members before the last such line, whose
    // names must not occur again.
    let mut members_of_earlier_documents = 0;
    loop {
        skip_blanks(&mut scanner);
        let start = scanner.offset();
        match scanner.peek() {
            None => return Ok(Value::Object(members.into_iter().collect())),
            Some('\n' | '#' | '!') => {
                if matches!(scanner.take_while(|c| c != '\n').trim_end(), "#---" | "!---") {
                    members_of_earlier_documents = members.len();
                }
                scanner.next();
                continue;
            }
            Some('\u{feff}') => return Err(scanner.error(crate::env_value::STRAY_BYTE_ORDER_MARK_MESSAGE)),
            Some(_) => {}
        }

        let name = read_unescaped(&mut scanner, |c| is_blank(c) || matches!(c, '=' | ':' | '\n'))?;
        if members
            .get_index_of(&name)
            .is_some_and(|index| index < members_of_earlier_documents)
        {
            return Err(scanner.error_at(start, PropertiesError::NameInTwoProfiles { name: &name }));
        }

        skip_blanks(&mut scanner);
        if scanner.eat("=") || scanner.eat(":") {
            skip_blanks(&mut scanner);
        }
        reject_invisible_characters(&scanner, text, start)?;

        // As in Java, the last value of a repeated name counts.
        members.insert(name, Value::String(read_unescaped(&mut scanner, |c| c == '\n')?));
    }
}

/// Refuses an invisible character between the start of a line and its value, at which the scanner stands. Beside the
/// separator, Java would take a no-break space for a part of the name or of the value.
fn reject_invisible_characters(scanner: &Scanner, text: &str, line_start: usize) -> Result<(), ParseError> {
    let mut before_value = text[line_start..scanner.offset()].chars().chain(scanner.peek());
    let Some(invisible) = before_value.find(|&c| !c.is_ascii() && is_invisible(c)) else {
        return Ok(());
    };

    let code = u32::from(invisible);
    let error = PropertiesError::InvisibleCharacter { code };
    let offset = line_start + text[line_start..].find(invisible).unwrap_or(0);
    Err(scanner.error_at(offset, error))
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\x0c')
}

fn skip_blanks(scanner: &mut Scanner) {
    scanner.take_while(is_blank);
    skip_continuations(scanner);
}

/// Skips each backslash that ends a line, with the indentation of the next line. A backslash at the very end of the
/// file is skipped too.
fn skip_continuations(scanner: &mut Scanner) {
    while scanner.eat("\\\n") || scanner.rest() == "\\" && scanner.eat("\\") {
        scanner.take_while(is_blank);
    }
}

/// Reads a name or a value up to the first unescaped character for which `is_end` holds.
fn read_unescaped(scanner: &mut Scanner, is_end: impl Fn(char) -> bool) -> Result<String, ParseError> {
    let mut text = String::new();
    loop {
        text.push_str(scanner.take_while(|c| c != '\\' && !is_end(c)));
        let at = scanner.offset();
        skip_continuations(scanner);
        if scanner.offset() > at {
            continue;
        }
        if !scanner.eat("\\") {
            return Ok(text);
        }
        text.extend(match scanner.next() {
            Some('t') => Some('\t'),
            Some('n') => Some('\n'),
            Some('r') => Some('\r'),
            Some('f') => Some('\x0c'),
            Some('u') => Some(read_unicode_escape(scanner).map_err(|error| scanner.error_at(at, error))?),
            other => other,
        });
    }
}

/// Reads the digits after `\u`, and the second half of a surrogate pair.
fn read_unicode_escape(scanner: &mut Scanner) -> Result<char, PropertiesError<'static>> {
    let first = read_code_unit(scanner)?;
    skip_continuations(scanner);
    let is_pair = (0xd800..0xdc00).contains(&first) && scanner.eat("\\u");
    let second = if is_pair {
        Some(read_code_unit(scanner)?)
    } else {
        None
    };
    char::decode_utf16([first].into_iter().chain(second))
        .next()
        .and_then(Result::ok)
        .ok_or(PropertiesError::LoneSurrogate)
}

/// Reads four hexadecimal digits, between which the line may be continued.
fn read_code_unit(scanner: &mut Scanner) -> Result<u16, PropertiesError<'static>> {
    let mut unit = 0;
    for _ in 0..4 {
        skip_continuations(scanner);
        let Some(digit) = scanner.next().and_then(|c| c.to_digit(16)) else {
            return Err(PropertiesError::InvalidUnicodeEscape);
        };
        unit = unit << 4 | digit as u16;
    }
    Ok(unit)
}

/// Prints an object of strings as `name=value` lines. The output is ASCII, so Java reads it alike as Latin-1 and as
/// UTF-8.
pub(crate) fn print(value: &Value) -> Result<String, PrintError> {
    let Value::Object(members) = value else {
        return Err(PrintError::new(
            "",
            "a .properties file holds names and strings, and this value is not an object",
        ));
    };
    let mut out = String::new();
    for (name, value) in members {
        let Value::String(text) = value else {
            return Err(PrintError::new(
                join_path("", name),
                "a .properties file holds strings only",
            ));
        };
        push_escaped(name, |_, c| matches!(c, ' ' | '=' | ':' | '#' | '!'), &mut out);
        out.push('=');
        push_escaped(text, |at, c| at == 0 && c == ' ', &mut out);
        out.push('\n');
    }
    Ok(out)
}

/// Appends a name or a value. `is_special` says which further characters need a backslash, given their offsets.
fn push_escaped(text: &str, is_special: impl Fn(usize, char) -> bool, out: &mut String) {
    for (at, c) in text.char_indices() {
        match c {
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            _ if c == '\\' || is_special(at, c) => out.extend(['\\', c]),
            ' '..='~' => out.push(c),
            _ => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    let _ = write!(out, "\\u{unit:04X}");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Format;

    #[test]
    fn names_are_flat_and_keep_their_order() {
        let text = "# c\\\nz.a = 1\nb:x, \\\n   y \nempty\nc\\ d \\ud83d\\ude42\nz.a=2";
        assert_eq!(
            Format::Properties.parse(text.as_bytes()).unwrap().to_json(),
            r#"{"z.a":"2","b":"x, y ","empty":"","c d":"🙂"}"#
        );
    }

    #[test]
    fn a_refusal_has_its_place_and_cause() {
        for (bytes, line, column, cause) in [
            (&b"a=1\nb=C:\\users"[..], 2, 5, "four hexadecimal digits"),
            (b"a=\\ud83dx", 1, 3, "surrogate"),
            (b"a=\\ude42", 1, 3, "surrogate"),
            (b"a=1\n\xef\xbb\xbfb=2", 2, 1, "byte order mark"),
            (b"a=1\n#---\nb=1\nb=2\na=2", 5, 1, "another profile"),
            (b"a\xc2\xa0= 1", 1, 2, "U+00A0"),
            (b"a =\xc2\xa01", 1, 4, "U+00A0"),
            (b"\na=caf\xe9", 2, 0, "Latin-1"),
        ] {
            let error = Format::Properties.parse(bytes).unwrap_err();
            assert_eq!((error.line, error.column), (line, column), "{error}");
            assert!(error.message.contains(cause), "{error}");
        }
    }
}
