//! Finds the cached configuration that a Laravel request needs, or starts its build in the background.
//!
//! This runs in a web server's worker, and never waits. Each build has a *record*, a file in `/dev/shm` whose name
//! depends on the variables and on the application's files. So a changed value simply finds no record, and starts a new
//! build.
//!
//! If an edit has broken the application's dotenv file, the last good build is used as a fallback, so that the site
//! stays up.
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

use crate::error::{Error, Result, to_system_error};
use crate::folder::RecordFolder;
use crate::inputs::{InputFiles, InputVersions};
use crate::job::{BuildJob, BuildRole, to_stdin_file};
use crate::pool::Pool;
use crate::record::{BuildOutcome, RecordHeader, RecordName, append_line, keyed_hash};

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
pub struct ConfigurationLookup<'a> {
    /// The application's directory.
    pub application: &'a Path,
    /// The application's link.
    pub link: &'a Link,
    /// The files on which the configuration depends.
    pub inputs: &'a InputFiles,
    /// The present state of those files.
    pub versions: InputVersions,
    /// The request's variables.
    pub values: RequestValues<'a>,
    /// The web server's PHP.
    pub pool: Pool,
    /// Whether `open_basedir` covers the application's `artisan`.
    pub may_run_artisan: bool,
}

/// The decrypted result of a build.
pub struct BuiltConfiguration {
    /// The configuration.
    pub serialized: Vec<u8>,
    /// `None` for the requested build. For an older build that is the fallback after an edit of the dotenv file, this
    /// is the reason why there is no newer one.
    pub fallback_reason: Option<Error>,
}

/// A successful build, which is still encrypted.
struct EncryptedBuild {
    name: RecordName,
    sealed: String,
}

