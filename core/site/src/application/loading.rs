//! Finds an application's reader, and the files that it loads.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_client::cause;
use cfgstore_documents::{Dialect, Format, Value};
use cfgstore_import::{
    ABOVE_FILES, APP_ENV, DUMP, MAX_FILE_BYTES, Reader, Reading, Seen, Values, precedence,
};
use cfgstore_links::deployment::children;
use cfgstore_links::frameworks::{laravel, symfony};

use crate::failure::Failure;
use crate::input::{Input, read_file};

/// A file that this user cannot examine counts, so that reading it fails.
pub fn has(dir: &Path, file: &str) -> bool {
    dir.join(file).metadata().map_or_else(
        |it| it.kind() == std::io::ErrorKind::PermissionDenied,
        |it| it.is_file(),
    )
}

pub fn mentions(dir: &Path, file: &str, word: &str) -> bool {
    has(dir, file)
        && read_file(&dir.join(file), MAX_FILE_BYTES)
            .is_ok_and(|it| String::from_utf8_lossy(&it).contains(word))
}

/// Returns the readers that the application may have.
pub fn readers(dir: &Path) -> Vec<Reader> {
    let (symfony, requires) = ("vendor/symfony/dotenv/Dotenv.php", |it| {
        mentions(dir, "composer.json", it)
    });
    let has_phpdotenv = requires("vlucas/phpdotenv")
        || requires("laravel/framework")
        || has(dir, "vendor/vlucas/phpdotenv/src/Dotenv.php") && !has(dir, symfony);
    if has(dir, laravel::CONSOLE) || has_phpdotenv && !requires("symfony/dotenv") {
        vec![Reader::Phpdotenv]
    } else if mentions(dir, symfony, "resolveLoadedVars") {
        // This changed in patch releases of several branches, so the code tells more than the version.
        vec![Reader::Symfony]
    } else if has(dir, symfony) {
        vec![Reader::SymfonyLegacy]
    } else if requires("symfony/dotenv")
        || [
            symfony::CONSOLE,
            "symfony.lock",
            symfony::LOCAL,
            ".env.dist",
            DUMP,
        ]
        .iter()
        .any(|it| has(dir, it))
    {
        vec![Reader::Symfony, Reader::SymfonyLegacy]
    } else {
        Vec::new()
    }
}

/// Returns the names of the files that were read.
pub fn load_directory(reading: &mut Reading<'_>, dir: &Path) -> Result<Vec<String>, Failure> {
    if Reader::dialect(reading.reader) != Dialect::Symfony {
        return load_as_laravel(reading, dir);
    }
    let dump = has(dir, DUMP).then(|| dumped(&dir.join(DUMP))).transpose()?;
    let chosen = reading
        .given
        .get(APP_ENV)
        .map(Seen::value)
        .or(reading.stored_app_env());
    let fits = |dump: &Values| {
        dump.get(APP_ENV)
            .zip(chosen)
            .is_none_or(|(own, chosen)| own.value() == chosen)
    };
    let Some(mut dump) = dump.filter(fits) else {
        return load_as_symfony(reading, dir);
    };
    // A later dump may be stale, and has resolved its references without the stored values. So it only adds variables.
    dump.retain(|name, _| !reading.stored.contains_key(name));
    dump.append(&mut reading.given);
    reading.given = dump;
    let files = load_as_symfony(reading, dir);
    let is_first = reading.stored.is_empty();
    // Symfony ignores the other files now. They only tell where a dumped value came from, and its references.
    if is_first && (files.is_err() || reading.values().is_err()) {
        reading.lines.clear();
    }
    let count = reading.lines.len();
    reading
        .lines
        .retain(|it| reading.given.contains_key(&it.name) || reading.stored.contains_key(&it.name));
    if is_first {
        return Ok(vec![DUMP.to_owned()]);
    }
    for line in reading.lines.iter().filter(|it| it.references().next().is_some()) {
        reading
            .given
            .retain(|name, it| *name != line.name || it.line.source != DUMP);
    }
    files.map(|all| {
        if reading.lines.len() == count {
            all
        } else {
            vec![DUMP.to_owned()]
        }
    })
}

