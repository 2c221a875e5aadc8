//! Declared environments, whose variables must be usable after every write.
//!
//! These checks depend on other keys, so they run when a command is applied. A store without environments pays nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_common::namespace::CANARY_PREFIX;
use cfgstore_environment::{Error, Name, Problem, Stored, check, check_name};
use cfgstore_releases::Candidate;

use crate::command::{Command, DeleteRange, Put, TxnOp};
use crate::feature::FeatureLevel;
use crate::key::{KeyRange, prefix_range_end};
use crate::record::Record;
use crate::state::State;

/// Followed by the name of each declared environment.
pub const DECLARED_PREFIX: &str = "/_cfgstore/env/declared/";
/// A request can be in the canary of any of an environment's releases, and each combination is checked.
const MAX_RELEASES: usize = 3;

/// A key with its new value, or `None` if it is deleted.
pub type Write<'a> = (&'a [u8], Option<&'a [u8]>);

/// The destructive changes that a request has asked for by name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Intent {
    /// The writer may not know that its keys are variables.
    Ordinary,
    /// It may delete variables.
    Deleting,
    /// It may also replace secrets with plaintext.
    Explicit,
}

/// The environments of a state with their folders, sorted by those.
pub(crate) type Environments = Arc<[(Bytes, Name)]>;

impl State {
    /// Returns the declared environments.
    pub fn environments(&self) -> impl Iterator<Item = &Name> {
        self.environments
            .iter()
            .flat_map(|all| all.iter())
            .map(|it| &it.1)
    }

    /// Returns whether an environment is declared.
    pub fn has_environment(&self, environment: &Name) -> bool {
        self.environments().any(|it| it == environment)
    }

    /// Returns the first environment whose folder overlaps a range.
    #[inline]
    pub fn environment_of(&self, keys: KeyRange<'_>) -> Option<&Name> {
        let all = self.environments.as_deref().filter(|_| !keys.is_empty())?;
        let (before, after) = all.split_at(all.partition_point(|it| it.0 <= keys.start()));
        let covering = before.last().filter(|it| keys.start().starts_with(&it.0));
        Some(&covering.or(after.first().filter(|it| keys.contains(&it.0)))?.1)
    }

    /// Returns the records of an environment's variables.
    pub fn variables(&self, environment: &Name) -> Vec<&Record> {
        let (start, end) = (
            environment.key("\0"),
            prefix_range_end(environment.folder().as_bytes()),
        );
        self.live.records(KeyRange::new(start.as_bytes(), &end)).collect()
    }

