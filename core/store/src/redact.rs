//! Replaces the old values of keys with placeholders, in the watch history and in the change log.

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
pub enum Redacting {
    /// The secrets of an environment stay for a rollback.
    #[default]
    Plaintext,
    /// All go.
    SecretsToo,
}

impl State {
    /// Returns the revision of the last redaction, if there was one.
    pub fn last_redaction(&self) -> Option<i64> {
        let record = self.get(REDACTION_KEY)?;
        self.is_server_key(REDACTION_KEY).then(|| record.mod_revision())
    }

    /// Returns whether a redaction has removed the value of a record.
    #[inline]
    pub fn is_redacted(&self, record: &Record) -> bool {
        self.is_placeholder(record.value()) && self.is_superseded(record)
    }

    /// Returns whether a redaction removes such a value.
    pub fn is_redactable(&self, key: &[u8], value: &[u8], values: Redacting) -> bool {
        let is_kept = values == Redacting::Plaintext
            && self.environment_of(KeyRange::Single(key)).is_some()
            && Stored::parse(value).is_ok_and(|it| it.is_secret());
        !is_kept && !is_placeholder(value)
    }

    /// Returns the key and the revision of each old value that a redaction of these keys would remove.
    pub fn redactable(&self, keys: KeyRange<'_>, values: Redacting) -> BTreeSet<(&[u8], i64)> {
        let logged = self
            .all_logged_changes()
            .map(|it| &it.record)
            .filter(|it| keys.contains(it.key()));
        let all = logged.chain(self.retained_puts(keys));
        all.filter(|it| self.loses_value(it, values))
            .map(|it| (it.key(), it.mod_revision()))
            .collect()
    }

    /// Checks that a value may be written.
    ///
    /// # Errors
    /// [`CommandError::Redacted`] if it is a placeholder.
    #[inline]
    pub fn check_not_redacted(&self, key: &[u8], value: &[u8]) -> Result<(), CommandError> {
        match self.is_placeholder(value) {
            true => Err(CommandError::Redacted {
                key: Bytes::copy_from_slice(key),
            }),
            false => Ok(()),
        }
    }

    #[inline]
    fn is_placeholder(&self, value: &[u8]) -> bool {
        self.feature_level >= FeatureLevel::Environments && is_placeholder(value)
    }

    fn is_superseded(&self, record: &Record) -> bool {
        self.get(record.key()).map(Record::mod_revision) != Some(record.mod_revision())
    }

    fn loses_value(&self, record: &Record, values: Redacting) -> bool {
        !record.is_tombstone()
            && self.is_superseded(record)
            && self.is_redactable(record.key(), record.value(), values)
    }

    pub(crate) fn redact(&mut self, by: Origin<'_>, redaction: &Redaction) -> Result<(), CommandError> {
        let path = txn::plan(self, &redaction.txn, Authority::Server)?;
        if !path[0] {
            return Err(CommandError::ValuesChanged);
        }
        txn::execute(&mut Writer::new(self, by), &redaction.txn, &path);

        let (before, keys) = (
            self.clone(),
            BTreeSet::from_iter(redaction.keys.iter().map(|it| &it[..])),
        );
        let versions = |key: &&[u8]| successors(before.newest(key), |it| before.predecessor(it));
        for successor in keys.iter().flat_map(versions) {
            if let Some(old) = before
                .previous(successor)
                .filter(|it| before.loses_value(it, redaction.values))
            {
                let new = without_value(old);
                self.size_bytes = self.size_bytes + record_cost_bytes(&new) - record_cost_bytes(old);
                self.expiring_bytes =
                    self.expiring_bytes + expiring_cost_bytes(&new) - expiring_cost_bytes(old);
                self.log.replace_superseded(successor.seq(), &new);
            }
        }
        let logged = before.all_logged_changes().map(|it| &it.record);
        let old = logged.filter(|it| keys.contains(it.key()) && before.loses_value(it, redaction.values));
        self.change_log
            .replace_values(old.map(without_value), self.feature_level);
        Ok(())
    }
}

fn without_value(old: &Record) -> Record {
    Record::new(
        old.key(),
        &placeholder(old.mod_revision()),
        &old.meta(),
        old.skip(),
        Some(old),
    )
}
