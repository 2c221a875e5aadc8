//! Checks environment variables before they are proposed.
//!
//! The store checks their form and references. These checks need an encryption key, or lists that grow from release to
//! release. They also keep a refused password out of the log.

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
use cfgstore_store::{Caller, Command, Intent, KeyRange, Put, State, Txn, TxnOp, Write};
use cfgstore_write_warnings::is_secret_variable;
use tonic::{Code, Status};

use super::Context;
use crate::errors;
use crate::secrets::{Lacking, locked};

pub(crate) fn refusal(error: Error) -> Status {
    errors::of_command(error.into())
}

pub(crate) fn may_not_reveal(action: &str, environment: &Name) -> Status {
    cause!("cfgstore: {action} needs the permission to reveal the secrets of {environment}")
        .hint(format!(
            "an administrator gives it with `cfgctl env grant {environment} --reveal USER`; without authentication, use a member's socket"
        ))
        .into_status(Code::PermissionDenied)
}

pub(crate) fn allowed_names(state: &State, environment: &Name) -> Vec<String> {
    let record = state.get(environment.folder().as_bytes());
    record
        .and_then(|it| Declaration::parse(it.value()))
        .map_or(Vec::new(), |it| it.allowed)
}

/// One caller's writes in one environment.
pub(crate) struct Writer<'a> {
    pub state: &'a State,
    pub caller: &'a Caller,
    pub environment: &'a Name,
    /// Plain variables can be written while the secrets are locked.
    pub keyring: Result<Arc<Keyring>, Status>,
    pub lacking: Lacking,
    pub may_reveal: bool,
    /// The reserved names that will be allowed before the writes.
    pub to_allow: Vec<String>,
}

