//! A *saved copy*: one environment's variables at one revision, which a host keeps on its disk.
//!
//! Sites normally read the *mirror*, the host's copy of the store in shared memory. A reboot loses that, so the saved
//! copy lets them start during an outage.
//!
//! Its file has the line `cfgstore saved copy 1`, a line with the CRC-32C of the third in hexadecimal, and a line of
//! JSON. Whatever follows is spare room. The keys are in the same file, so that no crash separates them from the values.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Declaration, Name, Stored};
use cfgstore_client::seal::Keyring;
use cfgstore_mirror::{ReadError, Snapshot};
use serde::{Deserialize, Serialize};

use crate::file;

const HEADING: &str = "cfgstore saved copy 1";

/// The published variables of an environment, with the keys of its secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedEnvironment {
    /// The store.
    pub cluster_id: u64,
    /// The stores from whose backups that one descends. A file has this member only after a restore.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<u64>,
    /// A revision at which the values were current.
    pub revision: i64,
    /// Their [`digest`] in the mirror.
    pub digest: u64,
    /// Set if the copy serves even beside a current mirror, with what the store lacks.
    pub stands_in: Option<Lack>,
    /// The keys that decrypt the secrets, as the mirror offers them. It is empty if this host was not granted them.
    pub keys: String,
    /// The declaration and the variables, as the store has them.
    pub(crate) entries: BTreeMap<String, String>,
    /// When each entry was written. A file does not have this.
    #[serde(skip)]
    pub(crate) mod_revisions: BTreeMap<String, i64>,
}

/// What a running store lacks, although nobody has taken it from this host.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Lack {
    /// A single host has joined a cluster, or has lost its data.
    Environment,
    /// The members have lost the master key.
    MasterKey,
}

/// Returns a number that changes with the keys below a folder.
pub fn digest(snapshot: &Snapshot, folder: &[u8]) -> Result<u64, ReadError> {
    // No name has the highest byte, so this range covers the whole folder.
    snapshot.digest(folder, &[folder, &[u8::MAX]].concat())
}

impl SavedEnvironment {
    /// Returns `None` unless the snapshot has the whole environment.
    pub fn of(
        snapshot: &Snapshot,
        environment: &Name,
        keys: String,
    ) -> Result<Option<SavedEnvironment>, ReadError> {
        let folder = environment.folder().into_bytes();
        if !snapshot.covers_prefix(&folder) {
            return Ok(None);
        }
        let declaration = snapshot.get(&folder)?;
        if !declaration.is_some_and(|entry| Declaration::is_entry(entry.key, entry.value)) {
            return Ok(None);
        }

        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let found: Vec<_> = snapshot.iter_prefix(&folder).collect::<Result<_, _>>()?;
        let entries = found.iter().map(|entry| (text(entry.key), text(entry.value)));
        let mod_revisions = found.iter().map(|entry| (text(entry.key), entry.mod_revision));
        Ok(Some(SavedEnvironment {
            cluster_id: snapshot.cluster_id(),
            ancestors: Vec::new(),
            revision: snapshot.revision(),
            digest: digest(snapshot, &folder)?,
            stands_in: None,
            keys,
            entries: entries.collect(),
            mod_revisions: mod_revisions.collect(),
        }))
    }

    /// Returns the keys and values, beginning with the declaration.
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.entries
            .iter()
            .map(|(key, value)| (key.as_bytes(), value.as_bytes()))
    }

    /// Returns the data keys.
    pub fn keyring(&self) -> Option<Keyring> {
        Keyring::from_line(&self.keys)
    }

    /// Returns whether it has variables, and the key of each secret.
    pub fn is_usable(&self) -> bool {
        let keyring = self.keyring();
        let opens = |(key, value)| {
            Stored::parse(value)
                .and_then(|stored| stored.open(key, keyring.as_ref()))
                .is_ok()
        };
        // The first entry is the declaration.
        self.entries.len() > 1 && self.entries().skip(1).all(opens)
    }

    /// Returns whether a mirror at this position certainly has all that the copy has.
    pub fn is_reached_by(&self, cluster_id: u64, revision: i64) -> bool {
        self.cluster_id == cluster_id && self.revision <= revision
    }

    /// Returns whether only their revisions differ.
    pub fn is_like(&self, other: &SavedEnvironment) -> bool {
        (self.cluster_id, self.digest, &self.keys, self.stands_in)
            == (other.cluster_id, other.digest, &other.keys, other.stands_in)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        file::with_checksum(HEADING, self).into()
    }

    pub(crate) fn decode(bytes: &[u8], environment: &Name) -> Result<SavedEnvironment, &'static str> {
        let copy: SavedEnvironment = file::checked(HEADING, bytes)?;
        copy.check_environment(environment)?;
        Ok(copy)
    }

    /// Fails if the copy has another environment's variables, as a renamed file would.
    pub(crate) fn check_environment(&self, environment: &Name) -> Result<(), &'static str> {
        let folder = environment.folder();
        if self.entries.keys().all(|key| key.starts_with(&folder)) {
            Ok(())
        } else {
            Err("it has another environment")
        }
    }
}
