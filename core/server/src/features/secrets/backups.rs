//! Chooses the master key that protects a member's backups, and says when they are not sealed.
//!
//! A sealed backup is useless without its key. So a store seals only the private keys of its CA, until an administrator
//! has shown a copy of the master key, the *recovery key*. From then on it seals everything, or takes no backup.

use cfgstore_client::seal::master::{BackupKey, CHECKS_KEY, MasterKeys, SEALING_CHECK_KEY};
use cfgstore_store::State;
use cfgstore_vocabulary::{Finding, Topic, codes};

use super::keys::{ensure_master_key, fetch_missing_master_keys};
use super::wording::{EARLIER_KEY_SEALS_BACKUPS, SAVE_RECOVERY_KEY, UNSEALED_BACKUPS};
use crate::context::Context;
use crate::features::change_sets::role_guard::is_store_unwritten;
use crate::secrets::{SAVED_CHECK_KEY, current_master_key_check, key_record_value};

/// Returns the check of the key that seals whole backups, or `None` while they are not sealed.
///
/// A member of 0.6.0 that replaces the master key updates only the record `saved`. The replaced key may have leaked, so
/// the new one takes over as soon as that record says that the administrator has it.
fn choose_sealing_check<'a>(current: &'a [u8], saved: &[u8], sealing: &'a [u8]) -> Option<&'a [u8]> {
    if sealing.is_empty() {
        return None;
    }
    Some(if saved == current { current } else { sealing })
}

fn sealing_check(state: &State) -> Option<&[u8]> {
    choose_sealing_check(
        current_master_key_check(state),
        key_record_value(state, SAVED_CHECK_KEY),
        key_record_value(state, SEALING_CHECK_KEY),
    )
}

impl Context {
    /// Returns how a backup of `state` is protected.
    pub fn backup_key(&self, state: &State) -> BackupKey {
        let sealing = sealing_check(state);
        let check = sealing.unwrap_or_else(|| current_master_key_check(state));
        BackupKey {
            master: self.secrets.matching_master_keys(check),
            seals_everything: sealing.is_some(),
        }
    }

    /// Returns those of the store's master keys that this member has, which open its earlier backups too.
    pub fn master_keys(&self) -> MasterKeys {
        let state = self.member.state();
        self.secrets
            .matching_master_keys(key_record_value(&state, CHECKS_KEY))
    }

    /// Tries to get the key for the next backup, if this is a cluster's member and lacks it. It creates a key only if no
    /// other member can have one, and no secret depends on it.
    pub async fn obtain_backup_key(&self) {
        let state = self.member.state();
        if self.config.node.is_none() || !self.backup_key(&state).master.is_empty() {
            return;
        }
        let result = if current_master_key_check(&state).is_empty() || self.member.members().len() == 1 {
            let recovery_key_is_lost = false;
            ensure_master_key(self, recovery_key_is_lost).await.map(drop)
        } else {
            fetch_missing_master_keys(self).await.map(drop)
        };
        if let Err(error) = result {
            tracing::warn!(
                reason = error.message(),
                "this member lacks the master key for its backups"
            );
        }
    }

    /// Returns a finding unless the current master key seals whole backups. It is only advice, because the cluster
    /// works. `cfgctl doctor` raises its level.
    pub(crate) fn unsealed_backups_finding(&self, state: &State) -> Option<Finding> {
        let current = current_master_key_check(state);
        let message = match sealing_check(state) {
            Some(check) if check == current => return None,
            Some(_) => EARLIER_KEY_SEALS_BACKUPS,
            None => UNSEALED_BACKUPS,
        };
        if self.config.node.is_some() || !current.is_empty() {
            return Some(Topic::Backup.advice(codes::UNSEALED_BACKUPS, message, SAVE_RECOVERY_KEY));
        }

        let supervisor = self.config.supervisor.as_ref()?;
        if !supervisor.backups.borrow().is_enabled || is_store_unwritten(state) {
            return None;
        }
        Some(Topic::Backup.advice(codes::NO_MASTER_KEY, message, SAVE_RECOVERY_KEY))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_are_sealed_only_with_a_key_that_the_administrator_has() {
        for (situation, current, saved, sealing, expected) in [
            ("no master key", "", "", "", None),
            ("never saved", "a", "", "", None),
            ("saved only with 0.6.0", "a", "a", "", None),
            ("saved", "a", "a", "a", Some("a")),
            ("replaced", "b", "b", "b", Some("b")),
            ("replaced by a member of 0.6.0", "b", "b", "a", Some("b")),
            ("lost, and its successor is not saved", "b", "a", "a", Some("a")),
            ("no single file has all keys", "b", "", "b", Some("b")),
        ] {
            let chosen = choose_sealing_check(current.as_bytes(), saved.as_bytes(), sealing.as_bytes());
            assert_eq!(chosen, expected.map(str::as_bytes), "{situation}");
        }
    }
}
