//! Loads an application's dotenv files as its own library would, to learn which values it runs with.
//!
//! Laravel reads one file, which `APP_ENV` chooses. Symfony reads several in a fixed order, or only its *dump*: the
//! file `.env.local.php`, into which `composer dump-env` compiles the others. A *reader* is the library whose syntax
//! applies. `cfgstore_import` parses the lines, and this file decides which files it gets.
//!
//! A [`DotenvFiles`] holds three kinds of values:
//!
//! - `lines` are the assignments in the files, in the order in which they are loaded.
//! - `given` are the variables that exist before the files are read, and so outrank them.
//! - `stored` are the variables that the environment has in the store. They are empty before the first import.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use cfgstore_client::Error;
use cfgstore_client::environments::Variables;
use cfgstore_documents::{Dialect, Format, Value};
use cfgstore_import::{
    ABOVE_FILES, APP_ENV, DOTENV_DUMP, DotenvFiles, DotenvLibrary, ImportOptions, ResolvedVariable, Tool,
    Values, precedence,
};
use cfgstore_links::deployment::list_entries;
use cfgstore_links::dotenv;
use cfgstore_links::frameworks::{laravel, symfony};

use super::sources::{DotenvSources, detect_readers, has_file};
use crate::access::SiteReader;

/// The largest file. This is far above an environment's limit, so that the user gets that limit's better error.
pub(crate) const MAX_INPUT_BYTES: usize = 16 << 20;

type Result<T> = std::result::Result<T, Error>;

/// Why an application's values are unknown. `wording/application.rs` turns it into an error with a hint.
pub(crate) enum LoadError {
    Unreadable(PathBuf, io::Error),
    /// The file does not parse. The text is the parser's.
    Malformed(PathBuf, String),
    /// A PHP file is not an array of names and strings.
    InvalidDump(PathBuf),
    /// Symfony's library is not installed, and its versions would give these variables different values.
    UnknownSymfonyVersion(Vec<String>),
    /// `APP_ENV` depends on a command or on the machine, so the files that it chooses are unknown.
    UnresolvableAppEnv,
}

/// Returns the values that an application gets from one dotenv file, or from the files that `app_env` chooses in a
/// directory. Returns `None` if there are no such files, or if they cannot be read.
pub fn load_dotenv_values(site_reader: &SiteReader, path: &Path, app_env: Option<&String>) -> Option<Values> {
    load_values_from(site_reader, path, app_env, &DotenvSources::default())
}

/// Like [`load_dotenv_values`], with a known reader or known files.
pub fn load_values_from(
    site_reader: &SiteReader,
    path: &Path,
    app_env: Option<&String>,
    sources: &DotenvSources,
) -> Option<Values> {
    let installed = || detect_readers(site_reader, folder_of(path)).first().copied();
    let reader = sources
        .reader
        .or_else(installed)
        .unwrap_or(DotenvLibrary::Phpdotenv);
    let choices = import_choices(Some(reader), app_env);
    let stored = Variables::new();
    let mut dotenv_files = DotenvFiles::new(&choices, &stored);

    if path.is_dir() {
        let files = load_directory(site_reader, &mut dotenv_files, path, &sources.files).ok()?;
        if files.is_empty() {
            return None;
        }
    } else {
        let file = site_reader.read_cached(path, MAX_INPUT_BYTES).ok()?;
        load_file(site_reader, &mut dotenv_files, path, &file.bytes).ok()?;
    }

    // Add the given variables, including those of a dump, which has values even for lines that an import cannot
    // resolve. A given variable replaces a line's entry only if their values differ.
    let mut values = dotenv_files.values().ok()?;
    let differs_from_line = |name: &String, given: &mut ResolvedVariable| {
        values.get(name).map(ResolvedVariable::value) != Some(given.value())
    };
    dotenv_files.given.retain(differs_from_line);
    values.append(&mut dotenv_files.given);
    Some(values)
}

/// Returns the reader of a directory, and all files that have its values.
pub fn find_dotenv_files(
    site_reader: &SiteReader,
    folder: &Path,
    app_env: Option<&String>,
    sources: &DotenvSources,
) -> Result<DotenvSources> {
    let choices = import_choices(sources.reader, app_env);
    let stored = Variables::new();
    let mut dotenv_files = DotenvFiles::new(&choices, &stored);
    let mut files = load_directory(site_reader, &mut dotenv_files, folder, &sources.files)?;

    // Only the dump was read, but the files that it hides count too, because the next dump is made from them.
    if files == [DOTENV_DUMP] && sources.files.is_empty() {
        let dumped_app_env = current_app_env(&dotenv_files)?.map(|variable| variable.value());
        let shadowed_files = dotenv::loaded_files(site_reader, folder, dumped_app_env.as_deref());
        let names = shadowed_files
            .iter()
            .filter_map(|file| file.strip_prefix(folder).ok()?.to_str());
        files.splice(..0, names.map(String::from));
    }
    Ok(DotenvSources {
        reader: dotenv_files.reader,
        files,
    })
}

