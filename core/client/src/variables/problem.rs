//! What keeps a stored value from becoming a variable.

use crate::error::{Error, ErrorKind, Result};

const MAX_LISTED: usize = 20;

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
    /// The value is sealed inside its document, where no keyring can open it.
    Sealed,
    /// The whole document is unusable.
    InvalidDocument,
}

/// One fault of a document of variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The variable, or `None` for the whole document.
    pub name: Option<String>,
    /// What is wrong.
    pub reason: Reason,
    /// The same for people, with the key and the member.
    pub message: String,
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

    /// Returns whether `cfgstore.env` fails every request. Otherwise it only leaves the variable out.
    pub fn fails_requests(&self) -> bool {
        matches!(
            self.reason,
            Reason::MalformedValue | Reason::NotAllowed | Reason::Sealed | Reason::InvalidDocument
        )
    }

    /// Returns the messages of the first problems, and a line that counts the rest.
    pub fn lines(problems: &[Problem]) -> Vec<String> {
        let listed = problems.iter().take(MAX_LISTED).map(|it| it.message.clone());
        let more = (problems.len() > MAX_LISTED).then(|| format!("and {} more", problems.len() - MAX_LISTED));
        listed.chain(more).collect()
    }

    /// Fails if there is any problem.
    pub(super) fn refuse(problems: &[Problem]) -> Result<()> {
        match &Problem::lines(problems)[..] {
            [] => Ok(()),
            lines => Err(Error::new(
                ErrorKind::InvalidArgument,
                cause!("{}", lines.join("\n  ")),
            )),
        }
    }
}
