//! An application's dotenv files, and what a link changes about them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cfgstore_client::environment::{MAX_VARIABLE_BYTES, check_name};
use cfgstore_common::listed;
use cfgstore_documents::{Dialect, Format, Piece, Value, env_entries};

use crate::app_env::{self, APP_ENV};
use crate::frameworks::{self, Framework, cakephp, laravel, symfony};
use crate::{document_roots, file, name_of};

/// The files in which a server keeps an application's values under any `APP_ENV`. In PHP, only the first ends a link at
/// a nested application. So `cfgctl env link` refuses a nested one that has only the others.
/// The files that most applications load.
pub const USUAL: [&str; 3] = [".env", symfony::LOCAL, symfony::DUMP];
const SAMPLES: [&str; 4] = ["dist", "example", "sample", "template"];
const FOR_TESTS: [&str; 2] = ["test", "testing"];

/// `cfgctl env clean` begins a comment with this. The names after it have outranked Symfony's committed defaults.
pub const MOVED: &str = "Moved from here, and so not taken from the defaults:";

/// Names with their values.
pub type Values = BTreeMap<String, String>;

/// Reads a site's files. `cfgctl` must not do that with root's rights.
pub trait ReadText {
    /// Returns the text of a small regular file, or nothing.
    fn text_of(&self, file: &Path) -> String;
}

/// Reads with the rights of this process, which runs the site's code anyway.
pub struct AsSite;

impl ReadText for AsSite {
    fn text_of(&self, file: &Path) -> String {
        if !file.is_file() {
            return String::new();
        }
        file::read(file).unwrap_or_default()
    }
}

/// Returns whether a file is named like `.env`, `.env.local` or `tenant.env`, and is no sample.
pub fn is_dotenv(file: &Path) -> bool {
    let name = name_of(file);
    (name.starts_with(".env") || name.ends_with(".env")) && !name.split('.').any(|it| SAMPLES.contains(&it))
}

/// Returns whether it is a dotenv file that is not meant for tests.
pub fn is_for_servers(file: &Path) -> bool {
    is_dotenv(file) && !name_of(file).split('.').any(|it| FOR_TESTS.contains(&it))
}

/// Returns whether a folder has one of the usual files.
pub fn exists_in(folder: &Path) -> bool {
    USUAL.iter().any(|it| folder.join(it).is_file())
}

/// Returns whether any framework would load a file of this name by itself, under the stored `APP_ENV`.
pub fn is_named_for(file: &Path, stored_app_env: Option<&str>) -> bool {
    let name = name_of(file).trim_end_matches(".php").trim_end_matches(".local");
    match name.strip_prefix(".env.") {
        Some(own) => !app_env::differs(own, stored_app_env),
        None => name.starts_with(".env"),
    }
}

/// Returns the files from which an application has its values under an `APP_ENV`. A later one wins.
pub fn files(reader: &dyn ReadText, application: &Path, app_env: Option<&str>) -> Vec<PathBuf> {
    let dotenv = Framework::of(application).dotenv(application, app_env, &|file| reader.text_of(file));
    dotenv
        .files
        .iter()
        .map(|it| application.join(it))
        .filter(|it| it.is_file())
        .collect()
}

/// Like [`files`], but returns only Symfony's dump if that takes their place.
pub fn files_or_dump(reader: &dyn ReadText, application: &Path, app_env: Option<&str>) -> Vec<PathBuf> {
    let dump = application.join(symfony::DUMP);
    let dumped = assignments(reader, &dump).remove(APP_ENV);
    if dump.is_file()
        && dumped
            .zip(app_env)
            .is_none_or(|(dumped, chosen)| dumped == chosen)
    {
        return vec![dump];
    }
    files(reader, application, app_env)
}

/// Returns the first line of each value in a dotenv file or Symfony's dump, even if the file is malformed.
pub fn assignments(reader: &dyn ReadText, file: &Path) -> Values {
    let assignment = |line: &str| {
        let (name, value) = line.trim().trim_start_matches("export ").split_once('=')?;
        let name = check_name(name.trim_matches([' ', '\'']).as_bytes()).ok()?;
        let value = value.split(" #").next()?.trim_matches([' ', '>', ',', '"', '\'']);
        Some((name.into(), value.into()))
    };
    reader.text_of(file).lines().filter_map(assignment).collect()
}

