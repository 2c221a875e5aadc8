//! Parsing and printing errors.

use std::fmt;

/// The input is not a valid document.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct ParseError {
    /// The line number, starting at 1, or 0 if the error concerns the whole input.
    pub line: usize,
    /// The position in that line, in characters and starting at 1, or 0 if it is not known.
    pub column: usize,
    /// The problem and how to fix it. It may quote a name but never a value, which may be a secret.
    pub message: String,
}

/// A value cannot be represented in the requested format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct PrintError {
    /// The path of the offending value. It is empty for the root.
    pub path: String,
    /// The problem and how to fix it.
    pub message: String,
}

impl ParseError {
    pub(crate) fn new(line: usize, message: impl Into<String>) -> ParseError {
        ParseError {
            line,
            column: 0,
            message: message.into(),
        }
    }

    /// Returns an error at a byte of a text.
    pub(crate) fn at_offset(text: &str, offset: usize, message: impl Into<String>) -> ParseError {
        let before = &text.as_bytes()[..offset.min(text.len())];
        let mut lines = before.rsplit(|&byte| byte == b'\n');
        let characters = String::from_utf8_lossy(lines.next().unwrap_or_default())
            .chars()
            .count();
        ParseError::new(1 + lines.count(), message).at_column(1 + characters)
    }

    pub(crate) fn at_column(self, column: usize) -> ParseError {
        ParseError { column, ..self }
    }
}

impl PrintError {
    pub(crate) fn new(path: impl Into<String>, message: impl Into<String>) -> PrintError {
        PrintError {
            path: path.into(),
            message: message.into(),
        }
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => f.write_str(&self.message),
            line => write!(f, "line {line}: {}", self.message),
        }
    }
}

impl fmt::Display for PrintError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            f.write_str(&self.message)
        } else {
            write!(f, "at {:?}: {}", self.path, self.message)
        }
    }
}
