//! A variable's value as the store holds it, and its encryption.
//!
//! The value is JSON in one of three forms: a string, `{"$template":…}` for a text with references such as `${HOST}`,
//! or `{"$sealed":…}` for a secret. A secret is one of the first two forms in an encrypted *envelope*. That is bound to
//! the variable's key in the store, so it cannot be copied to another variable.

use cfgstore_seal::{Keyring, SealError, is_envelope, is_managed};
use serde::{Deserialize, Serialize};

use crate::error::Problem;
use crate::name::check_name;
use crate::text::Text;

/// The length in base64 of an encrypted empty string, which is its two quotes and the authentication tag.
const EMPTY_CIPHERTEXT_BYTES: usize = 24;

/// A variable's value, parsed but not decrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stored {
    /// It is not encrypted.
    Plain(Text),
    /// It is encrypted with one of the environment's keys.
    Secret {
        /// The text of the envelope.
        sealed: String,
        /// The variables to which it refers (its *targets*). They are not encrypted, so that the store can check them.
        uses: Vec<String>,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Template {
    #[serde(rename = "$template")]
    template: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    #[serde(rename = "$sealed")]
    sealed: String,
    #[serde(rename = "$uses", default, skip_serializing_if = "Vec::is_empty")]
    uses: Vec<String>,
}

fn from_json<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, Problem> {
    serde_json::from_slice(json).map_err(|_| Problem::NotText)
}

fn to_json(value: impl Serialize) -> Vec<u8> {
    serde_json::to_vec(&value).expect("strings are JSON")
}

impl Stored {
    /// Reads the stored form.
    pub fn parse(value: &[u8]) -> Result<Stored, Problem> {
        if is_envelope(value) {
            let Ok(Envelope { sealed, uses }) = from_json(value) else {
                return Err(Problem::Undecryptable);
            };
            // A variable must be encrypted with a *managed* key, which the cluster has generated for an environment. A
            // key from a client's own keyring does not count.
            if !is_managed(value) || uses.iter().any(|target| check_name(target.as_bytes()).is_err()) {
                return Err(Problem::Undecryptable);
            }
            return Ok(Stored::Secret { sealed, uses });
        }

        let text = if value.trim_ascii_start().starts_with(b"{") {
            Text::parse(&from_json::<Template>(value)?.template)?
        } else {
            Text::literal(from_json::<String>(value)?)
        };
        if text.literal_pieces().any(|piece| piece.contains('\0')) {
            return Err(Problem::ZeroByte);
        }
        Ok(Stored::Plain(text))
    }

    /// Returns the stored form.
    pub fn encode(self) -> Vec<u8> {
        match self {
            Stored::Plain(text) => match text.as_literal() {
                Some(literal) => to_json(literal),
                None => to_json(Template {
                    template: text.template(),
                }),
            },
            Stored::Secret { sealed, uses } => to_json(Envelope { sealed, uses }),
        }
    }

    /// Encrypts a variable's text. `key` is the variable's whole key in the store, to which the result is bound.
    pub fn seal(key: &[u8], text: Text, keyring: &Keyring) -> Result<Stored, SealError> {
        let uses = text.uses().map(str::to_owned).collect();
        let envelope = keyring.seal(key, &Stored::Plain(text).encode())?;
        let Envelope { sealed, .. } = from_json(&envelope).expect("a keyring writes an envelope");
        Ok(Stored::Secret { sealed, uses })
    }

    /// Returns a variable's text, and decrypts it if it is a secret. `key` is the variable's whole key in the store.
    pub fn open(self, key: &[u8], keyring: Option<&Keyring>) -> Result<Text, Problem> {
        let (sealed, uses) = match self {
            Stored::Plain(text) => return Ok(text),
            Stored::Secret { sealed, uses } => (sealed, uses),
        };

        // The keyring gets the envelope as it wrote it, without the list of targets.
        let envelope = to_json(Envelope {
            sealed,
            uses: Vec::new(),
        });
        let plain = keyring
            .ok_or(Problem::NoKey)?
            .open(key, &envelope)
            .map_err(|error| match error {
                SealError::MissingKey { .. } => Problem::NoKey,
                _ => Problem::Undecryptable,
            })?;

        // The list of targets is outside of the encryption, where it could have been altered. So it must match the
        // references in the decrypted text.
        match Stored::parse(&plain)? {
            Stored::Plain(text) if text.uses().eq(&uses) => Ok(text),
            _ => Err(Problem::Undecryptable),
        }
    }

    /// Returns whether it is encrypted.
    pub fn is_secret(&self) -> bool {
        matches!(self, Stored::Secret { .. })
    }

    /// Returns whether its text is empty, which the length of a ciphertext shows.
    pub fn is_empty(&self) -> bool {
        match self {
            Stored::Plain(text) => text.parts().is_empty(),
            Stored::Secret { sealed, .. } => {
                // The ciphertext is the last of the envelope's parts, which dots separate.
                let ciphertext = sealed.rsplit('.').next();
                ciphertext.is_some_and(|base64| base64.len() == EMPTY_CIPHERTEXT_BYTES)
            }
        }
    }

    /// Returns the target of each reference, in order.
    pub fn uses(&self) -> Vec<&str> {
        match self {
            Stored::Plain(text) => text.uses().collect(),
            Stored::Secret { uses, .. } => uses.iter().map(String::as_str).collect(),
        }
    }

    /// Returns an upper bound for its size without that of its targets.
    pub(crate) fn literal_bytes(&self) -> usize {
        match self {
            Stored::Plain(text) => text.literal_pieces().map(String::len).sum(),
            // Base64 has four characters for three bytes.
            Stored::Secret { sealed, .. } => sealed.len() * 3 / 4,
        }
    }
}
