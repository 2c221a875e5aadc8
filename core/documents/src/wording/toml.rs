//! The errors of reading TOML files, and their messages.

use std::fmt;

/// Why a TOML file is refused, although its syntax is valid.
pub(crate) enum TomlError<'a> {
    TooManyImpliedTables { limit: usize },
    InvalidDateTime,
    InvalidFloat,
    InvalidInteger,
    AlreadyDefined { name: &'a str },
}

impl fmt::Display for TomlError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::TooManyImpliedTables { limit } => {
                &format!("dotted names create more than {limit} tables; split the file")
            }
            Self::InvalidDateTime => {
                "not a valid date or time, such as 2024-01-31T12:00:00Z; put text in quotes"
            }
            Self::InvalidFloat => "not a finite 64-bit float, and JSON has no inf or nan; put text in quotes",
            Self::InvalidInteger => "not a valid 64-bit integer; put text in quotes",
            Self::AlreadyDefined { name } => {
                &format!("the name {name:?} is already defined; define each value and table in one place")
            }
        };
        f.write_str(message)
    }
}

impl From<TomlError<'_>> for String {
    fn from(error: TomlError<'_>) -> String {
        error.to_string()
    }
}
