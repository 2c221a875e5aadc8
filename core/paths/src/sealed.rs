//! Sealed values as a reader without a keyring sees them: `{"$sealed":"v1.…"}`.

/// Returns the input after the opening quote of the sealed string, or `None` if this is not an envelope.
#[inline]
pub fn content(value: &[u8]) -> Option<&[u8]> {
    let rest = value.trim_ascii_start().strip_prefix(b"{")?;
    let rest = rest.trim_ascii_start().strip_prefix(b"\"$sealed\"")?;
    let rest = rest.trim_ascii_start().strip_prefix(b":")?;
    let rest = rest.trim_ascii_start().strip_prefix(b"\"")?;
    has_version(rest).then_some(rest)
}

/// Returns whether the text of a `$sealed` member is ours. An application's own document may have that member too.
#[inline]
pub fn has_version(text: &[u8]) -> bool {
    text.first() == Some(&b'v') && text.get(1).is_none_or(u8::is_ascii_digit)
}

/// Returns whether the true value at a path is unknown without a keyring. `found` is what `document` has there.
///
/// A scalar or list that an earlier layer has merged into an envelope is certain, but an object may lack members.
#[inline]
pub fn hides(document: &[u8], found: Option<&[u8]>) -> bool {
    found.is_none_or(|found| found.starts_with(b"{")) && content(document).is_some()
}
