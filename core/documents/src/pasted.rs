//! Recognises the stray characters that get into a file when its text is pasted from a word processor or a web page.
//!
//! Curly quotes and invisible characters would silently become a part of an unquoted value. The fences of a Markdown
//! code block would cause a puzzling syntax error.

use crate::error::ParseError;

pub(crate) const CURLY_QUOTE_MESSAGE: &str = "a curly quote, which would become a part of the value; \
                                      write a straight ' or \", or put straight quotes around it to keep it";

pub(crate) fn is_curly_quote(c: char) -> bool {
    matches!(c, '‘' | '’' | '‚' | '“' | '”' | '„')
}

pub(crate) fn is_invisible(c: char) -> bool {
    c.is_whitespace()
        || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}')
}

pub(crate) fn invisible_character_message(c: char) -> String {
    format!(
        "an invisible character (U+{:04X}), which would become a part of the value; \
         remove it, or put the value in quotes to keep it",
        u32::from(c)
    )
}

/// Returns whether a line opens or closes a Markdown code block.
pub(crate) fn is_markdown_fence(line: &str) -> bool {
    let language = line.trim_start_matches(['`', '~']).trim();
    (line.starts_with("```") || line.starts_with("~~~"))
        && language.chars().all(|c| c.is_ascii_alphanumeric() || c == '.')
}

/// Returns a better error for a file that could not be parsed, if it was copied with the fences of a Markdown code
/// block.
///
/// `error_line` is the line of the parser's own error. If a string of the format may contain a fence, only that line
/// and the file's first and last line are examined.
pub(crate) fn markdown_fence_error(
    text: &str,
    may_be_in_string: bool,
    error_line: usize,
) -> Option<ParseError> {
    let lines = || text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
    let (_, first_number) = lines().next()?;
    let (_, last_number) = lines().last()?;

    let (_, number) = lines().find(|&(line, number)| {
        if number == first_number || number == error_line {
            is_markdown_fence(line.trim_start())
        } else {
            // Elsewhere an indented fence does not count, because it may end a code block inside a value.
            (number == last_number || !may_be_in_string) && is_markdown_fence(line)
        }
    })?;
    let message =
        "a Markdown fence (``` or ~~~) is not a part of the file; keep only the lines between the two fences";
    Some(ParseError::new(number, message))
}
