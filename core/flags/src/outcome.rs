//! The result of evaluating a feature flag, with the reasons and error codes of the OpenFeature standard, and the error
//! for an invalid definition.

use serde_json::json;
use thiserror::Error;

use crate::flag::Variant;

/// The error for a text that is not a valid flag.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}{cause}", if place.is_empty() { String::new() } else { format!("at {place}: ") })]
pub struct InvalidFlag {
    /// A path in the definition, such as `targeting.if.0`. It is empty for the whole.
    pub place: String,
    /// The mistake at that place, and the expected form.
    pub cause: String,
}

impl InvalidFlag {
    pub(crate) fn at(place: &str, cause: impl Into<String>) -> InvalidFlag {
        InvalidFlag {
            place: place.to_owned(),
            cause: cause.into(),
        }
    }
}

/// The kind of a [`FlagError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagErrorCode {
    /// The key does not exist.
    FlagNotFound,
    /// Its value is [`InvalidFlag`].
    ParseError,
    /// The variant and the caller's default differ in their types.
    TypeMismatch,
    /// The context is too large, or has an attribute of a type that JSON lacks.
    InvalidContext,
    /// The rule has failed, or the key cannot be read.
    General,
}

impl FlagErrorCode {
    /// Returns OpenFeature's name.
    pub fn name(self) -> &'static str {
        match self {
            FlagErrorCode::FlagNotFound => "FLAG_NOT_FOUND",
            FlagErrorCode::ParseError => "PARSE_ERROR",
            FlagErrorCode::TypeMismatch => "TYPE_MISMATCH",
            FlagErrorCode::InvalidContext => "INVALID_CONTEXT",
            FlagErrorCode::General => "GENERAL",
        }
    }
}

/// The error of an evaluation. The caller then gets its own default value.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct FlagError {
    /// The kind.
    pub code: FlagErrorCode,
    /// The description of the failure. It quotes no attribute.
    pub message: Box<str>,
}

impl FlagError {
    /// Creates a fault.
    #[cold]
    pub fn new(code: FlagErrorCode, message: impl Into<Box<str>>) -> FlagError {
        FlagError {
            code,
            message: message.into(),
        }
    }

    /// Returns the fault for a flag whose full key does not exist.
    pub fn not_found(key: &[u8]) -> FlagError {
        let key = String::from_utf8_lossy(key);
        let message =
            format!("the key \"{key}\" does not exist; check the prefix, or run `cfgctl flag init`");
        FlagError::new(FlagErrorCode::FlagNotFound, message)
    }
}

impl From<&InvalidFlag> for FlagError {
    fn from(invalid: &InvalidFlag) -> FlagError {
        FlagError::new(
            FlagErrorCode::ParseError,
            format!("the flag is invalid: {invalid}"),
        )
    }
}

/// Why an evaluation has its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The flag has no rule.
    Static,
    /// The rule has named the variant.
    TargetingMatch,
    /// The rule has named none, or the flag has no default variant.
    Default,
    /// The flag has the state `DISABLED`.
    Disabled,
    /// The evaluation has failed.
    Error(FlagError),
}

/// The result of an evaluation.
#[derive(Clone, Debug)]
pub struct FlagOutcome<'a> {
    /// `None` stands for the caller's default.
    pub variant: Option<&'a Variant>,
    /// Why the evaluation has this variant, or none.
    pub reason: Reason,
}

impl From<FlagError> for FlagOutcome<'_> {
    fn from(fault: FlagError) -> Self {
        let reason = Reason::Error(fault);
        FlagOutcome {
            variant: None,
            reason,
        }
    }
}

impl FlagOutcome<'_> {
    /// Returns OpenFeature's name of the reason.
    pub fn reason_name(&self) -> &'static str {
        match self.reason {
            Reason::Static => "STATIC",
            Reason::TargetingMatch => "TARGETING_MATCH",
            Reason::Default => "DEFAULT",
            Reason::Disabled => "DISABLED",
            Reason::Error(_) => "ERROR",
        }
    }

    /// Returns why the evaluation has failed, if it has.
    #[inline]
    pub fn fault(&self) -> Option<&FlagError> {
        match &self.reason {
            Reason::Error(fault) => Some(fault),
            _ => None,
        }
    }

    /// Returns an object with `value`, `variant`, `reason`, `error` and `message`. `default` must be JSON.
    pub fn to_json(&self, default: &str) -> String {
        let rest = json!({
            "variant": self.variant.map(|variant| &variant.name),
            "reason": self.reason_name(),
            "error": self.fault().map(|fault| fault.code.name()),
            "message": self.fault().map(|fault| &fault.message),
        });
        // The value is inserted as text, so that it stays as it was written. It goes in front of the members of `rest`,
        // whose opening brace is cut off.
        let value = self.variant.map_or(default, |variant| &variant.json);
        format!("{{\"value\":{value},{}", &rest.to_string()[1..])
    }
}
