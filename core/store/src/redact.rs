//! Removes a secret that was stored by mistake from the history of its key.
//!
//! A redaction replaces the old values of keys with placeholders, in both places that keep them: the *watch history* of
//! old revisions, and the *change log* of who changed each key. The present value stays, and so do the revisions and
//! the authors of the changes.

use std::collections::BTreeSet;
use std::iter::successors;

use bytes::Bytes;
use cfgstore_common::namespace::REDACTION_KEY;
use cfgstore_common::redacted::{is_placeholder, placeholder};
use cfgstore_environment::Stored;

use crate::command::Redaction;
use crate::error::CommandError;
use crate::feature::FeatureLevel;
use crate::key::KeyRange;
use crate::record::Record;
use crate::state::State;
use crate::txn::{self, Authority};
use crate::write::{Origin, Writer, expiring_cost_bytes, record_cost_bytes};

/// Which old values a redaction removes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RedactionScope {
    /// Only plaintext is removed. The encrypted secrets of an environment stay, so that a rollback can still use them.
    #[default]
    Plaintext,
    /// All old values are removed.
    SecretsToo,
}

impl State {
    /// Returns the revision of the last redaction, if there was one.
    pub fn last_redaction(&self) -> Option<i64> {
        let record = self.get(REDACTION_KEY)?;
        // Until the store has the feature level for redactions, this is an ordinary key that a client may have written.
        self.is_server_key(REDACTION_KEY).then(|| record.mod_revision())
    }

    /// Returns whether a redaction has removed the value of a record.
    #[inline]
    pub fn is_redacted(&self, record: &Record) -> bool {
        self.is_placeholder(record.value()) && self.is_old_version(record)
    }

    /// Returns whether a redaction would remove this value if it were an old one. A placeholder has been removed
    /// already.
    pub fn is_redactable(&self, key: &[u8], value: &[u8], values: RedactionScope) -> bool {
        let is_kept = values == RedactionScope::Plaintext
            && self.environment_of(KeyRange::Single(key)).is_some()
            && Stored::parse(value).is_ok_and(|variable| variable.is_secret());
        !is_kept && !is_placeholder(value)
    }

    /// Returns the key and the revision of each old value that a redaction of these keys would remove.
    pub fn redactable(&self, keys: KeyRange<'_>, values: RedactionScope) -> BTreeSet<(&[u8], i64)> {
        // Look in both places: the change log, and the watch history (`retained_puts`).
        let logged = self.all_logged_changes().map(|change| &change.record);
        let logged_in_range = logged.filter(|record| keys.contains(record.key()));
        let records = logged_in_range.chain(self.retained_puts(keys));
        records
            .filter(|record| self.should_redact(record, values))
            .map(|record| (record.key(), record.mod_revision()))
            .collect()
    }

    /// Checks that a value to be written is not the placeholder of a redacted one, as it could be in a rollback.
    ///
    /// # Errors
    /// [`CommandError::Redacted`] if it is a placeholder.
    #[inline]
    pub fn check_not_redacted(&self, key: &[u8], value: &[u8]) -> Result<(), CommandError> {
        if self.is_placeholder(value) {
            return Err(CommandError::Redacted {
                key: Bytes::copy_from_slice(key),
            });
        }
        Ok(())
    }

    #[inline]
    fn is_placeholder(&self, value: &[u8]) -> bool {
        self.feature_level >= FeatureLevel::Environments && is_placeholder(value)
    }

    fn is_old_version(&self, record: &Record) -> bool {
        self.get(record.key()).map(Record::mod_revision) != Some(record.mod_revision())
    }

    /// Returns whether a redaction removes this record's value. A deletion has none, and a present value stays.
    fn should_redact(&self, record: &Record, values: RedactionScope) -> bool {
        !record.is_tombstone()
            && self.is_old_version(record)
            && self.is_redactable(record.key(), record.value(), values)
    }

    /// Applies a redaction: it runs the command's transaction, and then replaces the old values of its keys.
    pub(crate) fn redact(&mut self, by: Origin<'_>, redaction: &Redaction) -> Result<(), CommandError> {
        // `path` has the result of each transaction's comparisons, the outermost first.
        let path = txn::plan(self, &redaction.txn, Authority::Server)?;
        let comparisons_hold = path[0];
        if !comparisons_hold {
            return Err(CommandError::ValuesChanged);
        }
        txn::execute(&mut Writer::new(self, by), &redaction.txn, &path);

        let keys = BTreeSet::from_iter(redaction.keys.iter().map(|key| &key[..]));
        self.erase_old_values(&keys, redaction.values);
        Ok(())
    }

    /// Replaces the old values of keys with placeholders.
    pub(crate) fn erase_old_values(&mut self, keys: &BTreeSet<&[u8]>, values: RedactionScope) {
        // The old values are looked up in a copy, while this state changes.
        let before = self.clone();

        // In the watch history, an old value is stored with the record that has replaced it, its `successor`. So walk
        // through each key's versions, the newest first, and replace the previous value of each.
        let versions = |key: &&[u8]| successors(before.newest(key), |record| before.predecessor(record));
        for successor in keys.iter().flat_map(versions) {
            if let Some(old) = before.previous(successor)
                && before.should_redact(old, values)
            {
                let new = with_placeholder(old);
                self.size_bytes = self.size_bytes + record_cost_bytes(&new) - record_cost_bytes(old);
                self.expiring_bytes =
                    self.expiring_bytes + expiring_cost_bytes(&new) - expiring_cost_bytes(old);
                self.log.replace_superseded(successor.seq(), &new);
            }
        }

        // Then do the same in the change log.
        let logged = before.all_logged_changes().map(|change| &change.record);
        let old = logged.filter(|record| keys.contains(record.key()) && before.should_redact(record, values));
        self.change_log
            .replace_values(old.map(with_placeholder), self.feature_level);
    }
}

/// Returns the same record with a placeholder for its value.
fn with_placeholder(old: &Record) -> Record {
    Record::new(
        old.key(),
        &placeholder(old.mod_revision()),
        &old.meta(),
        old.skip(),
        Some(old),
    )
}
