//! Refuses writes that would leave the variables of an environment unusable.
//!
//! An environment such as `shop/prod` has a key for each variable in its folder, `/shop/prod/env/`. Variables may refer
//! to each other, so a write is checked together with the environment's other variables.
//!
//! A running *release* tries out new values, its *candidates*, on a part of the requests. Those are checked too. The
//! key of a candidate is [`CANARY_PREFIX`] followed by the key of its variable.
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

/// The prefix of the keys that list the environments. Each continues with a name, and makes that environment
/// *declared*.
pub const DECLARED_PREFIX: &str = "/_cfgstore/env/declared/";
/// The most releases that may run in one environment. A request can get the candidates of any of them, and each
/// combination is checked.
const MAX_RELEASES: usize = 3;

/// A key with its new value, or `None` if it is deleted.
pub type Write<'a> = (&'a [u8], Option<&'a [u8]>);

/// The destructive changes that a request has explicitly asked for. Each variant allows more than the one before, so
/// they are compared with `<`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Intent {
    /// The writer may not know that its keys are variables.
    Ordinary,
    /// It may delete variables.
    Deleting,
    /// It may also replace secrets with plaintext.
    Explicit,
}

/// The declared environments, as pairs of a folder and a name, sorted by folder.
pub(crate) type Environments = Arc<[(Bytes, Name)]>;

impl State {
    /// Returns the declared environments.
    pub fn environments(&self) -> impl Iterator<Item = &Name> {
        self.environments
            .iter()
            .flat_map(|declared| declared.iter())
            .map(|(_, name)| name)
    }

    /// Returns whether an environment is declared.
    pub fn has_environment(&self, environment: &Name) -> bool {
        self.environments().any(|declared| declared == environment)
    }

    /// Returns the first environment whose folder overlaps a range.
    #[inline]
    pub fn environment_of(&self, keys: KeyRange<'_>) -> Option<&Name> {
        let declared = self.environments.as_deref()?;
        if keys.is_empty() {
            return None;
        }

        // The range either starts inside a folder, or reaches the next one.
        let (before, after) =
            declared.split_at(declared.partition_point(|(folder, _)| *folder <= keys.start()));
        let around_start = before
            .last()
            .filter(|(folder, _)| keys.start().starts_with(folder));
        let next = after.first().filter(|(folder, _)| keys.contains(folder));
        around_start.or(next).map(|(_, name)| name)
    }

    /// Returns the records of an environment's variables.
    pub fn variables(&self, environment: &Name) -> Vec<&Record> {
        // The key of the folder itself holds the declaration, so the range starts after it.
        let start = environment.key("\0");
        let end = prefix_range_end(environment.folder().as_bytes());
        self.live.records(KeyRange::new(start.as_bytes(), &end)).collect()
    }

