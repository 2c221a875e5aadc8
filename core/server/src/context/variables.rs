//! Checks writes of environment variables before they are proposed to the cluster.
//!
//! An *environment*, such as `shop/prod`, is one application's set of variables. A variable is a key in its folder, and
//! a *secret* is a variable whose value is encrypted. To *reveal* a secret is to have it decrypted.
//!
//! The checks here keep a secret from being stored as plaintext by accident, or shown through a reference such as
//! `${DB_PASSWORD}`.
//!
//! The store itself checks the form and the references of variables. The checks here cannot run in the store, where all
//! members must reach the same result: they need an encryption key, or lists of names that grow from version to
//! version. Running before the proposal also keeps a refused password out of the Raft log.
//!
//! A *reserved* name is one that controls how programs run, and that an administrator must allow first. A write's
//! [`Intent`] says which destructive changes its request has explicitly asked for.

use std::collections::BTreeSet;
use std::iter::successors;
use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_client::environment::{
    Declaration, Error, MAX_VARIABLES, Name, Problem, Stored, Text, check_name,
};
use cfgstore_client::seal::{Keyring, is_envelope, is_managed};
use cfgstore_client::variables::php::is_reserved;
use cfgstore_releases::{Candidate, canary_key};
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, Command, Intent, KeyRange, Put, State, Txn, TxnOp, Write};
use cfgstore_write_warnings::is_secret_variable;
use tonic::{Code, Status};

use super::Context;
use crate::secrets::{MissingKeys, Secrets, locked_error};

/// Converts a problem of a variable to the error of a call.
pub(crate) fn variable_error(error: Error) -> Status {
    errors::of_command(error.into())
}

/// Returns the error for an `action` that needs the permission to reveal secrets.
pub(crate) fn reveal_denied_error(action: &str, environment: &Name) -> Status {
    cause!("cfgstore: {action} needs the permission to reveal the secrets of {environment}")
        .hint(format!(
            "an administrator gives it with `cfgctl env grant {environment} --reveal USER`; without authentication, use a member's socket"
        ))
        .into_status(Code::PermissionDenied)
}

/// Returns the reserved names that an administrator has allowed for the variables of an environment.
pub(crate) fn allowed_reserved_names(state: &State, environment: &Name) -> Vec<String> {
    let record = state.get(environment.folder().as_bytes());
    record
        .and_then(|record| Declaration::parse(record.value()))
        .map_or(Vec::new(), |declaration| declaration.allowed)
}

/// One caller in one environment, with the keys and rights that decide what it may write there.
pub(crate) struct VariableWriter<'a> {
    pub state: &'a State,
    pub caller: &'a Caller,
    pub environment: &'a Name,
    /// The environment's encryption keys, or an error if this member lacks the master key that decrypts them. The error
    /// is returned only on use, so plain variables can still be written.
    pub keyring: Result<Arc<Keyring>, Status>,
    /// Which of the environment's keys are missing from `keyring`.
    pub missing_keys: MissingKeys,
    pub may_reveal: bool,
    /// Reserved names that the same request is going to allow. The checks treat them as allowed already.
    pub names_to_allow: Vec<String>,
}

impl<'a> VariableWriter<'a> {
    fn new(secrets: &Secrets, state: &'a State, caller: &'a Caller, environment: &'a Name) -> Self {
        let (keyring, missing_keys) = secrets.data_keys(state, environment);
        VariableWriter {
            state,
            caller,
            environment,
            keyring,
            missing_keys,
            may_reveal: secrets.may_reveal(state, caller, environment),
            names_to_allow: Vec::new(),
        }
    }

