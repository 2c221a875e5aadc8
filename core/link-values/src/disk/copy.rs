//! A *saved copy*: one environment's variables at one revision, which a host keeps on its disk.
//!
//! Sites normally read the *mirror*, the host's copy of the store in shared memory. A reboot loses that, so the saved
//! copy lets them start during an outage.
//!
//! The file has three lines: `cfgstore saved copy 1`, the CRC-32C of the third line in hexadecimal, and JSON. Whatever
//! follows is padding. The encryption keys are in the same file, so that no crash separates them from the values.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Declaration, Name, Stored};
use cfgstore_client::seal::Keyring;
use cfgstore_mirror::{ReadError, Snapshot};
use serde::{Deserialize, Serialize};

use super::file;

const HEADER: &str = "cfgstore saved copy 1";

/// A saved copy of an *environment*, an application's set of variables, with the encryption keys of its secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedEnvironment {
    /// The id of the store.
    pub cluster_id: u64,
    /// If that store was restored from a backup, the ids of the stores from which it descends. The file omits an empty
    /// list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<u64>,
    /// A revision at which the values were current.
    pub revision: i64,
    /// The [`digest`] of the values in the mirror.
    pub digest: u64,
    /// Why programs must use this copy even though the mirror is up to date. It is normally `None`, and an up-to-date
    /// mirror then takes precedence.
    pub stands_in: Option<FallbackReason>,
    /// The keys that decrypt the secrets, as the mirror offers them. It is empty if this host was not granted them.
    pub keys: String,
    /// The environment's entries by their store keys. The first is the *declaration*, whose key is the environment's
    /// prefix itself, and which marks that prefix as an environment. The others are the variables.
    pub(crate) entries: BTreeMap<String, String>,
    /// The revision at which each entry was last written. It is empty in a copy that was read from a file.
    #[serde(skip)]
    pub(crate) mod_revisions: BTreeMap<String, i64>,
}

/// The reason why a running store cannot serve an environment, although nobody has deleted it or revoked this host's
/// access.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FallbackReason {
    /// The store lacks the environment, because a single host has joined a cluster, or has lost its data.
    Environment,
    /// The cluster's servers have lost the master key, and so cannot decrypt the secrets.
    MasterKey,
}

/// Returns a hash that changes with the entries below `folder`, which is a prefix of keys.
pub fn digest(snapshot: &Snapshot, folder: &[u8]) -> Result<u64, ReadError> {
    // No name has the highest byte, so this range covers the whole folder.
    snapshot.digest(folder, &[folder, &[u8::MAX]].concat())
}

impl SavedEnvironment {
    /// Copies an environment from a snapshot of the mirror. `keys` are its encryption keys as a line of text. Returns
    /// `None` if the mirror does not cover the environment, or if that does not exist.
    pub fn from_snapshot(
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

    /// Returns the store keys and their values, beginning with the declaration.
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.entries
            .iter()
            .map(|(key, value)| (key.as_bytes(), value.as_bytes()))
    }

    /// Returns the keys that decrypt the secrets, or `None` if this host was not granted them.
    pub fn keyring(&self) -> Option<Keyring> {
        Keyring::from_line(&self.keys)
    }

    /// Returns whether the copy has at least one variable, and all of its variables can be parsed and decrypted.
    pub fn is_usable(&self) -> bool {
        let keyring = self.keyring();
        let can_decrypt = |(key, value)| {
            Stored::parse(value)
                .and_then(|stored| stored.open(key, keyring.as_ref()))
                .is_ok()
        };
        // The first entry is the declaration.
        self.entries.len() > 1 && self.entries().skip(1).all(can_decrypt)
    }

    /// Returns whether a mirror of this store at this revision is at least as new as the copy.
    pub fn is_not_newer_than(&self, cluster_id: u64, revision: i64) -> bool {
        self.cluster_id == cluster_id && self.revision <= revision
    }

    /// Returns whether both copies have the same store, values, keys and [`stands_in`](Self::stands_in). Their
    /// revisions may differ.
    pub fn has_same_content(&self, other: &SavedEnvironment) -> bool {
        (self.cluster_id, self.digest, &self.keys, self.stands_in)
            == (other.cluster_id, other.digest, &other.keys, other.stands_in)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        file::encode_with_checksum(HEADER, self).into()
    }

    pub(crate) fn decode(bytes: &[u8], environment: &Name) -> Result<SavedEnvironment, &'static str> {
        let copy: SavedEnvironment = file::verify_and_decode(HEADER, bytes)?;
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
