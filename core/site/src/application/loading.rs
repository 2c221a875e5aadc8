//! Loads an application's dotenv files as its own library would, to learn which values it runs with.
//!
//! Laravel reads one file, which `APP_ENV` chooses. Symfony reads several in a fixed order, or only its *dump*: the
//! file `.env.local.php`, into which `composer dump-env` compiles the others. A *reader* is the library whose syntax
//! applies. `cfgstore_import` parses the lines, and this file decides which files it gets.
//!
//! Three kinds of values meet in a [`DotenvFiles`], which is called `reading` here:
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
    ABOVE_FILES, APP_ENV, Choices, DUMP, DotenvFiles, Reader, SeenVariable, Tool, Values, precedence,
};
use cfgstore_links::deployment::children;
use cfgstore_links::dotenv;
use cfgstore_links::frameworks::{laravel, symfony};

use super::sources::{Sources, has, installed_readers};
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
pub fn own_values(site: &SiteReader, path: &Path, app_env: Option<&String>) -> Option<Values> {
    values_from(site, path, app_env, &Sources::default())
}

/// Like [`own_values`], with a known reader or known files.
pub fn values_from(
    site: &SiteReader,
    path: &Path,
    app_env: Option<&String>,
    sources: &Sources,
) -> Option<Values> {
    let installed = || installed_readers(site, folder_of(path)).first().copied();
    let reader = sources.reader.or_else(installed).unwrap_or(Reader::Phpdotenv);
    let choices = choices(Some(reader), app_env);
    let stored = Variables::new();
    let mut reading = DotenvFiles::new(&choices, &stored);

    if path.is_dir() {
        let files = load_directory(site, &mut reading, path, &sources.files).ok()?;
        if files.is_empty() {
            return None;
        }
    } else {
        let file = site.read_once(path, MAX_INPUT_BYTES).ok()?;
        load_file(site, &mut reading, path, &file.bytes).ok()?;
    }

    // Add the given variables, including those of a dump, which has values even for lines that an import cannot
    // resolve. A given variable replaces a line's entry only if their values differ.
    let mut values = reading.values().ok()?;
    let is_new = |name: &String, given: &mut SeenVariable| {
        values.get(name).map(SeenVariable::value) != Some(given.value())
    };
    reading.given.retain(is_new);
    values.append(&mut reading.given);
    Some(values)
}

/// Returns the reader of a directory, and all files that have its values.
pub fn find_files(
    site: &SiteReader,
    folder: &Path,
    app_env: Option<&String>,
    sources: &Sources,
) -> Result<Sources> {
    let choices = choices(sources.reader, app_env);
    let stored = Variables::new();
    let mut reading = DotenvFiles::new(&choices, &stored);
    let mut files = load_directory(site, &mut reading, folder, &sources.files)?;

    // Only the dump was read, but the files that it hides count too, because the next dump is made from them.
    if files == [DUMP] && sources.files.is_empty() {
        let dumped_app_env = seen_app_env(&reading)?.map(|seen| seen.value());
        let hidden = dotenv::files(site, folder, dumped_app_env.as_deref());
        let names = hidden
            .iter()
            .filter_map(|file| file.strip_prefix(folder).ok()?.to_str());
        files.splice(..0, names.map(String::from));
    }
    Ok(Sources {
        reader: reading.reader,
        files,
    })
}

fn choices(reader: Option<Reader>, app_env: Option<&String>) -> Choices {
    Choices {
        tool: Tool::Cfgctl,
        reader,
        app_env: app_env.cloned(),
        ..Choices::default()
    }
}

fn folder_of(path: &Path) -> &Path {
    match path.parent() {
        Some(folder) if !path.is_dir() => folder,
        _ => path,
    }
}

/// Loads the dotenv files of a `folder` into `reading`, and returns their paths below that folder. If `chosen` is not
/// empty, it names the files. Otherwise the reader's rules choose them.
pub fn load_directory(
    site: &SiteReader,
    reading: &mut DotenvFiles<'_>,
    folder: &Path,
    chosen: &[String],
) -> Result<Vec<String>> {
    let alternative = choose_reader(site, reading, folder);
    let directory = DotenvDirectory { site, folder };

    let files = if !chosen.is_empty() {
        directory.load_existing(reading, chosen)?
    } else if Reader::dialect(reading.reader) == Dialect::Symfony {
        directory.load_with_dump(reading)?
    } else {
        directory.load_as_laravel(reading)?
    };
    check_agreement(reading, alternative)?;
    Ok(files)
}

/// Reads a file that the administrator has named.
pub fn read_named(site: &SiteReader, path: &Path) -> Result<Vec<u8>> {
    site.read_named(path, MAX_INPUT_BYTES)
        .map_err(|error| LoadError::Unreadable(path.into(), error).into())
}

