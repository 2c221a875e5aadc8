//! The form in which an environment's data keys reach a host: `ID:BASE64` for each, with spaces between them and the
//! primary key last. No such key is ever dropped, so the limit of a keyring file does not apply.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use super::{Keyring, Secret, is_id};

impl Keyring {
    /// Takes ids with their keys in base64.
    pub(crate) fn of_keys<'a>(keys: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<Keyring> {
        let decode = |(id, text): (&str, &str)| is_id(id).then(|| id.to_owned()).zip(Secret::decode(text));
        let keys: Vec<_> = keys.into_iter().map(decode).collect::<Option<_>>()?;
        Some(Keyring {
            primary: keys.last()?.0.clone(),
            keys: keys.into_iter().collect(),
            patterns: Vec::new(),
            require_sealed: false,
        })
    }

    /// Parses the result of [`Keyring::to_line`].
    pub fn from_line(line: &str) -> Option<Keyring> {
        Keyring::of_keys(line.split(' ').map(|it| it.split_once(':').unwrap_or_default()))
    }

    /// Returns the keys as text, including the secrets.
    pub fn to_line(&self) -> Zeroizing<String> {
        let mut line = Zeroizing::new(String::with_capacity(128 * self.keys.len()));
        for id in self
            .ids()
            .filter(|it| *it != self.primary)
            .chain([self.primary()])
        {
            line.extend([id, ":"]);
            STANDARD.encode_string(&*self.keys[id].0, &mut line);
            line.push(' ');
        }
        line.pop();
        line
    }

    /// Adds the keys of a newer keyring, and takes its primary key.
    pub fn followed_by(mut self, newer: Keyring) -> Keyring {
        self.keys.extend(newer.keys);
        self.primary = newer.primary;
        self
    }
}
