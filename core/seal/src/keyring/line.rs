//! Writes a keyring as one line of text, and reads it again. An environment's *data keys*, which encrypt its secrets,
//! reach a host in this form.
//!
//! The line has `ID:BASE64` for each key, with spaces between them. The primary key, which encrypts new values, comes
//! last. No data key is ever dropped, so the limit of a keyring file does not apply.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use super::{Keyring, Secret, is_id};

impl Keyring {
    /// Takes ids with their keys in base64. The last one becomes the primary key. Returns `None` if any is malformed.
    pub(crate) fn of_keys<'a>(keys: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<Keyring> {
        let decode = |(id, base64): (&str, &str)| {
            if !is_id(id) {
                return None;
            }
            Some((id.to_owned(), Secret::decode(base64)?))
        };
        let keys: Vec<_> = keys.into_iter().map(decode).collect::<Option<_>>()?;

        let (primary, _) = keys.last()?;
        Some(Keyring {
            primary: primary.clone(),
            keys: keys.into_iter().collect(),
            patterns: Vec::new(),
            require_sealed: false,
        })
    }

    /// Parses the result of [`Keyring::to_line`].
    pub fn from_line(line: &str) -> Option<Keyring> {
        Keyring::of_keys(
            line.split(' ')
                // A word without a colon gets an empty id, which `of_keys` rejects.
                .map(|word| word.split_once(':').unwrap_or_default()),
        )
    }

    /// Returns the keys as text, including the secrets.
    pub fn to_line(&self) -> Zeroizing<String> {
        // A string that grows would leave copies of the secrets in freed memory.
        let mut line = Zeroizing::new(String::with_capacity(128 * self.keys.len()));
        let older_ids = self.ids().filter(|id| *id != self.primary);
        for id in older_ids.chain([self.primary()]) {
            line.extend([id, ":"]);
            STANDARD.encode_string(&*self.keys[id].0, &mut line);
            line.push(' ');
        }
        line.pop();
        line
    }

    /// Returns the bytes of the primary key.
    pub(crate) fn primary_secret(&self) -> &[u8] {
        &self.keys[self.primary()].0
    }

    /// Adds the keys of a newer keyring, and takes its primary key.
    pub fn followed_by(mut self, newer: Keyring) -> Keyring {
        self.keys.extend(newer.keys);
        self.primary = newer.primary;
        self
    }
}
