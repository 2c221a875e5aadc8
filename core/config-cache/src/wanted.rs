//! A worker's side: finds the record for a request, or starts its build.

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
use crate::folder::Folder;
use crate::inputs::{Inputs, Versions};
use crate::job::{Job, Role, as_input};
use crate::pool::Pool;
use crate::record::{Header, Name, Outcome, append, hash};

/// A failing build may report its exception to the team each time.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(3_600);

/// The variables of a request.
pub struct Values<'a> {
    /// All that the link adds.
    pub variables: BTreeMap<String, String>,
    /// The names of the secrets.
    pub secrets: &'a BTreeSet<String>,
    /// The releases whose candidates are among them.
    pub canaries: &'a [i64],
    /// The id of their store.
    pub cluster_id: u64,
    /// A revision at which they were current.
    pub revision: i64,
    /// A number that changes with the published values.
    pub published: u64,
    /// The environment's encryption keys.
    pub keys: Option<Keyring>,
}

/// The configuration that a request needs.
pub struct Wanted<'a> {
    /// The application's directory.
    pub application: &'a Path,
    /// Its link.
    pub link: &'a Link,
    /// Its files.
    pub inputs: &'a Inputs,
    /// Their present content.
    pub versions: Versions,
    /// Its variables.
    pub values: Values<'a>,
    /// Its PHP.
    pub pool: Pool,
    /// Whether `open_basedir` covers its `artisan`.
    pub may_run: bool,
}

/// What a builder has written.
pub struct Built {
    /// The configuration.
    pub serialized: Vec<u8>,
    /// Set if it is from before an edit of the dotenv file, with the reason why there is no newer one.
    pub in_spite_of: Option<Error>,
}

