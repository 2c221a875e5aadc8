//! Looks for signs that an application does not really run with the values that an import has read from its files. It
//! may have an older cache, load other files, or get its variables through Docker Compose.
//!
//! A *link* gives a stored environment's variables to the PHP scripts in a directory. Symfony's *dump* is
//! `.env.local.php`, into which it compiles the other files.

use std::collections::BTreeSet;
use std::path::Path;

use cfgstore_client::environment::Name;
use cfgstore_client::{Error, ErrorKind, cause};
use cfgstore_documents::Dialect;
use cfgstore_import::{APP_ENV, DOTENV_DUMP, DotenvFiles, DotenvLibrary, ResolvedVariable, Values};
use cfgstore_links::frameworks::{composer, laravel};
use cfgstore_links::{Links, file};

use super::compose::{self, EnvFile};
use super::loading::load_values_from;
use super::sources::{DotenvSources, file_contains, has_file};
use crate::access::{SiteReader, resolve_path};

/// With these settings in `composer.json`, Symfony loads other files.
const RUNTIME_OPTIONS: [&str; 5] = [
    "dotenv_overload",
    "dotenv_path",
    "dotenv_extra_paths",
    "disable_dotenv",
    "env_var_name",
];

/// A sign that the imported values are not the ones with which the application runs.
pub enum ImportWarning {
    /// Laravel's cached configuration is older than the files.
    StaleConfigCache,
    /// Symfony's compiled `.env.local.php` is older than the files from which it was made.
    StaleDump,
    /// `composer.json` has this one of `RUNTIME_OPTIONS`.
    RuntimeOption(&'static str),
    /// Laravel would load `.env.APP_ENV` in place of the imported file, once a link sets that variable.
    UnreadAppEnvFile { app_env: String },
    /// These dotenv files exist, but were not read.
    UnreadFiles(Vec<String>),
    /// Compose passes the file on with its quotes and comments.
    RawEnvFile { file: String },
    /// Compose reads other values from the file than PHP. `names` is empty if Compose cannot read it at all.
    ComposeDiffers {
        file: String,
        names: Vec<String>,
        /// Whether the import has followed Compose's syntax, and not PHP's.
        is_compose_imported: bool,
    },
}

/// The files that an import has read.
pub struct ImportedFiles<'a> {
    pub site: &'a SiteReader,
    /// The parsed lines, with the import's options and the variables that are stored already.
    pub reading: &'a DotenvFiles<'a>,
    /// The directory or the one file that was named.
    pub path: &'a Path,
    /// The names of the files that were read.
    pub files: &'a [String],
}