impl ConfigurationLookup<'_> {
    /// Returns the configuration, or `None` until its build has ended. It never waits.
    ///
    /// `can_parse_dotenv` says whether Laravel can parse a dotenv file. It is asked after an edit of that file. If the
    /// answer is no, a request without a cache would fail, so the build from before the edit is returned.
    pub fn get_or_start_build(
        &self,
        can_parse_dotenv: impl FnOnce(&Path) -> bool,
    ) -> Result<Option<BuiltConfiguration>> {
        let folder = RecordFolder::open_or_create()?;
        let name = self.record_name();

        // Without a record, this is the first request with these values and files.
        let Some(mut record) = folder.read_record(&name) else {
            self.remove_outdated_records(&folder, &name);
            if let Some(last_good) = self.find_last_good_build(&folder)
                && !can_parse_dotenv(self.inputs.active_dotenv())
            {
                return self.use_as_fallback(last_good, Error::BrokenDotenv).map(Some);
            }
            let earlier_failures = 0;
            self.start_build(folder, &name, earlier_failures)?;
            return Ok(None);
        };

        let failures = record.header.failures;
        let is_building = folder.is_building(&name);
        let error = match record.read_outcome(is_building) {
            Some(BuildOutcome::Built(sealed)) => {
                let serialized = self.decrypt(&name, &sealed)?;
                return Ok(Some(BuiltConfiguration {
                    serialized,
                    fallback_reason: None,
                }));
            }
            Some(BuildOutcome::Failed(error, _)) => error,
            // The build is still running. During a first attempt, the request runs without a cache. A retry counts as
            // failed until it ends, so that the last good build remains the fallback.
            None if failures == 0 => return Ok(None),
            None => Error::Failed("it is being tried again".into()),
        };

        // A build has failed. If the application does not start with its new dotenv file, an uncached request would
        // fail too, so the last good build is the fallback.
        let last_good = match error {
            Error::Failed(_) => self.find_last_good_build(&folder),
            _ => None,
        };
        if is_building && last_good.is_none() {
            return Ok(None);
        }

        if record.age >= retry_delay(failures) {
            self.start_build(folder, &name, failures.saturating_add(1))?;
        }
        match last_good {
            Some(last_good) => self.use_as_fallback(last_good, error).map(Some),
            None => Err(error),
        }
    }

    /// Returns a successful build that differs from the requested one only by the dotenv file.
    fn find_last_good_build(&self, folder: &RecordFolder) -> Option<EncryptedBuild> {
        let slot = self.record_name().slot;
        let mut names = folder.list_records().into_iter().filter(|name| name.slot == slot);
        names.find_map(|name| {
            let mut record = folder.read_record(&name)?;
            let versions = record.header.versions;
            // The variables appear only as a hash in the name. So compute the name for the request's variables and the
            // record's files: if it matches, the record has the same variables.
            if !versions.equals_except_dotenv(self.versions) || self.record_name_for(versions) != name {
                return None;
            }
            // Only a finished build is of use, so a missing outcome need not be told from a running build.
            let assume_building = true;
            match record.read_outcome(assume_building)? {
                BuildOutcome::Built(sealed) => Some(EncryptedBuild { name, sealed }),
                BuildOutcome::Failed(..) => None,
            }
        })
    }

    /// Returns an older build in place of the requested one, which is missing because of `cause`.
    fn use_as_fallback(&self, build: EncryptedBuild, cause: Error) -> Result<BuiltConfiguration> {
        Ok(BuiltConfiguration {
            serialized: self.decrypt(&build.name, &build.sealed)?,
            fallback_reason: Some(cause),
        })
    }

    /// Appends a failure to the requested record, so that later requests do not use it either. Returns the same error.
    pub fn mark_failed(&self, error: Error) -> Error {
        if let Ok(record) =
            RecordFolder::open_or_create().and_then(|folder| folder.open_for_append(&self.record_name()))
        {
            // If this fails, the next request comes to the same result.
            let _ = append_line(&record, &BuildOutcome::Failed(error.clone(), String::new()));
        }
        error
    }

    /// Returns the name of the requested record.
    fn record_name(&self) -> RecordName {
        self.record_name_for(self.versions)
    }

    /// Returns the name of the record for the request's variables and some state of the application's files.
    fn record_name_for(&self, versions: InputVersions) -> RecordName {
        let RequestValues {
            cluster_id,
            canaries,
            variables,
            keys,
            ..
        } = &self.values;
        let keys = keys.as_ref().map(Keyring::to_line).unwrap_or_default();
        RecordName {
            application: RecordName::hash_application(self.application),
            environment: RecordName::hash_environment(*cluster_id, self.link.environment()),
            published: self.values.published,
            canaries: canaries.len() as u64,
            slot: keyed_hash(
                &[],
                (
                    self.application,
                    self.pool.cache_key(),
                    &self.link.target,
                    variables.get(APP_ENV),
                    canaries,
                ),
            ),
            content: keyed_hash(keys.as_bytes(), (env!("CARGO_PKG_VERSION"), versions, variables)),
        }
    }

    /// Decrypts a build. If that fails, the requested record is marked as damaged.
    fn decrypt(&self, name: &RecordName, sealed: &str) -> Result<Vec<u8>> {
        let keys = self.values.keys.as_ref().ok_or(Error::NoKey)?;
        keys.open(name.file_name().as_bytes(), sealed.as_bytes())
            .map_err(|_| self.mark_failed(Error::Damaged))
    }

    /// Deletes the records that were built from older values of the environment, because they hold old passwords. This
    /// covers other pools and directories too, which may never get a request that would replace their records.
    fn remove_outdated_records(&self, folder: &RecordFolder, requested: &RecordName) {
        folder.remove_records(|name| {
            name.environment == requested.environment
                && name.published != requested.published
                && folder
                    .read_record(name)
                    .is_none_or(|record| record.header.revision < self.values.revision)
        });
    }

    /// Returns whether a record with newer values has taken the slot. A slow request may still have the values from
    /// before a change, and must not replace that record.
    fn is_superseded(&self, folder: &RecordFolder, requested: &RecordName) -> bool {
        folder.list_records().iter().any(|other| {
            other.slot == requested.slot
                && other.environment == requested.environment
                && other.published != requested.published
                && folder
                    .read_record(other)
                    .is_some_and(|record| record.header.revision > self.values.revision)
        })
    }

    /// Creates the record and starts its build. It does nothing if another worker is quicker, or if too many builds are
    /// running. `failures` counts the earlier attempts.
    fn start_build(&self, folder: RecordFolder, name: &RecordName, failures: u32) -> Result {
        if !folder.try_lock_build(name)? {
            return Ok(());
        }
        // Another worker may have made this attempt since the record was read.
        let is_attempted = folder
            .read_record(name)
            .is_some_and(|record| record.header.failures >= failures);
        if is_attempted || self.is_superseded(&folder, name) {
            return Ok(());
        }

        // Empty the slot, except for the build that may be needed as the fallback.
        let last_good = self.find_last_good_build(&folder).map(|build| build.name);
        folder.remove_records(|other| other.slot == name.slot && Some(*other) != last_good);
        folder.make_room(0)?;

        // The record is created even if no build can start, so that it keeps the reason.
        let php = if self.may_run_artisan {
            self.pool.find_php_cli()
        } else {
            Err(Error::OutsideBasedir)
        };
        let header = RecordHeader {
            application: self.application.into(),
            environment: self.link.environment().trim_matches('/').into(),
            revision: self.values.revision,
            inputs: self.inputs.clone(),
            versions: self.versions,
            php: php.clone().unwrap_or_default().display().to_string(),
            failures,
        };
        let record = folder.create_record(name)?;
        append_line(&record, &header)?;

        php.and_then(|php| self.start_supervisor(&php, name, record, &folder))
            .map_err(|error| self.mark_failed(error))
    }

    /// Starts the *supervisor*, the process that runs the build and completes the record. It inherits the record as its
    /// standard output. It inherits the folder as its standard error, and so keeps the locks of
    /// [`RecordFolder::try_lock_build`].
    fn start_supervisor(&self, php: &Path, name: &RecordName, record: File, folder: &RecordFolder) -> Result {
        let action = format!("start {}", php.display());
        let keys = self.values.keys.as_ref().ok_or(Error::NoKey)?;
        let job = BuildJob {
            record: name.file_name(),
            keys: keys.to_line().to_string(),
            php: php.into(),
            settings: self.pool.builder_settings(),
            application: self.application.into(),
            variables: self.values.variables.clone(),
            secrets: self.values.secrets.clone(),
        };

        let mut command = Command::new(php);
        command.env_clear().envs(self.pool.env_vars.iter().cloned());
        BuildRole::Supervisor.apply_to_command(
            &mut command,
            &[("extension".into(), self.pool.cfgstore_extension.clone().into())],
        );
        command
            // The code is empty, because the extension does the work when it starts. The comment shows in `ps`.
            .args(["-r", "/* cfgstore supervises config:cache */"])
            .current_dir("/")
            .stdin(to_stdin_file(&job).map_err(to_system_error(&action))?)
            .stdout(record)
            .stderr(folder.0.try_clone().map_err(to_system_error(&action))?);
        start_in_background(&mut command).map_err(to_system_error(&action))
    }
}

/// Returns the delay before a retry: 1, 4, 16 seconds and so on. The first retry comes soon, because a deployment or a
/// kill is the usual cause.
fn retry_delay(earlier_failures: u32) -> Duration {
    MAX_RETRY_DELAY.min(Duration::from_secs(4_u64.saturating_pow(earlier_failures)))
}