    /// Groups the writes of variables and of their candidates by environment, and drops all other writes.
    pub fn by_environment<'a>(
        &self,
        writes: impl IntoIterator<Item = Write<'a>>,
    ) -> BTreeMap<&Name, Vec<Write<'a>>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        if self.environments.is_none() {
            return groups;
        }
        for write @ (key, _) in writes {
            let key = key.strip_prefix(CANARY_PREFIX).unwrap_or(key);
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
        let mut values = BTreeMap::from_iter(present.map(|record| (record.key(), record.value())));

        let is_secret = |value| Stored::parse(value).is_ok_and(|variable| variable.is_secret());
        for &(key, value) in writes {
            if key == folder.as_bytes() {
                return Err(Problem::Declaration.of(environment.as_str()));
            }
            let old = match value {
                Some(value) => values.insert(key, value),
                None => values.remove(key),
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
        check_with_releases(environment, values)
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

    /// Checks a put, a deletion or a transaction. `ops` returns the operations that the transaction's comparisons have
    /// selected, and is called only if needed.
    pub(crate) fn check_command_variables<'a>(
        &'a self,
        command: &'a Command,
        ops: impl FnOnce() -> Vec<&'a TxnOp>,
    ) -> Result<(), Error> {
        if self.environments.is_none() {
            return Ok(());
        }
        let intent = match command {
            Command::Put(put) => return self.check_variables(self.put_to_write(put)?, Intent::Ordinary),
            Command::DeleteRange(delete) => {
                return self.check_variables(self.delete_to_write(delete)?, Intent::Ordinary);
            }
            // Root's commands that create or delete an environment must write its declaration, which the checks would
            // refuse.
            Command::Publish(publication) if publication.manages_environments => return Ok(()),
            Command::Txn(_) => Intent::Ordinary,
            // The server has checked the intent of the request or the proposal.
            _ => Intent::Explicit,
        };

        let mut writes = Vec::new();
        for op in ops() {
            writes.extend(match op {
                TxnOp::Put(put) => self.put_to_write(put)?,
                TxnOp::DeleteRange(delete) => self.delete_to_write(delete)?,
                // `ops` already includes the operations of nested transactions.
                TxnOp::Range(_) | TxnOp::Txn(_) => None,
            });
        }
        self.check_variables(writes, intent)
    }

    /// Returns the write that a put makes, if it has a value. Fails if it gives a variable a lease.
    fn put_to_write<'a>(&self, put: &'a Put) -> Result<Option<Write<'a>>, Error> {
        if put.lease != 0 && self.environment_of(KeyRange::Single(&put.key)).is_some() {
            return Err(Problem::Lease.of(&String::from_utf8_lossy(&put.key)));
        }
        if put.ignore_value {
            return Ok(None);
        }
        Ok(Some((&put.key, Some(&put.value))))
    }

    /// Returns the write that deletes a single key. The deletion of a range is refused if it overlaps an environment's
    /// folder, and otherwise gives `None`.
    fn delete_to_write<'a>(&self, delete: &'a DeleteRange) -> Result<Option<Write<'a>>, Error> {
        match KeyRange::new(&delete.key, &delete.range_end) {
            KeyRange::Single(key) => Ok(Some((key, None))),
            keys => match self.environment_of(keys) {
                Some(environment) => Err(Problem::Declaration.of(environment.as_str())),
                None => Ok(None),
            },
        }
    }

    /// Rebuilds the list of environments from the keys below [`DECLARED_PREFIX`]. Until the store has the feature level
    /// for environments, any client could write such keys, so they are ignored.
    pub(crate) fn load_environments(&mut self) {
        if self.feature_level < FeatureLevel::Environments {
            return;
        }
        let end = prefix_range_end(DECLARED_PREFIX.as_bytes());
        let records = self.live.records(KeyRange::new(DECLARED_PREFIX.as_bytes(), &end));
        let names = records.filter_map(|record| {
            let name = str::from_utf8(&record.key()[DECLARED_PREFIX.len()..]).ok()?;
            name.parse::<Name>().ok()
        });
        let by_folder = BTreeMap::from_iter(names.map(|name| (Bytes::from(name.folder()), name)));

        // Each environment has built-in roles, so the permissions must know the list.
        if !self.environments().eq(by_folder.values()) {
            self.auth = self.auth.with_environments(by_folder.values());
        }
        self.environments = (!by_folder.is_empty()).then(|| by_folder.into_iter().collect());
    }
}

/// The stored value of a variable, or the candidate that a release has for it.
struct VariableVersion<'a> {
    /// The release, if this is a candidate.
    release: Option<i64>,
    name: &'a str,
    /// `None` if the release deletes the variable.
    value: Option<Stored>,
}

/// Checks each set of values that a request can get: the stored variables with the candidates of any of the releases.
fn check_with_releases(environment: &Name, values: BTreeMap<&[u8], &[u8]>) -> Result<(), Error> {
    let folder_bytes = environment.folder().len();
    let mut versions = Vec::new();
    for (key, value) in values {
        let (key, release, value) = match key.strip_prefix(CANARY_PREFIX).zip(Candidate::decode(value)) {
            Some((key, candidate)) => (key, Some(candidate.release), candidate.value),
            None => (key, None, Some(value)),
        };
        let name = check_name(&key[folder_bytes..])?;
        let value = value
            .map(Stored::parse)
            .transpose()
            .map_err(|problem| problem.of(name))?;
        versions.push(VariableVersion { release, name, value });
    }
    // The stored values come first, so that the candidates replace them.
    versions.sort_by_key(|version| version.release);

    let releases = BTreeSet::from_iter(versions.iter().filter_map(|version| version.release));
    if releases.len() > MAX_RELEASES {
        return Err(Problem::TooManyReleases.of(environment.as_str()));
    }

    // A combination has one bit for each release, which says whether a request gets its candidates. With two releases,
    // that makes four sets of values: neither, the first, the second, and both.
    for combination in 0..1_u32 << releases.len() {
        let is_chosen = |release| {
            let bit = releases.range(..release).count();
            (combination >> bit) & 1 == 1
        };
        let mut variables = BTreeMap::new();
        for version in versions
            .iter()
            .filter(|version| version.release.is_none_or(is_chosen))
        {
            match &version.value {
                Some(value) => variables.insert(version.name, value),
                None => variables.remove(version.name),
            };
        }
        if variables.is_empty() {
            return Err(Problem::Empty.of(environment.as_str()));
        }
        check(environment, &variables)?;
    }
    Ok(())
}
