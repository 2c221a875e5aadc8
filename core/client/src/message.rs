//! The text of an error, kept in two parts: the cause, and a hint about what to do next. In "the key is gone; put it
//! again", the hint is "put it again".
//!
//! `cfgctl` shows the hint on its own, and other callers get one sentence. A server sends the whole sentence, and
//! repeats the hint in the metadata.

use std::{fmt, io};

use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// The gRPC metadata that repeats the hint with which a status's message ends. Its value is empty if the message has
/// none.
pub(crate) const HINT_METADATA: &str = "cfgstore-hint-bin";
/// A longer hint is sent as a part of the cause, because some clients accept only 8 KiB of metadata.
const MAX_HINT_BYTES: usize = 1_024;

/// Formats the cause of a [`Message`].
#[macro_export]
macro_rules! cause {
    ($($format:tt)*) => { $crate::Message::new(format!($($format)*)) };
}

/// An error's cause and its hint. It is displayed as one sentence, usually `cause; hint`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Message {
    /// The description of the failure.
    pub cause: String,
    /// The punctuation between the cause and the hint. It is empty without a hint.
    separator: &'static str,
    /// The advice on what to do next. It is empty if there is none.
    pub hint: String,
}

impl Message {
    /// Creates a message without a hint.
    pub fn new(cause: impl Into<String>) -> Message {
        Message {
            cause: cause.into(),
            ..Message::default()
        }
    }

    /// Splits `text`, such as another crate's error, into its cause and the `hint` that it states. If the text does not
    /// end with punctuation and that hint, all of it is the cause.
    pub fn ending_in(text: &(impl fmt::Display + ?Sized), hint: &str) -> Message {
        let text = text.to_string();
        if !hint.is_empty()
            && let Some(before_hint) = text.strip_suffix(hint)
        {
            for separator in ["; ", ": ", ". ", ", "] {
                if let Some(cause) = before_hint.strip_suffix(separator) {
                    return Message::new(cause).hint_after(separator, hint);
                }
            }
        }
        Message::new(text)
    }

    /// Appends a hint after a semicolon, unless it is empty.
    pub fn hint(self, hint: impl Into<String>) -> Message {
        self.hint_after("; ", hint)
    }

    /// Like [`Message::hint()`], after a colon, a comma or a full stop.
    pub fn hint_after(mut self, separator: &'static str, hint: impl Into<String>) -> Message {
        let hint = hint.into();
        if hint.is_empty() {
            return self;
        }

        if self.hint.is_empty() {
            self.separator = separator;
            self.hint = hint;
        } else {
            self.hint.extend([separator, &hint]);
        }
        self
    }

    /// Appends the underlying error after a colon, and keeps its hint.
    pub fn because(self, reason: impl Into<Message>) -> Message {
        self.followed_by(": ", reason.into())
    }

    /// Appends a separator and another message. If this message has a hint, all of `next` is appended to that hint.
    /// Otherwise the causes are joined, and the result has the hint of `next`.
    pub(crate) fn followed_by(mut self, joiner: &str, next: Message) -> Message {
        let end = if self.hint.is_empty() {
            &mut self.cause
        } else {
            &mut self.hint
        };
        end.extend([joiner, &next.cause]);
        self.hint_after(next.separator, next.hint)
    }

    /// Returns a server's error, whose message is the whole text. The metadata repeats the hint for cfgstore's own
    /// clients.
    pub fn into_status(self, code: Code) -> Status {
        let mut status = Status::new(code, self.to_string());
        let hint = if self.hint.len() > MAX_HINT_BYTES {
            ""
        } else {
            &self.hint
        };
        let hint = MetadataValue::from_bytes(hint.as_bytes());
        status.metadata_mut().insert_bin(HINT_METADATA, hint);
        status
    }

    /// Reverses [`Message::into_status`]. If the server has not stated a hint, all of its text is the cause.
    pub fn of_status(status: &Status) -> Message {
        match status
            .metadata()
            .get_bin(HINT_METADATA)
            .map(|hint| hint.to_bytes())
        {
            Some(Ok(hint)) => Message::ending_in(status.message(), &String::from_utf8_lossy(&hint)),
            _ => Message::new(status.message()),
        }
    }

    /// Returns the text of an I/O error. It has a hint if the error was made from a message.
    pub fn of_io(error: &io::Error) -> Message {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(message) => Message::clone(message),
            None => Message::new(error.to_string()),
        }
    }
}

/// A plain string is a cause without a hint.
impl<T: Into<String>> From<T> for Message {
    fn from(text: T) -> Message {
        Message::new(text)
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.cause, self.separator, self.hint)
    }
}

impl std::error::Error for Message {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_keeps_the_text_and_its_parts() {
        for cause in ["Wrong prices. Store credit", "an open \" (", "two\nlines; ", ""] {
            for hint in ["", "name é; or \"b\"", "no known verb"] {
                let sent = Message::new(cause).hint(hint);
                let response = sent.clone().into_status(Code::NotFound).into_http::<()>();
                let status = Status::from_header_map(response.headers()).unwrap();
                assert_eq!(status.message(), sent.to_string());
                assert_eq!(Message::of_status(&status), sent);
            }
        }
    }

    #[test]
    fn a_long_hint_is_sent_only_once() {
        let sent = cause!("it failed").hint("use x".repeat(MAX_HINT_BYTES));
        let status = sent.clone().into_status(Code::NotFound);
        assert_eq!(Message::of_status(&status), cause!("{sent}"));
    }

    #[test]
    fn a_text_without_a_stated_hint_is_all_cause() {
        let text = "it is gone; put it again";
        assert_eq!(Message::from(text), Message::new(text));
        assert_eq!(Message::of_status(&Status::not_found(text)), Message::new(text));
        assert_eq!(Message::of_io(&io::Error::other(text)), Message::new(text));
    }

    #[test]
    fn an_io_error_keeps_the_hint() {
        let message = cause!("it exists").hint("add --force");
        assert_eq!(Message::of_io(&io::Error::other(message.clone())), message);
    }
}
