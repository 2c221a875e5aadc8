//! Finds an application's reader, and the files that it loads.

use std::path::Path;

use cfgstore_client::cause;
use cfgstore_client::environment::{MAX_ENVIRONMENT_BYTES, MAX_VARIABLES, Stored};
use cfgstore_documents::{Dialect, Format, Value, env_entries};

use super::values::{Line, Reading, Seen, Values};
use crate::arguments::env::Reader;
use crate::failure::Failure;
use crate::input::{Input, read_file};

pub const APP_ENV: &str = "APP_ENV";
/// What `composer dump-env` writes.
pub const DUMP: &str = ".env.local.php";
/// The precedence of what outranks all files. The store keeps these numbers from one import to the next.
pub const ABOVE_FILES: u32 = 60;
/// Symfony's `.env` is committed, with values for development.
const DEFAULTS: u32 = 5;
const MAX_FILE_BYTES: usize = 4 * MAX_ENVIRONMENT_BYTES;
const MAX_FILE_LINES: usize = 2 * MAX_VARIABLES;

pub fn precedence(file: &str) -> u32 {
    match file {
        ".env.dist" | ".env.example" => 0,
        ".env" => 10,
        ".env.local" => 20,
        DUMP => 50,
        _ if file.starts_with(".env.") && !file.ends_with(".local") => 30,
        _ => 40,
    }
}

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
    if has(dir, "artisan") || has_phpdotenv && !requires("symfony/dotenv") {
        vec![Reader::Phpdotenv]
    } else if mentions(dir, symfony, "resolveLoadedVars") {
        // This changed in patch releases of several branches, so the code tells more than the version.
        vec![Reader::Symfony]
    } else if has(dir, symfony) {
        vec![Reader::SymfonyLegacy]
    } else if requires("symfony/dotenv")
        || ["bin/console", "symfony.lock", ".env.local", ".env.dist", DUMP]
            .iter()
            .any(|it| has(dir, it))
    {
        vec![Reader::Symfony, Reader::SymfonyLegacy]
    } else {
        Vec::new()
    }
}

