//! The file from which a new container starts during an outage. A host has saved its variables on its own disk, but
//! a new container has nothing, so an administrator exports them for it.
//!
//! It has the same three lines as a host's *saved copy* of an environment: a header (`cfgstore exported copy 1`), a
//! checksum, and JSON. Its secrets are in plaintext, because shipping the environment's key with them would also reveal
//! their later values.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{Name, Stored, Text};
use cfgstore_client::seal::{Keyring, managed_id};
use serde::{Deserialize, Serialize};

use super::{FallbackReason, SavedEnvironment, file};

const HEADER: &str = "cfgstore exported copy 1";

/// The variables of an environment at one revision.
#[derive(Serialize, Deserialize)]
pub struct ExportedCopy {
    /// The name of the environment.
    pub environment: String,
    /// The id of the store.
    pub cluster_id: u64,
    /// The certificates of the cluster's CAs. A join token names one of them.
    pub authorities: Vec<String>,
    /// A revision at which the values were current.
    pub revision: i64,
    /// The time of the export.
    pub unix_ms: u64,
    /// The entry that declares the environment, as the store has it.
    pub declaration: String,
    /// The text of each variable, in which references such as `${HOST}` are not yet resolved.
    pub variables: BTreeMap<String, String>,
    /// The names of those that the store encrypts.
    pub secrets: BTreeSet<String>,
}

impl ExportedCopy {
    /// The limit for its file.
    pub const MAX_BYTES: usize = file::MAX_FILE_BYTES as usize;

    /// Returns the text of the file.
    pub fn encode(&self) -> String {
        file::encode_with_checksum(HEADER, self)
    }

    /// Reads a file, which may have passed through the shell or the editor of any system.
    pub fn decode(bytes: &[u8]) -> Result<ExportedCopy, &'static str> {
        let text = cfgstore_common::text::decode(bytes).map_err(|_| "it is damaged")?;
        match text.trim() {
            "" => Err("it is empty"),
            text if !text.starts_with("cfgstore ") => Err("it is another kind of file"),
            text => file::verify_and_decode(HEADER, text.as_bytes()),
        }
    }

    /// Converts it into the saved copy that programs read, with the secrets under a new key. That copy serves until
    /// somebody removes it.
    pub fn to_saved(&self, name: &Name) -> Result<SavedEnvironment, String> {
        let keyring = Keyring::generate(&managed_id(0), Vec::new())?;
        let mut entries = BTreeMap::from([(name.folder(), self.declaration.clone())]);
        for (variable, template) in &self.variables {
            let key = name.key(variable);
            let text = Text::parse(template).map_err(|problem| problem.of(variable).to_string())?;
            let stored = if self.secrets.contains(variable) {
                Stored::seal(key.as_bytes(), text, &keyring).map_err(|error| error.to_string())?
            } else {
                Stored::Plain(text)
            };
            entries.insert(key, String::from_utf8_lossy(&stored.encode()).into_owned());
        }

        Ok(SavedEnvironment {
            cluster_id: self.cluster_id,
            ancestors: Vec::new(),
            revision: self.revision,
            // Workers restart when the digest of their variables changes. The time of the export differs from any real
            // digest, so they restart once the live store serves them.
            digest: self.unix_ms,
            stands_in: Some(FallbackReason::Environment),
            keys: keyring.to_line().to_string(),
            entries,
            mod_revisions: BTreeMap::new(),
        })
    }
}
