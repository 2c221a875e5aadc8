//! Recognises sealed values without decrypting them. A sealed value is stored encrypted, in an envelope of the form
//! `{"$sealed":"v1.…"}`.
//!
//! An application's own document may look similar, and each caller must err in its own safe direction. So there are
//! four tests:
//!
//! - [`content`]: readers decrypt or refuse whatever begins like an envelope.
//! - [`is_opaque`]: differences and messages do not look into an object of that shape, whatever its text.
//! - [`satisfies_schema`]: a schema that demands a sealed value accepts only a whole envelope.
//! - [`occurs_in`]: a promotion copies no document with an envelope inside.

/// The member with the ciphertext.
pub const MEMBER: &str = "$sealed";
/// The member in which an encrypted environment variable lists the other variables to which it refers.
pub const USES: &str = "$uses";

/// Returns whether an object with [`MEMBER`] has no other member, except for a list in [`USES`]. The caller counts the
/// members, because each has its own representation of JSON.
pub fn is_opaque(member_count: usize, has_uses: bool) -> bool {
    member_count == 1 + usize::from(has_uses)
}

/// Like [`is_opaque`], and also checks the `text` of [`MEMBER`]. Stored schemas rely on this, so it never changes.
///
/// Only an envelope whose key id begins with `_env_`, which is that of an environment variable, may have [`USES`].
pub fn satisfies_schema(text: &str, member_count: usize, has_uses: bool) -> bool {
    text.len() > 3
        && text.starts_with("v1.")
        && is_opaque(member_count, has_uses && text.starts_with("v1._env_"))
}

/// Returns whether compact JSON has an envelope at any depth.
pub fn occurs_in(value: &[u8]) -> bool {
    String::from_utf8_lossy(value).contains(r#"{"$sealed":"v"#)
}

/// Returns the input after the opening quote of the sealed string, or `None` if this is not an envelope.
#[inline]
pub fn content(value: &[u8]) -> Option<&[u8]> {
    let rest = value.trim_ascii_start().strip_prefix(b"{")?;
    let rest = rest.trim_ascii_start().strip_prefix(b"\"$sealed\"")?;
    let rest = rest.trim_ascii_start().strip_prefix(b":")?;
    let rest = rest.trim_ascii_start().strip_prefix(b"\"")?;
    has_version(rest).then_some(rest)
}

/// Returns whether a value begins like the stored form of a variable that refers to others, `{"$template":…}`.
pub fn is_template(value: &[u8]) -> bool {
    let members = value.trim_ascii_start().strip_prefix(b"{");
    members.is_some_and(|members| members.trim_ascii_start().starts_with(b"\"$template\""))
}

/// Returns whether a value is an envelope or a [template](is_template). Most others cost one comparison.
#[inline(always)]
pub fn is_envelope_or_template(value: &[u8]) -> bool {
    #[cold]
    fn check(value: &[u8]) -> bool {
        content(value).is_some() || is_template(value)
    }
    // The third byte of both is the `$`, unless white space has moved it.
    matches!(value.get(2), Some(..=b'$' | b'{')) && check(value)
}

/// Returns whether the text of a `$sealed` member begins with a version such as `v1`, or is just `v`. An application's
/// own document may have a member of that name too.
#[inline]
pub fn has_version(text: &[u8]) -> bool {
    text.first() == Some(&b'v') && text.get(1).is_none_or(u8::is_ascii_digit)
}

/// Returns whether the ciphertext of a sealed `document` may hide the true value at a path, so that a reader needs a
/// keyring. `found` is the JSON that the document has at that path without decryption.
///
/// An envelope has plain members if a reader has merged an overriding document into it. A scalar or a list among those
/// is final, but the ciphertext may add members to an object.
#[inline]
pub fn hides(document: &[u8], found: Option<&[u8]>) -> bool {
    found.is_none_or(|found| found.starts_with(b"{")) && content(document).is_some()
}
