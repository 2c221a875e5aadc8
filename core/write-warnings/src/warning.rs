//! A warning about a write, as `cfgctl` and the console get it: a kind for their decisions, and sentences for the user.

use std::fmt;

use bytes::Bytes;
use cfgstore_common::printable;
use serde::Serialize;

/// The subject of a warning. Callers decide by this, and never by the text.
///
/// A flag is a feature flag, a sealed value is an encrypted one, and a change set is a stored proposal that may be
/// scheduled. A document of variables is a key such as `/shop/env`, whose JSON members PHP gets as environment
/// variables. An environment is the newer form of that, with a key for each variable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum WarningKind {
    /// A typed read that accepts the old value refuses the new one.
    ChangedType,
    /// A value changes its type, because the user has spelled the new one out, or brings an earlier value back.
    DeliberateType,
    /// An integer becomes a float, which for a ratio is an ordinary edit.
    IntegerToFloat,
    /// A number is too large for a float, as a commit hash such as 12e4567 is.
    InfiniteNumber,
    /// A new field is named almost like an existing one.
    MisspeltField,
    /// The value is no valid flag.
    InvalidFlag,
    /// A flag gains or loses more users than its edit suggests, but the user has given its whole definition.
    FlagAudience,
    /// An edit of some users or conditions of a flag also gives it to others, or takes it from them.
    UnnamedAudience,
    /// A valid rule probably does not do what its author expects.
    FlagRule,
    /// PHP does not get a variable.
    RefusedVariable,
    /// A variable or other text no longer spells a boolean or a number.
    MisreadVariable,
    /// A document of variables is deleted.
    DeletedVariables,
    /// A variable holds a list or an object, and so arrives as several others.
    SplitVariable,
    /// A variable changes, and another one still contains its old value.
    OutdatedCopy,
    /// A document of variables is written, although its prefix has become an environment.
    SupersededDocument,
    /// A password or a variable of one line ends with a line break.
    FinalLineBreak,
    /// A likely secret is stored unencrypted.
    PlaintextSecret,
    /// Plaintext replaces a sealed value. To insist is not enough, because a writer must ask for plaintext.
    Unsealed,
    /// The keyring cannot decrypt the new value.
    UnreadableSecret,
    /// There is no keyring to tell whether the new value can be decrypted.
    UnverifiedSecret,
    /// A sealed value is deleted as a side effect.
    DeletedSecret,
    /// A key no longer expires.
    DroppedLease,
    /// A key has the name of a path in another key.
    HiddenPath,
    /// A new key hides a field that has a value.
    HidesField,
    /// The list of the settings that a promotion (a copy between environments) leaves out is stored under the wrong
    /// key.
    MisplacedPromotionList,
    /// A change set is going to change the key.
    Scheduled,
    /// The values that the key has after each scheduled step.
    ValuesOverTime,
    /// Any write of the key makes a scheduled change set fail.
    BreaksSchedule,
    /// A Laravel application may lose its jobs, sessions or encrypted data, depending on its configuration.
    LaravelIdentity,
    /// A Laravel application loses the key of its encrypted data.
    LaravelKey,
    /// A proposal encrypts what its reviewer would expect to read.
    HiddenFromReview,
    /// A string in a document of variables becomes a number or a boolean.
    UnquotedVariable,
    /// What is meant for a variable is stored in an ordinary key.
    ForgottenEnv,
}

/// What a warning means for its write, in `cfgctl` and in the console alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The write is likely to do harm, and happens only if the user insists.
    Refuse,
    /// The write is often right, and only the user can tell.
    Advise,
}

impl WarningKind {
    /// Returns what a warning of this kind means for its write.
    pub fn verdict(self) -> Verdict {
        match self {
            Self::ChangedType
            | Self::InfiniteNumber
            | Self::InvalidFlag
            | Self::UnnamedAudience
            | Self::RefusedVariable
            | Self::MisreadVariable
            | Self::SupersededDocument
            | Self::FinalLineBreak
            | Self::Unsealed
            | Self::UnreadableSecret
            | Self::HidesField
            | Self::MisplacedPromotionList
            | Self::BreaksSchedule
            | Self::LaravelKey
            | Self::ForgottenEnv => Verdict::Refuse,

            Self::DeliberateType
            | Self::IntegerToFloat
            | Self::MisspeltField
            | Self::FlagAudience
            | Self::FlagRule
            | Self::DeletedVariables
            | Self::SplitVariable
            | Self::OutdatedCopy
            | Self::PlaintextSecret
            | Self::UnverifiedSecret
            | Self::DeletedSecret
            | Self::DroppedLease
            | Self::HiddenPath
            | Self::Scheduled
            | Self::ValuesOverTime
            | Self::LaravelIdentity
            | Self::HiddenFromReview
            | Self::UnquotedVariable => Verdict::Advise,
        }
    }
}

/// A likely mistake in a write. Its texts contain no control characters, except for the line feeds between values
/// over time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The subject.
    pub kind: WarningKind,
    /// The written key, or the first of several.
    pub key: Bytes,
    /// The consequence of the write.
    pub cause: String,
    /// The remedy, if there is one.
    pub hint: Option<String>,
}

impl Warning {
    pub(crate) fn new(kind: WarningKind, key: &Bytes, cause: impl AsRef<str>) -> Warning {
        Warning {
            kind,
            key: key.clone(),
            cause: printable(cause.as_ref()).into_owned(),
            hint: None,
        }
    }

    pub(crate) fn with_hint(self, hint: impl AsRef<str>) -> Warning {
        let hint = Some(printable(hint.as_ref()).into_owned());
        Warning { hint, ..self }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)?;
        if let Some(hint) = &self.hint {
            write!(f, "; {hint}")?;
        }
        Ok(())
    }
}

/// Returns a key or a path as text for a message.
pub(crate) fn key_to_string(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}