/// Returns the names in Symfony's vaults, which keep each in a file such as `prod/prod.NAME.1a2b3c.php`.
pub fn vault(values: &Values, dir: &Path) -> BTreeSet<String> {
    let app_env = values.get(APP_ENV).map(Seen::value).unwrap_or_default();
    let name = |file: PathBuf| {
        let (vault, rest) = file.file_stem()?.to_str()?.split_once('.')?;
        let (name, hash) = rest.rsplit_once('.')?;
        // A pool may choose any of them with APP_RUNTIME_ENV.
        let may_be_used = vault == app_env || !matches!(vault, "dev" | "test");
        (may_be_used && hash.bytes().all(|it| it.is_ascii_hexdigit())).then(|| name.to_owned())
    };
    children(&dir.join("config/secrets"))
        .flat_map(|it| children(&it))
        .filter_map(name)
        .collect()
}

fn load_as_laravel(reading: &mut Reading<'_>, dir: &Path) -> Result<Vec<String>, Failure> {
    let file_of = |name: Option<String>| laravel::own_dotenv(name.as_deref(), |it| has(dir, it));
    if let Some(file) = file_of(reading.given.get(APP_ENV).map(Seen::value)) {
        return load_existing(reading, dir, &[&file]);
    }
    let (files, stored) = (load_existing(reading, dir, &[".env"])?, reading.stored_app_env());
    match file_of(stored.clone()) {
        Some(file)
            if !reading.given.contains_key(APP_ENV) && app_env(reading)?.map(|it| it.value()) != stored =>
        {
            reading.lines.clear();
            load_existing(reading, dir, &[&file])
        }
        _ => Ok(files),
    }
}

fn load_as_symfony(reading: &mut Reading<'_>, dir: &Path) -> Result<Vec<String>, Failure> {
    let mut files = load_existing(reading, dir, &[symfony::base_dotenv(|it| has(dir, it))])?;
    let first = app_env(reading)?.map(|it| it.value());
    if first.is_none() && !files.is_empty() {
        reading
            .lines
            .push(Seen::literal(APP_ENV, "dev", "Symfony's default", 0).1.line);
    }
    if symfony::loads_local(first.as_deref()) {
        files.extend(load_existing(reading, dir, &[symfony::LOCAL])?);
    }
    // A checkout lacks the file or the pool that chose the environment at the first import.
    if let Some(stored) = reading.stored_app_env()
        && !reading.given.contains_key(APP_ENV)
        && app_env(reading)?.is_none_or(|it| it.line.source != symfony::LOCAL)
    {
        reading
            .given
            .extend([Seen::literal(APP_ENV, &stored, "the store", ABOVE_FILES)]);
    }
    if let Some(name) = app_env(reading)?.map(|it| it.value()) {
        if name.contains('\0') {
            return Err(Failure::invalid(
                cause!("APP_ENV depends on a command or on the machine").hint("give it with --app-env"),
            ));
        }
        files.extend(load_existing(reading, dir, &symfony::own_dotenv(&name))?);
    }
    Ok(files)
}

fn app_env(reading: &Reading<'_>) -> Result<Option<Seen>, Failure> {
    Ok(reading.values()?.remove(APP_ENV))
}

pub fn load_existing(
    reading: &mut Reading<'_>,
    dir: &Path,
    files: &[impl AsRef<str>],
) -> Result<Vec<String>, Failure> {
    files
        .iter()
        .map(AsRef::as_ref)
        .filter(|it| has(dir, it))
        .map(|it| load(reading, &dir.join(it)))
        .collect()
}

/// Returns the name of the file.
pub fn load(reading: &mut Reading<'_>, path: &Path) -> Result<String, Failure> {
    let source = name_of(path);
    if path.extension().is_some_and(|it| it == "php") {
        reading
            .lines
            .extend(dumped(path)?.into_values().map(|it| it.line));
        return Ok(source);
    }
    let input = Input::of_file(path)?;
    reading
        .add_file(&source, &input.bytes)
        .map_err(|why| input.invalid(&why))?;
    Ok(source)
}

fn name_of(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

fn dumped(path: &Path) -> Result<Values, Failure> {
    let (input, source) = (Input::of_file(path)?.secret(true), name_of(path));
    let invalid =
        || input.invalid("expected an array of names and strings, as `composer dump-env` writes it");
    let Value::Object(members) = input.document(Format::Php)? else {
        return Err(invalid());
    };
    let variables = members.iter().map(|(name, value)| match value {
        Value::String(text) => Ok(Seen::literal(name, text, &source, precedence(DUMP))),
        _ => Err(invalid()),
    });
    variables.collect()
}
