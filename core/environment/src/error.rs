//! The reasons why an *environment* (an application's set of variables) or one of its variables is refused, each with
//! advice.
//!
//! No message contains a value, because that could be a secret.

use cfgstore_common::printable;

use crate::references::{
    MAX_DEPTH, MAX_ENVIRONMENT_BYTES, MAX_REFERENCES, MAX_VARIABLE_BYTES, MAX_VARIABLES,
};

/// A problem of one variable or environment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{subject} {problem}; {}", problem.hint())]
pub struct Error {
    /// The name of the variable or environment, in printable form.
    pub subject: Box<str>,
    /// The problem with it.
    pub problem: Problem,
}

/// A reason for a refusal. Each message follows the name of a variable or an environment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Problem {
    #[error("is not a valid name for an environment")]
    IllegalEnvironment,
    #[error("is not a valid name for a variable")]
    IllegalName,
    #[error("is reserved, because it can control PHP, the web server or other programs")]
    Reserved,
    #[error("is an environment variable, so its value must be a JSON string")]
    NotText,
    #[error("contains a zero byte, which a variable cannot hold")]
    ZeroByte,
    #[error("has a ${{ that begins no valid reference")]
    MalformedReference,
    #[error("refers to {0}, which would not exist")]
    MissingTarget(Box<str>),
    #[error("is part of a cycle of references, or of a chain of more than {MAX_DEPTH}")]
    Cycle,
    #[error("exceeds {MAX_VARIABLE_BYTES} bytes or {MAX_REFERENCES} references")]
    TooLarge,
    #[error("would exceed {MAX_VARIABLES} variables or {MAX_ENVIRONMENT_BYTES} bytes")]
    Full,
    #[error("would have no variables, and every request of its applications would fail")]
    Empty,
    #[error("is a secret, and this would store it in plaintext")]
    Plaintext,
    #[error("looks like a secret, and this would store it in plaintext")]
    LikelySecret,
    #[error("is damaged, or was encrypted for another variable or with another key")]
    Undecryptable,
    #[error("is a secret, and its encryption key is not available here")]
    NoKey,
    #[error("is locked, because this member lacks the master key of its value")]
    Locked,
    #[error("is an environment variable, and this would delete it")]
    Deletion,
    #[error("is an environment variable, and cannot have a lease")]
    Lease,
    #[error("is an environment, which a write of keys cannot create, copy or delete")]
    Declaration,
    #[error("has too many running releases")]
    TooManyReleases,
}

impl Problem {
    /// Attaches the problem to the name of a variable or an environment. If a user has given `NAME=VALUE` by mistake,
    /// the value is cut off.
    pub fn of(self, name: &str) -> Error {
        // Keep the text up to the first `=`, so that `TOKEN=abc` gives `TOKEN=`. An empty name is shown as `""`.
        let name = name.split_inclusive('=').next().unwrap_or("\"\"");
        Error {
            subject: printable(&format!("{name:.200}")).into(),
            problem: self,
        }
    }

    /// Returns what to do about it.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::IllegalEnvironment => {
                "use a name such as shop/prod, with letters, digits, _, . and -, and no part named env"
            }
            Self::IllegalName => "use up to 128 ASCII letters, digits, _ and ., with at least one letter",
            Self::Reserved => "leave it in the .env file, or have an administrator run `cfgctl env allow`",
            Self::NotText | Self::Lease | Self::Undecryptable => "write it with `cfgctl env set`",
            Self::ZeroByte => "encode the value, for example in base64",
            Self::MalformedReference => {
                "write ${NAME}, or keep the text as it is with `cfgctl env set --literal`"
            }
            Self::MissingTarget(_) => "correct the reference, or add or keep that variable",
            Self::Cycle => "replace one reference with a value",
            Self::TooLarge | Self::Full => "keep large values in ordinary keys",
            Self::Empty => "unlink them, and run `cfgctl env delete`",
            Self::Plaintext | Self::LikelySecret => {
                "write it with `cfgctl env set`, and add --plain if it is no secret"
            }
            Self::NoKey => {
                "an administrator gives it to this host with `cfgctl env grant`, and with --role to an access rule, unless `cfgctl status` reports locked secrets or an outdated server"
            }
            Self::Locked => {
                "run `cfgctl env unlock FILE` with the recovery key of that time, or set it again"
            }
            Self::Deletion => "if that is meant, first run `cfgctl env unset`",
            Self::Declaration => {
                "choose keys outside its env/, or use `cfgctl env copy`, `env export` or `env delete`. To roll a deleted one back, first run `env create`"
            }
            Self::TooManyReleases => "wait for the end of one, or withdraw it",
        }
    }
}
