//! The reason for a refusal, in the crates that cannot use the client's `Message`.

/// Why some input is refused. It is displayed as one sentence, which may end with a hint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Reason {
    text: String,
    hint: &'static str,
}

impl Reason {
    /// Joins a cause and a hint with `separator`, such as a semicolon and a space.
    pub fn with_hint(cause: impl Into<String>, separator: &str, hint: &'static str) -> Reason {
        let text = cause.into() + separator + hint;
        Reason { text, hint }
    }

    /// Returns the advice with which the sentence ends, or nothing.
    pub fn hint(&self) -> &'static str {
        self.hint
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Reason {
        Reason { text, hint: "" }
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Reason {
        text.to_owned().into()
    }
}

impl From<Reason> for String {
    fn from(reason: Reason) -> String {
        reason.text
    }
}
