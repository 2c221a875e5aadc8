//! Reads an application's dotenv files (`.env` and its relatives), and finds what a link changes about them.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. A link's variables outrank the dotenv files. This module detects three surprises that follow:
//!
//! - An edited line is [ignored](find_ignored_lines), because the link has another value for its name.
//! - The application's code [overwrites](find_overwriting_files) the link's values with those of the files.
//! - Laravel loads a file such as `.env.production` [in place of](warn_of_laravel_dotenv_switch) `.env`.
//!
//! Symfony has two special kinds of file. Its *defaults* are the files that a project commits to git, such as a `.env`
//! with `APP_ENV=dev`, which a server overrides in `.env.local`. Its *dump* is `.env.local.php`, a PHP array into which
//! `composer dump-env` merges the dotenv files, and which Symfony then loads instead of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cfgstore_client::environment::{MAX_VARIABLE_BYTES, check_name};
use cfgstore_documents::{Dialect, Format, Value, ValuePiece, env_entries};

use crate::app_env::{self, APP_ENV};
use crate::frameworks::{self, Framework, cakephp, laravel, symfony};
use crate::{document_roots, file, file_name_str, wording};

/// The files that most applications load, under any `APP_ENV`.
///
/// Only `.env` marks a subfolder as a separate application. If `/srv/shop` is linked, `/srv/shop/staging` with its own
/// `.env` stays outside of the link. With only `.env.local` or the dump, it would get the shop's variables, so `cfgctl
/// env link` refuses to link `/srv/shop` then.
pub const STANDARD_FILES: [&str; 3] = [".env", symfony::LOCAL_DOTENV, symfony::DOTENV_DUMP];
/// With one of these parts in its name, as in `.env.example`, a file is only a sample.
const SAMPLE_WORDS: [&str; 4] = ["dist", "example", "sample", "template"];
/// With one of these parts in its name, a file is meant for tests.
const TEST_WORDS: [&str; 2] = ["test", "testing"];

/// The start of a comment in a dotenv file, which goes on with a list of names. `cfgctl env clean` writes it when it
/// removes lines whose values are now in the store.
///
/// For example, `DB_HOST=db1` moves from Symfony's `.env.local` into the store. That uncovers the default
/// `DB_HOST=localhost` in `.env`, which had no effect before either. The comment tells [`find_ignored_lines`] not to
/// report it.
pub const MOVED_COMMENT: &str = "Moved from here, and so not taken from the defaults:";

/// The start of a comment that records an edit by the application's settings page, and goes on with the variable's name.
/// Some applications read their file as INI, so it has no character or word that is special there. It ends with
/// the version of the format, so a record of another version is an ordinary comment, and the store outranks its line.
pub const EDIT_RECORD: &str =
    "# The application has edited this variable, so its line outranks cfgstore: v1 ";

/// Returns whether a file's `text` has an [`EDIT_RECORD`] of a variable. A later write to the store may have ended it.
pub fn has_edit_record(text: &str, name: &str) -> bool {
    text.contains(&format!("{EDIT_RECORD}{name} "))
}

/// Names with their values.
pub type Values = BTreeMap<String, String>;

/// A way to read an application's files. It is a trait because `cfgctl` must not read them with root's rights.
pub trait ReadText {
    /// Returns the text of a small regular file, or an empty string for anything else.
    fn text_of(&self, file: &Path) -> String;
}

/// Reads with the rights of this process, which runs the site's code anyway.
pub struct DirectReader;

impl ReadText for DirectReader {
    fn text_of(&self, file: &Path) -> String {
        if !file.is_file() {
            return String::new();
        }
        file::read(file).unwrap_or_default()
    }
}

/// Returns whether a file is named like `.env`, `.env.local` or `tenant.env`, and is no sample.
pub fn is_dotenv(file: &Path) -> bool {
    let name = file_name_str(file);
    (name.starts_with(".env") || name.ends_with(".env"))
        && !name.split('.').any(|part| SAMPLE_WORDS.contains(&part))
}

/// Returns whether a file is a dotenv file that is not meant for tests.
pub fn is_non_test_dotenv(file: &Path) -> bool {
    is_dotenv(file)
        && !file_name_str(file)
            .split('.')
            .any(|part| TEST_WORDS.contains(&part))
}

/// Returns whether a folder has one of the usual files.
pub fn exists_in(folder: &Path) -> bool {
    STANDARD_FILES.iter().any(|name| folder.join(name).is_file())
}

