//! Restores a range of keys to an earlier revision.
//!
//! The command contains only the range and the revision, and each member finds the values in its own history.
//! The log entry is therefore small, however many keys change. A rollback is applied exactly as planned: if
//! the range has changed since, the command fails and the proposer plans again.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use cfgstore_environment::Declaration;

use crate::command::Rollback;
use crate::environments::Intent;
use crate::error::CommandError;
use crate::key::KeyRange;
use crate::record::Record;
use crate::state::State;
use crate::write::{Origin, Writer};

/// The changes that a rollback makes. Both lists are in key order.
#[derive(Clone, Debug, Default)]
pub struct RollbackPlan {
    /// The records whose values are put again.
    pub puts: Vec<Record>,
    /// The live records of keys that did not exist at the target revision.
    pub deletes: Vec<Record>,
}

impl State {
    /// Returns the changes needed to restore a range to `revision`. Keys that had a lease at that revision
    /// are not restored, and keys that have a lease now are not deleted. The server's keys are skipped, and so
    /// are environments that did not exist at that revision.
    ///
    /// # Errors
    /// As [`State::check_client_write`], [`State::check_not_redacted`] and [`State::keys_at`].
    pub fn rollback_plan(&self, keys: KeyRange<'_>, revision: i64) -> Result<RollbackPlan, CommandError> {
        self.check_client_write(keys)?;
        let mut then = self.keys_at(keys, revision)?.into_iter().peekable();
        let (mut puts, mut deletes) = (Vec::new(), Vec::new());
        self.each_key(keys, |live| {
            while let Some(old) = then.next_if(|old| old.key() < live.key()) {
                puts.push(old);
            }
            match then.next_if(|old| old.key() == live.key()) {
                Some(old) if live.lease() != 0 || live.value() != old.value() => puts.push(old),
                None if !live.is_transient(self.feature_level) => deletes.push(live.clone()),
                _ => {}
            }
            ControlFlow::Continue(())
        });
        puts.extend(then);
        let environment = |record: &Record| self.environment_of(KeyRange::Single(record.key()));
        let declared_by = |record: &Record| {
            environment(record).filter(|_| Declaration::is_entry(record.key(), record.value()))
        };
        let younger = BTreeSet::from_iter(deletes.iter().filter_map(declared_by));
        let is_clients = |record: &Record| {
            declared_by(record).is_none()
                && !environment(record).is_some_and(|it| younger.contains(it))
                && !self.is_server_key(record.key())
        };
        puts.retain(is_clients);
        deletes.retain(is_clients);
        puts.iter()
            .try_for_each(|it| self.check_not_redacted(it.key(), it.value()))?;
        Ok(RollbackPlan { puts, deletes })
    }

    pub(crate) fn roll_back(&mut self, by: Origin<'_>, rollback: &Rollback) -> Result<(), CommandError> {
        let keys = KeyRange::new(&rollback.key, &rollback.range_end);
        let later = self.changes(rollback.planned_at.saturating_add(1));
        let mut later = later.map_err(|_| CommandError::ValuesChanged)?;
        if later.any(|record| keys.contains(record.key())) {
            return Err(CommandError::ValuesChanged);
        }
        let plan = self.rollback_plan(keys, rollback.revision)?;
        for record in plan.puts.iter().chain(&plan.deletes) {
            self.check_unprotected(KeyRange::Single(record.key()))?;
        }
        let puts = plan.puts.iter().map(|it| (it.key(), Some(it.value())));
        self.check_variables(
            puts.chain(plan.deletes.iter().map(|it| (it.key(), None))),
            Intent::Ordinary,
        )?;
        let mut writer = Writer::new(self, by);
        writer.restore(plan.puts);
        writer.delete(plan.deletes);
        Ok(())
    }
}
