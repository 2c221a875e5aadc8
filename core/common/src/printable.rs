//! Prepares text for a terminal. Keys, values and comments are written by other people, and a control character in them
//! could move the cursor or hide a line, so such characters are escaped.

use std::borrow::Cow;
use std::fmt::Write;

/// Returns whether a terminal would act on the character, or reorder the text around it, instead of showing it.
pub fn is_unprintable(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns text for one line of a terminal, with each unprintable character written as in a JSON string. So
/// compact JSON stays JSON with the same value.
pub fn printable(text: &str) -> Cow<'_, str> {
    escape(text, is_unprintable)
}

/// Like [`printable`], but keeps line feeds and tabs.
pub fn printable_lines(text: &str) -> Cow<'_, str> {
    escape(text, |character| {
        is_unprintable(character) && !matches!(character, '\n' | '\t')
    })
}

/// Joins the first ten names with commas, and counts the others.
pub fn join_abbreviated(names: impl IntoIterator<Item = String>) -> String {
    let mut names = names.into_iter();
    let first = Vec::from_iter(names.by_ref().take(10)).join(", ");
    match names.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

fn escape(text: &str, is_escaped: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&is_escaped) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        match character {
            _ if !is_escaped(character) => escaped.push(character),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            _ => {
                let _ = write!(escaped, "\\u{:04x}", u32::from(character));
            }
        }
    }
    escaped.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_terminal_acts_on_is_escaped() {
        let text = "é\u{1b}[31m\u{7f}\u{9b}\u{202e}\r\n\t\"\\";
        assert_eq!(printable(text), r#"é\u001b[31m\u007f\u009b\u202e\r\n\t"\"#);
        assert_eq!(
            printable_lines(text),
            "é\\u001b[31m\\u007f\\u009b\\u202e\\r\n\t\"\\"
        );
    }
}
