//! The rights that each command needs.

use std::collections::BTreeSet;

use cfgstore_common::namespace::{CANARY_PREFIX, JOIN_PREFIX};

use super::{Access, AuthError};
use crate::caller::Caller;
use crate::command::{Command, DeleteRange, Put, Txn, TxnOp};
use crate::key::KeyRange;
use crate::protection::PROTECT_PREFIX;
use crate::server_keys;
use crate::state::State;
use crate::tree::TreeCommand;

impl State {
    /// Checks that a caller may run a command. [`Store::apply`](crate::Store::apply) always makes this check.
    /// A server also makes it before proposing, so that a refused caller causes no work.
    ///
    /// # Errors
    /// The errors of [`Auth::access`](super::Auth::access) and of the checks of [`Access`].
    pub fn authorize(&self, caller: &Caller, command: &Command) -> Result<(), AuthError> {
        Checker::new(self, caller)?.map_or(Ok(()), |mut checker| checker.command(command))
    }

    /// Like [`State::authorize`], for a transaction that need not become a command.
    ///
    /// # Errors
    /// As [`State::authorize`].
    pub fn authorize_txn(&self, caller: &Caller, txn: &Txn) -> Result<(), AuthError> {
        Checker::new(self, caller)?.map_or(Ok(()), |mut checker| checker.txn(txn))
    }
}

struct Checker<'a> {
    state: &'a State,
    access: Access<'a>,
    /// The leases that were checked already, because many puts of a transaction may name the same one.
    leases: BTreeSet<i64>,
    /// Whether the server has built the command. It then decides alone what happens to its own keys.
    by_server: bool,
    /// The command is a step of a release, so a candidate needs the permission for its key.
    by_release: bool,
    /// The command turns a flag off, so the rules decide in place of the permission to write.
    by_kill_switch: bool,
}

impl<'a> Checker<'a> {
    /// Returns `None` if the caller has all rights.
    fn new(state: &'a State, caller: &'a Caller) -> Result<Option<Checker<'a>>, AuthError> {
        let access = state.auth.access(caller)?;
        Ok((!access.is_root()).then(|| Checker {
            state,
            access,
            leases: BTreeSet::new(),
            by_server: false,
            by_release: false,
            by_kill_switch: false,
        }))
    }

    fn command(&mut self, command: &Command) -> Result<(), AuthError> {
        match command {
            Command::Put(put) => self.put(put),
            Command::DeleteRange(delete) => self.delete(delete),
            Command::Txn(txn) | Command::ServerTxn(txn) => {
                self.by_server = matches!(command, Command::ServerTxn(_));
                self.txn(txn)
            }
            Command::Release(publication) if publication.is_kill_switch => {
                (self.by_server, self.by_kill_switch) = (true, true);
                self.txn(&publication.txn)
            }
            Command::Publish(publication) | Command::Release(publication)
                if publication.consent.emergency =>
            {
                self.access.check_root()
            }
            Command::Publish(publication) | Command::Release(publication) => {
                (self.by_server, self.by_release) = (true, matches!(command, Command::Release(_)));
                self.txn(&publication.txn)
            }
            Command::Validated(validated) => self.command(&validated.command),
            // The result of a rollback shows which keys differed.
            Command::Rollback(rollback) => {
                self.write(KeyRange::new(&rollback.key, &rollback.range_end), true)
            }
            Command::LeaseGrant(_) => Ok(()),
            Command::LeaseRevoke(revoke) => self.lease(revoke.id),
            // The keys of a write depend on the tree, so each operation checks them when it runs.
            Command::Tree(command) if matches!(**command, TreeCommand::Write(_)) => Ok(()),
            Command::Tree(_) => self.access.check_root(),
            // Rules constrain and observe the writers of a range, so those writers must not control them.
            Command::SetSchema(_)
            | Command::SetRetention(_)
            | Command::SetNotification(_)
            | Command::NotificationProgress(_)
            | Command::Redact(_)
            | Command::AuthTxn(_)
            | Command::EnableFairHistory
            | Command::ReportReveals(_)
            | Command::Compact(_)
            | Command::Alarm(_)
            | Command::Auth(_) => self.access.check_root(),
        }
    }

    /// Checks both branches, so that the result does not depend on the data.
    fn txn(&mut self, txn: &Txn) -> Result<(), AuthError> {
        for compare in &txn.compare {
            self.read(KeyRange::new(&compare.key, &compare.range_end))?;
        }
        txn.success
            .iter()
            .chain(&txn.failure)
            .try_for_each(|op| match op {
                TxnOp::Range(range) => self.read(KeyRange::new(&range.key, &range.range_end)),
                TxnOp::Put(put) => self.put(put),
                TxnOp::DeleteRange(delete) => self.delete(delete),
                TxnOp::Txn(nested) => self.txn(nested),
            })
    }

    /// `ignore_value` and `ignore_lease` need no further right: they reveal no value and attach no key.
    fn put(&mut self, put: &Put) -> Result<(), AuthError> {
        self.write(KeyRange::Single(&put.key), put.prev_kv)?;
        self.lease(put.lease)
    }

    fn delete(&self, delete: &DeleteRange) -> Result<(), AuthError> {
        self.write(KeyRange::new(&delete.key, &delete.range_end), delete.prev_kv)
    }

    fn read(&self, keys: KeyRange<'_>) -> Result<(), AuthError> {
        if self.by_server
            && server_keys::server_namespace_prefix(keys).is_some_and(|prefix| prefix != JOIN_PREFIX)
        {
            return Ok(());
        }
        self.access.check_read(keys)
    }

    fn write(&self, keys: KeyRange<'_>, also_reads: bool) -> Result<(), AuthError> {
        if let (true, KeyRange::Single(candidate)) = (self.by_release, keys)
            && let Some(key) = candidate.strip_prefix(CANARY_PREFIX)
        {
            return self.access.check_write(KeyRange::Single(key));
        }
        if self.by_server
            && let Some(prefix) =
                server_keys::server_namespace_prefix(keys).filter(|prefix| *prefix != JOIN_PREFIX)
        {
            // Like the other rules, protection is for root to set.
            return if prefix == PROTECT_PREFIX {
                self.access.check_root()
            } else {
                Ok(())
            };
        }
        if self.by_kill_switch {
            return match keys {
                KeyRange::Single(key) if self.state.may_kill_flags(&self.access, key) => {
                    self.access.check_read(keys)?;
                    self.access.check_not_read_only(keys)
                }
                _ => Err(AuthError::PermissionDenied),
            };
        }
        if also_reads {
            self.access.check_read(keys)?;
        }
        self.access.check_write(keys)
    }

    /// A lease that does not exist passes, and the command then fails with its usual error.
    fn lease(&mut self, id: i64) -> Result<(), AuthError> {
        match self.state.lease(id) {
            Some(lease) if self.leases.insert(id) => self.access.check_lease_write(lease),
            _ => Ok(()),
        }
    }
}
