//! Finds the cached configuration that a Laravel request needs, or starts its build in the background.
//!
//! This runs in a web server's worker, and never waits. Each build has a *record*, a file in `/dev/shm` whose name
//! depends on the variables and on the application's files. So a changed value simply finds no record, and starts a new
//! build.
//!
//! If an edit has broken the application's dotenv file, the last good build *stands in*, so that the site stays up.
//!
//! The variables come from an *environment* in the store, through the application's *link*. During a gradual release,
//! some requests (its *canaries*) get new values, while the others keep the *published* ones. The records for the same
//! application, pool, link and canaries share a *slot*, in which a newer build replaces the older ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cfgstore_client::seal::Keyring;
use cfgstore_client::start_in_background;
use cfgstore_links::Link;
use cfgstore_links::app_env::APP_ENV;

use crate::error::{Error, Result, cannot};
use crate::folder::RecordFolder;
use crate::inputs::{Inputs, Versions};
use crate::job::{BuildJob, BuildRole, as_input};
use crate::pool::Pool;
use crate::record::{BuildOutcome, Header, RecordName, append, hash};

/// The longest delay between retries. It is long because each failing build may send its exception to the application's
/// error tracker.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(3_600);

/// The variables of a request.
pub struct RequestValues<'a> {
    /// All variables that the link adds.
    pub variables: BTreeMap<String, String>,
    /// The names of the secrets.
    pub secrets: &'a BTreeSet<String>,
    /// The running releases whose new values this request has.
    pub canaries: &'a [i64],
    /// The id of their store.
    pub cluster_id: u64,
    /// A revision at which they were current.
    pub revision: i64,
    /// A number that changes with the published values.
    pub published: u64,
    /// The environment's encryption keys, or `None` if this user lacks them.
    pub keys: Option<Keyring>,
}

/// The configuration that a request needs.
pub struct WantedConfiguration<'a> {
    /// The application's directory.
    pub application: &'a Path,
    /// The application's link.
    pub link: &'a Link,
    /// The files on which the configuration depends.
    pub inputs: &'a Inputs,
    /// The present state of those files.
    pub versions: Versions,
    /// The request's variables.
    pub values: RequestValues<'a>,
    /// The web server's PHP.
    pub pool: Pool,
    /// Whether `open_basedir` covers the application's `artisan`.
    pub may_run: bool,
}

/// The decrypted result of a build.
pub struct BuiltConfiguration {
    /// The configuration.
    pub serialized: Vec<u8>,
    /// `None` for the wanted build. For an older build that stands in after an edit of the dotenv file, this is the
    /// reason why there is no newer one.
    pub in_spite_of: Option<Error>,
}

/// A successful build, which is still encrypted.
struct SealedBuild {
    name: RecordName,
    sealed: String,
}

