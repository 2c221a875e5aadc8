//! Shows the line of a file in which a parser found an error, with a caret (`^`) below the place.
//!
//! Any value in the line may be a secret, so values are masked:
//!
//! ```text
//! 3 | PHRASE=***#***
//!   |           ^
//! ```

use std::fmt::Write;
use std::ops::Range;

use cfgstore_common::{is_unprintable, text};

use crate::error::ParseError;
use crate::php::excerpt::classify_code_bytes;

const MASK: &str = "***";
/// The most bytes at the start of a line that can count as a name and its separator.
const MAX_NAME_BYTES: usize = 60;
/// The most characters of indentation that are shown.
const MAX_INDENT_CHARS: usize = 16;
/// The most characters of punctuation that are shown at either end of a value.
const MAX_OUTER_PUNCTUATION_CHARS: usize = 4;
/// The most characters that are shown on either side of the caret.
const MAX_CONTEXT_CHARS: usize = 100;

impl ParseError {
    /// The advice with which [`ParseError::describe_secret`] ends.
    pub const SECRET_HINT: &str = "check the quoting. The details are hidden, because the value is a secret";

    /// Describes an error in a secret, and gives only its position. The message may quote the name of a variable, and
    /// the end of `PASSWORD=ab$cd` looks like one.
    pub fn describe_secret(&self, file: &[u8]) -> String {
        let position = match (self.line, self.column) {
            (0, _) => return self.describe(file),
            (line, 0) => format!("line {line}"),
            (line, column) => format!("line {line}, column {column}"),
        };
        format!("{position}: syntax error; {}", Self::SECRET_HINT)
    }

    /// Returns the message, followed by the line of `file` and a caret at the column. Any value may be a secret,
    /// so the line has only its name, its outer punctuation and the character above the caret, unless that is a letter
    /// or digit. A line of well-formed PHP keeps its code.
    pub fn describe(&self, file: &[u8]) -> String {
        let mut described = self.to_string();

        // Find the line. An error in the encoding has one too, so invalid bytes are replaced.
        let Ok(text) = text::decode_lossy(file) else {
            return described;
        };
        let Some(line) = self.line.checked_sub(1).and_then(|index| text.lines().nth(index)) else {
            return described;
        };
        if line.trim_ascii().is_empty() {
            return described;
        }

        // Name the first character that is hard to see, unless the message does.
        let confusable = line
            .char_indices()
            .find_map(|(at, c)| Some((at, c, name_of_confusable(c)?)));
        if let Some((_, character, name)) = confusable {
            let code = format!("U+{:04X}", u32::from(character));
            if !self.message.contains(&code) {
                let _ = write!(described, "; the line has {name} ({code})");
            }
        }

        // Without a column, the caret goes to an odd character or an invalid byte, or else to the start of the text.
        let caret_offset = match self.column.checked_sub(1) {
            Some(index) => line.char_indices().nth(index).map_or(line.len(), |(at, _)| at),
            None => (confusable.map(|(at, ..)| at))
                .or_else(|| line.find(char::REPLACEMENT_CHARACTER))
                .unwrap_or(line.len() - line.trim_ascii_start().len()),
        };
        let line_start = line.as_ptr().addr() - text.as_ptr().addr();
        // For a file of well-formed PHP, this says of each byte of the line whether it is code. Otherwise it is `None`.
        let is_php_code = classify_code_bytes(&text, line_start..line_start + line.len());
        let (shown, column) = mask_value(line, caret_offset, is_php_code.as_deref());

        let number = self.line.to_string();
        let gutter = " ".repeat(number.len());
        let indent = " ".repeat(column);
        format!("{described}\n    {number} | {shown}\n    {gutter} | {indent}^")
    }
}