/// Returns whether any framework would load a file of this name by itself, under the stored `APP_ENV`. Under `prod`,
/// that holds for `.env`, `.env.local` and `.env.prod.local`, but not for `.env.staging` or `tenant.env`.
pub fn is_loaded_automatically(file: &Path, stored_app_env: Option<&str>) -> bool {
    let name = file_name_str(file)
        .trim_end_matches(".php")
        .trim_end_matches(".local");
    match name.strip_prefix(".env.") {
        Some(file_app_env) => !app_env::differs_from_stored(file_app_env, stored_app_env),
        None => name.starts_with(".env"),
    }
}

/// Returns the files from which an application has its values under an `APP_ENV`. A later one wins.
pub fn loaded_files(reader: &dyn ReadText, application: &Path, app_env: Option<&str>) -> Vec<PathBuf> {
    let dotenv = Framework::of(application).dotenv(application, app_env, &|file| reader.text_of(file));
    dotenv
        .files
        .iter()
        .map(|name| application.join(name))
        .filter(|file| file.is_file())
        .collect()
}

/// Returns Symfony's dump alone if Symfony would load it, and otherwise the [`loaded_files`].
pub fn loaded_files_or_dump(
    reader: &dyn ReadText,
    application: &Path,
    app_env: Option<&str>,
) -> Vec<PathBuf> {
    let dump = application.join(symfony::DOTENV_DUMP);
    let dumped_app_env = read_assignments(reader, &dump).remove(APP_ENV);
    // Symfony skips a dump that was made for another APP_ENV.
    let fits_app_env = dumped_app_env
        .zip(app_env)
        .is_none_or(|(dumped, chosen)| dumped == chosen);
    if dump.is_file() && fits_app_env {
        return vec![dump];
    }
    loaded_files(reader, application, app_env)
}

/// Returns the names and values in a dotenv file or in Symfony's dump. It takes each line on its own, and so works even
/// if the file is malformed. A value that spans several lines is cut off after its first line.
pub fn read_assignments(reader: &dyn ReadText, file: &Path) -> Values {
    let assignment = |line: &str| {
        let (name, value) = line.trim().trim_start_matches("export ").split_once('=')?;
        let name = check_name(name.trim_matches([' ', '\'']).as_bytes()).ok()?;
        // Drop a comment and the quotes. A line of Symfony's dump has the form `'NAME' => 'value',`, hence the `>` and
        // the comma.
        let value = value.split(" #").next()?.trim_matches([' ', '>', ',', '"', '\'']);
        Some((name.into(), value.into()))
    };
    reader.text_of(file).lines().filter_map(assignment).collect()
}

/// The last assignment to a name in some files.
pub struct DotenvLine {
    /// The file that has it.
    pub file: PathBuf,
    /// `None` if only the running application can compute it.
    pub value: Option<String>,
}

/// Reads files in their order, and returns the last assignment to each name. A reference such as `${NAME}` prefers the
/// `existing` variables, as it does in the dotenv libraries.
pub fn read_last_assignments(
    reader: &dyn ReadText,
    files: &[PathBuf],
    existing: &Values,
) -> BTreeMap<String, DotenvLine> {
    let mut lines = BTreeMap::<String, DotenvLine>::new();
    for file in files {
        // References can multiply the text of a small file, as in `B=${A}${A}` and `C=${B}${B}`. So all values of one
        // file together may have at most twice the size of the largest allowed file.
        let mut bytes_left = 2 * file::MAX_FILE_BYTES;
        for (name, pieces) in parse_file(reader, file) {
            let value_of = |name: &str| existing.get(name).or_else(|| lines.get(name)?.value.as_ref());
            let value = expand_references(&pieces, value_of, bytes_left.min(MAX_VARIABLE_BYTES));
            bytes_left -= value.as_ref().map_or(0, String::len);
            let file = file.clone();
            lines.insert(name, DotenvLine { file, value });
        }
    }
    lines
}

