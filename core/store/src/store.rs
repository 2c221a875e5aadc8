//! Applies commands to the state.

use crate::alarm::{AlarmKind, MAX_ALARMS};
use crate::auth::AuthCommand;
use crate::caller::Caller;
use crate::change_log::{MAX_RETENTION_RULES, Retention};
use crate::check::{CheckLimits, check, check_txn};
use crate::command::{
    AlarmChange, AuthTxn, Command, LeaseGrant, LeaseRevoke, Publication, PutViolation, SetRetention,
    SetSchema, Txn,
};
use crate::error::CommandError;
use crate::feature::FeatureLevel;
use crate::key::{KeyRange, MAX_KEY_BYTES};
use crate::lease::Lease;
use crate::outcome::{Outcome, TxnOutcome};
use crate::rules::{not_found, pattern_range};
use crate::state::State;
use crate::txn::{self, Authority};
use crate::write::{Origin, Writer};

/// The single writer of the state. The same commands in the same order produce the same outcomes and the same
/// state on every machine.
#[derive(Clone, Debug)]
pub struct Store {
    pub(crate) state: State,
}

impl Default for Store {
    fn default() -> Store {
        Store::new()
    }
}

impl Store {
    /// Returns the empty store, at revision 1.
    pub fn new() -> Store {
        Store {
            state: State::empty(),
        }
    }

    /// Returns the current state for readers, in O(1).
    pub fn state(&self) -> State {
        self.state.clone()
    }

    /// Returns the current revision, without the cost of [`Store::state`].
    pub fn revision(&self) -> i64 {
        self.state.revision
    }

    /// Advances the store's time without a write. The leader ensures that this or a write happens at least
    /// once a day, because a jump of more than a year is treated as a wrong clock.
    pub fn pass_time(&mut self, clock_unix_ms: i64) {
        self.state.change_log.time.pass(clock_unix_ms);
    }

    /// Applies one command atomically. Keys and values are copied from `command`.
    ///
    /// `time_unix_ms` (the leader's clock; see [`StoreTime`](crate::StoreTime)) and `caller` come from the
    /// replicated log entry. The change log records both, and the caller must pass [`State::authorize`].
    ///
    /// # Errors
    /// Every [`CommandError`] that [`check`] gives without limits, and those that depend on the state.
    pub fn apply(
        &mut self,
        time_unix_ms: i64,
        caller: &Caller,
        command: &Command,
    ) -> Result<Outcome, CommandError> {
        // A command that fails also raises the level, because it is in the log that every member must decode.
        self.raise_level(FeatureLevel::raised_by(caller, command), time_unix_ms);
        check(command, &CheckLimits::NONE)?;
        self.state.authorize(caller, command)?;
        self.check_alarms(command)?;
        let by = Origin { time_unix_ms, caller };
        match command {
            Command::Validated(validated) => {
                self.check_schema_revision(validated.schema_revision)?;
                self.write(by, &validated.command, &validated.violations)
            }
            Command::Put(_)
            | Command::Txn(_)
            | Command::ServerTxn(_)
            | Command::Publish(_)
            | Command::Release(_)
            | Command::DeleteRange(_)
            | Command::Rollback(_)
            | Command::Tree(_) => {
                if self.state.schema_revision() != 0 && command.has_puts() {
                    self.check_schema_revision(0)?;
                }
                self.write(by, command, &[])
            }
            Command::Compact(compact) => self.state.compact(compact.revision).map(|()| Outcome::Compact),
            Command::Redact(redaction) => self.state.redact(by, redaction).map(|()| Outcome::Redact),
            Command::LeaseGrant(grant) => self.lease_grant(caller, grant),
            Command::LeaseRevoke(revoke) => self.lease_revoke(by, revoke),
            Command::Alarm(change) => self.alarm(change),
            Command::Auth(command) => {
                self.state.auth = self.state.auth.after(command)?;
                Ok(Outcome::Auth)
            }
            Command::AuthTxn(command) => self.auth_txn(by, command),
            Command::SetSchema(set) => self.set_schema(set),
            Command::EnableFairHistory => Ok(Outcome::Rules),
            Command::ReportReveals(report) => {
                self.state.reveals_mut().apply(time_unix_ms, report);
                Ok(Outcome::Rules)
            }
            Command::SetRetention(set) => self.set_retention(set),
            Command::SetNotification(set) => {
                let revision = self.state.revision;
                let rules = &mut self.state.rules;
                rules.set_notification(&set.name, set.rule.as_ref(), revision)?;
                Ok(Outcome::Rules)
            }
            Command::NotificationProgress(progress) => {
                let revision = self.state.revision;
                self.state.rules.notification_progress(progress, revision)?;
                Ok(Outcome::Rules)
            }
        }
    }

