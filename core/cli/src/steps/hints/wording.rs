//! The texts of the hints about a name that does not exist.

use std::fmt;

use crate::value::quoted;

/// What the user may have meant. An `advice` says how the command takes a prefix.
pub enum Hint<'a> {
    IsFolder {
        folder: &'a str,
        advice: &'a str,
    },
    EmptyFolder {
        advice: &'a str,
    },
    KeyBesideFolder {
        folder: &'a str,
    },
    WatchLacksPrefix,
    MissingField {
        parent: &'a str,
        name: &'a str,
        suggestion: &'a str,
    },
    IndexOutOfRange {
        path: &'a str,
        len: usize,
    },
    IsScalar {
        path: &'a str,
    },
    ValueIsFileName {
        text: &'a str,
    },
}

impl fmt::Display for Hint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hint::IsFolder { folder, advice } => write!(
                f,
                "there are keys below {folder:?}, which `cfgctl ls {}` lists; {advice}",
                quoted(folder)
            ),
            Hint::EmptyFolder { advice } => write!(
                f,
                "a name that ends in a slash is usually a prefix, but no key was found below it; {advice}"
            ),
            Hint::KeyBesideFolder { folder } => write!(
                f,
                "the new key is beside the folder {folder:?}, not in it; to put it there, end the target with /"
            ),
            Hint::WatchLacksPrefix => {
                f.write_str("this watches one key; add --prefix to watch the keys below it")
            }
            Hint::MissingField {
                parent,
                name,
                suggestion,
            } => write!(f, "{parent:?} has no field {name:?}; {suggestion}"),
            Hint::IndexOutOfRange { path, len } => {
                write!(f, "{path:?} is a list of {len} items, numbered from 0")
            }
            Hint::IsScalar { path } => write!(f, "{path:?} exists, but is neither an object nor a list"),
            Hint::ValueIsFileName { text } => write!(
                f,
                "the value is the name of a file; to store the file's content, write @{text}"
            ),
        }
    }
}