fn import_choices(reader: Option<DotenvLibrary>, app_env: Option<&String>) -> ImportOptions {
    ImportOptions {
        tool: Tool::Cfgctl,
        reader,
        app_env: app_env.cloned(),
        ..ImportOptions::default()
    }
}

fn folder_of(path: &Path) -> &Path {
    match path.parent() {
        Some(folder) if !path.is_dir() => folder,
        _ => path,
    }
}

/// Loads the dotenv files of a `folder` into `dotenv_files`, and returns their paths below that folder. If `chosen` is
/// not empty, it names the files. Otherwise the reader's rules choose them.
pub fn load_directory(
    site_reader: &SiteReader,
    dotenv_files: &mut DotenvFiles<'_>,
    folder: &Path,
    chosen: &[String],
) -> Result<Vec<String>> {
    let alternative = choose_reader(site_reader, dotenv_files, folder);
    let directory = DotenvDirectory { site_reader, folder };

    let files = if !chosen.is_empty() {
        directory.load_existing(dotenv_files, chosen)?
    } else if DotenvLibrary::dialect(dotenv_files.reader) == Dialect::Symfony {
        directory.load_with_dump(dotenv_files)?
    } else {
        directory.load_as_laravel(dotenv_files)?
    };
    check_readers_agree(dotenv_files, alternative)?;
    Ok(files)
}

/// Reads a file that the administrator has named.
pub fn read_input_file(site_reader: &SiteReader, path: &Path) -> Result<Vec<u8>> {
    site_reader
        .read_input_file(path, MAX_INPUT_BYTES)
        .map_err(|error| LoadError::Unreadable(path.into(), error).into())
}

/// Like [`load_directory`], for one file with this content. Returns its name.
pub fn load_file(
    site_reader: &SiteReader,
    dotenv_files: &mut DotenvFiles<'_>,
    path: &Path,
    bytes: &[u8],
) -> Result<String> {
    let alternative = choose_reader(site_reader, dotenv_files, folder_of(path));
    add_lines(dotenv_files, path, bytes)?;
    check_readers_agree(dotenv_files, alternative)?;
    Ok(file_name_of(path))
}

/// Sets the reader by the installed packages, unless the user has chosen one. Returns a second possible reader if the
/// library's version is unknown.
fn choose_reader(
    site_reader: &SiteReader,
    dotenv_files: &mut DotenvFiles<'_>,
    folder: &Path,
) -> Option<DotenvLibrary> {
    if dotenv_files.reader.is_some() {
        return None;
    }
    let readers = detect_readers(site_reader, folder);
    dotenv_files.reader = readers.first().copied();
    readers.get(1).copied()
}

/// Fails if the `alternative` reader would give other values than the chosen one.
fn check_readers_agree(dotenv_files: &DotenvFiles<'_>, alternative: Option<DotenvLibrary>) -> Result<()> {
    if alternative.is_none() {
        return Ok(());
    }
    let mut other = dotenv_files.clone();
    other.reader = alternative;

    let chosen_values = dotenv_files.values()?;
    let mut other_values = other.values()?;
    other_values.retain(|name, variable| {
        chosen_values.get(name).map(ResolvedVariable::value) != Some(variable.value())
    });
    if other_values.is_empty() {
        return Ok(());
    }
    Err(LoadError::UnknownSymfonyVersion(other_values.into_keys().collect()).into())
}

/// Returns the names of the secrets in Symfony's vaults, which keep each in a file such as `prod/prod.NAME.1a2b3c.php`.
pub fn list_vault_secrets(values: &Values, application: &Path) -> BTreeSet<String> {
    let app_env = values
        .get(APP_ENV)
        .map(ResolvedVariable::value)
        .unwrap_or_default();
    let name_in = |file: PathBuf| {
        let (vault, rest) = file.file_stem()?.to_str()?.split_once('.')?;
        let (name, hash) = rest.rsplit_once('.')?;
        // A pool of php-fpm may choose any vault with APP_RUNTIME_ENV, so only those for development are ruled out.
        let may_be_used = vault == app_env || !matches!(vault, "dev" | "test");
        (may_be_used && hash.bytes().all(|byte| byte.is_ascii_hexdigit())).then(|| name.to_owned())
    };

    let vaults = list_entries(&application.join("config/secrets"));
    vaults
        .flat_map(|vault| list_entries(&vault))
        .filter_map(name_in)
        .collect()
}

