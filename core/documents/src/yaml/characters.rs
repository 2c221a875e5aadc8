//! Finds the characters in a YAML file that an editor does not show, and that change what the file means.
//!
//! These are control characters, and "lookalike spaces" such as the no-break space of a pasted text. YAML reads a
//! lookalike space as text, so it breaks the indentation, or joins a name with its value.

use crate::error::ParseError;

/// Returns whether a character looks like a space or like nothing, while YAML reads it as text.
pub(super) fn is_lookalike_space(c: char) -> bool {
    !c.is_ascii() && (c.is_whitespace() || matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}'))
}

pub(super) fn lookalike_space_message(c: char) -> String {
    let kind = match c {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => "a no-break space",
        _ => "an invisible character",
    };
    format!(
        "{kind} (U+{:04X}), which YAML reads as text; use an ordinary space, or quote the text",
        u32::from(c)
    )
}

/// Finds a lookalike space at the start of `text`, or after a dash there.
pub(super) fn find_lookalike_indentation(text: &str) -> Option<(usize, char)> {
    let first = text.char_indices().find(|(_, c)| !matches!(c, ' ' | '-'));
    first.filter(|&(_, c)| is_lookalike_space(c))
}

/// Finds a lookalike space after what looks like a name and its colon. A colon with a space before it does not count,
/// because French prose has such spaces on both sides.
pub(super) fn find_lookalike_separator(text: &str) -> Option<(usize, char)> {
    text.char_indices().find(|&(at, c)| {
        is_lookalike_space(c)
            && text[..at]
                .strip_suffix(':')
                .is_some_and(|name| !name.ends_with(char::is_whitespace))
    })
}

/// Looks for the cause of a syntax error in its line, and in the line with content before it, because the
/// parser often fails only at the next name.
pub(super) fn lookalike_space_error_near(text: &str, line: usize) -> Option<ParseError> {
    let has_content = |text: &str| !matches!(text.trim_start_matches(' ').chars().next(), None | Some('#'));
    let lines = (1..=line).zip(text.lines()).filter(|(_, text)| has_content(text));
    // This keeps the last two lines with content, up to the line of the error.
    let last_two = lines.fold([None, None], |[_, last], next| [last, Some(next)]);
    last_two.into_iter().flatten().find_map(|(line, text)| {
        let (at, c) = find_lookalike_indentation(text).or_else(|| find_lookalike_separator(text))?;
        Some(ParseError::new(line, lookalike_space_message(c)).at_column(1 + text[..at].chars().count()))
    })
}

pub(super) fn control_character_message(c: char) -> String {
    let code = u32::from(c);
    format!(
        "the control character U+{code:04X}, which YAML forbids; remove it, or write \\u{code:04x} in double quotes"
    )
}

/// Refuses the control characters that YAML allows nowhere.
pub(super) fn check_control_characters(text: &str) -> Result<(), ParseError> {
    match text
        .bytes()
        .position(|byte| byte < b' ' && !matches!(byte, b'\t' | b'\n' | b'\r'))
    {
        Some(at) => Err(ParseError::at_offset(
            text,
            at,
            control_character_message(text.as_bytes()[at].into()),
        )),
        None => Ok(()),
    }
}

/// Returns whether YAML allows a character only in quotes, where JSON allows it too.
pub(super) fn needs_quotes(c: char) -> bool {
    matches!(c, '\u{7f}'..='\u{84}' | '\u{86}'..='\u{9f}' | '\u{fffe}' | '\u{ffff}')
}