    /// Makes all checks, also those that the store repeats.
    pub fn check(&self, writes: &[Write<'_>], intent: Intent) -> Result<(), Status> {
        self.check_puts(writes, intent)?;
        self.state
            .check_environment(self.environment, writes, intent)
            .map_err(variable_error)
    }

    /// Returns the text of a value, and decrypts it if it is a secret.
    pub fn decrypt(&self, name: &str, value: Stored) -> Result<Text, Status> {
        let keyring = if value.is_secret() {
            Some(self.keyring.clone()?)
        } else {
            None
        };
        let opened = value.open(self.environment.key(name).as_bytes(), keyring.as_deref());
        opened.map_err(|problem| match problem {
            // A key that this member lacks may still be recovered (`Locked`). If it lacks none, no key fits.
            Problem::NoKey if self.missing_keys != MissingKeys::None => {
                variable_error(Problem::Locked.of(name))
            }
            Problem::NoKey => variable_error(Problem::Undecryptable.of(name)),
            other => variable_error(other.of(name)),
        })
    }

    /// Returns the keys with which to encrypt. That fails unless this member has the newest one.
    pub fn encryption_keys(&self) -> Result<Arc<Keyring>, Status> {
        if self.missing_keys == MissingKeys::Newest {
            return Err(locked_error());
        }
        self.keyring.clone()
    }

    /// Returns the present value of a variable.
    pub fn stored_value(&self, name: &str) -> Option<Stored> {
        let record = self.state.get(self.environment.key(name).as_bytes())?;
        Stored::parse(record.value()).ok()
    }

    /// Returns the values in a variable's history, the newest first.
    fn history(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        let last = self.state.last_change(self.environment.key(name).as_bytes());
        successors(last, |change| self.state.change_before(change)).map(|change| change.record.value())
    }

    /// Returns whether a variable was a secret before its last change, such as its deletion.
    fn was_secret(&self, name: &str) -> bool {
        // The newest entry of the history is that last change itself, so look at the second.
        self.history(name).nth(1).is_some_and(is_managed)
    }

    /// Returns whether a variable was a secret, or is one in another environment of its application. For example,
    /// `shop/staging` and `shop/prod` both belong to the application `shop`.
    pub fn is_known_secret(&self, name: &str) -> bool {
        fn application(environment: &Name) -> Option<&str> {
            Some(environment.as_str().rsplit_once('/')?.0)
        }
        let own_application = application(self.environment);
        let siblings = self
            .state
            .environments()
            .filter(|other| own_application.is_some() && application(other) == own_application);
        let mut counterparts = siblings.filter_map(|sibling| self.state.get(sibling.key(name).as_bytes()));
        self.was_secret(name) || counterparts.any(|record| is_managed(record.value()))
    }

    /// Returns whether a variable is absent, empty, or Laravel's placeholder `null`.
    pub fn lacks_value(&self, name: &str) -> bool {
        self.stored_value(name).is_none_or(|value| {
            value.is_empty() || matches!(value, Stored::Plain(text) if text.template() == "null")
        })
    }

    /// Refuses plaintext as the first value of a known secret.
    ///
    /// Puts and proposed changes get this check. The call `Apply` does not, because restoring keys from a backup uses
    /// it: the value may be plaintext on purpose, and the target store lacks the history that would show that.
    pub fn check_first_values(&self, writes: &[Write<'_>]) -> Result<(), Status> {
        for &(key, value) in writes {
            let (Some((_, name)), Some(value)) = (Name::of_key(key), value) else {
                continue;
            };
            let name = check_name(name).map_err(variable_error)?;
            // The value is refused if it is the variable's first real one, is non-empty plaintext, and has the name of
            // a secret. A value from the variable's own history is exempt, so that a rollback works.
            if self.lacks_value(name)
                && Stored::parse(value).is_ok_and(|new| !new.is_secret() && !new.is_empty())
                && self.is_known_secret(name)
                && self.history(name).all(|earlier| earlier != value)
            {
                return Err(variable_error(Problem::LikelySecret.of(name)));
            }
        }
        Ok(())
    }

    /// Makes the checks that the store does not repeat. The puts may be in different branches of a transaction.
    pub fn check_puts(&self, writes: &[Write<'_>], intent: Intent) -> Result<(), Status> {
        let folder = self.environment.folder();
        let allowed = allowed_reserved_names(self.state, self.environment);
        // A transaction has a success branch and a failure branch, and each may write every variable.
        if writes.len() > 2 * MAX_VARIABLES {
            return Err(variable_error(Problem::Full.of(self.environment.as_str())));
        }

        let mut written = Vec::new();
        for &(key, value) in writes {
            let (Some(name), Some(value)) = (key.strip_prefix(folder.as_bytes()), value) else {
                continue;
            };
            let name = check_name(name).map_err(variable_error)?;
            // `is_reserved(name, allowed)` is false for a name in `allowed`. So the name passes if either list has it.
            if is_reserved(name, &allowed) && is_reserved(name, &self.names_to_allow) {
                return Err(variable_error(Problem::Reserved.of(name)));
            }
            written.push((name, self.check_value(name, value, intent)?));
        }
        self.check_references(written)
    }

    /// Parses the new value of a variable. It must be readable, and must not be a secret in plaintext by accident.
    fn check_value(&self, name: &str, value: &[u8], intent: Intent) -> Result<Stored, Status> {
        let to_error = |problem: Problem| variable_error(problem.of(name));
        let old = self.stored_value(name);
        // The value is not encrypted, and the request has not explicitly asked for plaintext.
        let is_implicit_plaintext = intent < Intent::Explicit && !is_envelope(value);
        let replaces_secret = || match &old {
            Some(old) => old.is_secret(),
            None => self.was_secret(name),
        };
        if is_implicit_plaintext && replaces_secret() {
            return Err(to_error(Problem::Plaintext));
        }

        let new = Stored::parse(value).map_err(to_error)?;
        let text = self.decrypt(name, new.clone())?;

        // A rollback may bring back a value that somebody chose not to encrypt.
        let was_stored_before = || {
            old.as_ref()
                .is_some_and(|old| *old == new || self.history(name).any(|earlier| earlier == value))
        };
        if is_implicit_plaintext && is_secret_variable(name, &text) && !was_stored_before() {
            return Err(to_error(Problem::LikelySecret));
        }
        Ok(new)
    }

    /// Refuses a new reference to a secret, unless the caller may see secrets anyway. `APP_NAME=${DB_PASSWORD}` would
    /// put the password on every page.
    fn check_references(&self, written: Vec<(&str, Stored)>) -> Result<(), Status> {
        if self.may_reveal {
            return Ok(());
        }
        let mut visited = BTreeSet::new();
        for (name, new) in &written {
            let old = self.stored_value(name);
            let old_targets = old.as_ref().map(Stored::uses).unwrap_or_default();
            for target in new.uses() {
                if !old_targets.contains(&target) && self.reaches_secret(target, &written, &mut visited) {
                    let action = format!("the reference from {name} to {target}");
                    return Err(reveal_denied_error(&action, self.environment));
                }
            }
        }
        Ok(())
    }

    /// Returns whether a variable is a secret, or leads to one through its references. `visited` collects the names
    /// already searched, so that several calls visit each only once. The caller must stop at the first `true`.
    fn reaches_secret(&self, name: &str, written: &[(&str, Stored)], visited: &mut BTreeSet<String>) -> bool {
        let mut to_visit = vec![name.to_owned()];
        while let Some(name) = to_visit.pop() {
            let key = self.environment.key(&name).into_bytes();
            if !visited.insert(name.clone()) {
                continue;
            }

            // A gradual release may be trying out a value. Earlier values count too, because a rollback brings them
            // back.
            let release = self.state.get(&canary_key(&key));
            let candidate = release.and_then(|record| Candidate::decode(record.value())?.value);
            if self.history(&name).chain(candidate).any(is_envelope) {
                return true;
            }

            let new_values = written
                .iter()
                .filter(|(written_name, _)| *written_name == name)
                .map(|(_, value)| value.clone());
            let values = new_values
                .chain(self.stored_value(&name))
                .chain(candidate.and_then(|value| Stored::parse(value).ok()));
            for value in values {
                if value.is_secret() {
                    return true;
                }
                to_visit.extend(value.uses().into_iter().map(str::to_owned));
            }
        }
        false
    }
}

/// Returns the puts of a client's command that write a variable or look like an environment's declaration, from all
/// branches of a transaction.
pub(super) fn collect_variable_puts(state: &State, command: &Command) -> Vec<Put> {
    fn visit(txn: &Txn, add: &mut impl FnMut(&Put)) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Put(put) => add(put),
                TxnOp::Txn(nested) => visit(nested, add),
                TxnOp::Range(_) | TxnOp::DeleteRange(_) => {}
            }
        }
    }

