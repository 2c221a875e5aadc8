//! The placeholder that takes the place of a redacted value, which has been erased from a key's history.
//!
//! It is an ordinary JSON value, so etcd's backup format keeps it and every client can show it. All members of a
//! cluster must write the same bytes, so a change needs a new feature level, which they switch to together.

const START: &str = r#"{"$redacted":"revision "#;
const END: &str = r#""}"#;

/// Returns the placeholder for a value that `revision` stored. The number keeps two values from comparing as equal.
pub fn placeholder(revision: i64) -> Vec<u8> {
    format!("{START}{revision}{END}").into_bytes()
}

/// Returns whether a value is a placeholder.
#[inline]
pub fn is_placeholder(value: &[u8]) -> bool {
    let Some(rest) = value.strip_prefix(START.as_bytes()) else {
        return false;
    };
    let revision = rest.strip_suffix(END.as_bytes());
    revision.is_some_and(|digits| digits.iter().all(u8::is_ascii_digit))
}
