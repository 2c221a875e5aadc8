//! Finds writes that disclose, lose or damage a secret.
//!
//! A secret is normally sealed: the writer encrypts it with a keyring, and the stored result is called an envelope. A
//! keyring has encryption keys, each with an id, and patterns that say which keys of the store it seals ("covers"). In
//! this file, "key" alone means a key of the store, such as `/shop/db`.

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
pub(crate) fn check_hidden_from_review(change: &Change<'_>) -> Option<SecretFinding> {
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
    // A reviewer expects a variable such as `DB_PASSWORD` to be encrypted. `is_secret_variable` judges a name and a
    // value, but the real value is unreadable here. A harmless placeholder replaces it, so that the name alone decides.
    let placeholder_value = Text::literal("text");
    if is_secret_variable(name, &placeholder_value) {
        return None;
    }
    Some(SecretFinding::HiddenFromReview {
        variable: name.to_owned(),
    })
}

/// Checks a write for mistakes with encryption, and for a secret that ends in a line break. It is not called for
/// environment variables that have a key each, because the server encrypts those, and not the writer.
pub(crate) fn check(change: &Change<'_>, keyring: Option<&Keyring>) -> impl Iterator<Item = SecretFinding> {
    let about_encryption = check_encryption(change, keyring);
    about_encryption.into_iter().chain(find_trailing_newlines(change))
}

/// Finds a secret that is deleted, loses its encryption, cannot be decrypted, or has never been encrypted.
fn check_encryption(change: &Change<'_>, keyring: Option<&Keyring>) -> Option<SecretFinding> {
    let was_sealed = change.stored.is_some_and(|stored| is_envelope(stored));
    match &change.write.value {
        // `None` deletes the key. Without an `argument`, the user has not named it, so the deletion is a side effect.
        None if was_sealed && change.write.argument.is_none() => Some(SecretFinding::Deleted),
        None => None,
        Some(value) if change.stored == Some(value) => None,
        Some(value) if is_envelope(value) => check_decryptable(change, value, keyring),
        Some(_) if was_sealed => Some(SecretFinding::Unsealed),
        Some(_) => find_plaintext_secrets(change, keyring),
    }
}

/// Returns whether plaintext replaces a sealed value.
pub fn replaces_sealed_with_plaintext(old: &[u8], new: &[u8]) -> bool {
    is_envelope(old) && !is_envelope(new)
}

/// Finds a new sealed value that cannot be decrypted, or for which that is uncertain.
///
/// This happens when an old value is restored: `cfgctl keys drop` removes an encryption key from the keyring once no
/// present value uses it, although values in the history still may.
fn check_decryptable(change: &Change<'_>, value: &[u8], keyring: Option<&Keyring>) -> Option<SecretFinding> {
    if let Some(keyring) = keyring {
        let error = keyring.open(&change.write.key, value).err()?;
        return Some(SecretFinding::Unreadable(error));
    }

    // Without a keyring, decryption cannot be tried. No warning is needed if both of these hold:
    // - The value comes from the history or a proposal, so it was sealed for the name under which it is written.
    // - The present value uses the same encryption key, which therefore has not been dropped.
    let key_id = key_id_of(value).unwrap_or_default();
    let present_key_id = change.stored.and_then(|stored| key_id_of(stored));
    if change.write.is_from_store && present_key_id == Some(key_id) {
        return None;
    }
    Some(SecretFinding::Unverified {
        key_id: key_id.to_owned(),
    })
}

/// Finds the changed fields of an unencrypted value that look like secrets.
fn find_plaintext_secrets(change: &Change<'_>, keyring: Option<&Keyring>) -> Option<SecretFinding> {
    let mut paths = Vec::new();
    change.visit(|field| {
        if is_likely_secret(field.name, field.new) {
            paths.push(field.path.clone());
        }
    });
    // In a key that is meant for secrets, the whole value counts as one, whatever it looks like.
    if paths.is_empty() && change.is_secret_location {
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
fn find_trailing_newlines(change: &Change<'_>) -> Option<SecretFinding> {
    let mut paths = Vec::new();
    change.visit(|field| {
        if let Value::String(text) = field.new
            && text.ends_with(['\n', '\r'])
            && !text.trim_end().contains('\n')
            && (change.is_secret || change.is_variables_document() || is_likely_secret(field.name, field.new))
        {
            paths.push(field.path.clone());
        }
    });
    if paths.is_empty() {
        return None;
    }
    Some(SecretFinding::FinalLineBreak { paths })
}
