//! A variable's text before its references to other variables are resolved, and the syntax in which it is written.

use crate::error::Problem;
use crate::name::check_name;

/// A value before its references are resolved.
///
/// In a template, `${NAME}` is a reference, `${NAME:-TEXT}` gives `TEXT` while that variable is empty, and `${$}` is a
/// dollar sign. No other character is special, so that a password needs no escapes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Text(Vec<Part>);

/// A piece of a [`Text`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// Text that is used as it is.
    Literal(String),
    /// The value of another variable, which must exist.
    Reference {
        /// That variable.
        name: String,
        /// The text to use if that variable is empty. It contains no brace, and is empty if the reference has no `:-`.
        default: String,
    },
}

impl Part {
    /// Parses the text between `${` and `}`.
    fn parse_placeholder(inner: &str) -> Result<Part, Problem> {
        if inner == "$" {
            return Ok(Part::Literal("$".into()));
        }

        let (name, default) = inner.split_once(":-").unwrap_or((inner, ""));
        if check_name(name.as_bytes()).is_err() || default.contains('{') {
            return Err(Problem::MalformedReference);
        }
        Ok(Part::Reference {
            name: name.into(),
            default: default.into(),
        })
    }
}

impl Text {
    /// Returns a text that is never expanded.
    pub fn literal(text: impl Into<String>) -> Text {
        Text::from_iter([Part::Literal(text.into())])
    }

    /// Reads a template.
    pub fn parse(mut template: &str) -> Result<Text, Problem> {
        let mut parts = Vec::new();
        while let Some((before, rest)) = template.split_once("${") {
            let (inner, after) = rest.split_once('}').ok_or(Problem::MalformedReference)?;
            parts.extend([Part::Literal(before.into()), Part::parse_placeholder(inner)?]);
            template = after;
        }
        parts.push(Part::Literal(template.into()));
        Ok(Text::from_iter(parts))
    }

    /// Writes the text as a template. This is the inverse of [`Text::parse`].
    pub fn template(&self) -> String {
        String::from_iter(self.0.iter().map(|part| match part {
            Part::Literal(text) => text.replace("${", "${$}{"),
            Part::Reference { name, default } if default.is_empty() => format!("${{{name}}}"),
            Part::Reference { name, default } => format!("${{{name}:-{default}}}"),
        }))
    }

    /// Returns its parts. No literal is empty or follows another one.
    pub fn parts(&self) -> &[Part] {
        &self.0
    }

    /// Returns the value, unless it has references.
    pub fn as_literal(&self) -> Option<&str> {
        match &self.0[..] {
            [] => Some(""),
            [Part::Literal(text)] => Some(text),
            _ => None,
        }
    }

    /// Returns the name of the variable in each reference, in order.
    pub fn uses(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|part| match part {
            Part::Reference { name, .. } => Some(name.as_str()),
            Part::Literal(_) => None,
        })
    }

    /// Returns the pieces that it can add to a value by itself: its literals, and the defaults of its references.
    pub(crate) fn literal_pieces(&self) -> impl Iterator<Item = &String> {
        self.0
            .iter()
            .map(|(Part::Literal(text) | Part::Reference { default: text, .. })| text)
    }
}

impl FromIterator<Part> for Text {
    /// Joins neighbouring literals and drops empty ones, so that equal texts have equal parts.
    fn from_iter<I: IntoIterator<Item = Part>>(parts: I) -> Text {
        let mut joined = Vec::new();
        for part in parts {
            match (joined.last_mut(), part) {
                (Some(Part::Literal(last)), Part::Literal(text)) => last.push_str(&text),
                (_, Part::Literal(text)) if text.is_empty() => {}
                (_, part) => joined.push(part),
            }
        }
        Text(joined)
    }
}
