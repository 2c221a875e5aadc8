//! Reads the variables of an environment, such as `shop/prod`, for an application on this host.
//!
//! The variables come from the host's mirror or, during an outage, from the saved copy on disk. [`EnvironmentCopy`] is
//! the copy that was chosen. [`Variables`] are its stored values with the host's overrides, and [`ResolvedEnvironment`]
//! is the result of decrypting them and resolving their references to each other.
//!
//! In the store, an environment is a *folder* (a key prefix). The folder's own key holds its *declaration*, and each
//! key below it is a variable.
//!
//! *Overrides* are values that an operator has set on this host alone. A *keyring* holds the encryption keys for
//! secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cfgstore_client::environment::{Declaration, Name, Stored, Text, resolve};
use cfgstore_client::seal::Keyring;
use cfgstore_client::variables::matches;
use cfgstore_client::variables::php::{is_reserved, items};
use cfgstore_client::{Error, ErrorKind, Message, Result, cause};
use cfgstore_link_values::Fingerprint;
use cfgstore_link_values::disk::{DiskCopy, SealedOverrides};
use cfgstore_link_values::edits::{EditableVariables, StoredState};
use cfgstore_mirror::{Entry, Snapshot};
use cfgstore_releases::canary_key;

use crate::sys::coarse_now_ms;
use crate::{MinRevision, Source, from_mirror};

/// An environment as an application sees it.
pub struct ResolvedEnvironment {
    /// The decrypted values, with their references resolved.
    pub values: BTreeMap<String, String>,
    /// The names of the variables that are stored encrypted.
    pub secrets: BTreeSet<String>,
    /// The names that were removed from `values`, because they are reserved: such a variable can control how a program
    /// runs, and the declaration does not allow it.
    pub left_out: Vec<String>,
    /// The fingerprint by which a process reports which version of the environment it uses.
    pub fingerprint: Fingerprint,
}

impl ResolvedEnvironment {
    /// Removes the variables that `allowed` does not match, and returns a message for each. `allowed` is the value of
    /// PHP's setting `cfgstore.env_allow`.
    pub fn retain_allowed(&mut self, allowed: &str) -> Vec<Message> {
        let is_refused = |name: &&String| !matches(name, items(allowed));
        let refused: Vec<String> = self.values.keys().filter(is_refused).cloned().collect();
        self.values.retain(|name, _| refused.binary_search(name).is_err());
        let sentence =
            |name| cause!("{name} is not allowed").hint("remove it, or add it to cfgstore.env_allow");
        refused.iter().map(sentence).collect()
    }
}

/// Returns the declaration and the published variables below [`Name::folder`], in key order.
pub fn environment_entries<'a>(snapshot: &'a Snapshot, folder: &'a str) -> Result<Vec<Entry<'a>>> {
    if !snapshot.covers_prefix(folder.as_bytes()) {
        let message = cause!("this process has no permission to read {folder}")
            .hint("an administrator gives it to a site's user with `cfgctl env link ENV DIR --unix-user USER`, and to this host with `cfgctl env grant`, unless `cfgctl cluster status` names another cause");
        return Err(Error::new(ErrorKind::Denied, message));
    }
    let entries: std::result::Result<_, _> = snapshot.iter_prefix(folder.as_bytes()).collect();
    entries.map_err(|error| from_mirror(&error))
}

/// Returns whether the host holds on to variables of an environment since a restore, or `None` if the snapshot lacks it.
pub fn is_held(snapshot: &Snapshot, environment: &Name) -> Option<bool> {
    let entry = snapshot.get(environment.folder().as_bytes()).ok()??;
    Some(Declaration::parse(entry.value)?.held.is_some())
}

