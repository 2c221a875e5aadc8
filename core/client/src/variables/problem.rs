//! The reasons why a stored value cannot become an environment variable, and their messages.

use cfgstore_environment::MAX_VARIABLE_BYTES;

use crate::error::{Error, ErrorKind, Result};

/// An error lists this many problems, and only counts the rest.
const MAX_LISTED_PROBLEMS: usize = 20;

/// The kind of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    /// The variable can control PHP, the web server or other programs.
    Reserved,
    /// The name is empty, or has only digits.
    MalformedName,
    /// The value has a zero byte, or is too long.
    MalformedValue,
    /// Two members give this name. PHP gets the one that the message names first.
    Duplicate,
    /// No item of `cfgstore.env_allow` matches the name.
    NotAllowed,
    /// The value is sealed (encrypted) inside its document, where no keyring can open it.
    Sealed,
    /// The whole document is unusable.
    InvalidDocument,
}

/// One fault of a document of variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The variable, or `None` for the whole document.
    pub name: Option<String>,
    /// The kind of fault.
    pub reason: Reason,
    /// A description for people, which names the key and the member.
    pub message: String,
}

/// A fault of one variable, before it is put into words.
pub(super) enum VariableError<'a> {
    /// Another member of the same rank gives the same name.
    Duplicate {
        other_origin: &'a str,
    },
    ZeroByte,
    TooLong {
        value_bytes: usize,
    },
    EmptyName,
    /// The caller does not accept the name. The clause says why, and follows the name in the message.
    RefusedName {
        reason: Reason,
        clause: String,
    },
}

impl VariableError<'_> {
    /// `origin` is the key and the path from which the variable `name` comes.
    pub(super) fn into_problem(self, name: &str, origin: &str) -> Problem {
        let (reason, text) = match self {
            VariableError::Duplicate { other_origin } => (
                Reason::Duplicate,
                format!("and {other_origin} both give {name}; rename one"),
            ),
            VariableError::ZeroByte => (
                Reason::MalformedValue,
                "contains a zero byte, which a variable cannot hold".to_owned(),
            ),
            VariableError::TooLong { value_bytes } => (
                Reason::MalformedValue,
                format!(
                    "has {value_bytes} bytes; the kernel's limit for a variable with its name is {MAX_VARIABLE_BYTES}"
                ),
            ),
            VariableError::EmptyName => (
                Reason::MalformedName,
                "gives a variable without a name".to_owned(),
            ),
            VariableError::RefusedName { reason, clause } => (reason, format!("gives {name}, {clause}")),
        };
        Problem::new(name, reason, format!("{origin} {text}"))
    }
}

impl Problem {
    pub(super) fn new(name: &str, reason: Reason, message: String) -> Problem {
        let name = Some(name.to_owned());
        Problem {
            name,
            reason,
            message,
        }
    }

    pub(super) fn of_document(message: String) -> Problem {
        Problem {
            name: None,
            reason: Reason::InvalidDocument,
            message,
        }
    }

    /// Returns whether this problem makes the PHP extension fail every request that loads `cfgstore.env`. Otherwise the
    /// extension only leaves the variable out.
    pub fn fails_requests(&self) -> bool {
        matches!(
            self.reason,
            Reason::MalformedValue | Reason::NotAllowed | Reason::Sealed | Reason::InvalidDocument
        )
    }

    /// Returns the messages of the first problems, and a line that counts the rest.
    pub fn lines(problems: &[Problem]) -> Vec<String> {
        let listed = problems.iter().take(MAX_LISTED_PROBLEMS);
        let mut lines = Vec::from_iter(listed.map(|problem| problem.message.clone()));
        if problems.len() > MAX_LISTED_PROBLEMS {
            lines.push(format!("and {} more", problems.len() - MAX_LISTED_PROBLEMS));
        }
        lines
    }

    /// Fails if there is any problem.
    pub(super) fn fail_if_any(problems: &[Problem]) -> Result<()> {
        match &Problem::lines(problems)[..] {
            [] => Ok(()),
            lines => Err(Error::new(
                ErrorKind::InvalidArgument,
                cause!("{}", lines.join("\n  ")),
            )),
        }
    }
}