/// Returns each name that a file assigns, with the text and the references of which its value consists.
fn parse_file(reader: &dyn ReadText, file: &Path) -> Vec<(String, Vec<ValuePiece>)> {
    let literal = |name, text| (name, vec![ValuePiece::Text(text)]);
    if file.ends_with(symfony::DOTENV_DUMP)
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
            .filter_map(|entry| Some((entry.name, entry.pieces?)))
            .collect(),
        // A malformed file is read line by line. The last line of a multi-line value in base64, such as `dGVzdA==` in a
        // private key, then looks like an assignment. So values that are empty or consist of `=` are dropped.
        Err(_) => read_assignments(reader, file)
            .into_iter()
            .filter(|(_, value)| !value.trim_matches('=').is_empty())
            .map(|(name, value)| literal(name, value))
            .collect(),
    }
}

/// Returns the syntax of a dotenv file, which depends on the framework of the application around it.
fn dialect_of(file: &Path) -> Dialect {
    let dialect_in = |application: &Path| {
        let framework = Framework::of(application);
        // Neither APP_ENV nor the text of a file affects the syntax, so both are left out.
        framework.dotenv(application, None, &|_| String::new()).dialect
    };
    // CakePHP's file is `config/.env`, so its application is two levels up.
    if file.ends_with(cakephp::DOTENV)
        && let Some(application) = file.ancestors().nth(2)
        && dialect_in(application) == Dialect::Cakephp
    {
        return Dialect::Cakephp;
    }

    match file.parent().map(dialect_in) {
        // CakePHP's library reads only `config/.env`, which was handled above.
        None | Some(Dialect::Cakephp) => Dialect::Phpdotenv,
        Some(dialect) => dialect,
    }
}