/// Returns a number that changes with the published variables below [`Name::folder`]. With `with_candidates`, it also
/// changes with the values that a gradual release proposes for them.
pub fn digest(snapshot: &Snapshot, folder: &str, with_candidates: bool) -> Result<u64> {
    let digest_below = |prefix: &[u8]| {
        cfgstore_link_values::disk::digest(snapshot, prefix).map_err(|error| from_mirror(&error))
    };
    let of_candidates = if with_candidates {
        digest_below(&canary_key(folder.as_bytes()))?
    } else {
        0
    };
    Ok(digest_below(folder.as_bytes())? ^ of_candidates)
}

/// Returns whether a key lies among the variables of a declared environment.
pub fn is_variable(snapshot: &Snapshot, key: &[u8]) -> bool {
    let folder = Name::of_key(key).map(|(name, _)| name.folder());
    let entry = folder.and_then(|folder| snapshot.get(folder.as_bytes()).ok()?);
    entry.is_some_and(|entry| Declaration::is_entry(entry.key, entry.value))
}

impl Source {
    /// Moves to the mirror's newest snapshot, and returns it.
    pub fn newest(&mut self) -> Result<Arc<Snapshot>> {
        self.advance(
            coarse_now_ms(),
            MinRevision::default(),
            self.options().call_timeout,
        )?;
        Ok(self.snapshot().expect("a view has a snapshot").clone())
    }

    /// Chooses the copy from which a program gets an environment now. This also works during an outage.
    pub fn choose_copy(&mut self, name: &Name) -> Result<EnvironmentCopy> {
        if let Some(saved) = self.saved_copy_if_no_mirror(name)? {
            return Ok(EnvironmentCopy::Saved(saved.into()));
        }
        self.choose_copy_with_mirror(name).or_else(|error| {
            let saved = self.saved_copy_after_error(error, name)?;
            Ok(EnvironmentCopy::Saved(saved.into()))
        })
    }

    /// Chooses between the mirror and the saved copy. Fails if there is no mirror to read.
    fn choose_copy_with_mirror(&mut self, name: &Name) -> Result<EnvironmentCopy> {
        let snapshot = self.newest()?;
        if let Some(saved) = self.saved_copy_if_preferred(&snapshot, name) {
            return Ok(EnvironmentCopy::Saved(saved.into()));
        }
        // No saved copy applies now, but `snapshot` may be outdated. The server may just have published the environment
        // in a newer mirror, and then stopped offering the saved copy in its place. So take the newest snapshot again.
        self.expect_successor();
        self.newest().map(EnvironmentCopy::Mirror)
    }

    /// Returns the published variables in a copy.
    pub fn variables_in(&self, copy: &EnvironmentCopy, name: &Name) -> Result<Variables> {
        match copy {
            EnvironmentCopy::Mirror(snapshot) => {
                self.variables(name, &environment_entries(snapshot, &name.folder())?)
            }
            EnvironmentCopy::Saved(saved) => Variables::from_saved_copy(name, saved),
        }
    }

    /// Parses the result of [`environment_entries`], and adds the keyring of the open mirror.
    pub fn variables(&self, name: &Name, entries: &[Entry<'_>]) -> Result<Variables> {
        Variables::parse(
            name,
            entries.iter().map(|entry| (entry.key, entry.value)),
            self.environment_keyring(name)?,
        )
    }

    /// Returns the variables that a program gets now, including the host's overrides, and the copy that they come from.
    pub fn environment(&mut self, name: &Name) -> Result<(Variables, EnvironmentCopy)> {
        let copy = self.choose_copy(name)?;
        let published = self.variables_in(&copy, name)?;
        let variables = published.overridden_by(&self.overrides(name)?)?;
        Ok((variables, copy))
    }
}

/// The copy from which a host takes an environment.
pub enum EnvironmentCopy {
    /// In shared memory.
    Mirror(Arc<Snapshot>),
    /// On its disk.
    Saved(Box<DiskCopy>),
}

impl EnvironmentCopy {
    /// Like [`digest`]. It is the same for both copies of the same values.
    pub fn digest(&self, name: &Name, with_candidates: bool) -> Result<u64> {
        match self {
            EnvironmentCopy::Mirror(snapshot) => digest(snapshot, &name.folder(), with_candidates),
            EnvironmentCopy::Saved(saved) => Ok(saved.digest),
        }
    }

