//! [`DiskCopy`], the one type of all copies of an environment on disk.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{Declaration, Name, Problem, Stored, Text};
use cfgstore_client::seal::{Keyring, managed_id};
use cfgstore_client::{Error, ErrorKind};
use cfgstore_mirror::{Entry, ReadError, Snapshot};
use serde::{Deserialize, Serialize};

use super::Purpose;

/// The variables of an environment at one revision, with the encryption keys of its secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct DiskCopy {
    /// Why it is kept. That decides the place and the format of its file.
    pub purpose: Purpose,
    /// The name of the environment.
    pub environment: Name,
    /// The id of the store.
    pub cluster_id: u64,
    /// If that store was restored from a backup, the ids of the stores from which it descends.
    pub ancestors: Vec<u64>,
    /// A revision at which the values were current.
    pub revision: i64,
    /// The [`digest`] of the values in the mirror.
    pub digest: u64,
    /// Why programs must use this copy even though the mirror is up to date. It is normally `None`, and an up-to-date
    /// mirror then takes precedence. A displaced copy has a reason until the host can use the restored environment.
    pub stands_in: Option<FallbackReason>,
    /// The keys that decrypt the secrets, as the mirror offers them. It is empty if this host was not granted them.
    pub keys: String,
    /// The environment's entries by their store keys. The first is the *declaration*, whose key is the environment's
    /// prefix itself, and which marks that prefix as an environment. The others are the variables.
    pub(super) entries: BTreeMap<String, String>,
    /// The revision at which each entry was last written. It is empty in a copy that was read from a file.
    pub(super) mod_revisions: BTreeMap<String, i64>,

    /// In a displaced copy, the time at which the server removes it. A held one has the highest number.
    pub until_unix_ms: u64,
    /// In a displaced copy, the names of the variables that differ from the backup's, and that nobody has written since.
    pub missing: BTreeSet<String>,
    /// In a displaced copy, what the host's access rules could read, and the restored store has not given them.
    pub loans: Vec<Loan>,

    /// In an exported copy, the time of the export.
    pub exported_unix_ms: u64,
    /// In an exported copy, the certificates of the cluster's CAs. A join token names one of them.
    pub authorities: Vec<String>,
}

/// The reason why a running store cannot serve an environment, although nobody has deleted it or revoked this host's
/// access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FallbackReason {
    /// The store lacks the environment, because a single host has joined a cluster, or has lost its data.
    Environment,
    /// The cluster's servers have lost the master key, and so cannot decrypt the secrets.
    MasterKey,
}

/// The rights to an environment that an access rule keeps after a restore. Its fields are those of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loan {
    /// The name of the rule.
    pub rule: String,
    /// The roles that gave it these rights. It needs all of them.
    pub roles: Vec<String>,
    /// The environment's folder or some of its variables, as pairs of a key and the end of its range.
    pub ranges: Vec<(String, String)>,
    /// Whether the rule gets the encryption keys.
    pub has_keys: bool,
}

/// A decrypted variable.
#[derive(Clone, PartialEq, Eq)]
pub struct PlainVariable {
    /// Its value, with unresolved references.
    pub text: Text,
    /// Whether the store encrypts it.
    pub is_secret: bool,
}

/// Returns a hash that changes with the entries below `folder`, which is a prefix of keys.
pub fn digest(snapshot: &Snapshot, folder: &[u8]) -> Result<u64, ReadError> {
    // No name has the highest byte, so this range covers the whole folder.
    snapshot.digest(folder, &[folder, &[u8::MAX]].concat())
}

impl DiskCopy {
    pub(super) fn empty(purpose: Purpose, environment: &Name) -> DiskCopy {
        DiskCopy {
            purpose,
            environment: environment.clone(),
            cluster_id: 0,
            ancestors: Vec::new(),
            revision: 0,
            digest: 0,
            stands_in: None,
            keys: String::new(),
            entries: BTreeMap::new(),
            mod_revisions: BTreeMap::new(),
            until_unix_ms: 0,
            missing: BTreeSet::new(),
            loans: Vec::new(),
            exported_unix_ms: 0,
            authorities: Vec::new(),
        }
    }

    /// Copies an environment from a snapshot of the mirror. `keys` are its encryption keys as a line of text. Returns
    /// `None` if the mirror does not cover the environment, or if that does not exist.
    pub fn from_snapshot(
        purpose: Purpose,
        environment: &Name,
        snapshot: &Snapshot,
        keys: String,
    ) -> Result<Option<DiskCopy>, ReadError> {
        let folder = environment.folder().into_bytes();
        if !snapshot.covers_prefix(&folder) {
            return Ok(None);
        }
        let declaration = snapshot.get(&folder)?;
        if !declaration.is_some_and(|entry| Declaration::is_entry(entry.key, entry.value)) {
            return Ok(None);
        }

        let found: Vec<_> = snapshot.iter_prefix(&folder).collect::<Result<_, _>>()?;
        Ok(Some(DiskCopy {
            cluster_id: snapshot.cluster_id(),
            revision: snapshot.revision(),
            digest: digest(snapshot, &folder)?,
            ..DiskCopy::from_entries(purpose, environment, found.into_iter(), keys)
        }))
    }