/// Joins the pieces of a value. Returns `None` if it runs a command, refers to an unknown name, or is too long.
fn expand_references<'a>(
    pieces: &[ValuePiece],
    value_of: impl Fn(&str) -> Option<&'a String>,
    max_bytes: usize,
) -> Option<String> {
    let mut value = String::new();
    for piece in pieces {
        value += match piece {
            ValuePiece::Text(text) => text,
            ValuePiece::Command => return None,
            ValuePiece::Reference(name, if_empty) => match value_of(name)?.as_str() {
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

/// Returns the names in each file whose lines have no effect, because the link gives another value. `stored` has the
/// link's variables, and `secrets` names the encrypted ones.
pub fn find_ignored_lines(
    reader: &dyn ReadText,
    files: &[PathBuf],
    stored: &Values,
    secrets: &BTreeSet<String>,
) -> BTreeMap<PathBuf, Vec<String>> {
    let moved = moved_names(reader, files);

    let mut ignored = BTreeMap::<_, Vec<_>>::new();
    for (name, DotenvLine { file, value }) in read_last_assignments(reader, files, stored) {
        let (Some(value), Some(stored_value)) = (value, stored.get(&name)) else {
            continue;
        };
        // An equal value is no surprise. Vite and Mix read their variables from the file, so those lines do work.
        if value == *stored_value || laravel::is_frontend_variable(&name) {
            continue;
        }

        // The remaining lines differ from the link. Skip those that nobody expects to have an effect.
        let is_default = dialect_of(&file) == Dialect::Symfony && symfony::is_committed(file_name_str(&file));
        let is_secret = secrets.contains(&name);
        // A secret that was blanked out, as in `DB_PASSWORD=`.
        if is_secret && ["", "null"].contains(&value.as_str()) {
            continue;
        }
        // A default of Symfony that every server overrides: a dummy secret, or `APP_ENV=dev`.
        if is_default && (is_secret || name == APP_ENV) {
            continue;
        }
        // A default that `cfgctl env clean` has uncovered (see `MOVED_COMMENT`), or its copy in the dump.
        if moved.contains(&name) && (is_default || file.ends_with(symfony::DOTENV_DUMP)) {
            continue;
        }
        ignored.entry(file).or_default().push(name);
    }
    ignored
}

/// Returns the names that the files list in their [`MOVED_COMMENT`] comments.
fn moved_names(reader: &dyn ReadText, files: &[PathBuf]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for file in files {
        for line in reader.text_of(file).lines() {
            if let Some((_, list)) = line.split_once(MOVED_COMMENT) {
                names.extend(list.split_whitespace().map(str::to_owned));
            }
        }
    }
    names
}

/// The advice for the lines that [`describe_ignored`] names.
pub const IGNORED_ADVICE: &str =
    "to apply an edit, use `cfgctl env set` or `cfgctl env import`; an outdated line can be deleted";

/// Returns a sentence for each of a linked application's files that has [ignored](find_ignored_lines) lines.
pub fn describe_ignored(
    reader: &dyn ReadText,
    application: &Path,
    environment: &str,
    stored: &Values,
    secrets: &BTreeSet<String>,
) -> Vec<String> {
    // If the files overwrite the link's values, none of their lines is ignored.
    if !find_overwriting_files(reader, application, |name| stored.contains_key(name)).is_empty() {
        return Vec::new();
    }

    let files = loaded_files(reader, application, stored.get(APP_ENV).map(String::as_str));
    let mut sentences = Vec::new();
    for (file, mut names) in find_ignored_lines(reader, &files, stored, secrets) {
        let text = reader.text_of(&file);
        names.retain(|name| !has_edit_record(&text, name));
        if !names.is_empty() {
            sentences.push(wording::describe_ignored_lines(&file, environment, &names));
        }
    }
    sentences
}

/// A file that tells the application's dotenv library to overwrite existing variables.
pub struct OverwritingFile {
    /// A sentence that names the file and says how to fix it.
    pub sentence: String,
    /// Whether `cfgctl env link` refuses to link the application. That is so for the usual places of such code, like
    /// `public/index.php` or `bootstrap/app.php`. For an `index.php` in a less common folder, like `htdocs`, the
    /// command only warns, so that users' scripts which link such a site keep working.
    pub prevents_link: bool,
}

/// Finds the files whose code lets the dotenv files overwrite the link's variables, as `Dotenv::createMutable()` does.
///
/// `is_stored` says whether the link has a variable. If the dotenv files assign none of those, nothing can be
/// overwritten, and the result is empty.
pub fn find_overwriting_files(
    reader: &dyn ReadText,
    application: &Path,
    is_stored: impl Fn(&String) -> bool,
) -> Vec<OverwritingFile> {
    let has_stored_name = |name: &&str| {
        read_assignments(reader, &application.join(name))
            .keys()
            .any(&is_stored)
    };
    if !STANDARD_FILES.iter().any(has_stored_name) {
        return Vec::new();
    }

    // Search the files that usually load `.env`, and the `index.php` of each folder that a web server may serve.
    let usual_loaders = frameworks::DOTENV_LOADERS.concat();
    let usual_loaders = BTreeSet::from_iter(usual_loaders.iter().map(|loader| application.join(loader)));
    let index_pages = BTreeSet::from_iter(document_roots(application).map(|root| root.join("index.php")));
    usual_loaders
        .union(&index_pages)
        .filter(|file| reader.text_of(file).lines().any(turns_overwriting_on))
        .map(|file| OverwritingFile {
            sentence: wording::describe_overwriting_file(file),
            prevents_link: usual_loaders.contains(file),
        })
        .collect()
}

/// Returns whether a line of PHP or JSON tells a dotenv library to overwrite existing variables.
fn turns_overwriting_on(line: &str) -> bool {
    let code = line.replace([' ', '\t', '"', '\''], "");
    let is_comment = code.starts_with(['/', '#', '*']);
    let mut calls = symfony::OVERWRITE_CALLS.iter().chain(laravel::OVERWRITE_CALLS);
    !is_comment && calls.any(|call| code.contains(call))
}

/// Returns a warning if linking would make Laravel load another dotenv file, with other values.
///
/// Once `APP_ENV` comes from a link, Laravel loads a file such as `.env.production` in place of `.env`. The warning
/// names the variables that this changes, except those that the link sets (`is_set`).
pub fn warn_of_laravel_dotenv_switch(
    reader: &dyn ReadText,
    application: &Path,
    app_env: &str,
    is_set: impl Fn(&str) -> bool,
) -> Option<String> {
    let exists = |name: &str| application.join(name).is_file();
    if !laravel::is_in_use(application) || !exists(".env") {
        return None;
    }
    let app_env_file = application.join(laravel::app_env_dotenv_file(Some(app_env), exists)?);

    let before = read_assignments(reader, &application.join(".env"));
    let after = read_assignments(reader, &app_env_file);
    // Vite reads a `.env.production` too, so its variables there are no mistake.
    let is_changed = |name: &&String| {
        !is_set(name) && before.get(*name) != after.get(*name) && !laravel::is_frontend_variable(name)
    };
    let changed = BTreeSet::from_iter(before.keys().chain(after.keys()).filter(is_changed).cloned());
    if changed.is_empty() {
        return None;
    }
    Some(wording::describe_dotenv_switch(&app_env_file, changed))
}