impl WantedConfiguration<'_> {
    /// Returns the configuration, or `None` until its build has ended. It never waits.
    ///
    /// `can_load` says whether Laravel can parse a dotenv file. It is asked after an edit of that file. If the answer
    /// is no, a request without a cache would fail, so the build from before the edit is returned.
    pub fn fetch(&self, can_load: impl FnOnce(&Path) -> bool) -> Result<Option<BuiltConfiguration>> {
        let folder = RecordFolder::own()?;
        let name = self.name();

        // Without a record, this is the first request with these values and files.
        let Some(mut record) = folder.read(&name) else {
            self.remove_old_values(&folder, &name);
            if let Some(last_good) = self.last_good(&folder)
                && !can_load(self.inputs.dotenv())
            {
                return self.stand_in(last_good, Error::BrokenDotenv).map(Some);
            }
            let earlier_failures = 0;
            self.start(folder, &name, earlier_failures)?;
            return Ok(None);
        };

        let failures = record.header.failures;
        let is_building = folder.is_building(&name);
        let error = match record.outcome(is_building) {
            Some(BuildOutcome::Built(sealed)) => {
                let serialized = self.decrypt(&name, &sealed)?;
                return Ok(Some(BuiltConfiguration {
                    serialized,
                    in_spite_of: None,
                }));
            }
            Some(BuildOutcome::Failed(error, _)) => error,
            // The build is still running. During a first attempt, the request runs without a cache. A retry counts as
            // failed until it ends, so that the last good build keeps standing in.
            None if failures == 0 => return Ok(None),
            None => Error::Failed("it is being tried again".into()),
        };

        // A build has failed. If the application does not start with its new dotenv file, an uncached request would
        // fail too, so the last good build stands in.
        let last_good = match error {
            Error::Failed(_) => self.last_good(&folder),
            _ => None,
        };
        if is_building && last_good.is_none() {
            return Ok(None);
        }

        if record.age >= retry_delay(failures) {
            self.start(folder, &name, failures.saturating_add(1))?;
        }
        match last_good {
            Some(last_good) => self.stand_in(last_good, error).map(Some),
            None => Err(error),
        }
    }

    /// Returns a successful build that differs from the wanted one only by the dotenv file.
    fn last_good(&self, folder: &RecordFolder) -> Option<SealedBuild> {
        let slot = self.name().slot;
        let mut names = folder.names().into_iter().filter(|name| name.slot == slot);
        names.find_map(|name| {
            let mut record = folder.read(&name)?;
            let versions = record.header.versions;
            // The variables appear only as a hash in the name. So compute the name for the request's variables and the
            // record's files: if it matches, the record has the same variables.
            if !versions.is_of_same_deployment(self.versions) || self.name_for(versions) != name {
                return None;
            }
            // Only a finished build is of use, so a missing outcome need not be told from a running build.
            let assume_building = true;
            match record.outcome(assume_building)? {
                BuildOutcome::Built(sealed) => Some(SealedBuild { name, sealed }),
                BuildOutcome::Failed(..) => None,
            }
        })
    }

    /// Returns an older build in place of the wanted one, which is missing because of `cause`.
    fn stand_in(&self, build: SealedBuild, cause: Error) -> Result<BuiltConfiguration> {
        Ok(BuiltConfiguration {
            serialized: self.decrypt(&build.name, &build.sealed)?,
            in_spite_of: Some(cause),
        })
    }

    /// Appends a failure to the wanted record, so that later requests do not use it either. Returns the same error.
    pub fn reject(&self, error: Error) -> Error {
        if let Ok(record) = RecordFolder::own().and_then(|folder| folder.reopen(&self.name())) {
            // If this fails, the next request comes to the same result.
            let _ = append(&record, &BuildOutcome::Failed(error.clone(), String::new()));
        }
        error
    }

    /// Returns the name of the wanted record.
    fn name(&self) -> RecordName {
        self.name_for(self.versions)
    }

    /// Returns the name of the record for the request's variables and some state of the application's files.
    fn name_for(&self, versions: Versions) -> RecordName {
        let RequestValues {
            cluster_id,
            canaries,
            variables,
            keys,
            ..
        } = &self.values;
        let keys = keys.as_ref().map(Keyring::to_line).unwrap_or_default();
        RecordName {
            application: RecordName::of_application(self.application),
            environment: RecordName::of_environment(*cluster_id, self.link.environment()),
            published: self.values.published,
            canaries: canaries.len() as u64,
            slot: hash(
                &[],
                (
                    self.application,
                    self.pool.identity(),
                    &self.link.target,
                    variables.get(APP_ENV),
                    canaries,
                ),
            ),
            content: hash(keys.as_bytes(), (env!("CARGO_PKG_VERSION"), versions, variables)),
        }
    }

    /// Decrypts a build. If that fails, the wanted record is marked as damaged.
    fn decrypt(&self, name: &RecordName, sealed: &str) -> Result<Vec<u8>> {
        let keys = self.values.keys.as_ref().ok_or(Error::NoKey)?;
        keys.open(name.text().as_bytes(), sealed.as_bytes())
            .map_err(|_| self.reject(Error::Damaged))
    }

    /// Deletes the records that were built from older values of the environment, because they hold old passwords. This
    /// covers other pools and directories too, which may never get a request that would replace their records.
    fn remove_old_values(&self, folder: &RecordFolder, own: &RecordName) {
        folder.remove(|name| {
            name.environment == own.environment
                && name.published != own.published
                && folder
                    .read(name)
                    .is_none_or(|record| record.header.revision < self.values.revision)
        });
    }

    /// Returns whether a record with newer values has taken the slot. A slow request may still have the values from
    /// before a change, and must not replace that record.
    fn is_superseded(&self, folder: &RecordFolder, own: &RecordName) -> bool {
        folder.names().iter().any(|other| {
            other.slot == own.slot
                && other.environment == own.environment
                && other.published != own.published
                && folder
                    .read(other)
                    .is_some_and(|record| record.header.revision > self.values.revision)
        })
    }

    /// Creates the record and starts its build. It does nothing if another worker is quicker, or if too many builds are
    /// running. `failures` counts the earlier attempts.
    fn start(&self, folder: RecordFolder, name: &RecordName, failures: u32) -> Result {
        if !folder.claim(name)? {
            return Ok(());
        }
        // Another worker may have made this attempt since the record was read.
        let is_attempted = folder
            .read(name)
            .is_some_and(|record| record.header.failures >= failures);
        if is_attempted || self.is_superseded(&folder, name) {
            return Ok(());
        }

        // Empty the slot, except for the build that may have to stand in.
        let last_good = self.last_good(&folder).map(|build| build.name);
        folder.remove(|other| other.slot == name.slot && Some(*other) != last_good);
        folder.make_room(0)?;

        // The record is created even if no build can start, so that it keeps the reason.
        let php = if self.may_run {
            self.pool.php()
        } else {
            Err(Error::OutsideBasedir)
        };
        let header = Header {
            application: self.application.into(),
            environment: self.link.environment().trim_matches('/').into(),
            revision: self.values.revision,
            inputs: self.inputs.clone(),
            versions: self.versions,
            php: php.clone().unwrap_or_default().display().to_string(),
            failures,
        };
        let record = folder.create(name)?;
        append(&record, &header)?;

        php.and_then(|php| self.start_supervisor(&php, name, record, &folder))
            .map_err(|error| self.reject(error))
    }

    /// Starts the *supervisor*, the process that runs the build and completes the record. It inherits the record as its
    /// standard output. It inherits the folder as its standard error, and so keeps the locks of
    /// [`RecordFolder::claim`].
    fn start_supervisor(&self, php: &Path, name: &RecordName, record: File, folder: &RecordFolder) -> Result {
        let action = format!("start {}", php.display());
        let keys = self.values.keys.as_ref().ok_or(Error::NoKey)?;
        let job = BuildJob {
            record: name.text(),
            keys: keys.to_line().to_string(),
            php: php.into(),
            settings: self.pool.builder_settings(),
            application: self.application.into(),
            variables: self.values.variables.clone(),
            secrets: self.values.secrets.clone(),
        };

        let mut command = Command::new(php);
        command.env_clear().envs(self.pool.process.iter().cloned());
        BuildRole::Supervisor.give_to(
            &mut command,
            &[("extension".into(), self.pool.own_extension.clone().into())],
        );
        command
            // The code is empty, because the extension does the work when it starts. The comment shows in `ps`.
            .args(["-r", "/* cfgstore supervises config:cache */"])
            .current_dir("/")
            .stdin(as_input(&job).map_err(cannot(&action))?)
            .stdout(record)
            .stderr(folder.0.try_clone().map_err(cannot(&action))?);
        start_in_background(&mut command).map_err(cannot(&action))
    }
}

/// Returns the delay before a retry: 1, 4, 16 seconds and so on. The first retry comes soon, because a deployment or a
/// kill is the usual cause.
fn retry_delay(earlier_failures: u32) -> Duration {
    MAX_RETRY_DELAY.min(Duration::from_secs(4_u64.saturating_pow(earlier_failures)))
}
