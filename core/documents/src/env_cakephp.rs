//! Reads and writes the lines of a `.env` file as CakePHP understands them. It uses josegonzalez/dotenv and m1/env.
//!
//! These libraries give values types, but a variable in cfgstore is text. So a value here is what
//! `(string) env('NAME')` gives in the application. A line whose result is uncertain is refused.

use std::collections::BTreeMap;

use cfgstore_common::text::Encoding;

use crate::env_entry::{AssignmentWithLines, EnvAssignment, ValuePiece};
use crate::env_lines::{
    literal_pieces, parse_lines, split_references, strip_comment, text_before_closing_quote, trim_like_php,
};
use crate::error::ParseError;
use crate::wording::env::EnvError;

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
            pieces: literal_pieces(text),
            is_boolean: false,
        }
    }

    /// `text` is what PHP's cast to a string gives.
    fn boolean(text: &str) -> TypedValue {
        TypedValue {
            pieces: literal_pieces(text),
            is_boolean: true,
        }
    }
}

/// Reads all assignments. `bytes` is the file as it was saved, and `text` is the decoded file.
pub(crate) fn parse_assignments(bytes: &[u8], text: &str) -> Result<Vec<AssignmentWithLines>, ParseError> {
    let encoding = Encoding::of(bytes);
    if encoding != Encoding::Plain {
        return Err(ParseError::new(1, EnvError::CakephpEncoding { encoding }));
    }

    let mut earlier = EarlierNames::new();
    parse_lines(text, |line| {
        // CakePHP needs no space after `export`.
        let line = line.strip_prefix("export").unwrap_or(line);
        let (name, raw_value) = line.split_once('=').ok_or(EnvError::NotAnAssignment)?;
        let name = trim_like_php(name);
        if !is_valid_name(name) {
            return Err(EnvError::CakephpInvalidName);
        }

        let TypedValue { pieces, is_boolean } = parse_value(trim_like_php(raw_value), &earlier)?;
        earlier.insert(name, is_boolean);
        Ok(Some(EnvAssignment {
            name: name.to_owned(),
            pieces: Some(pieces),
        }))
    })
}

fn is_valid_name(name: &str) -> bool {
    name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        && name.contains(|c| c != '_')
        && !name.starts_with(|c: char| c.is_ascii_digit())
}

/// Parses the value, which is the text after the `=`.
fn parse_value(raw_value: &str, earlier: &EarlierNames) -> Result<TypedValue, EnvError<'static>> {
    if let Some(quote @ ('\'' | '"')) = raw_value.chars().next() {
        // The closure says which characters a backslash may escape. Here it may escape any.
        let inner = text_before_closing_quote(&raw_value[1..], quote, |_| true)
            .ok_or(EnvError::QuoteUnclosedOnLine)?;
        let text = inner
            .replace("\\n", "\n")
            .replace("\\t", "\t")
            .replace("\\\"", "\"")
            .replace("\\'", "'");
        return match quote {
            '"' => {
                let is_unquoted = false;
                parse_with_references(&text, earlier, is_unquoted)
            }
            _ => Ok(TypedValue::text(&text)),
        };
    }

    // Without quotes, the value may be a boolean, null or a number.
    let text = strip_comment(raw_value);
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" => Ok(TypedValue::boolean("1")),
        "false" | "no" => Ok(TypedValue::boolean("")),
        _ if text == "null" || text.starts_with('#') => Ok(TypedValue::text("")),
        _ => match normalize_number(text.trim_matches([' ', '\t', '\x0b', '\x0c']))? {
            Some(number) => Ok(TypedValue::text(&number)),
            None => {
                let is_unquoted = true;
                parse_with_references(text, earlier, is_unquoted)
            }
        },
    }
}

/// Returns the text that PHP prints for a number, such as `1.5` for `1.50` and `7` for `007`, or `None` if the value is
/// no number. Fails if PHP might round the number or print it with an exponent.
fn normalize_number(text: &str) -> Result<Option<String>, EnvError<'static>> {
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
    Err(EnvError::CakephpMayChangeNumber)
}

/// Parses a value in which `${NAME}` refers to an earlier line. `is_unquoted` says that it has no quotes.
fn parse_with_references(
    text: &str,
    earlier: &EarlierNames,
    is_unquoted: bool,
) -> Result<TypedValue, EnvError<'static>> {
    let pieces = split_references(text);
    let mut reference_count = 0;
    let mut has_boolean = false;
    for piece in &pieces {
        if let ValuePiece::Reference(name, _) = piece {
            reference_count += 1;
            has_boolean |= earlier
                .get(name.as_str())
                .ok_or(EnvError::CakephpUndefinedReference)?;
        }
    }

    // CakePHP takes anything between ${ and } for a reference, but `pieces` has only those with a valid name.
    if let Some((before_last_brace, _)) = text.rsplit_once('}')
        && before_last_brace.matches("${").count() > reference_count
    {
        return Err(EnvError::CakephpInvalidReference);
    }
    // Only an unquoted reference that is the whole value may name a boolean. The result is then a boolean too. After
    // `A=true`, the line `B=${A}` is accepted, and `B="${A}"` and `B=x${A}` are refused.
    let is_one_unquoted_reference = is_unquoted && pieces.len() == 1;
    if has_boolean && !is_one_unquoted_reference {
        return Err(EnvError::CakephpBooleanReference);
    }
    Ok(TypedValue {
        pieces,
        is_boolean: has_boolean,
    })
}

/// Returns lines that may assign this value, the best first. The caller checks which of them is read back correctly.
/// Quotes come first, because they keep a number from changing its type.
pub(crate) fn candidate_lines(name: &str, value: &str) -> Vec<String> {
    let line = |raw_value: &str| format!("export {name}={raw_value}\n");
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
