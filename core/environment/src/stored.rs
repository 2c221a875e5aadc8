//! A variable's value as the store holds it.

use cfgstore_seal::{Keyring, SealError, is_envelope, is_managed};
use serde::{Deserialize, Serialize};

use crate::error::Problem;
use crate::name::check_name;
use crate::text::Text;

/// What a reader without the encryption key knows of a variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stored {
    /// It is not encrypted.
    Plain(Text),
    /// It is encrypted with one of the environment's keys.
    Secret {
        /// The text of the envelope.
        sealed: String,
        /// [`Text::uses`]. They are outside the envelope, so that the store can check them.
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

fn read<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, Problem> {
    serde_json::from_slice(json).map_err(|_| Problem::NotText)
}

fn json(value: impl Serialize) -> Vec<u8> {
    serde_json::to_vec(&value).expect("strings are JSON")
}

impl Stored {
    /// Reads the stored form.
    pub fn parse(value: &[u8]) -> Result<Stored, Problem> {
        if is_envelope(value) {
            let is_valid = |it: &Envelope| {
                is_managed(value) && it.uses.iter().all(|it| check_name(it.as_bytes()).is_ok())
            };
            let Envelope { sealed, uses } =
                read(value).ok().filter(is_valid).ok_or(Problem::Undecryptable)?;
            return Ok(Stored::Secret { sealed, uses });
        }
        let text = match value.trim_ascii_start().starts_with(b"{") {
            true => Text::parse(&read::<Template>(value)?.template)?,
            false => Text::literal(read::<String>(value)?),
        };
        if text.own_texts().any(|it| it.contains('\0')) {
            return Err(Problem::ZeroByte);
        }
        Ok(Stored::Plain(text))
    }

    /// Returns the stored form.
    pub fn encode(self) -> Vec<u8> {
        match self {
            Stored::Plain(text) => text.as_literal().map_or_else(
                || {
                    json(Template {
                        template: text.template(),
                    })
                },
                json,
            ),
            Stored::Secret { sealed, uses } => json(Envelope { sealed, uses }),
        }
    }

    /// Encrypts the text of the variable with this full key.
    pub fn seal(key: &[u8], text: Text, keyring: &Keyring) -> Result<Stored, SealError> {
        let uses = text.uses().map(str::to_owned).collect();
        let envelope = keyring.seal(key, &Stored::Plain(text).encode())?;
        let Envelope { sealed, .. } = read(&envelope).expect("a keyring writes an envelope");
        Ok(Stored::Secret { sealed, uses })
    }

    /// Returns the text of the variable with this full key.
    pub fn open(self, key: &[u8], keyring: Option<&Keyring>) -> Result<Text, Problem> {
        let (sealed, uses) = match self {
            Stored::Plain(text) => return Ok(text),
            Stored::Secret { sealed, uses } => (sealed, uses),
        };
        let envelope = json(Envelope {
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
            // Two quotes and the tag, in base64.
            Stored::Secret { sealed, .. } => sealed.rsplit('.').next().is_some_and(|it| it.len() == 24),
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
    pub(crate) fn own_bytes(&self) -> usize {
        match self {
            Stored::Plain(text) => text.own_texts().map(String::len).sum(),
            Stored::Secret { sealed, .. } => sealed.len() * 3 / 4,
        }
    }
}