/// Like [`load_directory`], for one file with this content. Returns its name.
pub fn load_file(
    site: &SiteReader,
    reading: &mut DotenvFiles<'_>,
    path: &Path,
    bytes: &[u8],
) -> Result<String> {
    let alternative = choose_reader(site, reading, folder_of(path));
    add_lines(reading, path, bytes)?;
    check_agreement(reading, alternative)?;
    Ok(name_of(path))
}

/// Sets the reader by the installed packages, unless the user has chosen one. Returns a second possible reader if the
/// library's version is unknown.
fn choose_reader(site: &SiteReader, reading: &mut DotenvFiles<'_>, folder: &Path) -> Option<Reader> {
    if reading.reader.is_some() {
        return None;
    }
    let readers = installed_readers(site, folder);
    reading.reader = readers.first().copied();
    readers.get(1).copied()
}

/// Fails if the `alternative` reader would give other values than the chosen one.
fn check_agreement(reading: &DotenvFiles<'_>, alternative: Option<Reader>) -> Result<()> {
    if alternative.is_none() {
        return Ok(());
    }
    let mut other = reading.clone();
    other.reader = alternative;

    let ours = reading.values()?;
    let mut theirs = other.values()?;
    theirs.retain(|name, seen| ours.get(name).map(SeenVariable::value) != Some(seen.value()));
    if theirs.is_empty() {
        return Ok(());
    }
    Err(LoadError::UnknownSymfonyVersion(theirs.into_keys().collect()).into())
}

/// Returns the names of the secrets in Symfony's vaults, which keep each in a file such as `prod/prod.NAME.1a2b3c.php`.
pub fn vault(values: &Values, application: &Path) -> BTreeSet<String> {
    let app_env = values.get(APP_ENV).map(SeenVariable::value).unwrap_or_default();
    let name_in = |file: PathBuf| {
        let (vault, rest) = file.file_stem()?.to_str()?.split_once('.')?;
        let (name, hash) = rest.rsplit_once('.')?;
        // A pool of php-fpm may choose any vault with APP_RUNTIME_ENV, so only those for development are ruled out.
        let may_be_used = vault == app_env || !matches!(vault, "dev" | "test");
        (may_be_used && hash.bytes().all(|byte| byte.is_ascii_hexdigit())).then(|| name.to_owned())
    };

    let vaults = children(&application.join("config/secrets"));
    vaults
        .flat_map(|vault| children(&vault))
        .filter_map(name_in)
        .collect()
}

/// An application's directory. Each `load_` method returns the names of the files that it has read.
struct DotenvDirectory<'a> {
    site: &'a SiteReader,
    folder: &'a Path,
}