    /// Like [`Variables::editable`], for `variables` from this copy.
    pub fn editable(&self, variables: &Variables) -> EditableVariables {
        let folder = variables.name.folder();
        let entries = match self {
            EnvironmentCopy::Mirror(snapshot) => environment_entries(snapshot, &folder).unwrap_or_default(),
            EnvironmentCopy::Saved(_) => Vec::new(),
        };
        variables.editable(&entries)
    }
}

/// An environment before it is decrypted.
#[derive(Clone)]
pub struct Variables {
    /// The values by their names.
    pub stored: BTreeMap<String, Stored>,
    /// The names of the variables that come from the host's overrides.
    pub overridden: Vec<String>,
    /// The keys with which this process can decrypt the secrets.
    pub keyring: Option<Keyring>,
    /// See [`SealedOverrides::digest`].
    pub overrides_digest: u64,
    /// The fingerprint of the stored values, without the overrides.
    pub store_fingerprint: Fingerprint,
    /// The environment.
    pub name: Name,
    declaration: Declaration,
}

fn not_found_error(name: &Name, problem: &str) -> Error {
    let hint = format!("compare the name with `cfgctl env list`, or run `cfgctl env import {name}`");
    Error::new(
        ErrorKind::NotFound,
        cause!("the environment {name} {problem}").hint(hint),
    )
}

impl Variables {
    fn parse<'a>(
        name: &Name,
        mut entries: impl Iterator<Item = (&'a [u8], &'a [u8])>,
        keyring: Option<Keyring>,
    ) -> Result<Variables> {
        let folder = name.folder();
        // The declaration is stored under the folder's own key, which sorts before the variables.
        let declaration = entries
            .next()
            .filter(|(key, _)| *key == folder.as_bytes())
            .and_then(|(_, value)| Declaration::parse(value))
            .ok_or_else(|| not_found_error(name, "does not exist"))?;

        let mut stored = BTreeMap::new();
        for (key, value) in entries {
            let variable = String::from_utf8_lossy(&key[folder.len()..]).into_owned();
            let value = Stored::parse(value).map_err(|error| error.of(&variable))?;
            stored.insert(variable, value);
        }

        Ok(Variables {
            store_fingerprint: Fingerprint::of(&stored),
            overrides_digest: 0,
            stored,
            overridden: Vec::new(),
            keyring,
            name: name.clone(),
            declaration,
        })
    }

    /// Reads a saved copy.
    pub fn from_saved_copy(name: &Name, saved: &DiskCopy) -> Result<Variables> {
        Variables::parse(name, saved.entries(), saved.keyring())
    }

    /// Returns the names that this host holds on to since a restore, as in [`Declaration::held`].
    pub fn held(&self) -> Option<&[String]> {
        self.declaration.held.as_deref()
    }

    /// Replaces the stored values with the host's.
    pub fn overridden_by(mut self, sealed: &SealedOverrides) -> Result<Variables> {
        let overrides = sealed.open(&self.name, self.keyring.as_ref())?;
        self.overridden = overrides.keys().cloned().collect();
        self.stored.extend(overrides);
        self.overrides_digest = sealed.digest();
        Ok(self)
    }

    /// Replaces stored values with those that a container or a site keeps on purpose. The fingerprint stays the same,
    /// and a name that is not stored is skipped.
    #[must_use]
    pub fn with_own_values(mut self, values: &BTreeMap<String, String>) -> Variables {
        for (name, value) in values {
            if let Some(stored) = self.stored.get_mut(name) {
                *stored = Stored::Plain(Text::literal(value));
            }
        }
        self
    }

