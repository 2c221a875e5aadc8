//! The reasons why a copy or a move of keys is refused, and their messages.

use std::fmt;

use cfgstore_common::namespace::RESERVED_PREFIX;

use crate::data::keyspace::printable;

/// Why keys are not copied or moved.
pub(super) enum TransferError<'a> {
    ConcurrentChange,
    TooManyKeys { count: i64, limit: usize },
    IncludesReservedKeys { name: &'a [u8] },
    SourceIsTarget { source: &'a [u8] },
    PrefixesOverlap { source: &'a [u8], target: &'a [u8] },
    CannotReseal { source: &'a [u8], target: &'a [u8] },
    TargetExists { first: String },
    TargetsExist { first: String, more: usize },
}

impl fmt::Display for TransferError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::ConcurrentChange => {
                "nothing is written: another client has just changed the source or the target; try again"
            }
            Self::TooManyKeys { count, limit } => &format!(
                "nothing is written: the prefix has {count} keys, and one revision takes {limit}; use \
                 several longer prefixes"
            ),
            Self::IncludesReservedKeys { name } => &format!(
                "{} includes cfgstore's own keys under {}, which cannot be copied, moved or replaced",
                printable(name),
                printable(RESERVED_PREFIX)
            ),
            Self::SourceIsTarget { source } => &format!("{} is both source and target", printable(source)),
            Self::PrefixesOverlap { source, target } => &format!(
                "the prefixes {} and {} overlap; go through a third prefix beside them, in two steps",
                printable(source),
                printable(target)
            ),
            Self::CannotReseal { source, target } => &format!(
                "nothing is written: key {} is sealed for its name; use a keyring that decrypts it and \
                 whose patterns cover {}",
                printable(source),
                printable(target)
            ),
            Self::TargetExists { first } => {
                &format!("nothing is written: key {first} exists; --force replaces it")
            }
            Self::TargetsExist { first, more } => {
                &format!("nothing is written: key {first} and {more} more exist; --force replaces them")
            }
        };
        f.write_str(message)
    }
}

impl From<TransferError<'_>> for String {
    fn from(error: TransferError<'_>) -> String {
        error.to_string()
    }
}
