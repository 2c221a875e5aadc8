//! Schema compilation errors.

use thiserror::Error;

use crate::regex::MAX_REGEX_KIB;
use crate::schema::{MAX_CHAIN, MAX_SCHEMA_BYTES, MAX_TEXT_BYTES, MAX_UNROLLED};

/// A [`Schema`](crate::Schema) cannot be compiled. Locations are JSON Pointers into the schema.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SchemaError {
    /// The schema's text is too long.
    #[error("the schema has {size_bytes} bytes; {hint}", hint = self.hint())]
    TextTooLong {
        /// Its length in bytes.
        size_bytes: usize,
    },
    /// The schema is too large even without white space and annotations.
    #[error(
        "the schema has {size_bytes} bytes without white space and annotations; {hint}",
        hint = self.hint()
    )]
    TooLarge {
        /// Its length in bytes.
        size_bytes: usize,
    },
    /// The schema is not valid JSON, or is nested too deeply.
    #[error("the schema can't be read: {fault}")]
    NotJson {
        /// The problem and its line.
        fault: String,
    },
    /// The schema uses an unsupported draft, or a dialect of its own.
    #[error("at {at:?}: the dialect is not known; {hint}", hint = self.hint())]
    Dialect {
        /// The location.
        at: String,
    },
    /// A keyword has an invalid value.
    #[error("at {at:?}: this must be {expected}")]
    Keyword {
        /// The location.
        at: String,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// A regular expression can't be used.
    #[error("at {at:?}: the regular expression can't be used: {fault}")]
    Regex {
        /// The location.
        at: String,
        /// The cause.
        fault: String,
    },
    /// The regular expressions are too large when compiled.
    #[error(
        "at {at:?}: the regular expressions of the schema take more than {MAX_REGEX_KIB} KiB when compiled; \
         {hint}",
        hint = self.hint()
    )]
    RegexTooLarge {
        /// The location of the expression that exceeds the limit.
        at: String,
    },
    /// A reference is external or has no target.
    #[error(
        "at {at:?}: the schema has no subschema named {reference:?}, and nothing is fetched; {hint}",
        hint = self.hint()
    )]
    Reference {
        /// The location.
        at: String,
        /// The reference.
        reference: String,
    },
    /// A reference has several targets.
    #[error("at {at:?}: several subschemas are named {reference:?}; {hint}", hint = self.hint())]
    Ambiguous {
        /// The location.
        at: String,
        /// The reference.
        reference: String,
    },
    /// Two subschemas have the same id or anchor.
    #[error("at {at:?}: {name:?} names another part of the schema already; {hint}", hint = self.hint())]
    Name {
        /// The location.
        at: String,
        /// The name.
        name: String,
    },
    /// Validation would never terminate.
    #[error(
        "at {at:?}: this applies itself to the same value in an endless cycle; {hint}",
        hint = self.hint()
    )]
    Endless {
        /// A subschema on the cycle.
        at: String,
    },
    /// Too many subschemas apply to one value.
    #[error(
        "at {at:?}: this applies {count} subschemas to one value, counting each as often as it is referred \
         to; {hint}",
        hint = self.hint()
    )]
    TooComplex {
        /// The subschema.
        at: String,
        /// Number of subschemas applied.
        count: u64,
    },
    /// A chain of references or applicators is too long.
    #[error(
        "at {at:?}: {length} subschemas apply one another to the same value in a row; {hint}",
        hint = self.hint()
    )]
    LongChain {
        /// The subschema.
        at: String,
        /// Length of the chain.
        length: u64,
    },
}

impl SchemaError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> String {
        let hint: &str = match self {
            Self::TextTooLong { .. } => &format!(
                "the limit is {MAX_TEXT_BYTES}: remove white space and descriptions, or bind smaller \
                 schemas to narrower patterns"
            ),
            Self::TooLarge { .. } => {
                &format!("the limit is {MAX_SCHEMA_BYTES}: bind smaller schemas to narrower patterns")
            }
            Self::Dialect { .. } => {
                "name the draft that the schema is written for: draft-04, draft-06, draft-07, 2019-09 or \
                 2020-12, as in \"http://json-schema.org/draft-07/schema#\". A schema of draft-03 must be \
                 rewritten"
            }
            Self::RegexTooLarge { .. } => {
                "write shorter ones, and \"maxLength\" in place of large repetitions"
            }
            Self::Reference { .. } => "put the target under \"$defs\"",
            Self::Ambiguous { .. } => "give each its own id",
            Self::Name { .. } => "choose another name",
            Self::Endless { .. } => {
                "put the reference under \"properties\" or \"items\", where it applies to a part of the \
                 value"
            }
            Self::TooComplex { .. } => &format!("the limit is {MAX_UNROLLED}: use fewer references"),
            Self::LongChain { .. } => &format!("the limit is {MAX_CHAIN}: refer directly"),
            _ => "",
        };
        hint.to_owned()
    }
}
