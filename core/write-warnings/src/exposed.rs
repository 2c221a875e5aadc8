//! Hides the secrets that are stored without encryption, in variables and in documents.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Declaration, Name, Stored};
use cfgstore_client::seal::is_envelope;
use cfgstore_documents::Value;

use crate::change::{document, members};
use crate::likely_secrets::{hide, is_place_for_secrets, mark};
use crate::secret_variables::is_secret_variable;
use crate::warning::shown;

/// Returns whether a variable has plaintext that an environment encrypts by default.
pub fn is_exposed_variable(name: &str, stored: &Stored) -> bool {
    matches!(stored, Stored::Plain(text) if !stored.is_empty() && is_secret_variable(name, text))
}

/// The places at which some version of a value is encrypted. Plaintext at such a place may be the same secret.
#[derive(Default)]
pub struct SealedParts {
    is_whole: bool,
    members: BTreeMap<String, SealedParts>,
}

impl SealedParts {
    /// Adds the sealed parts of a stored value.
    pub fn add(&mut self, value: &[u8]) {
        self.is_whole |= is_envelope(value);
        if !self.is_whole && String::from_utf8_lossy(value).contains("$sealed") {
            document(value)
                .iter()
                .filter_map(SealedParts::of)
                .for_each(|it| self.merge(&it));
        }
    }

    /// Adds the sealed parts of other versions.
    pub fn merge(&mut self, other: &SealedParts) {
        self.is_whole |= other.is_whole;
        for (name, it) in &other.members {
            self.members.entry(name.clone()).or_default().merge(it);
        }
    }

    fn of(part: &Value) -> Option<SealedParts> {
        // The items of two lists need not correspond, so one sealed item covers all.
        let is_whole = part.is_sealed()
            || matches!(part, Value::Array(items) if items.iter().any(|it| Self::of(it).is_some()));
        let members = members(Some(part)).into_iter();
        let members =
            BTreeMap::from_iter(members.filter_map(|(name, it)| Some((name.to_owned(), Self::of(it)?))));
        (is_whole || !members.is_empty()).then_some(SealedParts { is_whole, members })
    }

    /// `hidden` has the structure of `new`.
    fn hide_members(&self, hidden: &mut Value, new: &Value, old: Option<&Value>) {
        let (Value::Object(hidden), Value::Object(new)) = (hidden, new) else {
            return;
        };
        let old = members(old);
        for ((name, hidden), (_, new)) in hidden.iter_mut().zip(new) {
            let old = old.get(name.as_str()).copied();
            match self.members.get(name).filter(|_| !new.is_sealed()) {
                Some(part) if part.is_whole => *hidden = mark(old.is_some_and(|it| it != new)),
                Some(part) => part.hide_members(hidden, new, old),
                None => {}
            }
        }
    }
}

/// Returns a key's value with a mark in place of each likely secret and of the plaintext at each `sealed` place, or
/// `None` if it has nothing to hide. The mark says whether the secret differs from that in `old`.
pub fn hide_likely_secrets(
    key: &[u8],
    value: &[u8],
    old: Option<&[u8]>,
    sealed: &SealedParts,
) -> Option<Value> {
    let whole = || mark(old.is_some_and(|it| it != value));
    if let Some((_, name)) = Name::of_key(key) {
        if name.is_empty() && Declaration::parse(value).is_some() {
            return None;
        } else if let Ok(stored) = Stored::parse(value) {
            let has_text = !stored.is_secret() && !stored.is_empty();
            return (sealed.is_whole && has_text || is_exposed_variable(&shown(name), &stored)).then(whole);
        }
    }
    // A flag must keep its state and its rule, wherever it is.
    let is_flag = cfgstore_promotion::is_flag(key, value);
    match document(value) {
        Some(new) if new.is_sealed() => None,
        Some(new) if !sealed.is_whole || is_flag => {
            let (name, before) = (shown(key), old.and_then(document));
            let mut hidden = hide(
                &name,
                &new,
                before.as_ref(),
                is_place_for_secrets(&name, None) && !is_flag,
            );
            sealed.hide_members(&mut hidden, &new, before.as_ref());
            // Decoding loses quotes and invalid bytes, so only the stored bytes tell whether those have changed.
            let has_fields = new.is_nested()
                && old
                    .into_iter()
                    .chain([value])
                    .all(|it| std::str::from_utf8(it).is_ok());
            (hidden != new).then(|| if has_fields { hidden } else { whole() })
        }
        _ => Some(whole()),
    }
}