/// The last assignment to a name in some files.
pub struct Line {
    /// The file that has it.
    pub file: PathBuf,
    /// `None` if only the running application can compute it.
    pub value: Option<String>,
}

/// Reads files in their order. A reference prefers the `existing` variables, as it does in the dotenv libraries.
pub fn lines(reader: &dyn ReadText, files: &[PathBuf], existing: &Values) -> BTreeMap<String, Line> {
    let mut lines = BTreeMap::<String, Line>::new();
    for file in files {
        // References can multiply the text of a small file.
        let mut bytes_left = 2 * file::MAX_FILE_BYTES;
        for (name, pieces) in entries(reader, file) {
            let target = |name: &str| existing.get(name).or_else(|| lines.get(name)?.value.as_ref());
            let value = resolve(&pieces, target, bytes_left.min(MAX_VARIABLE_BYTES));
            bytes_left -= value.as_ref().map_or(0, String::len);
            let file = file.clone();
            lines.insert(name, Line { file, value });
        }
    }
    lines
}

fn entries(reader: &dyn ReadText, file: &Path) -> Vec<(String, Vec<Piece>)> {
    let literal = |name, text| (name, vec![Piece::Text(text)]);
    if file.ends_with(symfony::DUMP)
        && let Ok(Value::Object(members)) = Format::Php.parse(reader.text_of(file).as_bytes())
    {
        let entry = |(name, value)| match value {
            Value::String(text) => Some(literal(name, text)),
            _ => None,
        };
        return members.into_iter().filter_map(entry).collect();
    }
    match env_entries(reader.text_of(file).as_bytes(), dialect_of(file)) {
        Ok(entries) => entries
            .into_iter()
            .filter_map(|it| Some((it.name, it.pieces?)))
            .collect(),
        // The last line of a key in base64 ends with `=`, and must not be taken for a name.
        Err(_) => assignments(reader, file)
            .into_iter()
            .filter(|(_, value)| !value.trim_matches('=').is_empty())
            .map(|(name, value)| literal(name, value))
            .collect(),
    }
}

fn dialect_of(file: &Path) -> Dialect {
    let of_application =
        |application: &Path| Framework::of(application).dotenv(application, None, &|_| String::new());
    if file.ends_with(cakephp::DOTENV)
        && let Some(application) = file.ancestors().nth(2)
        && of_application(application).dialect == Dialect::Cakephp
    {
        return Dialect::Cakephp;
    }

    match file
        .parent()
        .map(|application| of_application(application).dialect)
    {
        // CakePHP's reader has only that one file.
        None | Some(Dialect::Cakephp) => Dialect::Phpdotenv,
        Some(dialect) => dialect,
    }
}

fn resolve<'a>(
    pieces: &[Piece],
    target: impl Fn(&str) -> Option<&'a String>,
    max_bytes: usize,
) -> Option<String> {
    let mut value = String::new();
    for piece in pieces {
        value += match piece {
            Piece::Text(text) => text,
            Piece::Command => return None,
            Piece::Reference(name, if_empty) => match target(name)?.as_str() {
                "" => if_empty.text(),
                text => text,
            },
        };
        if value.len() > max_bytes {
            return None;
        }
    }
    Some(value)
}

/// Returns the names in each file whose lines have no effect, because the link gives another value.
pub fn ignored(
    reader: &dyn ReadText,
    files: &[PathBuf],
    stored: &Values,
    secrets: &BTreeSet<String>,
) -> BTreeMap<PathBuf, Vec<String>> {
    let mut ignored = BTreeMap::<_, Vec<_>>::new();
    let texts = Vec::from_iter(files.iter().map(|it| reader.text_of(it)));
    let comments = texts
        .iter()
        .flat_map(|it| it.lines())
        .filter_map(|it| Some(it.split_once(MOVED)?.1));
    let moved = BTreeSet::from_iter(comments.flat_map(str::split_whitespace));
    for (name, Line { file, value }) in lines(reader, files, stored) {
        let (Some(value), Some(linked)) = (value, stored.get(&name)) else {
            continue;
        };
        if value == *linked || laravel::is_for_build(&name) {
            continue;
        }
        // Nobody expects an effect from an emptied password, or from the dummy and the `dev` that Symfony commits.
        let is_default = dialect_of(&file) == Dialect::Symfony && symfony::is_committed(name_of(&file));
        let is_placeholder = if secrets.contains(&name) {
            is_default || ["", "null"].contains(&value.as_str())
        } else {
            is_default && (name == APP_ENV || moved.contains(&*name))
        };
        let is_dumped_default = file.ends_with(symfony::DUMP) && moved.contains(&*name);
        if !is_placeholder && !is_dumped_default {
            ignored.entry(file).or_default().push(name);
        }
    }
    ignored
}