    #[inline]
    pub(crate) fn raise_level(&mut self, level: FeatureLevel, time_unix_ms: i64) {
        if level >= FeatureLevel::ServerKeys && self.state.feature_level < level {
            self.state.clear_server_keys(level, time_unix_ms);
            if level >= FeatureLevel::Sites && self.state.reveals.is_none() {
                self.state.start_reveals(time_unix_ms);
            }
        }
        self.state.feature_level = self.state.feature_level.max(level);
        if level >= FeatureLevel::Releases {
            self.state.load_releases();
            self.state.load_read_only_variables();
        }
    }

    fn auth_txn(&mut self, by: Origin<'_>, command: &AuthTxn) -> Result<Outcome, CommandError> {
        let AuthTxn { txn, changes } = command;
        // The server lends its authority to users who change their own passwords, but a reset since their login wins.
        if let [AuthCommand::UserChangePassword { name, .. }] = &changes[..]
            && by.caller.user.as_ref() == Some(name)
        {
            self.state.auth.access(&Caller {
                internal: false,
                ..by.caller.clone()
            })?;
        }
        let path = txn::plan(&self.state, txn, Authority::Server)?;
        if path.first() == Some(&true) {
            let before = self.state.auth.clone();
            self.state.auth = changes.iter().try_fold(before, |auth, it| auth.after(it))?;
        }
        let outcome = txn::execute(&mut Writer::new(&mut self.state, by), txn, &path);
        Ok(Outcome::Txn(outcome))
    }

    fn check_schema_revision(&self, validated_at: i64) -> Result<(), CommandError> {
        let schema_revision = self.state.schema_revision();
        if validated_at == schema_revision {
            Ok(())
        } else {
            Err(CommandError::SchemasChanged { schema_revision })
        }
    }

    /// Runs a command that passed [`check`], unless one of the puts that would run is in `violations`.
    fn write(
        &mut self,
        by: Origin<'_>,
        command: &Command,
        violations: &[PutViolation],
    ) -> Result<Outcome, CommandError> {
        match command {
            Command::Put(put) => {
                txn::check_put_can_run(&self.state, put, Authority::Client)?;
                self.state.check_command_variables(command, Vec::new)?;
                if let Some(violation) = violations.iter().find(|violation| violation.put == 0) {
                    let report = violation.report.clone();
                    return Err(CommandError::SchemaViolation { report });
                }
                Ok(Outcome::Put(Writer::new(&mut self.state, by).put(put)))
            }
            Command::DeleteRange(delete) => {
                let state = &mut self.state;
                Authority::Client.check_write(state, KeyRange::new(&delete.key, &delete.range_end))?;
                state.check_command_variables(command, Vec::new)?;
                Ok(Outcome::DeleteRange(Writer::new(state, by).delete_range(delete)))
            }
            Command::Txn(txn)
            | Command::ServerTxn(txn)
            | Command::Publish(Publication { txn, .. })
            | Command::Release(Publication { txn, .. }) => {
                let authority = Authority::of(command);
                let path = txn::plan(&self.state, txn, authority)?;
                self.state
                    .check_command_variables(command, || txn::ops_on(txn, &mut path.iter()))?;
                if !violations.is_empty()
                    && let Some(violation) = txn::first_violation(txn, &path, violations)
                {
                    let report = violation.report.clone();
                    return Err(CommandError::SchemaViolation { report });
                }
                let outcome = txn::execute(&mut Writer::new(&mut self.state, by), txn, &path);
                if !matches!(authority, Authority::Client) {
                    self.state.load_releases();
                    if txn.writes_protection() {
                        self.state.load_protections();
                    }
                    if matches!(command, Command::Publish(it) if it.manages_environments) {
                        self.state.load_environments();
                    }
                }
                Ok(Outcome::Txn(outcome))
            }
            Command::Rollback(rollback) => {
                if let Some(violation) = violations.first() {
                    let report = violation.report.clone();
                    return Err(CommandError::SchemaViolation { report });
                }
                self.state.roll_back(by, rollback)?;
                Ok(Outcome::Rollback)
            }
            Command::Tree(command) => self.apply_tree(by, command, violations),
            _ => Err(CommandError::NothingToValidate),
        }
    }

    fn set_schema(&mut self, set: &SetSchema) -> Result<Outcome, CommandError> {
        if set.schema.is_some() {
            // The values were validated at `checked_revision`, so no matching key may have been put since.
            let later = self.state.changes(set.checked_revision.saturating_add(1));
            let mut later = later.map_err(|_| CommandError::ValuesChanged)?;
            let (start, end) = pattern_range(&set.pattern);
            let keys = KeyRange::new(&start, &end);
            if later.any(|record| !record.is_tombstone() && keys.contains(record.key())) {
                return Err(CommandError::ValuesChanged);
            }
        }
        self.state.rules.set_schema(&set.pattern, set.schema.as_ref())?;
        Ok(Outcome::Rules)
    }

