//! The mistakes in a host's settings file, and their messages.

use crate::message::Message;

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

impl From<SettingsError<'_>> for Message {
    fn from(error: SettingsError<'_>) -> Message {
        match error {
            SettingsError::RelativePath { name } => cause!("{name} must be an absolute path"),
            SettingsError::InlinePassword => {
                cause!("every user reads this file, so name a password_file instead")
            }
            SettingsError::UnknownSetting { name } => {
                cause!("{name:?} is not a setting; the settings are {NAMES}")
            }
            SettingsError::FileTooLarge { limit } => {
                cause!("it is larger than {limit} bytes; is it the right file?")
            }
            SettingsError::RepeatedSetting { name, first_line } => {
                cause!("{name} is also set in line {first_line}").hint("remove one")
            }
            SettingsError::NotAnAssignment => cause!("expected `name = value`"),
            SettingsError::TextAfterQuote => cause!("text follows the closing quote"),
            SettingsError::UnclosedQuote => cause!("the closing quote is missing"),
            SettingsError::InvalidCharacter => {
                cause!("the value has a control character or is not UTF-8").hint("save the file as UTF-8")
            }
        }
    }
}
