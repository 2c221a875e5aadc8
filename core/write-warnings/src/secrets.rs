//! Finds writes that disclose, lose or damage a secret.
//!
//! A secret is normally sealed: the writer encrypts it with a keyring, whose patterns say which keys it covers.

use cfgstore_client::environment::{Name, Stored, Text};
use cfgstore_client::seal::{Keyring, SealError, is_envelope, key_id_of};
use cfgstore_documents::Value;

use crate::change::Change;
use crate::likely_secrets::is_likely_secret;
use crate::secret_variables::is_secret_variable;

pub(crate) enum SecretFinding {
    /// A proposal encrypts a variable that its reviewer would expect to read.
    HiddenFromReview { variable: String },
    /// A sealed value is deleted, although the user has not named its key.
    Deleted,
    /// Plaintext replaces a sealed value.
    Unsealed,
    /// There is no keyring to tell whether the new value can be decrypted.
    Unverified { key_id: String },
    /// The keyring cannot decrypt the new value.
    Unreadable(SealError),
    /// Likely secrets are stored unencrypted at these paths.
    InPlaintext {
        paths: Vec<String>,
        coverage: KeyringCoverage,
    },
    /// The secrets or variables at these paths have one line, and end with a line break.
    FinalLineBreak { paths: Vec<String> },
}

/// Whether the writer's keyring could seal the key, which decides what they must do to encrypt it.
pub(crate) enum KeyringCoverage {
    NoKeyring,
    Covered,
    NotCovered,
}

/// Finds a proposed variable that is encrypted although its name suggests no secret. An encrypted `DB_HOST` could send
/// the password to the proposer's own server, and the reviewer would not see it.
pub(crate) fn hidden_from_review(change: &Change<'_>) -> Option<SecretFinding> {
    let (_, name) = Name::of_key(&change.write.key)?;
    let name = str::from_utf8(name).ok()?;
    let value = change.write.value.as_ref()?;
    if change.stored == Some(value) {
        return None;
    }

    let variable = Stored::parse(value).ok()?;
    if !variable.is_secret() || variable.is_empty() {
        return None;
    }
    // A reviewer expects encryption if the name alone, with an arbitrary text, suggests a secret.
    if is_secret_variable(name, &Text::literal("text")) {
        return None;
    }
    Some(SecretFinding::HiddenFromReview {
        variable: name.to_owned(),
    })
}

/// Checks the write of an ordinary key.
pub(crate) fn check(change: &Change<'_>, keyring: Option<&Keyring>) -> impl Iterator<Item = SecretFinding> {
    let about_encryption = check_encryption(change, keyring);
    about_encryption.into_iter().chain(final_line_break(change))
}

/// Finds a secret that is deleted, loses its encryption, cannot be decrypted, or has never been encrypted.
fn check_encryption(change: &Change<'_>, keyring: Option<&Keyring>) -> Option<SecretFinding> {
    let was_sealed = change.stored.is_some_and(|stored| is_envelope(stored));
    match &change.write.value {
        // `None` deletes the key. Without an `argument`, the user has not named it, so the deletion is a side effect.
        None if was_sealed && change.write.argument.is_none() => Some(SecretFinding::Deleted),
        None => None,
        Some(value) if change.stored == Some(value) => None,
        Some(value) if is_envelope(value) => unreadable(change, value, keyring),
        Some(_) if was_sealed => Some(SecretFinding::Unsealed),
        Some(_) => in_plaintext(change, keyring),
    }
}

/// Returns whether plaintext replaces a sealed value.
pub fn unseals(old: &[u8], new: &[u8]) -> bool {
    is_envelope(old) && !is_envelope(new)
}

/// Checks a new value that is sealed. `cfgctl keys drop` looks only at the present values, so the encryption key of
/// a value from the history may be gone.
fn unreadable(change: &Change<'_>, value: &[u8], keyring: Option<&Keyring>) -> Option<SecretFinding> {
    if let Some(keyring) = keyring {
        let error = keyring.open(&change.write.key, value).err()?;
        return Some(SecretFinding::Unreadable(error));
    }

    // Without a keyring, there is one case that needs no warning. A value from the history or a proposal was sealed for
    // this key of the store. If the present value has the same encryption key, that key still exists too.
    let key_id = key_id_of(value).unwrap_or_default();
    if change.write.is_from_store && change.stored.and_then(|stored| key_id_of(stored)) == Some(key_id) {
        return None;
    }
    Some(SecretFinding::Unverified {
        key_id: key_id.to_owned(),
    })
}

/// Finds the changed fields of an unencrypted value that look like secrets.
fn in_plaintext(change: &Change<'_>, keyring: Option<&Keyring>) -> Option<SecretFinding> {
    let mut paths = Vec::new();
    change.visit(|field| {
        if is_likely_secret(field.name, field.new) {
            paths.push(field.path.clone());
        }
    });
    // In a key that is meant for secrets, the whole value counts as one, whatever it looks like.
    if paths.is_empty() && change.is_place_for_secrets {
        paths.push(change.name.clone());
    }
    if paths.is_empty() {
        return None;
    }

    let coverage = match keyring {
        None => KeyringCoverage::NoKeyring,
        Some(keyring) if keyring.covers(&change.write.key) => KeyringCoverage::Covered,
        Some(_) => KeyringCoverage::NotCovered,
    };
    Some(SecretFinding::InPlaintext { paths, coverage })
}

/// Finds the line break that `echo` adds to a password.
fn final_line_break(change: &Change<'_>) -> Option<SecretFinding> {
    let mut paths = Vec::new();
    change.visit(|field| {
        if let Value::String(text) = field.new
            && text.ends_with(['\n', '\r'])
            && !text.trim_end().contains('\n')
            && (change.is_secret || change.has_variables() || is_likely_secret(field.name, field.new))
        {
            paths.push(field.path.clone());
        }
    });
    if paths.is_empty() {
        return None;
    }
    Some(SecretFinding::FinalLineBreak { paths })
}
