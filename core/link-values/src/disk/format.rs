//! Turns a [`DiskCopy`] into the text of its file, and back.
//!
//! Each file has three lines: the header of its purpose, the CRC-32C of the third line in hexadecimal, and JSON.
//! Whatever follows is padding.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::Error;
use cfgstore_client::environment::{Name, Text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::purpose::{Place, Shape};
use super::{DiskCopy, FallbackReason, Loan, PlainVariable, Purpose, file};

const DAMAGED: &str = "it is damaged";
/// The header of a [`Shape::Expiring`] file that has loans.
const HEADER_WITH_LOANS: &str = "cfgstore displaced values 2";

impl DiskCopy {
    /// The limit for a file.
    pub const MAX_BYTES: usize = file::MAX_FILE_BYTES as usize;

    /// Returns the text of the file. It fails only if the file is in plaintext, and a secret cannot be decrypted.
    pub fn encode(&self) -> Result<String, Error> {
        let storage = self.purpose.storage();
        let json = match storage.shape {
            Shape::Encrypted => to_json(&EncryptedJson::of(self)),
            Shape::Expiring => to_json(&ExpiringJson::of(self)),
            Shape::Plaintext => to_json(&PlaintextJson::of(self)?),
        };
        let header = if self.loans.is_empty() {
            storage.header
        } else {
            HEADER_WITH_LOANS
        };
        Ok(format!("{header}\n{}\n{json}\n", checksum(json.as_bytes())))
    }

    /// Reads a file. The error says why that is no copy of `environment` for this purpose.
    pub fn decode(purpose: Purpose, environment: &Name, bytes: &[u8]) -> Result<DiskCopy, String> {
        let storage = purpose.storage();
        let normalised;
        let bytes = if matches!(storage.place, Place::Anywhere) {
            normalised = normalise_text(bytes)?;
            normalised.as_bytes()
        } else {
            bytes
        };

        let header = match storage.shape {
            Shape::Expiring if bytes.starts_with(HEADER_WITH_LOANS.as_bytes()) => HEADER_WITH_LOANS,
            _ => storage.header,
        };
        let json = verified_json(header, bytes)?;
        match storage.shape {
            Shape::Encrypted => from_json::<EncryptedJson>(json)?.into_copy(purpose, environment),
            Shape::Expiring => from_json::<ExpiringJson>(json)?.into_copy(purpose, environment),
            Shape::Plaintext => from_json::<PlaintextJson>(json)?.into_copy(purpose, environment),
        }
    }
}

/// Undoes what a shell or an editor may have done to a file, such as a change of its encoding.
fn normalise_text(bytes: &[u8]) -> Result<String, &'static str> {
    let text = cfgstore_common::text::decode(bytes).map_err(|_| DAMAGED)?;
    match text.trim() {
        "" => Err("it is empty"),
        text if !text.starts_with("cfgstore ") => Err("it is another kind of file"),
        text => Ok(text.to_owned()),
    }
}

/// Returns a file's third line, if the first two are right.
fn verified_json<'a>(header: &str, bytes: &'a [u8]) -> Result<&'a [u8], &'static str> {
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let first_line = lines.next().unwrap_or_default();
    let second_line = lines.next().unwrap_or_default();
    let json = lines.next().unwrap_or_default();

    if first_line != header.as_bytes() {
        return Err("it is damaged, or of a newer version");
    }
    if second_line != checksum(json).as_bytes() {
        return Err(DAMAGED);
    }
    Ok(json)
}

fn checksum(json: &[u8]) -> String {
    format!("{:08x}", crc32c::crc32c(json))
}

fn to_json(content: &impl Serialize) -> String {
    serde_json::to_string(content).expect("strings and numbers are JSON")
}

fn from_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, &'static str> {
    serde_json::from_slice(json).map_err(|_| DAMAGED)
}

/// [`Shape::Encrypted`]. The encryption keys are in the same file, so that no crash separates them from the values.
#[derive(Serialize, Deserialize)]
struct EncryptedJson {
    cluster_id: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    ancestors: Vec<u64>,
    revision: i64,
    digest: u64,
    stands_in: Option<FallbackReason>,
    keys: String,
    entries: BTreeMap<String, String>,
}