impl Wanted<'_> {
    /// Returns `None` until a build has ended. It never waits. After an edit of the dotenv file, it asks the caller whether
    /// Laravel `can_load` that, because an uncached request would otherwise fail.
    pub fn fetch(&self, can_load: impl FnOnce(&Path) -> bool) -> Result<Option<Built>> {
        let folder = Folder::own()?;
        let name = self.name();
        let Some(mut record) = folder.read(&name) else {
            self.remove_old_values(&folder, &name);
            if let Some(last) = self.last_good(&folder)
                && !can_load(self.inputs.dotenv())
            {
                return self.stand_in(last, Error::BrokenDotenv).map(Some);
            }
            return self.start(folder, &name, 0).map(|()| None);
        };

        let failures = record.header.failures;
        let is_building = folder.is_building(&name);
        let error = match record.outcome(is_building) {
            Some(Outcome::Built(sealed)) => {
                let serialized = self.open(&name, &sealed)?;
                return Ok(Some(Built {
                    serialized,
                    in_spite_of: None,
                }));
            }
            Some(Outcome::Failed(error, _)) => error,
            None if failures == 0 => return Ok(None),
            None => Error::Failed("it is being tried again".into()),
        };

        // If the application does not start with its new dotenv file, an uncached request would fail too.
        let last = match error {
            Error::Failed(_) => self.last_good(&folder),
            _ => None,
        };
        if is_building && last.is_none() {
            return Ok(None);
        }
        if record.age >= retry_delay(failures) {
            self.start(folder, &name, failures.saturating_add(1))?;
        }
        match last {
            Some(last) => self.stand_in(last, error).map(Some),
            None => Err(error),
        }
    }

    /// Returns the name and the sealed content of a build that differs from the wanted one only by the dotenv file.
    fn last_good(&self, folder: &Folder) -> Option<(Name, String)> {
        let slot = self.name().slot;
        let mut names = folder.names().into_iter().filter(|name| name.slot == slot);
        names.find_map(|name| {
            let mut record = folder.read(&name)?;
            let versions = record.header.versions;
            if !versions.is_of_same_deployment(self.versions) || self.name_for(versions) != name {
                return None;
            }
            match record.outcome(true)? {
                Outcome::Built(sealed) => Some((name, sealed)),
                Outcome::Failed(..) => None,
            }
        })
    }

    fn stand_in(&self, (name, sealed): (Name, String), cause: Error) -> Result<Built> {
        Ok(Built {
            serialized: self.open(&name, &sealed)?,
            in_spite_of: Some(cause),
        })
    }

    /// Records that a built configuration is of no use, and returns the error.
    pub fn reject(&self, error: Error) -> Error {
        if let Ok(record) = Folder::own().and_then(|it| it.reopen(&self.name())) {
            // If this fails, the next request comes to the same result.
            let _ = append(&record, &Outcome::Failed(error.clone(), String::new()));
        }
        error
    }

    fn name(&self) -> Name {
        self.name_for(self.versions)
    }

    fn name_for(&self, versions: Versions) -> Name {
        let Values {
            cluster_id,
            canaries,
            variables,
            keys,
            ..
        } = &self.values;
        let keys = keys.as_ref().map(Keyring::to_line).unwrap_or_default();
        Name {
            application: Name::of_application(self.application),
            environment: Name::of_environment(*cluster_id, self.link.environment()),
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

    fn open(&self, name: &Name, sealed: &str) -> Result<Vec<u8>> {
        let keys = self.values.keys.as_ref().ok_or(Error::NoKey)?;
        keys.open(name.text().as_bytes(), sealed.as_bytes())
            .map_err(|_| self.reject(Error::Damaged))
    }

    /// Earlier releases and other pools may get no further request, and their records hold the old passwords too.
    fn remove_old_values(&self, folder: &Folder, own: &Name) {
        folder.remove(|name| {
            name.environment == own.environment
                && name.published != own.published
                && folder
                    .read(name)
                    .is_none_or(|it| it.header.revision < self.values.revision)
        });
    }

    fn start(&self, folder: Folder, name: &Name, failures: u32) -> Result {
        // Another worker may have made this attempt since the record was read.
        if !folder.claim(name)? || folder.read(name).is_some_and(|it| it.header.failures >= failures) {
            return Ok(());
        }
        // A slow request may still have the values from before a change.
        let is_newer = |other: &Name| {
            (other.slot, other.environment) == (name.slot, name.environment)
                && other.published != name.published
                && folder
                    .read(other)
                    .is_some_and(|it| it.header.revision > self.values.revision)
        };
        if folder.names().iter().any(is_newer) {
            return Ok(());
        }
        let last_good = self.last_good(&folder).map(|(name, _)| name);
        folder.remove(|it| it.slot == name.slot && Some(*it) != last_good);
        folder.make_room(0)?;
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
            .map_err(|it| self.reject(it))
    }

    fn start_supervisor(&self, php: &Path, name: &Name, record: File, folder: &Folder) -> Result {
        let action = format!("start {}", php.display());
        let job = Job {
            record: name.text(),
            keys: self
                .values
                .keys
                .as_ref()
                .ok_or(Error::NoKey)?
                .to_line()
                .to_string(),
            php: php.into(),
            settings: self.pool.builder_settings(),
            application: self.application.into(),
            variables: self.values.variables.clone(),
            secrets: self.values.secrets.clone(),
        };
        let mut command = Command::new(php);
        command.env_clear().envs(self.pool.process.iter().cloned());
        Role::Supervisor.give_to(
            &mut command,
            &[("extension".into(), self.pool.own_extension.clone().into())],
        );
        command
            .args(["-r", "/* cfgstore supervises config:cache */"])
            .current_dir("/")
            .stdin(as_input(&job).map_err(cannot(&action))?)
            .stdout(record)
            .stderr(folder.0.try_clone().map_err(cannot(&action))?);
        start_in_background(&mut command).map_err(cannot(&action))
    }
}

/// The first retry comes soon, because a deployment or a kill is the usual cause.
fn retry_delay(earlier_failures: u32) -> Duration {
    MAX_RETRY_DELAY.min(Duration::from_secs(4_u64.saturating_pow(earlier_failures)))
}