impl Writer<'_> {
    /// Makes all checks, also those that the store repeats.
    pub fn check(&self, writes: &[Write<'_>], intent: Intent) -> Result<(), Status> {
        self.check_puts(writes, intent)?;
        self.state
            .check_environment(self.environment, writes, intent)
            .map_err(refusal)
    }

    pub fn open(&self, name: &str, value: Stored) -> Result<Text, Status> {
        let keyring = value.is_secret().then(|| self.keyring.clone()).transpose()?;
        let opened = value.open(self.environment.key(name).as_bytes(), keyring.as_deref());
        opened.map_err(|problem| match problem {
            Problem::NoKey if self.lacking != Lacking::Nothing => refusal(Problem::Locked.of(name)),
            Problem::NoKey => refusal(Problem::Undecryptable.of(name)),
            other => refusal(other.of(name)),
        })
    }

    /// Returns the keys if they may encrypt.
    pub fn sealing_keys(&self) -> Result<Arc<Keyring>, Status> {
        if self.lacking == Lacking::Newest {
            Err(locked())
        } else {
            self.keyring.clone()
        }
    }

    pub fn stored(&self, name: &str) -> Option<Stored> {
        Stored::parse(self.state.get(self.environment.key(name).as_bytes())?.value()).ok()
    }

    fn history(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        let last = self.state.last_change(self.environment.key(name).as_bytes());
        successors(last, |it| self.state.change_before(it)).map(|it| it.record.value())
    }

    /// Returns whether a variable was a secret before its last change, such as its deletion.
    fn was_secret(&self, name: &str) -> bool {
        self.history(name).nth(1).is_some_and(is_managed)
    }

    /// Returns whether a variable was a secret, or is one in another environment of its application.
    pub fn is_known_secret(&self, name: &str) -> bool {
        fn application(environment: &Name) -> Option<&str> {
            Some(environment.as_str().rsplit_once('/')?.0)
        }
        let own = application(self.environment);
        let others = self
            .state
            .environments()
            .filter(|it| own.is_some() && application(it) == own);
        let mut counterparts = others.filter_map(|it| self.state.get(it.key(name).as_bytes()));
        self.was_secret(name) || counterparts.any(|it| is_managed(it.value()))
    }

    /// Returns whether a variable is absent, empty, or Laravel's placeholder `null`.
    pub fn awaits_value(&self, name: &str) -> bool {
        self.stored(name)
            .is_none_or(|it| it.is_empty() || matches!(it, Stored::Plain(text) if text.template() == "null"))
    }

    /// Refuses plaintext as the first value of a known secret. Puts and proposals get this check, but not Apply, with
    /// which a backup brings a rightly plain value into a store that lacks its history.
    pub fn check_first_values(&self, writes: &[Write<'_>]) -> Result<(), Status> {
        for (name, value) in writes
            .iter()
            .filter_map(|it| Some((Name::of_key(it.0)?.1, it.1?)))
        {
            let name = check_name(name).map_err(refusal)?;
            if self.awaits_value(name)
                && Stored::parse(value).is_ok_and(|it| !it.is_secret() && !it.is_empty())
                && self.is_known_secret(name)
                && self.history(name).all(|it| it != value)
            {
                return Err(refusal(Problem::LikelySecret.of(name)));
            }
        }
        Ok(())
    }

    /// The puts may be in different branches of a transaction.
    pub fn check_puts(&self, writes: &[Write<'_>], intent: Intent) -> Result<(), Status> {
        let (folder, allowed) = (
            self.environment.folder(),
            allowed_names(self.state, self.environment),
        );
        // Each of the two branches may write every variable.
        if writes.len() > 2 * MAX_VARIABLES {
            return Err(refusal(Problem::Full.of(self.environment.as_str())));
        }
        let mut written = Vec::new();
        for (name, value) in writes
            .iter()
            .filter_map(|it| it.0.strip_prefix(folder.as_bytes()).zip(it.1))
        {
            let name = check_name(name).map_err(refusal)?;
            let (refuse, old) = (|problem: Problem| refusal(problem.of(name)), self.stored(name));
            let is_accident = intent < Intent::Explicit && !is_envelope(value);
            if is_reserved(name, &allowed) && is_reserved(name, &self.to_allow) {
                return Err(refuse(Problem::Reserved));
            } else if is_accident
                && old
                    .as_ref()
                    .map_or_else(|| self.was_secret(name), Stored::is_secret)
            {
                return Err(refuse(Problem::Plaintext));
            }
            let new = Stored::parse(value).map_err(refuse)?;
            let text = self.open(name, new.clone())?;
            // A rollback may bring back a value that somebody chose not to encrypt.
            let is_known = || {
                old.as_ref()
                    .is_some_and(|old| *old == new || self.history(name).any(|it| it == value))
            };
            if is_accident && is_secret_variable(name, &text) && !is_known() {
                return Err(refuse(Problem::LikelySecret));
            }
            written.push((name, new));
        }
        self.check_references(written)
    }

    /// `APP_NAME=${DB_PASSWORD}` would put the password on every page.
    fn check_references(&self, written: Vec<(&str, Stored)>) -> Result<(), Status> {
        if self.may_reveal {
            return Ok(());
        }
        let mut seen = BTreeSet::new();
        for (name, new) in &written {
            let old = self.stored(name);
            let known = old.as_ref().map(Stored::uses).unwrap_or_default();
            if let Some(target) = new
                .uses()
                .into_iter()
                .find(|it| !known.contains(it) && self.reaches_secret(it, &written, &mut seen))
            {
                return Err(may_not_reveal(
                    &format!("the reference from {name} to {target}"),
                    self.environment,
                ));
            }
        }
        Ok(())
    }

    /// Earlier values count too, because a rollback brings them back. `seen` has the names that reach no secret.
    fn reaches_secret(&self, name: &str, written: &[(&str, Stored)], seen: &mut BTreeSet<String>) -> bool {
        let mut waiting = vec![name.to_owned()];
        while let Some(name) = waiting.pop() {
            let key = self.environment.key(&name).into_bytes();
            let new = written.iter().filter(|it| it.0 == name).map(|it| it.1.clone());
            if !seen.insert(name.clone()) {
                continue;
            }
            let candidate = self
                .state
                .get(&canary_key(&key))
                .and_then(|it| Candidate::decode(it.value())?.value);
            if self.history(&name).chain(candidate).any(is_envelope) {
                return true;
            }
            for value in new
                .chain(self.stored(&name))
                .chain(candidate.and_then(|it| Stored::parse(it).ok()))
            {
                if value.is_secret() {
                    return true;
                }
                waiting.extend(value.uses().into_iter().map(str::to_owned));
            }
        }
        false
    }
}

/// Returns a client's puts that concern an environment, from all branches.
pub(super) fn puts_of(state: &State, command: &Command) -> Vec<Put> {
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

/// A copy of an environment's keys would look like one, but lack its checks and its encryption keys.
fn check_no_declaration<'a>(mut writes: impl Iterator<Item = Write<'a>>) -> Result<(), Status> {
    match writes.find(|it| Declaration::is_entry(it.0, it.1.unwrap_or_default())) {
        Some((key, _)) => Err(refusal(Problem::Declaration.of(&String::from_utf8_lossy(key)))),
        None => Ok(()),
    }
}

impl Context {
    pub(crate) fn writer<'a>(
        &self,
        state: &'a State,
        caller: &'a Caller,
        environment: &'a Name,
    ) -> Writer<'a> {
        let (keyring, lacking) = self.secrets.data_keys(state, environment);
        Writer {
            state,
            caller,
            environment,
            keyring,
            lacking,
            may_reveal: self.secrets.may_reveal(state, caller, environment),
            to_allow: Vec::new(),
        }
    }

    /// Checks the planned writes of one revision. The caller must be on a worker.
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
            self.writer(state, caller, environment).check(writes, intent)
        })
    }

    /// Checks the result of [`puts_of`].
    pub(super) async fn check_puts(&self, caller: &Caller, puts: Vec<Put>) -> Result<(), Status> {
        self.linearizable().await?;
        let (state, secrets, caller) = (self.member.state(), self.secrets.clone(), caller.clone());
        let check = move || {
            let writes = puts.iter().map(|it| (&it.key[..], Some(&it.value[..])));
            check_no_declaration(writes.clone())?;
            state
                .by_environment(writes)
                .iter()
                .try_for_each(|(environment, writes)| {
                    let (keyring, lacking) = secrets.data_keys(&state, environment);
                    let writer = Writer {
                        state: &state,
                        caller: &caller,
                        environment,
                        keyring,
                        lacking,
                        may_reveal: secrets.may_reveal(&state, &caller, environment),
                        to_allow: Vec::new(),
                    };
                    writer.check_puts(writes, Intent::Ordinary)?;
                    writer.check_first_values(writes)
                })
        };
        self.short_work.run(check).await?
    }
}