    fn set_retention(&mut self, set: &SetRetention) -> Result<Outcome, CommandError> {
        let log = &mut self.state.change_log;
        let is_known = log.retention.contains(&set.prefix);
        if set.retention.is_some() && !is_known && log.retention.len() >= MAX_RETENTION_RULES {
            let kind = "retention rules";
            let limit = MAX_RETENTION_RULES as u64;
            return Err(CommandError::TooManyRules { kind, limit });
        }
        if set.prefix.len() > MAX_KEY_BYTES {
            return Err(CommandError::KeyTooLarge {
                size_bytes: set.prefix.len(),
                limit_bytes: MAX_KEY_BYTES,
            });
        }
        if set.retention.is_none() && !is_known {
            return Err(not_found("retention rule", &set.prefix));
        }
        let rule = set.retention.map(|rule| Retention {
            floor_revision: 0,
            ..rule
        });
        log.set_retention(&self.state.live, &set.prefix, rule, self.state.feature_level);
        Ok(Outcome::Rules)
    }

    /// Rejects the command if an active alarm forbids it. No alarm forbids auth commands, because an operator
    /// must be able to log in and to withdraw rights at any time.
    fn check_alarms(&self, command: &Command) -> Result<(), CommandError> {
        let alarms = &self.state.alarms;
        if alarms.contains(AlarmKind::Corrupt) && !matches!(command, Command::Alarm(_) | Command::Auth(_)) {
            return Err(CommandError::Corrupt);
        }
        if command.grows() && (alarms.contains(AlarmKind::NoSpace) || alarms.contains(AlarmKind::DiskFull)) {
            return Err(CommandError::NoSpace);
        }
        Ok(())
    }

    fn alarm(&mut self, change: &AlarmChange) -> Result<Outcome, CommandError> {
        let AlarmChange { alarm, raised } = *change;
        if !raised {
            let was_raised = self.state.alarms.lower(alarm);
            return Ok(Outcome::Alarm(was_raised.then_some(alarm)));
        }
        if !self.state.alarms.raise(alarm) {
            return Err(CommandError::TooManyAlarms { limit: MAX_ALARMS });
        }
        Ok(Outcome::Alarm(Some(alarm)))
    }

    fn lease_grant(&mut self, caller: &Caller, grant: &LeaseGrant) -> Result<Outcome, CommandError> {
        let &LeaseGrant { id, ttl_secs } = grant;
        if self.state.leases.contains_key(&id) {
            return Err(CommandError::LeaseExists { id });
        }
        let ttl_secs = ttl_secs.max(1);
        let mut lease = Lease::new(id, ttl_secs);
        lease.owner = self.state.auth.access(caller)?.lease_owner().map(Into::into);
        self.state.add_lease(lease);
        Ok(Outcome::LeaseGrant { id, ttl_secs })
    }

    /// Deletes the attached keys in key order, so that all members assign the same sub-revisions.
    pub(crate) fn lease_revoke(
        &mut self,
        by: Origin<'_>,
        revoke: &LeaseRevoke,
    ) -> Result<Outcome, CommandError> {
        let id = revoke.id;
        let lease = self
            .state
            .remove_lease(id)
            .ok_or(CommandError::LeaseNotFound { id })?;
        let mut live = self.state.live.finder();
        let attached = lease.keys().map(|key| {
            let live = live.get(key.as_bytes()).cloned();
            live.expect("a key attached to a lease is live")
        });
        let attached = attached.collect();
        Writer::new(&mut self.state, by).delete(attached);
        Ok(Outcome::LeaseRevoke)
    }
}

impl State {
    /// Runs a read-only transaction against this state.
    ///
    /// # Errors
    /// [`CommandError::NotReadOnly`] if any branch writes, even one that is not taken, and the usual
    /// transaction errors. The number of operations is not checked.
    pub fn read_txn(&self, txn: &Txn) -> Result<TxnOutcome, CommandError> {
        if !txn.is_read_only() {
            return Err(CommandError::NotReadOnly);
        }
        check_txn(txn, &CheckLimits::NONE)?;
        // The writer needs a mutable state. It writes nothing, so the clone copies no nodes.
        let mut state = self.clone();
        let path = txn::plan(&state, txn, Authority::Client)?;
        let anonymous = Origin {
            time_unix_ms: 0,
            caller: &Caller::default(),
        };
        Ok(txn::execute(&mut Writer::new(&mut state, anonymous), txn, &path))
    }
}
