//! The values of an environment that a host had before the store was restored from a backup.
//!
//! A restore brings older values back, such as a password that no longer works. The host keeps the *displaced* ones for
//! some days, so that an administrator can import them again.
//!
//! An *environment* is an application's set of variables, and a *saved copy* is the host's copy of one on disk. This
//! file has the same three lines as a saved copy: the heading `cfgstore displaced values 1`, a checksum, and JSON. Its
//! secrets are encrypted with a key of their own, because they may come from several stores, and the environment's key
//! would also open their later values.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{Name, Stored, Text};
use cfgstore_client::seal::{Keyring, managed_id};
use cfgstore_client::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

use crate::{SavedEnvironment, file};

const HEADING: &str = "cfgstore displaced values 1";
const DAY_MS: u64 = 24 * 3_600_000;

/// All variables of an environment, as they were before a restore.
#[derive(Serialize, Deserialize)]
pub struct Displaced {
    /// When the server removes them.
    pub until_unix_ms: u64,
    /// The variables for which the store has neither this value, nor one that was written since the restore.
    pub missing: BTreeSet<String>,
    /// The values.
    pub copy: SavedEnvironment,
}

impl Displaced {
    /// How long a host keeps them.
    pub const KEPT_DAYS: u64 = 7;

    /// Takes the values of the `last` saved copy before a restore. All of them count as missing at first.
    ///
    /// If values from an `earlier` restore are still missing, they win over those of `last`, which then has only the
    /// old values from that restore's backup.
    pub fn of(environment: &Name, last: &SavedEnvironment, earlier: Option<&Displaced>) -> Result<Displaced> {
        let mut variables = open_all(environment, last)?;
        if let Some(earlier) = earlier {
            let kept = open_all(environment, &earlier.copy)?.into_iter();
            variables.extend(kept.filter(|(name, _)| earlier.missing.contains(name)));
        }

        // Encrypt the secrets again, with a key that opens nothing else.
        let keyring = Keyring::generate(&managed_id(0), Vec::new())
            .map_err(|reason| Error::new(ErrorKind::Internal, reason))?;
        let mut copy = SavedEnvironment {
            keys: keyring.to_line().to_string(),
            stands_in: None,
            ancestors: Vec::new(),
            ..last.clone()
        };
        let missing = variables.keys().cloned().collect();
        for (name, Variable { text, is_secret }) in variables {
            let key = environment.key(&name);
            let stored = if is_secret {
                Stored::seal(key.as_bytes(), text, &keyring)?
            } else {
                Stored::Plain(text)
            };
            let encoded = String::from_utf8_lossy(&stored.encode()).into_owned();
            copy.entries.insert(key, encoded);
        }

        Ok(Displaced {
            until_unix_ms: cfgstore_os::now_unix_ms() + Displaced::KEPT_DAYS * DAY_MS,
            missing,
            copy,
        })
    }

    /// Removes each variable from [`missing`](Self::missing) that has the same value in the `present` copy.
    pub fn note_equal(&mut self, environment: &Name, present: &SavedEnvironment) {
        // A variable that is absent or cannot be decrypted gives `None`.
        let text_in = |copy, name: &str| match open(environment, copy, name) {
            Ok(Some(variable)) => Some(variable.text),
            Ok(None) | Err(_) => None,
        };
        self.missing
            .retain(|name| text_in(&self.copy, name) != text_in(present, name));
    }

    /// Removes each variable from [`missing`](Self::missing) that was written after the backup's revision. `present`
    /// must come from the live store, because a copy from a file lacks the revisions of its entries.
    pub fn note_rewritten(&mut self, environment: &Name, present: &SavedEnvironment, backup_revision: i64) {
        self.missing.retain(|name| {
            let written = present.mod_revisions.get(&environment.key(name));
            written.is_none_or(|revision| *revision <= backup_revision)
        });
    }

    /// Returns whether any of the values is a secret.
    pub fn has_secrets(&self) -> bool {
        let mut values = self.copy.entries().map(|(_, value)| Stored::parse(value));
        values.any(|parsed| parsed.is_ok_and(|stored| stored.is_secret()))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        file::with_checksum(HEADING, self).into()
    }

    pub(crate) fn decode(bytes: &[u8], environment: &Name) -> std::result::Result<Displaced, &'static str> {
        let displaced: Displaced = file::checked(HEADING, bytes)?;
        displaced.copy.check_environment(environment)?;
        Ok(displaced)
    }
}

struct Variable {
    text: Text,
    is_secret: bool,
}

/// Decrypts one variable of a copy. Returns `None` if the copy lacks it.
fn open(environment: &Name, copy: &SavedEnvironment, name: &str) -> Result<Option<Variable>> {
    let key = environment.key(name);
    let Some(value) = copy.entries.get(&key) else {
        return Ok(None);
    };

    let stored = Stored::parse(value.as_bytes()).map_err(|problem| problem.of(name))?;
    let is_secret = stored.is_secret();
    let opened = stored.open(key.as_bytes(), copy.keyring().as_ref());
    let text = opened.map_err(|problem| problem.of(name))?;
    Ok(Some(Variable { text, is_secret }))
}

/// Decrypts all variables of a copy.
fn open_all(environment: &Name, copy: &SavedEnvironment) -> Result<BTreeMap<String, Variable>> {
    let folder = environment.folder();
    let names = copy.entries.keys().filter_map(|key| key.strip_prefix(&folder));

    let mut variables = BTreeMap::new();
    // The empty name is the entry that declares the environment, and no variable.
    for name in names.filter(|name| !name.is_empty()) {
        let opened = open(environment, copy, name)?;
        variables.extend(opened.map(|variable| (name.to_owned(), variable)));
    }
    Ok(variables)
}