    let mut puts = Vec::new();
    let mut add = |put: &Put| {
        let is_variable = !put.ignore_value && state.environment_of(KeyRange::Single(&put.key)).is_some();
        if is_variable || Declaration::is_entry(&put.key, &put.value) {
            puts.push(put.clone());
        }
    };
    match command {
        Command::Put(put) => add(put),
        Command::Txn(txn) => visit(txn, &mut add),
        _ => {}
    }
    puts
}

/// Refuses a client's write of the record that declares an environment. Otherwise, copying an environment's store keys
/// to another prefix would create something that looks like an environment, but lacks its checks and encryption keys.
fn check_no_declaration<'a>(mut writes: impl Iterator<Item = Write<'a>>) -> Result<(), Status> {
    match writes.find(|(key, value)| Declaration::is_entry(key, value.unwrap_or_default())) {
        Some((key, _)) => Err(variable_error(
            Problem::Declaration.of(&String::from_utf8_lossy(key)),
        )),
        None => Ok(()),
    }
}

impl Context {
    /// Returns the checker of this caller's writes to one environment.
    pub(crate) fn variable_writer<'a>(
        &self,
        state: &'a State,
        caller: &'a Caller,
        environment: &'a Name,
    ) -> VariableWriter<'a> {
        VariableWriter::new(&self.secrets, state, caller, environment)
    }

    /// If `revision` has written a secret, waits until no reader finds its earlier plaintext.
    pub(crate) async fn wait_for_redaction(&self, revision: i64) {
        let pending = &self.secrets.pending_redactions;
        pending.wait(&self.member.state(), revision).await;
    }

    /// Checks the planned writes of one revision. This can take long, so it must run on a worker thread.
    pub(crate) fn check_variables<'a>(
        &self,
        state: &State,
        caller: &Caller,
        writes: impl Iterator<Item = Write<'a>> + Clone,
        intent: Intent,
    ) -> Result<(), Status> {
        check_no_declaration(writes.clone())?;
        let groups = state.by_environment(writes);
        groups.iter().try_for_each(|(environment, writes)| {
            self.variable_writer(state, caller, environment)
                .check(writes, intent)
        })
    }

    /// Checks the result of [`collect_variable_puts`].
    pub(super) async fn check_puts(&self, caller: &Caller, puts: Vec<Put>) -> Result<(), Status> {
        self.linearizable().await?;
        let state = self.member.state();
        let secrets = self.secrets.clone();
        let caller = caller.clone();
        let check = move || {
            let writes = puts.iter().map(|put| (&put.key[..], Some(&put.value[..])));
            check_no_declaration(writes.clone())?;
            let groups = state.by_environment(writes);
            groups.iter().try_for_each(|(environment, writes)| {
                let writer = VariableWriter::new(&secrets, &state, &caller, environment);
                writer.check_puts(writes, Intent::Ordinary)?;
                writer.check_first_values(writes)
            })
        };
        self.short_work.run(check).await?
    }
}