    /// Keeps the writes of variables and of their candidates, and groups them.
    pub fn by_environment<'a>(
        &self,
        writes: impl IntoIterator<Item = Write<'a>>,
    ) -> BTreeMap<&Name, Vec<Write<'a>>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for write in writes.into_iter().take_while(|_| self.environments.is_some()) {
            let key = write.0.strip_prefix(CANARY_PREFIX).unwrap_or(write.0);
            if let Some(environment) = self.environment_of(KeyRange::Single(key)) {
                groups.entry(environment).or_default().push(write);
            }
        }
        groups
    }

    /// Checks the writes of one revision in one environment, which need not be declared yet.
    ///
    /// # Errors
    /// The first problem of a written variable, or of the environment afterwards.
    pub fn check_environment(
        &self,
        environment: &Name,
        writes: &[Write<'_>],
        intent: Intent,
    ) -> Result<(), Error> {
        let folder = environment.folder();
        let end = prefix_range_end(folder.as_bytes());
        let candidates = self.candidates(KeyRange::new(folder.as_bytes(), &end));
        let present = self.variables(environment).into_iter().chain(candidates);
        let mut all = BTreeMap::from_iter(present.map(|it| (it.key(), it.value())));
        let is_secret = |value| Stored::parse(value).is_ok_and(|it| it.is_secret());
        for &(key, value) in writes {
            let old = match value {
                _ if key == folder.as_bytes() => return Err(Problem::Declaration.of(environment.as_str())),
                Some(value) => all.insert(key, value),
                None => all.remove(key),
            };
            let problem = match (old, value) {
                (Some(_), None) if intent < Intent::Deleting => Problem::Deletion,
                (Some(old), Some(new)) if intent < Intent::Explicit && is_secret(old) && !is_secret(new) => {
                    Problem::Plaintext
                }
                _ => continue,
            };
            return Err(problem.of(&String::from_utf8_lossy(key)));
        }
        check_with_releases(environment, all)
    }

    /// Checks the writes of one revision.
    pub(crate) fn check_variables<'a>(
        &self,
        writes: impl IntoIterator<Item = Write<'a>>,
        intent: Intent,
    ) -> Result<(), Error> {
        let groups = self.by_environment(writes);
        groups
            .iter()
            .try_for_each(|(environment, writes)| self.check_environment(environment, writes, intent))
    }

    /// Checks a put, a deletion, or a transaction that will run `ops`.
    pub(crate) fn check_variables_of<'a>(
        &'a self,
        command: &'a Command,
        ops: impl FnOnce() -> Vec<&'a TxnOp>,
    ) -> Result<(), Error> {
        let intent = match command {
            _ if self.environments.is_none() => return Ok(()),
            Command::Put(put) => return self.check_variables(self.written_by(put)?, Intent::Ordinary),
            Command::DeleteRange(delete) => {
                return self.check_variables(self.deleted_by(delete)?, Intent::Ordinary);
            }
            Command::Publish(publication) if publication.manages_environments => return Ok(()),
            Command::Txn(_) => Intent::Ordinary,
            // The server has checked the intent of the request or the proposal.
            _ => Intent::Explicit,
        };
        let mut writes = Vec::new();
        for op in ops() {
            writes.extend(match op {
                TxnOp::Put(put) => self.written_by(put)?,
                TxnOp::DeleteRange(delete) => self.deleted_by(delete)?,
                TxnOp::Range(_) | TxnOp::Txn(_) => None,
            });
        }
        self.check_variables(writes, intent)
    }

    fn written_by<'a>(&self, put: &'a Put) -> Result<Option<Write<'a>>, Error> {
        if put.lease != 0 && self.environment_of(KeyRange::Single(&put.key)).is_some() {
            return Err(Problem::Lease.of(&String::from_utf8_lossy(&put.key)));
        }
        Ok((!put.ignore_value).then_some((&put.key, Some(&put.value))))
    }

    fn deleted_by<'a>(&self, delete: &'a DeleteRange) -> Result<Option<Write<'a>>, Error> {
        match KeyRange::new(&delete.key, &delete.range_end) {
            KeyRange::Single(key) => Ok(Some((key, None))),
            keys => self
                .environment_of(keys)
                .map_or(Ok(None), |it| Err(Problem::Declaration.of(it.as_str()))),
        }
    }

    /// Reads the environments from their records. Below their level, a client has written those.
    pub(crate) fn load_environments(&mut self) {
        if self.feature_level < FeatureLevel::Environments {
            return;
        }
        let end = prefix_range_end(DECLARED_PREFIX.as_bytes());
        let records = self.live.records(KeyRange::new(DECLARED_PREFIX.as_bytes(), &end));
        let names = records.filter_map(|it| {
            str::from_utf8(&it.key()[DECLARED_PREFIX.len()..])
                .ok()?
                .parse()
                .ok()
        });
        let all = BTreeMap::from_iter(names.map(|it: Name| (Bytes::from(it.folder()), it)));
        if !self.environments().eq(all.values()) {
            self.auth = self.auth.with_environments(all.values());
        }
        self.environments = (!all.is_empty()).then(|| all.into_iter().collect());
    }
}

/// Checks all that a request can see of these variables and candidates.
fn check_with_releases(environment: &Name, all: BTreeMap<&[u8], &[u8]>) -> Result<(), Error> {
    let (folder_bytes, mut versions) = (environment.folder().len(), Vec::new());
    for (key, value) in all {
        let (key, release, value) = match key.strip_prefix(CANARY_PREFIX).zip(Candidate::decode(value)) {
            Some((key, candidate)) => (key, Some(candidate.release), candidate.value),
            None => (key, None, Some(value)),
        };
        let name = check_name(&key[folder_bytes..])?;
        versions.push((
            release,
            name,
            value.map(Stored::parse).transpose().map_err(|it| it.of(name))?,
        ));
    }
    versions.sort_by_key(|it| it.0);
    let releases = BTreeSet::from_iter(versions.iter().filter_map(|it| it.0));
    if releases.len() > MAX_RELEASES {
        return Err(Problem::TooManyReleases.of(environment.as_str()));
    }
    for chosen in 0..1_u32 << releases.len() {
        let is_chosen = |release| chosen >> releases.range(..release).count() & 1 == 1;
        let mut variables = BTreeMap::new();
        for (_, name, value) in versions.iter().filter(|it| it.0.is_none_or(is_chosen)) {
            match value {
                Some(value) => variables.insert(*name, value),
                None => variables.remove(name),
            };
        }
        if variables.is_empty() {
            return Err(Problem::Empty.of(environment.as_str()));
        }
        check(environment, &variables)?;
    }
    Ok(())
}
