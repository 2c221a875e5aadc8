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
    pub(crate) kind: MistakeKind,
    /// The length of the remedy with which the message ends, or 0 if it is not stated apart.
    remedy_bytes: u32,
}

/// What a reader does with a mistake depends on its kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MistakeKind {
    /// Something else should stand here.
    Unexpected,
    /// Only a run of PHP can tell the value.
    NeedsExecution,
    Other,
}

/// A [`ParseError`] without its position.
pub(crate) struct Mistake {
    pub kind: MistakeKind,
    pub cause: String,
    /// The rest of the message, which begins with its punctuation.
    pub remedy: String,
}

impl Mistake {
    pub fn new(kind: MistakeKind, cause: impl Into<String>) -> Mistake {
        Mistake {
            kind,
            cause: cause.into(),
            remedy: String::new(),
        }
    }

    /// Returns the mistake for a place that lacks `what`.
    pub fn expected(what: &str) -> Mistake {
        Mistake::new(MistakeKind::Unexpected, format!("expected {what}"))
    }

    /// Returns a mistake whose cause can be quoted without its remedy.
    pub fn with_remedy(cause: impl Into<String>, remedy: &str) -> Mistake {
        Mistake {
            remedy: format!("; {remedy}"),
            ..Mistake::new(MistakeKind::Other, cause)
        }
    }

    /// Returns the mistake of code that is not run.
    pub fn needs_execution(cause: impl Into<String>, remedy: &str) -> Mistake {
        Mistake {
            remedy: format!(", and no code is run; {remedy}"),
            ..Mistake::new(MistakeKind::NeedsExecution, cause)
        }
    }
}

impl<T: Into<String>> From<T> for Mistake {
    fn from(message: T) -> Mistake {
        Mistake::new(MistakeKind::Other, message)
    }
}

/// A value cannot be represented in the requested format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct PrintError {
    /// The path of the offending value. It is empty for the root.
    pub path: String,
    /// The problem and how to fix it.
    pub message: String,
    /// The advice with which the message ends.
    pub hint: &'static str,
}

impl ParseError {
    pub(crate) fn new(line: usize, mistake: impl Into<Mistake>) -> ParseError {
        let Mistake { kind, cause, remedy } = mistake.into();
        ParseError {
            line,
            column: 0,
            message: cause + &remedy,
            kind,
            remedy_bytes: remedy.len() as u32,
        }
    }

    /// Returns the message without its remedy.
    pub(crate) fn cause(&self) -> &str {
        &self.message[..self.message.len() - self.remedy_bytes as usize]
    }

    /// Returns the remedy with which the message ends, or nothing if it is not stated apart.
    pub fn hint(&self) -> &str {
        let remedy = &self.message[self.cause().len()..];
        remedy.strip_prefix("; ").unwrap_or_default()
    }

    /// Returns an error at a byte of a text.
    pub(crate) fn at_offset(text: &str, offset: usize, mistake: impl Into<Mistake>) -> ParseError {
        let before = &text.as_bytes()[..offset.min(text.len())];
        let mut lines = before.rsplit(|&byte| byte == b'\n');
        let characters = String::from_utf8_lossy(lines.next().unwrap_or_default())
            .chars()
            .count();
        ParseError::new(1 + lines.count(), mistake).at_column(1 + characters)
    }

    pub(crate) fn at_column(self, column: usize) -> ParseError {
        ParseError { column, ..self }
    }
}

impl PrintError {
    pub(crate) fn new(path: impl Into<String>, cause: impl fmt::Display) -> PrintError {
        PrintError::with_hint(path, cause, "use another format")
    }

    pub(crate) fn with_hint(
        path: impl Into<String>,
        cause: impl fmt::Display,
        hint: &'static str,
    ) -> PrintError {
        PrintError {
            path: path.into(),
            message: format!("{cause}; {hint}"),
            hint,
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
