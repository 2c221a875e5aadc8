//! Reads and spells the lines of a `.env` file for josegonzalez/dotenv and m1/env, which CakePHP uses.
//!
//! Their values have types, but a variable is text. So a value is what `(string) env('NAME')` gives.

use std::collections::BTreeMap;

use cfgstore_common::text::Encoding;

use crate::env_entry::{Entry, Piece, Placed};
use crate::env_lines::{
    NO_ASSIGNMENT, UNCLOSED, each_line, literal, trimmed, until_quote, with_references, without_comment,
};
use crate::error::ParseError;

/// PHP's default `precision`.
const MAX_FLOAT_DIGITS: usize = 14;
/// The reader's regular expression needs stack for each escape, and PHP's runs out after a few thousand.
const MAX_ESCAPES: usize = 2000;

/// The names of earlier lines, and whether each is a boolean.
type Earlier<'a> = BTreeMap<&'a str, bool>;

pub(crate) fn entries(bytes: &[u8], text: &str) -> Result<Vec<Placed>, ParseError> {
    let (encoding, mut earlier) = (Encoding::of(bytes), Earlier::new());
    if encoding != Encoding::Plain {
        return Err(ParseError::new(
            1,
            format!("CakePHP refuses {encoding}; save the file as plain UTF-8"),
        ));
    }
    each_line(text, |line| {
        // The reader needs no space after this word.
        let line = line.strip_prefix("export").unwrap_or(line);
        let (name, written) = line.split_once('=').ok_or(NO_ASSIGNMENT)?;
        let name = trimmed(name);
        if !is_name(name) {
            return Err(
                "CakePHP refuses this name; use the letters A to Z, digits and _, and no digit first",
            );
        }
        let (pieces, is_boolean) = value(trimmed(written), &earlier)?;
        earlier.insert(name, is_boolean);
        Ok(Some(Entry {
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

/// Also returns whether the value is a boolean.
fn value(written: &str, earlier: &Earlier) -> Result<(Vec<Piece>, bool), &'static str> {
    if let Some(quote @ ('\'' | '"')) = written.chars().next() {
        let inner = until_quote(&written[1..], quote, |_| true).ok_or(UNCLOSED)?;
        let text = inner
            .replace("\\n", "\n")
            .replace("\\t", "\t")
            .replace("\\\"", "\"")
            .replace("\\'", "'");
        return match quote {
            '"' => expanded(&text, earlier, false),
            _ => Ok((literal(&text), false)),
        };
    }
    let text = without_comment(written);
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" => Ok((literal("1"), true)),
        "false" | "no" => Ok((Vec::new(), true)),
        _ if text == "null" || text.starts_with('#') => Ok((Vec::new(), false)),
        _ => match number(text.trim_matches([' ', '\t', '\x0b', '\x0c']))? {
            Some(number) => Ok((literal(&number), false)),
            None => expanded(text, earlier, true),
        },
    }
}

/// Returns PHP's text for a number, which has lost its needless zeros.
fn number(text: &str) -> Result<Option<String>, &'static str> {
    let is_decimal = text.chars().all(|c| c.is_ascii_digit() || "+-.eE".contains(c));
    let Some(float) = text.parse::<f64>().ok().filter(|_| is_decimal) else {
        return Ok(None);
    };
    let printed = if text.contains('.') {
        // PHP rounds a longer number, and writes a smaller one with an exponent.
        Some(float.to_string()).filter(|it| {
            (1..=MAX_FLOAT_DIGITS).contains(&it.bytes().filter(u8::is_ascii_digit).count())
                && !it.trim_start_matches('-').starts_with("0.0000")
        })
    } else {
        text.parse::<i64>().ok().map(|it| it.to_string())
    };
    printed.map(Some).ok_or(
        "CakePHP reads this value as a number, and may change its digits; put the intended value in quotes",
    )
}

fn expanded(text: &str, earlier: &Earlier, is_bare: bool) -> Result<(Vec<Piece>, bool), &'static str> {
    let (pieces, mut references, mut has_boolean) = (with_references(text), 0, false);
    for piece in &pieces {
        if let Piece::Reference(name, _) = piece {
            references += 1;
            has_boolean |= earlier.get(name.as_str()).ok_or(
                "CakePHP refuses a reference that no earlier line defines; define it above, or use single quotes",
            )?;
        }
    }
    // The reader takes anything between ${ and } for a reference.
    if text
        .rsplit_once('}')
        .is_some_and(|it| it.0.matches("${").count() > references)
    {
        Err("only a name may stand between ${ and }; write the value itself, in single quotes")
    } else if has_boolean && !(is_bare && pieces.len() == 1) {
        Err("the text that CakePHP gives a boolean depends on where it is used; write the value itself")
    } else {
        Ok((pieces, has_boolean))
    }
}

/// Returns lines that may have this value, the best first. Quotes keep a number from changing its type.
pub(crate) fn spellings(name: &str, value: &str) -> Vec<String> {
    let quoted = ['\'', '"'].map(|quote| {
        let escaped = value.replace(quote, &format!("\\{quote}")).replace('\n', "\\n");
        format!("{quote}{escaped}{quote}")
    });
    let quoted = quoted
        .into_iter()
        .filter(|it| it.matches('\\').count() <= MAX_ESCAPES);
    quoted
        .chain([value.to_owned()])
        .map(|it| format!("export {name}={it}\n"))
        .collect()
}