/// An application's directory. Each `load_` method returns the names of the files that it has read.
struct DotenvDirectory<'a> {
    site_reader: &'a SiteReader,
    folder: &'a Path,
}

impl DotenvDirectory<'_> {
    fn has_file(&self, file: &str) -> bool {
        has_file(self.folder, file)
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>> {
        let file = self.site_reader.read_cached(path, MAX_INPUT_BYTES);
        Ok(file
            .map_err(|error| LoadError::Unreadable(path.into(), error))?
            .bytes)
    }

    fn load_existing(
        &self,
        dotenv_files: &mut DotenvFiles<'_>,
        files: &[impl AsRef<str>],
    ) -> Result<Vec<String>> {
        let mut loaded = Vec::new();
        for file in files.iter().map(AsRef::as_ref).filter(|file| self.has_file(file)) {
            let path = self.folder.join(file);
            add_lines(dotenv_files, &path, &self.read(&path)?)?;
            loaded.push(file.to_owned());
        }
        Ok(loaded)
    }

    /// Loads the one file that Laravel would: `.env.APP_ENV` if that variable comes from outside and the file exists,
    /// and otherwise `.env`.
    fn load_as_laravel(&self, dotenv_files: &mut DotenvFiles<'_>) -> Result<Vec<String>> {
        let file_of =
            |app_env: Option<&str>| laravel::app_env_dotenv_file(app_env, |file| self.has_file(file));
        let given = dotenv_files.given.get(APP_ENV).map(ResolvedVariable::value);
        if let Some(file) = file_of(given.as_deref()) {
            return self.load_existing(dotenv_files, &[file]);
        }

        // A linked site gets the stored APP_ENV from outside, which can change Laravel's choice. Suppose the store has
        // `staging`, `.env.staging` exists, and `.env` sets another APP_ENV or none. Then `.env.staging` is loaded in
        // the place of `.env`.
        let files = self.load_existing(dotenv_files, &[".env"])?;
        let stored = dotenv_files.stored_app_env();
        if given.is_none()
            && let Some(file) = file_of(stored.as_deref())
            && current_app_env(dotenv_files)?.map(|variable| variable.value()) != stored
        {
            dotenv_files.lines.clear();
            return self.load_existing(dotenv_files, &[file]);
        }
        Ok(files)
    }

    /// Returns the values of Symfony's dump, unless it was made for another `APP_ENV`.
    fn read_matching_dump(&self, dotenv_files: &DotenvFiles<'_>) -> Result<Option<Values>> {
        if !self.has_file(DOTENV_DUMP) {
            return Ok(None);
        }
        let path = self.folder.join(DOTENV_DUMP);
        let dump = parse_dump(&path, &self.read(&path)?)?;

        let chosen = dotenv_files
            .given
            .get(APP_ENV)
            .map(ResolvedVariable::value)
            .or(dotenv_files.stored_app_env());
        // The dump also fits if it names no APP_ENV, or if none has been chosen.
        let matches_app_env = dump
            .get(APP_ENV)
            .zip(chosen)
            .is_none_or(|(dumped, chosen)| dumped.value() == chosen);
        Ok(matches_app_env.then_some(dump))
    }

    /// Loads a Symfony application. If it has a dump, the dump's values outrank the files, as they do for Symfony.
    fn load_with_dump(&self, dotenv_files: &mut DotenvFiles<'_>) -> Result<Vec<String>> {
        let Some(mut dump) = self.read_matching_dump(dotenv_files)? else {
            return self.load_as_symfony(dotenv_files);
        };

        // Add the dump's values to the given variables, which win where both have one. Stored variables are left out,
        // because the dump may be stale, and has resolved its references without the stored values.
        dump.retain(|name, _| !dotenv_files.stored.contains_key(name));
        dump.append(&mut dotenv_files.given);
        dotenv_files.given = dump;

        // With a dump, Symfony ignores the other files. They are loaded only to learn which line a dumped value came
        // from, and which variables that line refers to.
        let files = self.load_as_symfony(dotenv_files);
        let is_first_import = dotenv_files.stored.is_empty();
        // A first import can do with the dump alone, so files with an error are dropped instead of failing it.
        if is_first_import && (files.is_err() || dotenv_files.values().is_err()) {
            dotenv_files.lines.clear();
        }
        // Keep only the lines of the variables that the dump or the store has.
        let line_count = dotenv_files.lines.len();
        let given = &dotenv_files.given;
        let stored = dotenv_files.stored;
        dotenv_files
            .lines
            .retain(|line| given.contains_key(&line.name) || stored.contains_key(&line.name));
        if is_first_import {
            return Ok(vec![DOTENV_DUMP.to_owned()]);
        }

        // In a later import, a line with references outranks its value in the dump.
        for line in dotenv_files
            .lines
            .iter()
            .filter(|line| line.references().next().is_some())
        {
            dotenv_files
                .given
                .retain(|name, variable| *name != line.name || variable.line.source != DOTENV_DUMP);
        }
        // If lines were dropped above, the files have variables that the dump lacks, and so only the dump counts as
        // read.
        let files = files?;
        if dotenv_files.lines.len() == line_count {
            Ok(files)
        } else {
            Ok(vec![DOTENV_DUMP.to_owned()])
        }
    }

    /// Loads `.env`, `.env.local`, and then the files for the `APP_ENV` that those have set.
    fn load_as_symfony(&self, dotenv_files: &mut DotenvFiles<'_>) -> Result<Vec<String>> {
        let mut files =
            self.load_existing(dotenv_files, &[symfony::base_dotenv(|file| self.has_file(file))])?;
        let first_app_env = current_app_env(dotenv_files)?.map(|variable| variable.value());
        // Symfony assumes `dev` if the first file sets no APP_ENV.
        if first_app_env.is_none() && !files.is_empty() {
            let (_, default) = ResolvedVariable::literal(APP_ENV, "dev", "Symfony's default", 0);
            dotenv_files.lines.push(default.line);
        }
        if symfony::loads_local(first_app_env.as_deref()) {
            files.extend(self.load_existing(dotenv_files, &[symfony::LOCAL_DOTENV])?);
        }

        // The stored APP_ENV chooses the remaining files, unless APP_ENV is given or `.env.local` sets it. At the first
        // import it may have come from a file or a pool of php-fpm that this checkout lacks.
        if let Some(stored) = dotenv_files.stored_app_env()
            && !dotenv_files.given.contains_key(APP_ENV)
            && current_app_env(dotenv_files)?
                .is_none_or(|variable| variable.line.source != symfony::LOCAL_DOTENV)
        {
            dotenv_files.given.extend([ResolvedVariable::literal(
                APP_ENV,
                &stored,
                "the store",
                ABOVE_FILES,
            )]);
        }

        if let Some(app_env) = current_app_env(dotenv_files)?.map(|variable| variable.value()) {
            // A value that cannot be resolved here has a NUL in it.
            if app_env.contains('\0') {
                return Err(LoadError::UnresolvableAppEnv.into());
            }
            files.extend(self.load_existing(dotenv_files, &symfony::app_env_dotenv_files(&app_env))?);
        }
        Ok(files)
    }
}

