//! The messages of the commands that edit and import feature flags.

use std::fmt;

use cfgstore_flags::FOLDER;

pub const SPLITS_CHOOSE_OTHER_USERS: &str = "flagd's evaluators from before October 2026 bucket users differently; if you migrate from one, each \
    \"fractional\" keeps its percentages, but chooses other users";

/// Why the flags of a file cannot be imported.
pub enum ImportError {
    MissingName {
        index: usize,
    },
    DuplicateName {
        index: usize,
    },
    NoFlags,
    InvalidName,
    UnknownReference {
        name: String,
    },
    /// The expansion of the references exceeds the limit of depth or size.
    RuleTooLarge,
}

impl fmt::Display for ImportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ImportError::MissingName { index } => {
                write!(f, "at flags.{index}: expected a flag with its name as \"key\"")
            }
            ImportError::DuplicateName { index } => write!(
                f,
                "at flags.{index}: an earlier flag has the same key; import each flag set below its own prefix"
            ),
            ImportError::NoFlags => f.write_str("it has no flags; expected {\"flags\": {\"NAME\": {…}}}"),
            ImportError::InvalidName => {
                write!(f, "the name of a flag must not be empty, or contain {FOLDER}")
            }
            ImportError::UnknownReference { name } => write!(f, "$evaluators has no \"{name}\""),
            ImportError::RuleTooLarge => {
                f.write_str("its references form a cycle, or make the rule too large")
            }
        }
    }
}

pub const NO_CHANGE_GIVEN: &str = "name a change, such as --on, --off or --percentage 10%";

pub const CONDITIONS_REACH_NOBODY: &str =
    "the percentage is 0%, so nobody gets the flag through its conditions; raise it with --percentage";

pub const HOW_TO_CHANGE_EXISTING_FLAG: &str = "to change an existing flag, use `cfgctl flag set`";

pub const CALLERS_GET_DEFAULT: &str = "callers get their default";

pub const KILLED_BY_OLDER_MEMBER: &str = "a member of version 0.6.0 has stored the flag as DISABLED, so it may still be on \
    for code whose default is true";

pub const HOW_TO_KILL_AGAIN: &str =
    "repeat the command at a member that has been upgraded, with --endpoints or on its host";

pub const HOW_TO_SKIP_REVIEW: &str = "to turn it off without a review, use `cfgctl flag kill`";

/// Why the options for users, conditions and the percentage cannot be applied to a flag.
pub enum FormError<'a> {
    CustomRule,
    UnknownUser { user: &'a str },
    UnknownCondition { attribute: &'a str },
}

impl fmt::Display for FormError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FormError::CustomRule => {
                f.write_str("this flag has a custom rule or custom variants; change it with --file")
            }
            FormError::UnknownUser { user } => write!(f, "the user {user} is not in its list"),
            FormError::UnknownCondition { attribute } => {
                write!(f, "it has no condition on the attribute {attribute}")
            }
        }
    }
}
