//! The reasons why a copy or a move of keys is refused, and their messages.

use cfgstore_common::namespace::RESERVED_PREFIX;

use crate::data::keyspace::printable;
use crate::message::Message;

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

impl From<TransferError<'_>> for Message {
    fn from(error: TransferError<'_>) -> Message {
        match error {
            TransferError::ConcurrentChange => {
                cause!("nothing is written: another client has just changed the source or the target")
                    .hint("try again")
            }
            TransferError::TooManyKeys { count, limit } => {
                cause!("nothing is written: the prefix has {count} keys, and one revision takes {limit}")
                    .hint("use several longer prefixes")
            }
            TransferError::IncludesReservedKeys { name } => cause!(
                "{} includes cfgstore's own keys under {}, which cannot be copied, moved or replaced",
                printable(name),
                printable(RESERVED_PREFIX)
            ),
            TransferError::SourceIsTarget { source } => {
                cause!("{} is both source and target", printable(source))
            }
            TransferError::PrefixesOverlap { source, target } => cause!(
                "the prefixes {} and {} overlap",
                printable(source),
                printable(target)
            )
            .hint("go through a third prefix beside them, in two steps"),
            TransferError::CannotReseal { source, target } => cause!(
                "nothing is written: key {} is sealed for its name",
                printable(source)
            )
            .hint(format!(
                "use a keyring that decrypts it and whose patterns cover {}",
                printable(target)
            )),
            TransferError::TargetExists { first } => {
                cause!("nothing is written: key {first} exists").hint("--force replaces it")
            }
            TransferError::TargetsExist { first, more } => {
                cause!("nothing is written: key {first} and {more} more exist").hint("--force replaces them")
            }
        }
    }
}
