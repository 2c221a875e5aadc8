//! Parsing and printing errors.

use std::fmt;

/// The input is not a valid document.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct ParseError {
    /// The line number, starting at 1, or 0 if the error concerns the whole input.
    pub line: usize,
    /// The problem and how to fix it.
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
            message: message.into(),
        }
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