/// Names a character that is invisible or looks like another one, as word processors and web pages leave them.
fn name_of_confusable(character: char) -> Option<&'static str> {
    Some(match character {
        '\u{a0}' | '\u{202f}' | '\u{2007}' => "a no-break space",
        '\u{2000}'..='\u{200a}' | '\u{3000}' => "a space of another width",
        '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{ad}' => "an invisible character",
        '\u{feff}' => "a byte order mark",
        '\u{2018}'..='\u{201f}' => "a curly quote",
        '\u{2010}'..='\u{2015}' | '\u{2212}' => "a dash that is not a hyphen",
        '\u{ff0c}' | '\u{ff1a}' | '\u{ff1d}' => "a full-width punctuation mark",
        '\t' => return None,
        _ if is_unprintable(character) => "a control character",
        _ => return None,
    })
}

/// Returns the line with its value masked, and the column in which the byte at `caret_offset` then appears.
///
/// For PHP, `is_code` says of each byte whether it may be shown. In other formats, the value is all that follows the
/// name, apart from the punctuation at its ends.
fn mask_value(line: &str, caret_offset: usize, is_code: Option<&[bool]>) -> (String, usize) {
    // Find the bytes to hide. In `  "password": "abc",` they are `abc`: the name and the quotes around the value stay.
    let is_outer_punctuation = |c: &char| "\"'{}[](),;- ".contains(*c);
    let indent = line.len() - line.trim_ascii_start().len();
    let value_start = indent + name_prefix_length(&line[indent..]);
    let opening = line[value_start..]
        .chars()
        .take(MAX_OUTER_PUNCTUATION_CHARS)
        .take_while(is_outer_punctuation)
        .count();
    let closing = line
        .chars()
        .rev()
        .take(MAX_OUTER_PUNCTUATION_CHARS)
        .take_while(is_outer_punctuation)
        .count();
    let hidden: Range<usize> = value_start + opening..line.len() - closing;

    // A run of hidden characters becomes one mask, so that its length stays hidden too.
    let mut shown = String::new();
    let mut column = None;
    for (at, character) in line.char_indices().skip(indent.saturating_sub(MAX_INDENT_CHARS)) {
        let is_value = is_code.map_or(hidden.contains(&at), |is_code| !is_code[at]);
        // The character above the caret is shown if it is punctuation, because it is probably the mistake.
        let is_hidden = is_value && (at != caret_offset || character.is_alphanumeric());
        let joins_mask = is_hidden && at != caret_offset && shown.ends_with(MASK);
        if at >= caret_offset {
            column.get_or_insert(shown.len());
        }
        match character {
            _ if joins_mask => {}
            _ if is_hidden => shown.push_str(MASK),
            '\t' => shown.push(' '),
            ' '..='~' => shown.push(character),
            _ => shown.push('?'),
        }
    }

    // Keep only the part around the caret.
    let column = column.unwrap_or(shown.len());
    let cut = column.saturating_sub(MAX_CONTEXT_CHARS);
    shown.truncate(column + MAX_CONTEXT_CHARS);
    (shown.split_off(cut), column - cut)
}

