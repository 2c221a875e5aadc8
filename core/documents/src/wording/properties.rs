//! The errors of reading `.properties` files, and their messages.

use std::fmt;

use crate::scanner::shortened;

/// Why a line of a `.properties` file is refused.
pub(crate) enum PropertiesError<'a> {
    NameInTwoProfiles { name: &'a str },
    InvisibleCharacter { code: u32 },
    LoneSurrogate,
    InvalidUnicodeEscape,
}

impl fmt::Display for PropertiesError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::NameInTwoProfiles { name } => &format!(
                "the name {:?} occurs again after #---, where Spring Boot begins the document of \
                 another profile; put each document in a file of its own",
                shortened(name)
            ),
            Self::InvisibleCharacter { code } => &format!(
                "an invisible character (U+{code:04X}) in the name or before the value; remove it, or \
                 write \\u{code:04X} to keep it"
            ),
            Self::LoneSurrogate => {
                "this \\u is half of a surrogate pair, which is no character; add the other half"
            }
            Self::InvalidUnicodeEscape => {
                "\\u needs four hexadecimal digits; write \\\\ for a backslash, as in a Windows path"
            }
        };
        f.write_str(message)
    }
}

impl From<PropertiesError<'_>> for String {
    fn from(error: PropertiesError<'_>) -> String {
        error.to_string()
    }
}