    /// Copies the entries below an environment's folder. The caller sets the store and the revision.
    pub fn from_entries<'a>(
        purpose: Purpose,
        environment: &Name,
        entries: impl Iterator<Item = Entry<'a>>,
        keys: String,
    ) -> DiskCopy {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut copy = DiskCopy {
            keys,
            ..DiskCopy::empty(purpose, environment)
        };
        for entry in entries {
            copy.entries.insert(text(entry.key), text(entry.value));
            copy.mod_revisions.insert(text(entry.key), entry.mod_revision);
        }
        copy
    }

    /// Makes a copy of decrypted variables, with the secrets under a new key. The caller sets its store and revision.
    pub fn from_plaintext(
        purpose: Purpose,
        environment: &Name,
        declaration: String,
        variables: BTreeMap<String, PlainVariable>,
    ) -> Result<DiskCopy, Error> {
        let mut copy = DiskCopy::empty(purpose, environment);
        copy.entries.insert(environment.folder(), declaration);
        copy.store_under_new_key(variables, 0)?;
        Ok(copy)
    }

    /// Stores variables, and replaces the copy's keys with a new one, whose id has `key_number`. So `variables` must
    /// include all of its secrets.
    pub(super) fn store_under_new_key(
        &mut self,
        variables: BTreeMap<String, PlainVariable>,
        key_number: u64,
    ) -> Result<(), Error> {
        let keyring = Keyring::generate(&managed_id(key_number), Vec::new())
            .map_err(|reason| Error::new(ErrorKind::Internal, reason))?;
        self.keys = keyring.to_line().to_string();
        (variables.into_iter()).try_for_each(|(name, variable)| self.set_variable(&name, Some(variable)))
    }

    /// Stores a variable under the copy's own key, or deletes it.
    pub(super) fn set_variable(&mut self, name: &str, variable: Option<PlainVariable>) -> Result<(), Error> {
        let store_key = self.environment.key(name);
        let Some(PlainVariable { text, is_secret }) = variable else {
            self.entries.remove(&store_key);
            return Ok(());
        };
        let stored = if is_secret {
            let keyring = self.keyring().ok_or_else(|| Problem::NoKey.of(name))?;
            Stored::seal(store_key.as_bytes(), text, &keyring)?
        } else {
            Stored::Plain(text)
        };
        let encoded = String::from_utf8_lossy(&stored.encode()).into_owned();
        self.entries.insert(store_key, encoded);
        Ok(())
    }

    /// Returns the store keys and their values, beginning with the declaration.
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.entries
            .iter()
            .map(|(key, value)| (key.as_bytes(), value.as_bytes()))
    }

    /// Returns the names of the variables.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let folder = self.environment.folder();
        let names = self
            .entries
            .keys()
            .filter_map(move |key| key.strip_prefix(&folder));
        // The declaration has the empty name.
        names.filter(|name| !name.is_empty())
    }

    /// Returns the keys that decrypt the secrets, or `None` if this host was not granted them.
    pub fn keyring(&self) -> Option<Keyring> {
        Keyring::from_line(&self.keys)
    }

    /// Decrypts one variable. Returns `None` if the copy lacks it.
    pub(super) fn decrypt(&self, name: &str) -> Result<Option<PlainVariable>, Error> {
        let store_key = self.environment.key(name);
        let Some(value) = self.entries.get(&store_key) else {
            return Ok(None);
        };

        let stored = Stored::parse(value.as_bytes()).map_err(|problem| problem.of(name))?;
        let is_secret = stored.is_secret();
        let opened = stored.open(store_key.as_bytes(), self.keyring().as_ref());
        let text = opened.map_err(|problem| problem.of(name))?;
        Ok(Some(PlainVariable { text, is_secret }))
    }

    pub(super) fn decrypt_all(&self) -> Result<BTreeMap<String, PlainVariable>, Error> {
        let mut variables = BTreeMap::new();
        for name in self.names() {
            variables.extend(self.decrypt(name)?.map(|variable| (name.to_owned(), variable)));
        }
        Ok(variables)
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

    /// Returns whether any of the values is a secret.
    pub fn has_secrets(&self) -> bool {
        let mut values = self.entries().map(|(_, value)| Stored::parse(value));
        values.any(|parsed| parsed.is_ok_and(|stored| stored.is_secret()))
    }

    /// Returns whether a mirror of this store at this revision is at least as new as the copy.
    pub fn is_not_newer_than(&self, cluster_id: u64, revision: i64) -> bool {
        self.cluster_id == cluster_id && self.revision <= revision
    }

    /// Returns whether both copies have the same store, values, keys and [`stands_in`](Self::stands_in). Their
    /// revisions may differ.
    pub fn has_same_content(&self, other: &DiskCopy) -> bool {
        (self.cluster_id, self.digest, &self.keys, self.stands_in)
            == (other.cluster_id, other.digest, &other.keys, other.stands_in)
    }
}