    /// Returns the variables that an application's settings page can change. The `entries` from which they were parsed
    /// have their revisions. A saved copy has none.
    pub fn editable(&self, entries: &[Entry<'_>]) -> EditableVariables {
        let folder_length = self.name.folder().len();
        let mut editable = EditableVariables::new();
        for (name, stored) in &self.stored {
            if !self.overridden.contains(name) {
                let position =
                    entries.binary_search_by_key(&name.as_bytes(), |entry| &entry.key[folder_length..]);
                let state = StoredState::of(
                    name,
                    stored,
                    position.ok().map(|index| entries[index].mod_revision),
                );
                editable.extend(state.map(|state| (name.clone(), state)));
            }
        }
        editable
    }

    /// Returns the fingerprint of these variables, including the overrides. A process reports it as the version that it
    /// uses.
    pub fn fingerprint(&self) -> Fingerprint {
        self.store_fingerprint.with_overrides(self.overrides_digest)
    }

    /// Decrypts one value.
    pub fn open(&self, variable: &str, stored: Stored) -> Result<Text> {
        let text = match stored {
            Stored::Plain(text) => Ok(text),
            secret => secret.open(self.name.key(variable).as_bytes(), self.keyring.as_ref()),
        };
        Ok(text.map_err(|error| error.of(variable))?)
    }

    /// Decrypts the variables and resolves their references. It returns all variables or none, because an application's
    /// default for a missing one could select another database.
    ///
    /// A process may have its own value for a variable. `own_value_of` gets each name and whether it is a secret. A
    /// value that it returns replaces the stored one, also in references.
    pub fn resolve(
        mut self,
        own_value_of: impl Fn(&str, bool) -> Option<String>,
    ) -> Result<ResolvedEnvironment> {
        let mut texts = BTreeMap::new();
        let mut secrets = BTreeSet::new();
        let mut own_values = BTreeMap::new();
        for (variable, stored) in std::mem::take(&mut self.stored) {
            let is_secret = stored.is_secret();
            if is_secret {
                secrets.insert(variable.clone());
            }
            let text = self.open(&variable, stored)?;
            if let Some(own_value) = own_value_of(&variable, is_secret) {
                own_values.insert(variable.clone(), own_value);
            }
            texts.insert(variable, text);
        }

        // A process that replaces a secret does not use the stored version, so it reports a special fingerprint.
        let fingerprint = if has_own_secret(&self.name, &texts, &secrets, &own_values) {
            Fingerprint::OWN_SECRET
        } else {
            self.fingerprint()
        };

        for (variable, own_value) in own_values {
            texts.insert(variable, Text::literal(own_value));
        }
        let (left_out, values): (BTreeMap<_, _>, _) = resolve(&self.name, &texts)?
            .into_iter()
            .partition(|(variable, _)| is_reserved(variable, &self.declaration.allowed));
        if values.is_empty() {
            return Err(not_found_error(&self.name, "has no variables"));
        }
        Ok(ResolvedEnvironment {
            values,
            secrets,
            fingerprint,
            left_out: left_out.into_keys().collect(),
        })
    }
}

/// Returns whether one of a process's `own` values differs from a stored one that is a secret or refers to one.
pub fn has_own_secret(
    name: &Name,
    texts: &BTreeMap<String, Text>,
    secrets: &BTreeSet<String>,
    own: &BTreeMap<String, String>,
) -> bool {
    if !own.keys().any(|variable| texts.contains_key(variable)) {
        return false;
    }

    // If the stored values cannot be resolved, every own value counts as different.
    let stored = resolve(name, texts).unwrap_or_default();
    let mut to_visit: Vec<&str> = own
        .iter()
        .filter(|(variable, own_value)| stored.get(*variable) != Some(own_value))
        .map(|(variable, _)| variable.as_str())
        .collect();

    // Follow the references of the variables that differ.
    let mut reached = BTreeSet::new();
    while let Some(variable) = to_visit.pop() {
        if reached.insert(variable) {
            to_visit.extend(texts.get(variable).into_iter().flat_map(Text::uses));
        }
    }
    reached.iter().any(|variable| secrets.contains(*variable))
}
