//! Makes the [displaced](Purpose::Displaced) copy of an environment, and tracks which of its values the store lacks.
//!
//! A restore brings older values back, such as a password that no longer works. The host keeps the newer ones for some
//! days. A second restore must not lose the values that the first one displaced:
//!
//! 1. A backup is made while the password is `old`. Later the password is changed to `new`.
//! 2. The backup is restored. The store has `old` again, and the host keeps `new` as displaced.
//! 3. Before anybody imports `new`, the store is restored again. The host's saved copy has `old` by now, but the
//!    displaced value stays `new`.
//!
//! The secrets in the file are encrypted with a fresh key, which is in the same file. So the encryption does not
//! protect them from a reader of the file; its mode 0600 does. The fresh key keeps the environment's own key out of the
//! file, because that key would also decrypt later values. It also gives one key to secrets from several restores.

use cfgstore_client::Result;

use super::{DiskCopy, Purpose};

/// The number of days for which a host keeps a displaced copy.
pub const DISPLACED_RETENTION_DAYS: u64 = 7;
const DAY_MS: u64 = 24 * 3_600_000;

impl DiskCopy {
    /// Turns the last copy before a restore into a displaced one. All of its values count as missing at first.
    ///
    /// `earlier` is the copy that a previous restore displaced, if any. Its values win if they are still missing, as in
    /// step 3 of the module's example.
    pub fn to_displaced(&self, earlier: Option<&DiskCopy>) -> Result<DiskCopy> {
        let mut variables = self.decrypt_all()?;
        if let Some(earlier) = earlier {
            let kept = earlier.decrypt_all()?.into_iter();
            variables.extend(kept.filter(|(name, _)| earlier.missing.contains(name)));
        }

        let mut displaced = DiskCopy {
            purpose: Purpose::Displaced,
            stands_in: None,
            ancestors: Vec::new(),
            until_unix_ms: cfgstore_os::now_unix_ms() + DISPLACED_RETENTION_DAYS * DAY_MS,
            missing: variables.keys().cloned().collect(),
            ..self.clone()
        };
        displaced.store_under_new_key(variables)?;
        Ok(displaced)
    }

    /// Removes each variable from [`missing`](Self::missing) whose displaced value equals its value in `current`, a
    /// copy of the environment from the restored store.
    pub fn clear_missing_if_equal(&mut self, current: &DiskCopy) {
        // A variable that is absent or cannot be decrypted gives `None`.
        let text_in = |copy: &DiskCopy, name: &str| match copy.decrypt(name) {
            Ok(Some(variable)) => Some(variable.text),
            Ok(None) | Err(_) => None,
        };
        let mut missing = std::mem::take(&mut self.missing);
        missing.retain(|name| text_in(self, name) != text_in(current, name));
        self.missing = missing;
    }

    /// Removes each variable from [`missing`](Self::missing) that was written after the backup's revision. `current`
    /// must come from the live store, because a copy from a file lacks the revisions of its entries.
    pub fn clear_missing_if_rewritten(&mut self, current: &DiskCopy, backup_revision: i64) {
        self.missing.retain(|name| {
            let written = current.mod_revisions.get(&current.environment.key(name));
            written.is_none_or(|revision| *revision <= backup_revision)
        });
    }
}
