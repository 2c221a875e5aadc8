//! The mistakes in a host's settings file, and their messages.

use std::fmt;

const NAMES: &str = "endpoints, data_dir, user, password_file, ca_file, cert_file, key_file and server_name";

/// Why a settings file is refused. No message quotes a value, because the line may be a password in the wrong file.
pub(super) enum SettingsError<'a> {
    RelativePath { name: &'a str },
    InlinePassword,
    UnknownSetting { name: &'a str },
    FileTooLarge { limit: u64 },
    RepeatedSetting { name: &'a str, first_line: usize },
    NotAnAssignment,
    TextAfterQuote,
    UnclosedQuote,
    InvalidCharacter,
}

impl fmt::Display for SettingsError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::RelativePath { name } => &format!("{name} must be an absolute path"),
            Self::InlinePassword => "every user reads this file, so name a password_file instead",
            Self::UnknownSetting { name } => &format!("{name:?} is not a setting; the settings are {NAMES}"),
            Self::FileTooLarge { limit } => {
                &format!("it is larger than {limit} bytes; is it the right file?")
            }
            Self::RepeatedSetting { name, first_line } => {
                &format!("{name} is also set in line {first_line}; remove one")
            }
            Self::NotAnAssignment => "expected `name = value`",
            Self::TextAfterQuote => "text follows the closing quote",
            Self::UnclosedQuote => "the closing quote is missing",
            Self::InvalidCharacter => {
                "the value has a control character or is not UTF-8; save the file as UTF-8"
            }
        };
        f.write_str(message)
    }
}