/// What to do about the lines that [`describe_ignored`] names.
pub const IGNORED_ADVICE: &str =
    "to apply an edit, use `cfgctl env set` or `cfgctl env import`; an outdated line can be deleted";

/// Returns a sentence for each of a linked application's files that has [`ignored`] lines.
pub fn describe_ignored(
    reader: &dyn ReadText,
    application: &Path,
    environment: &str,
    stored: &Values,
    secrets: &BTreeSet<String>,
) -> Vec<String> {
    if !overwriting(reader, application, |it| stored.contains_key(it)).is_empty() {
        return Vec::new();
    }
    let files = files(reader, application, stored.get(APP_ENV).map(String::as_str));
    let sentence = |(file, names): (PathBuf, Vec<String>)| {
        format!(
            "these lines of {} are ignored, because {environment} has other values: {}",
            file.display(),
            names.join(", ")
        )
    };
    ignored(reader, &files, stored, secrets)
        .into_iter()
        .map(sentence)
        .collect()
}

/// A file that tells the application's dotenv library to overwrite existing variables.
pub struct Overwriting {
    /// The finding, with its cure.
    pub sentence: String,
    /// Whether `cfgctl env link` refuses because of it. For the rarer document roots it only warns, as scripts expect.
    pub prevents_link: bool,
}

/// Looks for such files, if the application's dotenv files have a name that `is_stored`.
pub fn overwriting(
    reader: &dyn ReadText,
    application: &Path,
    is_stored: impl Fn(&String) -> bool,
) -> Vec<Overwriting> {
    let has_stored_name = |name: &&str| {
        assignments(reader, &application.join(name))
            .keys()
            .any(&is_stored)
    };
    if !USUAL.iter().any(has_stored_name) {
        return Vec::new();
    }
    let overwrites = |line: &str| {
        let code = line.replace([' ', '\t', '"', '\''], "");
        let mut calls = symfony::OVERWRITING.iter().chain(laravel::OVERWRITING);
        !code.starts_with(['/', '#', '*']) && calls.any(|it| code.contains(it))
    };
    let usual = BTreeSet::from_iter(frameworks::LOADERS.concat().iter().map(|it| application.join(it)));
    let pages = BTreeSet::from_iter(document_roots(application).map(|it| it.join("index.php")));
    let found = usual
        .union(&pages)
        .filter(|it| reader.text_of(it).lines().any(overwrites));
    Vec::from_iter(found.map(|file| Overwriting {
        sentence: format!(
            "{} lets the dotenv files overwrite the linked variables; turn dotenv_overload off, or use load() and createImmutable()",
            file.display()
        ),
        prevents_link: usual.contains(file),
    }))
}

/// Once `APP_ENV` comes from outside, Laravel loads `.env.production` in place of `.env`. Describes what that changes.
pub fn displaced_by_laravel(
    reader: &dyn ReadText,
    application: &Path,
    app_env: &str,
    is_set: impl Fn(&str) -> bool,
) -> Option<String> {
    let exists = |name: &str| application.join(name).is_file();
    if !laravel::is_in_use(application) || !exists(".env") {
        return None;
    }
    let file = application.join(laravel::own_dotenv(Some(app_env), exists)?);
    let before = assignments(reader, &application.join(".env"));
    let after = assignments(reader, &file);
    // Vite reads a file of the same name.
    let changes =
        |it: &&String| !is_set(it) && before.get(*it) != after.get(*it) && !laravel::is_for_build(it);
    let changed = BTreeSet::from_iter(before.keys().chain(after.keys()).filter(changes).cloned());
    if changed.is_empty() {
        return None;
    }
    Some(format!(
        "Laravel would load {} instead of .env, which changes {}; rename the file that the application does not use",
        file.display(),
        listed(changed)
    ))
}
