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
    /// An integer becomes a float, which for a ratio is an ordinary edit.
    IntegerToFloat,
    /// A number is too large for a float, as a commit hash such as 12e4567 is.
    InfiniteNumber,
    /// A new field is named almost like an existing one.
    MisspeltField,
    /// The value is no valid flag.
    InvalidFlag,
    /// A flag gains or loses more users than its edit suggests.
    FlagAudience,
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
    /// Plaintext replaces a sealed value. A writer is refused unless it insists, so only a reviewer reads this.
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
    /// The list of the settings that a promotion (a copy between environments) leaves out is stored under the wrong
    /// key.
    MisplacedPromotionList,
    /// A change set is going to change the key.
    Scheduled,
    /// The values that the key has after each scheduled step.
    ValuesOverTime,
    /// Any write of the key makes a scheduled change set fail.
    BreaksSchedule,
    /// A Laravel application loses its jobs, sessions or encrypted data with the old value.
    LaravelIdentity,
    /// A proposal encrypts what its reviewer would expect to read.
    HiddenFromReview,
    /// A string in a document of variables becomes a number or a boolean.
    UnquotedVariable,
    /// `NAME=value` is stored in a key that is named like an environment.
    ForgottenEnv,
}

impl WarningKind {
    /// Returns whether `--strict` refuses a write with this warning. A new kind must be added to the exceptions below,
    /// or existing scripts with that option would begin to fail.
    pub fn is_strict(self) -> bool {
        !matches!(
            self,
            WarningKind::LaravelIdentity
                | WarningKind::HiddenFromReview
                | WarningKind::UnquotedVariable
                | WarningKind::ForgottenEnv
        )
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
