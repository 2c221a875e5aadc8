//! Hides the secrets that are stored without encryption, before the console shows a value.
//!
//! A part of a value is hidden for one of two reasons. Either its name or form suggests a secret, or another version of
//! the value is sealed (encrypted) at the same path, which [`SealedParts`] records. A hidden part is replaced by a
//! placeholder: the text `<hidden>`, or `<hidden, changed>`.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Declaration, Name, Stored};
use cfgstore_client::seal::is_envelope;
use cfgstore_documents::Value;

use crate::change::{members_by_name, parse_document};
use crate::likely_secrets::{hidden_placeholder, is_secret_location, mask_document};
use crate::secret_variables::is_secret_variable;
use crate::warning::key_to_string;

/// Returns whether a variable has plaintext that an environment encrypts by default.
pub fn is_exposed_variable(name: &str, stored: &Stored) -> bool {
    matches!(stored, Stored::Plain(text) if !stored.is_empty() && is_secret_variable(name, text))
}

/// The paths at which some version of a value is encrypted, as a tree. Plaintext at such a path may be the same secret.
#[derive(Default)]
pub struct SealedParts {
    /// Whether the value is sealed as a whole.
    is_whole: bool,
    /// The members of an object that are sealed, or have sealed parts.
    members: BTreeMap<String, SealedParts>,
}

impl SealedParts {
    /// Adds the sealed parts of a stored value.
    pub fn add(&mut self, value: &[u8]) {
        self.is_whole |= is_envelope(value);
        // An encrypted part is an object with the member `$sealed`, so a value without that text need not be parsed.
        if self.is_whole || !String::from_utf8_lossy(value).contains("$sealed") {
            return;
        }
        if let Some(parts) = parse_document(value).as_ref().and_then(SealedParts::of) {
            self.merge(&parts);
        }
    }

    /// Adds the sealed parts of other versions.
    pub fn merge(&mut self, other: &SealedParts) {
        self.is_whole |= other.is_whole;
        for (name, parts) in &other.members {
            self.members.entry(name.clone()).or_default().merge(parts);
        }
    }

    /// Finds the sealed parts of a document. Returns `None` if it has none.
    fn of(value: &Value) -> Option<SealedParts> {
        // A list with a sealed part counts as sealed as a whole, because its items may have moved in another version.
        let is_whole = value.is_sealed()
            || matches!(value, Value::Array(items) if items.iter().any(|item| Self::of(item).is_some()));
        let members: BTreeMap<_, _> = members_by_name(Some(value))
            .into_iter()
            .filter_map(|(name, member)| Some((name.to_owned(), Self::of(member)?)))
            .collect();

        if !is_whole && members.is_empty() {
            return None;
        }
        Some(SealedParts { is_whole, members })
    }

    /// Puts a placeholder into `masked` wherever `new` has plaintext at a sealed path. `masked` is a copy of `new` that
    /// may have placeholders already. `old` only decides whether a placeholder says "changed".
    fn hide_members(&self, masked: &mut Value, new: &Value, old: Option<&Value>) {
        let (Value::Object(masked_members), Value::Object(new_members)) = (masked, new) else {
            return;
        };
        let old_members = members_by_name(old);

        for ((name, masked), (_, new)) in masked_members.iter_mut().zip(new_members) {
            let Some(sealed) = self.members.get(name) else {
                continue;
            };
            if new.is_sealed() {
                continue;
            }
            let old = old_members.get(name.as_str()).copied();
            if sealed.is_whole {
                *masked = hidden_placeholder(old.is_some_and(|old| old != new));
            } else {
                sealed.hide_members(masked, new, old);
            }
        }
    }
}

/// Returns a key's value with a placeholder in place of each likely secret and of the plaintext at each `sealed` path,
/// or `None` if it has nothing to hide. The placeholder says whether the secret differs from that in `old`.
pub fn hide_likely_secrets(
    key: &[u8],
    value: &[u8],
    old: Option<&[u8]>,
    sealed: &SealedParts,
) -> Option<Value> {
    let placeholder_for_whole = || hidden_placeholder(old.is_some_and(|old| old != value));

    // An environment is a folder with a key for each variable. The folder's own key, whose `name` is empty, holds its
    // declaration, which is never secret. A variable is hidden as a whole or not at all.
    if let Some((_, name)) = Name::of_key(key) {
        if name.is_empty() && Declaration::parse(value).is_some() {
            return None;
        }
        if let Ok(variable) = Stored::parse(value) {
            let has_plaintext = !variable.is_secret() && !variable.is_empty();
            let must_hide =
                (sealed.is_whole && has_plaintext) || is_exposed_variable(&key_to_string(name), &variable);
            return must_hide.then(placeholder_for_whole);
        }
    }

    // A value that cannot be parsed cannot be searched for secrets, so all of it is hidden.
    let Some(new_document) = parse_document(value) else {
        return Some(placeholder_for_whole());
    };
    if new_document.is_sealed() {
        return None;
    }
    // A feature flag is never hidden as a whole, even in a folder for secrets, so that its state and rule stay visible.
    let is_flag = cfgstore_promotion::is_flag(key, value);
    if sealed.is_whole && !is_flag {
        return Some(placeholder_for_whole());
    }

    let name = key_to_string(key);
    let old_document = old.and_then(parse_document);
    let no_keyring = None;
    let hides_all = is_secret_location(&name, no_keyring) && !is_flag;
    let mut masked = mask_document(&name, &new_document, old_document.as_ref(), hides_all);
    sealed.hide_members(&mut masked, &new_document, old_document.as_ref());
    if masked == new_document {
        return None;
    }

    // `masked` says "changed" by comparing parsed values, which can miss a change: `"a"` and `a` parse to the same
    // string, and invalid UTF-8 is replaced. So a scalar or binary value gets one placeholder, from a comparison of the
    // stored bytes.
    let is_utf8 = |bytes: &[u8]| std::str::from_utf8(bytes).is_ok();
    if new_document.is_nested() && old.is_none_or(is_utf8) && is_utf8(value) {
        Some(masked)
    } else {
        Some(placeholder_for_whole())
    }
}
