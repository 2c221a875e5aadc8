//! What word processors and web pages leave in a file: characters that would silently join an unquoted value, and fences.

use crate::error::ParseError;

pub(crate) const CURLY_QUOTE: &str = "a curly quote, which would become a part of the value; \
                                      write a straight ' or \", or put straight quotes around it to keep it";

pub(crate) fn is_curly_quote(c: char) -> bool {
    matches!(c, '‘' | '’' | '‚' | '“' | '”' | '„')
}

pub(crate) fn is_invisible(c: char) -> bool {
    c.is_whitespace()
        || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}')
}

pub(crate) fn invisible_in_value(c: char) -> String {
    format!(
        "an invisible character (U+{:04X}), which would become a part of the value; \
         remove it, or put the value in quotes to keep it",
        u32::from(c)
    )
}

pub(crate) fn is_fence(line: &str) -> bool {
    let language = line.trim_start_matches(['`', '~']).trim();
    (line.starts_with("```") || line.starts_with("~~~"))
        && language.chars().all(|c| c.is_ascii_alphanumeric() || c == '.')
}

/// Returns the error for the fence of a Markdown code block, which was copied with the file. If a string of the format
/// may have such a line, only the first and the last line count, and that of another error.
pub(crate) fn fence(text: &str, may_be_in_string: bool, error_line: usize) -> Option<ParseError> {
    let lines = || text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
    let (first, last) = (lines().next()?.1, lines().last()?.1);
    let (_, number) = lines().find(|&(line, number)| match number == first || number == error_line {
        true => is_fence(line.trim_start()),
        // An indented fence may end a code block inside a value.
        false => (number == last || !may_be_in_string) && is_fence(line),
    })?;
    let message =
        "a Markdown fence (``` or ~~~) is not a part of the file; keep only the lines between the two fences";
    Some(ParseError::new(number, message))
}