impl Reading<'_> {
    /// Returns the names of the files that were read.
    pub fn load_directory(&mut self, dir: &Path) -> Result<Vec<String>, Failure> {
        if Reader::dialect(self.reader) != Dialect::Symfony {
            return self.load_as_laravel(dir);
        }
        let dump = has(dir, DUMP).then(|| dumped(&dir.join(DUMP))).transpose()?;
        let chosen = self.given.get(APP_ENV).map(Seen::value).or(self.stored_app_env());
        let fits = |dump: &Values| {
            dump.get(APP_ENV)
                .zip(chosen)
                .is_none_or(|(own, chosen)| own.value() == chosen)
        };
        let Some(mut dump) = dump.filter(fits) else {
            return self.load_as_symfony(dir);
        };
        dump.append(&mut self.given);
        self.given = dump;
        // Symfony ignores the other files now. They only tell where a value came from, and its references.
        if self.load_as_symfony(dir).and_then(|_| self.values()).is_err() {
            self.lines.clear();
        }
        self.lines.retain(|it| self.given.contains_key(&it.name));
        // A dump from after the link has resolved its references without the stored values.
        for line in self
            .lines
            .iter()
            .filter(|it| !self.stored.is_empty() && it.references().next().is_some())
        {
            if self.stored.get(&line.name).is_none_or(|it| !it.uses().is_empty()) {
                self.given
                    .retain(|name, it| *name != line.name || it.line.source != DUMP);
            }
        }
        Ok(vec![DUMP.to_owned()])
    }

    fn load_as_laravel(&mut self, dir: &Path) -> Result<Vec<String>, Failure> {
        let file_of = |name: Option<String>| Some(format!(".env.{}", name?)).filter(|it| has(dir, it));
        if let Some(file) = file_of(self.given.get(APP_ENV).map(Seen::value)) {
            return self.load_existing(dir, &[&file]);
        }
        let (files, stored) = (self.load_existing(dir, &[".env"])?, self.stored_app_env());
        match file_of(stored.clone()) {
            Some(file)
                if !self.given.contains_key(APP_ENV) && self.app_env()?.map(|it| it.value()) != stored =>
            {
                self.lines.clear();
                self.load_existing(dir, &[&file])
            }
            _ => Ok(files),
        }
    }

    fn load_as_symfony(&mut self, dir: &Path) -> Result<Vec<String>, Failure> {
        let mut files = self.load_existing(dir, &[if has(dir, ".env") { ".env" } else { ".env.dist" }])?;
        let first = self.app_env()?.map(|it| it.value());
        if first.is_none() && !files.is_empty() {
            self.lines
                .push(Seen::literal(APP_ENV, "dev", "Symfony's default", 0).1.line);
        }
        if first.as_deref() != Some("test") {
            files.extend(self.load_existing(dir, &[".env.local"])?);
        }
        // A checkout lacks the file or the pool that chose the environment at the first import.
        if let Some(stored) = self.stored_app_env()
            && !self.given.contains_key(APP_ENV)
            && self.app_env()?.is_none_or(|it| it.line.source != ".env.local")
        {
            self.given
                .extend([Seen::literal(APP_ENV, &stored, "the store", ABOVE_FILES)]);
        }
        if let Some(name) = self.app_env()?.map(|it| it.value()).filter(|it| it != "local") {
            if name.contains('\0') {
                return Err(Failure::invalid(
                    cause!("APP_ENV depends on a command or on the machine").hint("give it with --app-env"),
                ));
            }
            files.extend(self.load_existing(dir, &[&format!(".env.{name}"), &format!(".env.{name}.local")])?);
        }
        Ok(files)
    }

    fn app_env(&self) -> Result<Option<Seen>, Failure> {
        Ok(self.values()?.remove(APP_ENV))
    }

    pub fn stored_app_env(&self) -> Option<String> {
        match self.stored.get(APP_ENV)? {
            Stored::Plain(text) => text.as_literal().map(str::to_owned),
            Stored::Secret { .. } => None,
        }
    }

    fn load_existing(&mut self, dir: &Path, files: &[&str]) -> Result<Vec<String>, Failure> {
        files
            .iter()
            .filter(|it| has(dir, it))
            .map(|it| self.load(&dir.join(it)))
            .collect()
    }

    /// Returns the name of the file.
    pub fn load(&mut self, path: &Path) -> Result<String, Failure> {
        let source = name_of(path);
        if path.extension().is_some_and(|it| it == "php") {
            self.lines.extend(dumped(path)?.into_values().map(|it| it.line));
            return Ok(source);
        }
        let input = Input::of_file(path)?;
        let entries = env_entries(&input.bytes, Reader::dialect(self.reader)).map_err(|error| {
            let is_disputed = self.reader.is_none()
                && [Dialect::Phpdotenv, Dialect::Symfony]
                    .iter()
                    .any(|it| env_entries(&input.bytes, *it).is_ok());
            let advice = if is_disputed {
                ", or name the application's library with --reader"
            } else {
                ""
            };
            input.invalid(&format!("{error}{advice}"))
        })?;
        if input.bytes.len() > MAX_FILE_BYTES || entries.len() > MAX_FILE_LINES {
            return Err(input.invalid(&format!(
                "an environment has at most {MAX_VARIABLES} variables and {MAX_ENVIRONMENT_BYTES} bytes"
            )));
        }
        let has_defaults = source == ".env" && Reader::dialect(self.reader) == Dialect::Symfony;
        self.lines.extend(entries.into_iter().map(|it| Line {
            name: it.name,
            pieces: it.pieces,
            source: source.clone(),
            precedence: if has_defaults {
                DEFAULTS
            } else {
                precedence(&source)
            },
        }));
        Ok(source)
    }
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