/// Returns the length of a leading `name =`, `"name":`, `'name' =>`, `$name['key'] =` or `define('NAME',`, or 0.
///
/// A line within a secret of several lines, such as `user:password` or base64 that ends in `=`, has no such name.
fn name_prefix_length(line: &str) -> usize {
    // Skip what may stand before a name.
    let rest = line.trim_start_matches(['-', '{', ' ']);
    let rest = rest.strip_prefix("export ").unwrap_or(rest);
    let inside_define = rest.strip_prefix("define(").map(str::trim_ascii_start);
    let rest = inside_define.unwrap_or(rest);

    // Skip the name and its quotes.
    let name_symbols = if rest.starts_with('$') { "_.-[]'\"$" } else { "_.-" };
    let from_name = rest.strip_prefix(['"', '\'', '$']).unwrap_or(rest);
    let after_name =
        from_name.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || name_symbols.contains(c));
    if after_name.len() == from_name.len() {
        return 0;
    }
    let after_quote = after_name.strip_prefix(['"', '\'']);
    let rest = after_quote.unwrap_or(after_name).trim_start_matches(' ');

    // Skip the separator, if it really looks like one. A colon needs a quoted name or a space after it, which rules out
    // `user:password`. An `=` needs a letter or digit somewhere after it, which rules out `YWJj==`.
    let value = if inside_define.is_some() {
        rest.strip_prefix(',')
    } else if let Some(value) = rest.strip_prefix(':') {
        let is_separator = after_quote.is_some() || value.chars().next().is_none_or(char::is_whitespace);
        is_separator.then_some(value)
    } else {
        let value = rest.strip_prefix("=>").or_else(|| rest.strip_prefix('='));
        value.filter(|value| !value.starts_with('=') && value.contains(char::is_alphanumeric))
    };

    let length = value.map_or(0, |value| line.len() - value.len());
    if length <= MAX_NAME_BYTES { length } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(line: usize, column: usize, file: &[u8]) -> String {
        ParseError::new(line, "bad").at_column(column).describe(file)
    }

    #[test]
    fn an_excerpt_shows_the_name_and_the_place() {
        assert_eq!(
            described(2, 12, b"A=1\r\nPHRASE=blue#42\r\n"),
            "line 2: bad\n    2 | PHRASE=***#***\n      |           ^"
        );
        assert_eq!(
            described(1, 0, "host:\u{a0}db1".as_bytes()),
            "line 1: bad; the line has a no-break space (U+00A0)\n    1 | host:?***\n      |      ^"
        );
        assert_eq!(
            described(1, 16, b"  \"host\": \"db1\","),
            "line 1: bad\n    1 |   \"host\": \"***\",\n      |                ^"
        );
        assert_eq!(
            described(1, 0, b"a = caf\xe9"),
            "line 1: bad\n    1 | a = ***?\n      |        ^"
        );
        assert_eq!(described(0, 0, b"a"), "bad");
        assert_eq!(described(7, 1, b"a"), "line 7: bad");
    }

    #[test]
    fn php_keeps_its_code_and_hides_its_values() {
        for (code, shown) in [
            (
                "define( 'A', getenv('B') ?: 'zq zq' ); // zq",
                "define( 'A', getenv('B') ?: '***' ); ***",
            ),
            (
                "$c['s'][$i]['p'] = f(77, ['zq'], zq);",
                "$c['s'][$i]['p'] = f(***, ['***'], ***);",
            ),
            (
                "if (!defined('A')) require __DIR__ . \"/$zq\";",
                "if (!defined('A')) require __DIR__ . \"***\";",
            ),
            ("$p = zq@$zq;", "$p = ***;"),
            ("$c['p'] = 'zq'zq($zq)'zq';", "$c['p'] = '***';"),
            ("define('A', 'zq'$zq');", "define('A', '***');"),
            ("$p = <<<A\nzq($zq)\nA . f();", "*** . f();"),
        ] {
            let text = described(1 + code.lines().count(), 1, format!("<?php\n{code}").as_bytes());
            assert_eq!(text.lines().nth(1).unwrap().split_once("| ").unwrap().1, shown);
        }
    }

    #[test]
    fn no_column_shows_a_secret_or_a_control_character() {
        let long = format!("{}k: {}", " ".repeat(300), "zq".repeat(300));
        for line in [
            "token: zq7\u{1b}zq",
            "'pass' => 'zq zq', // zq",
            "  zq7zq=",
            "zq7zq==\"",
            "zq7zq=\",",
            "zq:zq7",
            "- zq7",
            "{\"a\":\"zq\",\"b\":7}",
            "x = é7zq",
            &long,
        ] {
            for column in 0..line.len() + 2 {
                let shown = described(1, column, line.as_bytes());
                let excerpt = shown.split_once('\n').unwrap().1;
                assert!(!excerpt.contains(['z', 'q', '7', 'é', '\u{1b}']), "{shown}");
                assert!(excerpt.len() < 100, "{shown}");
            }
        }
    }
}
