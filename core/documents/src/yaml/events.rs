//! Runs `saphyr_parser`, which turns YAML into a stream of events. This file works around the two places where it
//! differs from the YAML readers that applications use, and puts its errors into words that name the usual mistake.

use std::borrow::Cow;
use std::collections::HashSet;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span};

use super::characters;
use crate::error::ParseError;
use crate::wording::yaml::{CAUSES_BY_PARSER_MESSAGE, MISSING_COLON};

/// Passes each event of a text to `on_event`, until one of them fails.
pub(super) fn for_each_event(
    text: &str,
    mut on_event: impl FnMut(Event, Span) -> Result<(), ParseError>,
) -> Result<(), ParseError> {
    // If the file has no last line end, this is the line and column at which it stops.
    let last_line = text.rsplit('\n').next().unwrap_or_default();
    let lacks_line_end = !last_line.trim_start_matches(' ').is_empty();
    let unterminated_end = lacks_line_end.then(|| (text.split('\n').count(), last_line.chars().count()));

    for next in Parser::new_from_str(text) {
        let (mut event, span) = next.map_err(|error| explain_scan_error(text, &error))?;
        // The parser ends a block scalar with a line end even if the file has none. Symfony Yaml and PyYAML do not.
        if let Event::Scalar(block, ScalarStyle::Literal | ScalarStyle::Folded, ..) = &mut event
            && unterminated_end == Some((span.end.line(), span.end.col()))
            && block.ends_with('\n')
        {
            block.to_mut().pop();
        }
        on_event(event, span)?;
    }
    Ok(())
}

/// Indents each `]` and `}` that begins a line by one more space. People often close a list in the column of its name,
/// as below. Symfony Yaml and libyaml accept that, but the specification and the parser do not.
///
/// ```text
/// hosts: [
///   a, b
/// ]
/// ```
pub(super) fn indent_closing_brackets(text: &str) -> Cow<'_, str> {
    let begins_with_closer = |line: &str| line.trim_start_matches(' ').starts_with([']', '}']);
    if !text.lines().any(begins_with_closer) {
        return text.into();
    }

    let indent = |is_chosen: &dyn Fn(usize) -> bool| -> String {
        let mut indented = String::new();
        for (line, number) in text.split_inclusive('\n').zip(1..) {
            if begins_with_closer(line) && is_chosen(number) {
                indented.push(' ');
            }
            indented.push_str(line);
        }
        indented
    };

    // Such a line may also be a part of a string, and must then stay as it is. So all of them are indented for a trial,
    // which shows the lines that really close a list or a mapping.
    let trial = indent(&|_| true);
    let mut closing = HashSet::new();
    let mut last_scalar_line = 0;
    for (event, span) in Parser::new_from_str(&trial).map_while(Result::ok) {
        match event {
            Event::Scalar(text, ..) if !text.is_empty() => last_scalar_line = span.end.line(),
            // An end with an empty span has no bracket. A bracket on the last line of a string is left alone too.
            Event::SequenceEnd | Event::MappingEnd
                if !span.is_empty() && span.start.line() > last_scalar_line =>
            {
                closing.insert(span.start.line());
            }
            _ => {}
        }
    }
    indent(&|number| closing.contains(&number)).into()
}

pub(super) fn error_at(position: Marker, message: impl Into<String>) -> ParseError {
    ParseError::new(position.line(), message).at_column(position.col() + 1)
}

/// Turns an error of the parser into one that names its likely cause and place.
fn explain_scan_error(text: &str, error: &ScanError) -> ParseError {
    if let Some(lookalike_space) = characters::lookalike_space_error_near(text, error.marker().line()) {
        return lookalike_space;
    }

    let known = CAUSES_BY_PARSER_MESSAGE
        .iter()
        .find(|(part, _)| error.info().contains(part));
    let cause = known.map_or(error.info(), |(_, cause)| cause);
    let found = error_at(*error.marker(), format!("not YAML: {cause}"));
    if cause != MISSING_COLON {
        return found;
    }

    // The parser notices a missing colon only on a later line, so the error moves to the last line with content.
    let lines_before = (1..found.line).zip(text.lines().map(str::trim_ascii_start));
    let with_content = lines_before.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let name_line = with_content.last().map_or(found.line, |(number, _)| number);
    ParseError::new(name_line, found.message)
}