/// Returns the `APP_ENV` that the application would have after the lines that are loaded so far.
fn current_app_env(dotenv_files: &DotenvFiles<'_>) -> Result<Option<ResolvedVariable>> {
    Ok(dotenv_files.values()?.remove(APP_ENV))
}

/// Adds the lines of a dotenv file. A `.php` file is parsed as a dump.
fn add_lines(dotenv_files: &mut DotenvFiles<'_>, path: &Path, bytes: &[u8]) -> Result<()> {
    if path.extension().is_some_and(|extension| extension == "php") {
        dotenv_files.lines.extend(
            parse_dump(path, bytes)?
                .into_values()
                .map(|variable| variable.line),
        );
        return Ok(());
    }
    dotenv_files
        .add_file(&file_name_of(path), bytes)
        .map_err(|why| LoadError::Malformed(path.into(), why).into())
}

fn parse_dump(path: &Path, bytes: &[u8]) -> Result<Values> {
    let invalid_dump = || Error::from(LoadError::InvalidDump(path.into()));
    let document = Format::Php
        .parse(bytes)
        .map_err(|error| LoadError::Malformed(path.into(), error.describe_secret(bytes)))?;
    let Value::Object(members) = document else {
        return Err(invalid_dump());
    };

    let source = file_name_of(path);
    let variables = members.iter().map(|(name, value)| match value {
        Value::String(text) => Ok(ResolvedVariable::literal(
            name,
            text,
            &source,
            precedence(DOTENV_DUMP),
        )),
        _ => Err(invalid_dump()),
    });
    variables.collect()
}

fn file_name_of(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}
