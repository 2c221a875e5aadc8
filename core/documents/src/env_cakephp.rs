//! Reads and writes the lines of a `.env` file as CakePHP understands them. It uses josegonzalez/dotenv and m1/env.
//!
//! These libraries give values types, but a variable in cfgstore is text. So a value here is what
//! `(string) env('NAME')` gives in the application. A line whose result is uncertain is refused.

use std::collections::BTreeMap;

use cfgstore_common::text::Encoding;

use crate::env_entry::{EnvAssignment, PlacedAssignment, ValuePiece};
use crate::env_lines::{
    NO_ASSIGNMENT, UNCLOSED, each_line, literal, trimmed, until_quote, with_references, without_comment,
};
use crate::error::ParseError;

/// PHP's default `precision`.
const MAX_FLOAT_DIGITS: usize = 14;
/// The most backslashes in a quoted value that is written. CakePHP parses quotes with a regular expression that needs
/// stack for each escape, and PHP runs out of that stack after a few thousand.
const MAX_ESCAPES: usize = 2000;

/// The names that earlier lines have assigned, and for each whether CakePHP takes its value for a boolean.
type EarlierNames<'a> = BTreeMap<&'a str, bool>;

/// The value of one line.
struct TypedValue {
    pieces: Vec<ValuePiece>,
    /// Whether CakePHP takes the value for a boolean. Its text then depends on where a later line refers to it.
    is_boolean: bool,
}

impl TypedValue {
    fn text(text: &str) -> TypedValue {
        TypedValue {
            pieces: literal(text),
            is_boolean: false,
        }
    }

    /// `text` is what PHP's cast to a string gives.
    fn boolean(text: &str) -> TypedValue {
        TypedValue {
            pieces: literal(text),
            is_boolean: true,
        }
    }
}

/// Reads all assignments. `bytes` is the file as it was saved, and `text` is the decoded file.
pub(crate) fn entries(bytes: &[u8], text: &str) -> Result<Vec<PlacedAssignment>, ParseError> {
    let encoding = Encoding::of(bytes);
    if encoding != Encoding::Plain {
        return Err(ParseError::new(
            1,
            format!("CakePHP refuses {encoding}; save the file as plain UTF-8"),
        ));
    }

    let mut earlier = EarlierNames::new();
    each_line(text, |line| {
        // CakePHP needs no space after `export`.
        let line = line.strip_prefix("export").unwrap_or(line);
        let (name, written) = line.split_once('=').ok_or(NO_ASSIGNMENT)?;
        let name = trimmed(name);
        if !is_name(name) {
            return Err(
                "CakePHP refuses this name; use the letters A to Z, digits and _, and no digit first",
            );
        }

        let TypedValue { pieces, is_boolean } = value(trimmed(written), &earlier)?;
        earlier.insert(name, is_boolean);
        Ok(Some(EnvAssignment {
            name: name.to_owned(),
            pieces: Some(pieces),
        }))
    })
}

fn is_name(name: &str) -> bool {
    name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        && name.contains(|c| c != '_')
        && !name.starts_with(|c: char| c.is_ascii_digit())
}

/// Parses the value, which is the text after the `=`.
fn value(written: &str, earlier: &EarlierNames) -> Result<TypedValue, &'static str> {
    if let Some(quote @ ('\'' | '"')) = written.chars().next() {
        // The closure says which characters a backslash may escape. Here it may escape any.
        let inner = until_quote(&written[1..], quote, |_| true).ok_or(UNCLOSED)?;
        let text = inner
            .replace("\\n", "\n")
            .replace("\\t", "\t")
            .replace("\\\"", "\"")
            .replace("\\'", "'");
        return match quote {
            '"' => {
                let is_bare = false;
                with_checked_references(&text, earlier, is_bare)
            }
            _ => Ok(TypedValue::text(&text)),
        };
    }

    // Without quotes, the value may be a boolean, null or a number.
    let text = without_comment(written);
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" => Ok(TypedValue::boolean("1")),
        "false" | "no" => Ok(TypedValue::boolean("")),
        _ if text == "null" || text.starts_with('#') => Ok(TypedValue::text("")),
        _ => match number(text.trim_matches([' ', '\t', '\x0b', '\x0c']))? {
            Some(number) => Ok(TypedValue::text(&number)),
            None => {
                let is_bare = true;
                with_checked_references(text, earlier, is_bare)
            }
        },
    }
}

/// Returns the text that PHP prints for a number, such as `1.5` for `1.50` and `7` for `007`, or `None` if the value is
/// no number. Fails if PHP might round the number or print it with an exponent.
fn number(text: &str) -> Result<Option<String>, &'static str> {
    if !text.chars().all(|c| c.is_ascii_digit() || "+-.eE".contains(c)) {
        return Ok(None);
    }
    let Ok(float) = text.parse::<f64>() else {
        return Ok(None);
    };

    if text.contains('.') {
        // PHP rounds a longer number, and writes a smaller one with an exponent.
        let printed = float.to_string();
        let digit_count = printed.bytes().filter(u8::is_ascii_digit).count();
        let is_tiny = printed.trim_start_matches('-').starts_with("0.0000");
        if (1..=MAX_FLOAT_DIGITS).contains(&digit_count) && !is_tiny {
            return Ok(Some(printed));
        }
    } else if let Ok(integer) = text.parse::<i64>() {
        return Ok(Some(integer.to_string()));
    }
    Err("CakePHP reads this value as a number, and may change its digits; put the intended value in quotes")
}

/// Parses a value in which `${NAME}` refers to an earlier line. `is_bare` says that it has no quotes.
fn with_checked_references(
    text: &str,
    earlier: &EarlierNames,
    is_bare: bool,
) -> Result<TypedValue, &'static str> {
    let pieces = with_references(text);
    let mut reference_count = 0;
    let mut has_boolean = false;
    for piece in &pieces {
        if let ValuePiece::Reference(name, _) = piece {
            reference_count += 1;
            has_boolean |= earlier.get(name.as_str()).ok_or(
                "CakePHP refuses a reference that no earlier line defines; define it above, or use single quotes",
            )?;
        }
    }

    // CakePHP takes anything between ${ and } for a reference, but `pieces` has only those with a valid name.
    if let Some((before_last_brace, _)) = text.rsplit_once('}')
        && before_last_brace.matches("${").count() > reference_count
    {
        return Err("only a name may stand between ${ and }; write the value itself, in single quotes");
    }
    // Only an unquoted reference that is the whole value may name a boolean. The result is then a boolean too. After
    // `A=true`, the line `B=${A}` is accepted, and `B="${A}"` and `B=x${A}` are refused.
    let is_one_bare_reference = is_bare && pieces.len() == 1;
    if has_boolean && !is_one_bare_reference {
        return Err(
            "the text that CakePHP gives a boolean depends on where it is used; write the value itself",
        );
    }
    Ok(TypedValue {
        pieces,
        is_boolean: has_boolean,
    })
}

/// Returns lines that may assign this value, the best first. The caller checks which of them is read back correctly.
/// Quotes come first, because they keep a number from changing its type.
pub(crate) fn spellings(name: &str, value: &str) -> Vec<String> {
    let line = |written: &str| format!("export {name}={written}\n");
    let mut lines = Vec::new();
    for quote in ['\'', '"'] {
        let escaped = value.replace(quote, &format!("\\{quote}")).replace('\n', "\\n");
        if escaped.matches('\\').count() <= MAX_ESCAPES {
            lines.push(line(&format!("{quote}{escaped}{quote}")));
        }
    }
    lines.push(line(value));
    lines
}