impl DotenvDirectory<'_> {
    fn has(&self, file: &str) -> bool {
        has(self.folder, file)
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>> {
        let file = self.site.read_once(path, MAX_INPUT_BYTES);
        Ok(file
            .map_err(|error| LoadError::Unreadable(path.into(), error))?
            .bytes)
    }

    fn load_existing(&self, reading: &mut DotenvFiles<'_>, files: &[impl AsRef<str>]) -> Result<Vec<String>> {
        let mut loaded = Vec::new();
        for file in files.iter().map(AsRef::as_ref).filter(|file| self.has(file)) {
            let path = self.folder.join(file);
            add_lines(reading, &path, &self.read(&path)?)?;
            loaded.push(file.to_owned());
        }
        Ok(loaded)
    }

    /// Loads the one file that Laravel would: `.env.APP_ENV` if that variable comes from outside and the file exists,
    /// and otherwise `.env`.
    fn load_as_laravel(&self, reading: &mut DotenvFiles<'_>) -> Result<Vec<String>> {
        let file_of = |app_env: Option<&str>| laravel::own_dotenv(app_env, |file| self.has(file));
        let given = reading.given.get(APP_ENV).map(SeenVariable::value);
        if let Some(file) = file_of(given.as_deref()) {
            return self.load_existing(reading, &[file]);
        }

        // A linked site gets the stored APP_ENV from outside, which can change Laravel's choice. Suppose the store has
        // `staging`, `.env.staging` exists, and `.env` sets another APP_ENV or none. Then `.env.staging` is loaded in
        // the place of `.env`.
        let files = self.load_existing(reading, &[".env"])?;
        let stored = reading.stored_app_env();
        if given.is_none()
            && let Some(file) = file_of(stored.as_deref())
            && seen_app_env(reading)?.map(|seen| seen.value()) != stored
        {
            reading.lines.clear();
            return self.load_existing(reading, &[file]);
        }
        Ok(files)
    }

    /// Returns the values of Symfony's dump, unless it was made for another `APP_ENV`.
    fn dump(&self, reading: &DotenvFiles<'_>) -> Result<Option<Values>> {
        if !self.has(DUMP) {
            return Ok(None);
        }
        let path = self.folder.join(DUMP);
        let dump = parse_dump(&path, &self.read(&path)?)?;

        let chosen = reading
            .given
            .get(APP_ENV)
            .map(SeenVariable::value)
            .or(reading.stored_app_env());
        // The dump also fits if it names no APP_ENV, or if none has been chosen.
        let fits = dump
            .get(APP_ENV)
            .zip(chosen)
            .is_none_or(|(own, chosen)| own.value() == chosen);
        Ok(fits.then_some(dump))
    }

    /// Loads a Symfony application. If it has a dump, the dump's values outrank the files, as they do for Symfony.
    fn load_with_dump(&self, reading: &mut DotenvFiles<'_>) -> Result<Vec<String>> {
        let Some(mut dump) = self.dump(reading)? else {
            return self.load_as_symfony(reading);
        };

        // Add the dump's values to the given variables, which win where both have one. Stored variables are left out,
        // because the dump may be stale, and has resolved its references without the stored values.
        dump.retain(|name, _| !reading.stored.contains_key(name));
        dump.append(&mut reading.given);
        reading.given = dump;

        // With a dump, Symfony ignores the other files. They are loaded only to learn which line a dumped value came
        // from, and which variables that line refers to.
        let files = self.load_as_symfony(reading);
        let is_first_import = reading.stored.is_empty();
        // A first import can do with the dump alone, so files with an error are dropped instead of failing it.
        if is_first_import && (files.is_err() || reading.values().is_err()) {
            reading.lines.clear();
        }
        // Keep only the lines of the variables that the dump or the store has.
        let line_count = reading.lines.len();
        let given = &reading.given;
        let stored = reading.stored;
        reading
            .lines
            .retain(|line| given.contains_key(&line.name) || stored.contains_key(&line.name));
        if is_first_import {
            return Ok(vec![DUMP.to_owned()]);
        }

        // In a later import, a line with references outranks its value in the dump.
        for line in reading
            .lines
            .iter()
            .filter(|line| line.references().next().is_some())
        {
            reading
                .given
                .retain(|name, seen| *name != line.name || seen.line.source != DUMP);
        }
        // If lines were dropped above, the files have variables that the dump lacks, and so only the dump counts as
        // read.
        let files = files?;
        if reading.lines.len() == line_count {
            Ok(files)
        } else {
            Ok(vec![DUMP.to_owned()])
        }
    }

    /// Loads `.env`, `.env.local`, and then the files for the `APP_ENV` that those have set.
    fn load_as_symfony(&self, reading: &mut DotenvFiles<'_>) -> Result<Vec<String>> {
        let mut files = self.load_existing(reading, &[symfony::base_dotenv(|file| self.has(file))])?;
        let first_app_env = seen_app_env(reading)?.map(|seen| seen.value());
        // Symfony assumes `dev` if the first file sets no APP_ENV.
        if first_app_env.is_none() && !files.is_empty() {
            let (_, default) = SeenVariable::literal(APP_ENV, "dev", "Symfony's default", 0);
            reading.lines.push(default.line);
        }
        if symfony::loads_local(first_app_env.as_deref()) {
            files.extend(self.load_existing(reading, &[symfony::LOCAL])?);
        }

        // The stored APP_ENV chooses the remaining files, unless APP_ENV is given or `.env.local` sets it. At the first
        // import it may have come from a file or a pool of php-fpm that this checkout lacks.
        if let Some(stored) = reading.stored_app_env()
            && !reading.given.contains_key(APP_ENV)
            && seen_app_env(reading)?.is_none_or(|seen| seen.line.source != symfony::LOCAL)
        {
            reading
                .given
                .extend([SeenVariable::literal(APP_ENV, &stored, "the store", ABOVE_FILES)]);
        }

        if let Some(app_env) = seen_app_env(reading)?.map(|seen| seen.value()) {
            // A value that cannot be resolved here has a NUL in it.
            if app_env.contains('\0') {
                return Err(LoadError::UnresolvableAppEnv.into());
            }
            files.extend(self.load_existing(reading, &symfony::own_dotenv(&app_env))?);
        }
        Ok(files)
    }
}

/// Returns the `APP_ENV` that the application would have after the lines that are loaded so far.
fn seen_app_env(reading: &DotenvFiles<'_>) -> Result<Option<SeenVariable>> {
    Ok(reading.values()?.remove(APP_ENV))
}

/// Adds the lines of a dotenv file. A `.php` file is parsed as a dump.
fn add_lines(reading: &mut DotenvFiles<'_>, path: &Path, bytes: &[u8]) -> Result<()> {
    if path.extension().is_some_and(|extension| extension == "php") {
        reading
            .lines
            .extend(parse_dump(path, bytes)?.into_values().map(|seen| seen.line));
        return Ok(());
    }
    reading
        .add_file(&name_of(path), bytes)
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

    let source = name_of(path);
    let variables = members.iter().map(|(name, value)| match value {
        Value::String(text) => Ok(SeenVariable::literal(name, text, &source, precedence(DUMP))),
        _ => Err(invalid_dump()),
    });
    variables.collect()
}

fn name_of(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}
