//! Key patterns, as used by schemas and keyrings.

use std::fmt;

/// Maximum length of a pattern, in bytes.
pub const MAX_PATTERN_BYTES: usize = 4096;

/// An exact key such as `/shop/db`, or a prefix followed by `*` such as `/shop/*`. `*` matches every key.
///
/// A `*` in any other position is an error, because users would mistake it for a wildcard. A key that
/// contains `*` can therefore only be matched by a prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Pattern(Box<str>);

impl Pattern {
    /// Parses a pattern.
    pub fn parse(text: &str) -> Result<Pattern, PatternError> {
        if text.is_empty() {
            return Err(PatternError::Empty);
        }
        if text.len() > MAX_PATTERN_BYTES {
            return Err(PatternError::TooLong(text.len()));
        }
        if text.strip_suffix('*').unwrap_or(text).contains('*') {
            return Err(PatternError::MisplacedStar(text.to_owned()));
        }
        Ok(Pattern(text.into()))
    }

    /// Returns the text of the pattern.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether the pattern matches a stored key, which includes the client's prefix.
    pub fn matches(&self, key: &[u8]) -> bool {
        match self.0.strip_suffix('*') {
            Some(prefix) => key.starts_with(prefix.as_bytes()),
            None => key == self.0.as_bytes(),
        }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A string is not a valid [`Pattern`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The pattern is empty.
    #[error("the pattern is empty; {hint}", hint = self.hint())]
    Empty,
    /// The pattern has this many bytes, which is more than [`MAX_PATTERN_BYTES`].
    #[error("the pattern has {0} bytes; the limit is {MAX_PATTERN_BYTES}")]
    TooLong(usize),
    /// This pattern has a `*` before its last character.
    #[error("the pattern {0:?} has a \"*\" that is not its last character; {hint}", hint = self.hint())]
    MisplacedStar(String),
}

impl PatternError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Empty | Self::MisplacedStar(_) => "give a key, or a prefix followed by \"*\"",
            _ => "",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_a_key_or_a_prefix() {
        let key = Pattern::parse("/shop/db").unwrap();
        assert!(key.matches(b"/shop/db"));
        assert!(!key.matches(b"/shop/db2") && !key.matches(b"/shop/db/a") && !key.matches(b"/shop/d"));

        let prefix = Pattern::parse("/shop/*").unwrap();
        assert!(prefix.matches(b"/shop/") && prefix.matches(b"/shop/\xff"));
        assert!(!prefix.matches(b"/shop") && !prefix.matches(b"/shops"));

        let all = Pattern::parse("*").unwrap();
        assert!(all.matches(b"anything") && all.matches(b"\xff"));
    }

    #[test]
    fn invalid_patterns_are_refused() {
        assert_eq!(Pattern::parse(""), Err(PatternError::Empty));
        for text in ["/a/*/b", "/a/**", "**", "*a"] {
            let error = PatternError::MisplacedStar(text.to_owned());
            assert_eq!(Pattern::parse(text), Err(error));
        }
        assert!(Pattern::parse(&"a".repeat(MAX_PATTERN_BYTES)).is_ok());
        let long = Pattern::parse(&"a".repeat(MAX_PATTERN_BYTES + 1));
        assert_eq!(long, Err(PatternError::TooLong(4097)));
    }
}