impl EncryptedJson {
    fn of(copy: &DiskCopy) -> EncryptedJson {
        EncryptedJson {
            cluster_id: copy.cluster_id,
            ancestors: copy.ancestors.clone(),
            revision: copy.revision,
            digest: copy.digest,
            stands_in: copy.stands_in,
            keys: copy.keys.clone(),
            entries: copy.entries.clone(),
        }
    }

    fn into_copy(self, purpose: Purpose, environment: &Name) -> Result<DiskCopy, String> {
        // Somebody may have renamed the file.
        let folder = environment.folder();
        if !self.entries.keys().all(|key| key.starts_with(&folder)) {
            return Err("it has another environment".to_owned());
        }
        Ok(DiskCopy {
            cluster_id: self.cluster_id,
            ancestors: self.ancestors,
            revision: self.revision,
            digest: self.digest,
            stands_in: self.stands_in,
            keys: self.keys,
            entries: self.entries,
            ..DiskCopy::empty(purpose, environment)
        })
    }
}

/// [`Shape::Expiring`].
#[derive(Serialize, Deserialize)]
struct ExpiringJson {
    until_unix_ms: u64,
    missing: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    loans: Vec<Loan>,
    copy: EncryptedJson,
}

impl ExpiringJson {
    fn of(copy: &DiskCopy) -> ExpiringJson {
        ExpiringJson {
            until_unix_ms: copy.until_unix_ms,
            missing: copy.missing.clone(),
            loans: copy.loans.clone(),
            copy: EncryptedJson::of(copy),
        }
    }

    fn into_copy(self, purpose: Purpose, environment: &Name) -> Result<DiskCopy, String> {
        Ok(DiskCopy {
            until_unix_ms: self.until_unix_ms,
            missing: self.missing,
            loans: self.loans,
            ..self.copy.into_copy(purpose, environment)?
        })
    }
}

/// [`Shape::Plaintext`].
#[derive(Serialize, Deserialize)]
struct PlaintextJson {
    environment: String,
    cluster_id: u64,
    authorities: Vec<String>,
    revision: i64,
    unix_ms: u64,
    declaration: String,
    /// The text of each variable, in which references such as `${HOST}` are not yet resolved.
    variables: BTreeMap<String, String>,
    /// The names of those that the store encrypts.
    secrets: BTreeSet<String>,
}

impl PlaintextJson {
    fn of(copy: &DiskCopy) -> Result<PlaintextJson, Error> {
        let mut variables = BTreeMap::new();
        let mut secrets = BTreeSet::new();
        for (name, variable) in copy.decrypt_all()? {
            if variable.is_secret {
                secrets.insert(name.clone());
            }
            variables.insert(name, variable.text.template());
        }

        let declaration = copy.entries.get(&copy.environment.folder());
        Ok(PlaintextJson {
            environment: copy.environment.to_string(),
            cluster_id: copy.cluster_id,
            authorities: copy.authorities.clone(),
            revision: copy.revision,
            unix_ms: copy.exported_unix_ms,
            declaration: declaration.cloned().unwrap_or_default(),
            variables,
            secrets,
        })
    }

    fn into_copy(self, purpose: Purpose, environment: &Name) -> Result<DiskCopy, String> {
        if self.environment != environment.as_str() {
            let found = self.environment;
            return Err(format!("it has the environment {found} instead of {environment}"));
        }
        let mut variables = BTreeMap::new();
        for (name, template) in self.variables {
            let text = Text::parse(&template).map_err(|problem| problem.of(&name).to_string())?;
            let is_secret = self.secrets.contains(&name);
            variables.insert(name, PlainVariable { text, is_secret });
        }

        let encrypted = DiskCopy::from_plaintext(purpose, environment, self.declaration, variables);
        Ok(DiskCopy {
            cluster_id: self.cluster_id,
            revision: self.revision,
            // Workers restart when the digest of their variables changes. The time of the export differs from any real
            // digest, so they restart once the live store serves them.
            digest: self.unix_ms,
            authorities: self.authorities,
            exported_unix_ms: self.unix_ms,
            ..encrypted.map_err(|error| error.to_string())?
        })
    }
}