impl ImportedFiles<'_> {
    /// Fails if the directory is linked to another environment, because its files are then probably meant for that one.
    /// An import into an empty environment is allowed, and so is one with --overwrite.
    pub fn check_linked_environment(&self, environment: &Name) -> Result<(), Error> {
        let links = Links::new(file::read_links_or_empty());
        let Some(place) = links.find_covering(self.path) else {
            return Ok(());
        };
        let linked = place.link.environment();
        if linked == environment.as_str() || self.reading.stored.is_empty() || self.reading.choices.overwrite
        {
            return Ok(());
        }

        let folder = self.path.display();
        let message =
            cause!("{folder} is linked to {linked}, so its files may not be meant for {environment}");
        Err(Error::new(
            ErrorKind::InvalidArgument,
            message.hint("if they are, add --overwrite"),
        ))
    }

    /// Returns the warnings about an imported directory, from which the application gets these `values`.
    pub fn find_warnings(&self, values: &Values) -> Vec<ImportWarning> {
        let mut warnings = self.check_stale_caches();
        for option in RUNTIME_OPTIONS {
            if file_contains(self.site, self.path, composer::MANIFEST, option) {
                warnings.push(ImportWarning::RuntimeOption(option));
            }
        }
        // For Symfony, the import has loaded the whole chain of files already.
        if DotenvLibrary::dialect(self.reading.reader) != Dialect::Symfony {
            warnings.extend(
                self.check_unread_files(
                    values
                        .get(APP_ENV)
                        .map(ResolvedVariable::value)
                        .unwrap_or_default(),
                ),
            );
        }
        warnings
    }

    /// Warns of a cache or a dump that is older than the dotenv files. Laravel's cache matters only to a first import.
    fn check_stale_caches(&self) -> Vec<ImportWarning> {
        let modified = |file: &str| {
            self.path
                .join(file)
                .metadata()
                .and_then(|metadata| metadata.modified())
                .ok()
        };
        let mut warnings = Vec::new();

        let cache = laravel::CONFIG_CACHE;
        let is_cache_older =
            has_file(self.path, cache) && self.files.iter().any(|file| modified(file) > modified(cache));
        if self.reading.stored.is_empty() && is_cache_older {
            warnings.push(ImportWarning::StaleConfigCache);
        }

        let mut lines = self.reading.lines.iter();
        if self.files == [DOTENV_DUMP] && lines.any(|line| modified(&line.source) > modified(DOTENV_DUMP)) {
            warnings.push(ImportWarning::StaleDump);
        }
        warnings
    }

    /// Warns of existing dotenv files that the application may load, although the import has not.
    fn check_unread_files(&self, app_env: String) -> Option<ImportWarning> {
        let is_unread = |file: &str| has_file(self.path, file) && !self.files.iter().any(|read| read == file);
        if laravel::app_env_dotenv_file(Some(&app_env), is_unread).is_some() {
            return Some(ImportWarning::UnreadAppEnvFile { app_env });
        }
        // If somebody has chosen this APP_ENV, now or in an earlier import, the choice of files is deliberate.
        if self.reading.is_app_env_deliberate(&app_env) {
            return None;
        }

        let unread = [".env.local", ".env.production"]
            .into_iter()
            .filter(|file| is_unread(file));
        let unread = Vec::from_iter(unread.map(String::from));
        (!unread.is_empty()).then_some(ImportWarning::UnreadFiles(unread))
    }

    /// Warns of the imported files that Compose also gives to a container, if it reads them differently. A container's
    /// variables outrank what its framework reads from the same file.
    pub fn compare_with_compose(&self) -> Vec<ImportWarning> {
        let folder = match self.path.parent() {
            Some(folder) if !self.path.is_dir() => folder,
            _ => self.path,
        };

        // The Compose files may be up to two folders higher, because a project often keeps such a file in a folder like
        // docker/php.
        let real = resolve_path(&folder.join(".")).unwrap_or_default();
        let projects = real.ancestors().take(3);
        let env_files =
            BTreeSet::from_iter(projects.flat_map(|project| compose::find_env_files(self.site, project)));
        env_files
            .iter()
            .filter_map(|file| self.compare_env_file(folder, file))
            .collect()
    }

    /// Reads an `env_file` both as PHP and as Compose would. Returns `None` if it was not imported, if PHP's reader
    /// cannot read it, or if both get the same values.
    fn compare_env_file(&self, folder: &Path, env_file: &EnvFile) -> Option<ImportWarning> {
        let file = self
            .files
            .iter()
            .find(|file| env_file.is_same_file(&folder.join(file)))?
            .clone();
        let read = |reader| {
            let files = Vec::new();
            load_values_from(
                self.site,
                &folder.join(&file),
                None,
                &DotenvSources { reader, files },
            )
        };
        let is_compose_imported = self.reading.reader == Some(DotenvLibrary::Compose);
        // With `None`, the installed packages choose the reader.
        let php_reader = if is_compose_imported {
            None
        } else {
            self.reading.reader
        };
        let php_values = read(php_reader)?;
        if env_file.is_raw {
            return Some(ImportWarning::RawEnvFile { file });
        }

        // If Compose cannot read the file at all, the warning has no names.
        let mut names = Vec::new();
        if let Some(mut compose_values) = read(Some(DotenvLibrary::Compose)) {
            compose_values.retain(|name, variable| {
                php_values.get(name).map(ResolvedVariable::value) != Some(variable.value())
            });
            if compose_values.is_empty() {
                return None;
            }
            names.extend(compose_values.into_keys());
        }
        Some(ImportWarning::ComposeDiffers {
            file,
            names,
            is_compose_imported,
        })
    }
}
