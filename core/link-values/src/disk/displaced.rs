//! The values of an environment that a host had before the store was restored from a backup.
//!
//! A restore brings older values back, such as a password that no longer works. The host keeps the *displaced* ones for
//! some days, so that an administrator can import them again.
//!
//! An *environment* is an application's set of variables, and a *saved copy* is the host's copy of one on disk. The
//! file of displaced values has three lines: the header `cfgstore displaced values 1`, a checksum, and JSON.
//!
//! A second restore must not lose the values that the first one displaced:
//!
//! 1. A backup is made while the password is `old`. Later the password is changed to `new`.
//! 2. The backup is restored. The store has `old` again, and the host keeps `new` as displaced.
//! 3. Before anybody imports `new`, the store is restored again. The host's saved copy has `old` by now, but the
//!    displaced value stays `new`.
//!
//! The secrets in the file are encrypted with a fresh key, which is in the same file. So the encryption does not
//! protect them from a reader of the file; its mode 0600 does. The fresh key keeps the environment's own key out of the
//! file, because that key would also decrypt later values. It also gives one key to secrets from several restores.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{Name, Stored, Text};
use cfgstore_client::seal::{Keyring, managed_id};
use cfgstore_client::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

use super::{SavedEnvironment, file};

const HEADER: &str = "cfgstore displaced values 1";
const DAY_MS: u64 = 24 * 3_600_000;

/// All variables of an environment, as they were before a restore.
#[derive(Serialize, Deserialize)]
pub struct DisplacedValues {
    /// The time at which the server removes these values.
    pub until_unix_ms: u64,
    /// The names of the variables that may still need an import. A name leaves this set once the store has the
    /// displaced value again, or somebody has written the variable since the restore.
    pub missing: BTreeSet<String>,
    /// The displaced values, in the form of a saved copy.
    pub copy: SavedEnvironment,
}

impl DisplacedValues {
    /// The number of days for which a host keeps displaced values.
    pub const RETENTION_DAYS: u64 = 7;

    /// Takes the values of the `last` saved copy before a restore. All of them count as missing at first.
    ///
    /// `earlier` has the values that a previous restore displaced, if any. Those that are still missing win over
    /// `last`, as in step 3 of the module's example.
    pub fn from_saved_copy(
        environment: &Name,
        last: &SavedEnvironment,
        earlier: Option<&DisplacedValues>,
    ) -> Result<DisplacedValues> {
        let mut variables = decrypt_all(environment, last)?;
        if let Some(earlier) = earlier {
            let kept = decrypt_all(environment, &earlier.copy)?.into_iter();
            variables.extend(kept.filter(|(name, _)| earlier.missing.contains(name)));
        }

        // Encrypt the secrets again, with a fresh key. A keyring needs an id for its key, so it gets the id with the
        // number 0.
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
            let store_key = environment.key(&name);
            let stored = if is_secret {
                Stored::seal(store_key.as_bytes(), text, &keyring)?
            } else {
                Stored::Plain(text)
            };
            let encoded = String::from_utf8_lossy(&stored.encode()).into_owned();
            copy.entries.insert(store_key, encoded);
        }

        Ok(DisplacedValues {
            until_unix_ms: cfgstore_os::now_unix_ms() + DisplacedValues::RETENTION_DAYS * DAY_MS,
            missing,
            copy,
        })
    }

    /// Removes each variable from [`missing`](Self::missing) whose displaced value equals its value in `current`, a
    /// copy of the environment from the restored store.
    pub fn clear_missing_if_equal(&mut self, environment: &Name, current: &SavedEnvironment) {
        // A variable that is absent or cannot be decrypted gives `None`.
        let text_in = |copy, name: &str| match decrypt(environment, copy, name) {
            Ok(Some(variable)) => Some(variable.text),
            Ok(None) | Err(_) => None,
        };
        self.missing
            .retain(|name| text_in(&self.copy, name) != text_in(current, name));
    }

    /// Removes each variable from [`missing`](Self::missing) that was written after the backup's revision. `current`
    /// must come from the live store, because a copy from a file lacks the revisions of its entries.
    pub fn clear_missing_if_rewritten(
        &mut self,
        environment: &Name,
        current: &SavedEnvironment,
        backup_revision: i64,
    ) {
        self.missing.retain(|name| {
            let written = current.mod_revisions.get(&environment.key(name));
            written.is_none_or(|revision| *revision <= backup_revision)
        });
    }

    /// Returns whether any of the values is a secret.
    pub fn has_secrets(&self) -> bool {
        let mut values = self.copy.entries().map(|(_, value)| Stored::parse(value));
        values.any(|parsed| parsed.is_ok_and(|stored| stored.is_secret()))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        file::encode_with_checksum(HEADER, self).into()
    }

    pub(crate) fn decode(
        bytes: &[u8],
        environment: &Name,
    ) -> std::result::Result<DisplacedValues, &'static str> {
        let displaced: DisplacedValues = file::verify_and_decode(HEADER, bytes)?;
        displaced.copy.check_environment(environment)?;
        Ok(displaced)
    }
}

/// A decrypted variable.
struct Variable {
    text: Text,
    is_secret: bool,
}

/// Decrypts one variable of a copy. Returns `None` if the copy lacks it.
fn decrypt(environment: &Name, copy: &SavedEnvironment, name: &str) -> Result<Option<Variable>> {
    let store_key = environment.key(name);
    let Some(value) = copy.entries.get(&store_key) else {
        return Ok(None);
    };

    let stored = Stored::parse(value.as_bytes()).map_err(|problem| problem.of(name))?;
    let is_secret = stored.is_secret();
    let opened = stored.open(store_key.as_bytes(), copy.keyring().as_ref());
    let text = opened.map_err(|problem| problem.of(name))?;
    Ok(Some(Variable { text, is_secret }))
}

/// Decrypts all variables of a copy.
fn decrypt_all(environment: &Name, copy: &SavedEnvironment) -> Result<BTreeMap<String, Variable>> {
    let folder = environment.folder();
    let names = copy.entries.keys().filter_map(|key| key.strip_prefix(&folder));

    let mut variables = BTreeMap::new();
    // The empty name is the entry that declares the environment, and no variable.
    for name in names.filter(|name| !name.is_empty()) {
        let opened = decrypt(environment, copy, name)?;
        variables.extend(opened.map(|variable| (name.to_owned(), variable)));
    }
    Ok(variables)
}
