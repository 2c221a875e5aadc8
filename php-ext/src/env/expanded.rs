//! Finds the variables that PHP's own configuration uses, as in `session.save_path = ${REDIS_URL}`.
//!
//! PHP expands those once, at its start, so a later change in the store does not reach them. A container reports their
//! names, and the status then asks for a restart. PHP keeps only the expanded text, so this file reads the ini files,
//! php-fpm's pools and Apache's configuration again.

use std::collections::BTreeSet;
use std::ffi::{CStr, c_char};
use std::path::{Path, PathBuf};
use std::{env, fs};

use cfgstore_os::glob_readable;

use super::sys;
use crate::engine::sapi_name;

/// The limit for nested `include` lines. php-fpm has the same one.
const MAX_INCLUDE_DEPTH: u32 = 5;
/// The patterns of Apache's configuration files, below its folder.
const APACHE_FILES: [&str; 2] = ["apache2.conf", "*-enabled/*.conf"];

/// Returns the names of those variables. It must run during PHP's startup, before php-fpm has replaced its command
/// line.
pub fn find_expanded_variables() -> BTreeSet<String> {
    // SAFETY: each result is null or a C string.
    let [main_file, scanned_files, arguments] = [
        sys::cfg_main_ini_file(),
        sys::cfg_further_ini_files(),
        sys::cfg_ini_arguments(),
    ]
    .map(|pointer| unsafe { copy_c_string(pointer) });
    // PHP lists the scanned ini files with a comma and a line break between them.
    let files = scanned_files.split(",\n").chain([main_file.as_str()]);

    let mut texts = Vec::from_iter(files.map(|file| read_regular_file(Path::new(file.trim_end()))));
    texts.push(arguments);
    if sapi_name() == "fpm-fcgi" {
        texts.extend(read_fpm_configs());
    }

    let mut found = BTreeSet::from_iter(
        texts
            .iter()
            .flat_map(|text| text.lines())
            .flat_map(names_in_ini_line),
    );

    if sapi_name() == "apache2handler" {
        let folder = PathBuf::from(env::var_os("APACHE_CONFDIR").unwrap_or("/etc/apache2".into()));
        for file in APACHE_FILES
            .iter()
            .flat_map(|pattern| glob_readable(&folder.join(pattern)))
        {
            found.extend(read_regular_file(&file).lines().flat_map(names_in_apache_line));
        }
    }
    found
}

/// Returns the variables that a line of an ini file or of a pool expands.
fn names_in_ini_line(line: &str) -> Vec<String> {
    let line = strip_literals(line);
    let (key, value) = line.split_once('=').unwrap_or_default();
    let assigned_variable = key
        .trim()
        .strip_prefix("env[")
        .and_then(|rest| rest.strip_suffix(']'));
    match assigned_variable {
        Some(name) => names_in_assignment(name, value.trim()),
        None => referenced_names(&line),
    }
}

/// Returns the variables that a line of Apache's configuration expands for PHP.
fn names_in_apache_line(line: &str) -> Vec<String> {
    let words = Vec::from_iter(line.split_whitespace().map(|word| word.trim_matches('"')));
    match words[..] {
        [directive, name, value] if directive.eq_ignore_ascii_case("SetEnv") => {
            names_in_assignment(name, value)
        }
        [directive, ..] if directive.eq_ignore_ascii_case("SetEnv") || directive.starts_with("php_") => {
            referenced_names(line)
        }
        _ => Vec::new(),
    }
}

/// Returns the variables that a line such as `env[NAME] = $OTHER` expands.
///
/// `env[NAME] = $NAME` does not count, because a request gets the current stored value of `NAME` anyway. Only a value
/// that is passed under another name stays old.
fn names_in_assignment(name: &str, value: &str) -> Vec<String> {
    let mut found = match value.strip_prefix('$') {
        Some(other) if !other.starts_with('{') => vec![other.to_owned()],
        _ => referenced_names(value),
    };
    found.retain(|other| other != name);
    found
}

/// Reduces an ini line to the parts in which PHP expands variables. It drops a comment, the text in single quotes,
/// escaped characters, and the double quotes.
fn strip_literals(line: &str) -> String {
    let mut kept = String::new();
    let mut quote = None;
    let mut characters = line.trim_start().chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (None, ';') => break,
            (None, '#') if kept.is_empty() => break,
            (None, '"' | '\'') => quote = Some(character),
            (Some(open), _) if open == character => quote = None,
            (Some('"'), '\\') => _ = characters.next(),
            (Some('\''), _) => {}
            _ => kept.push(character),
        }
    }
    kept
}

/// Returns the names in `${NAME}` and `${NAME:-default}`.
fn referenced_names(text: &str) -> Vec<String> {
    let names = text
        .split("${")
        .skip(1)
        .filter_map(|rest| rest.split(['}', ':']).next());
    names.map(|name| name.trim().into()).collect()
}

/// Returns the text of php-fpm's main file, and of all files that it includes.
fn read_fpm_configs() -> Vec<String> {
    let line = read_regular_file(Path::new("/proc/self/cmdline"));
    let words = Vec::from_iter(line.split('\0'));
    let own_prefix = option_value(&words, 'p', "--prefix");

    let mut files = match (option_value(&words, 'y', "--fpm-config"), &own_prefix) {
        (Some(file), _) => vec![file],
        (None, Some(prefix)) => vec![prefix.join("etc/php-fpm.conf")],
        // The default is in the system's folder for configuration, but Debian has the file beside php.ini.
        (None, None) => Vec::from(
            [c"PHP_SYSCONFDIR", c"PHP_CONFIG_FILE_PATH"]
                .map(|name| folder_from_constant(name).join("php-fpm.conf")),
        ),
    };
    let prefix = own_prefix.unwrap_or_else(|| folder_from_constant(c"PHP_PREFIX"));

    let mut texts = Vec::new();
    // Each round reads one level of files, and finds the files that those include.
    for _ in 0..=MAX_INCLUDE_DEPTH {
        let level = Vec::from_iter(files.iter().map(|file| read_regular_file(file)));
        let patterns = level
            .iter()
            .flat_map(|text| text.lines())
            .filter_map(include_pattern);
        files = patterns
            .flat_map(|pattern| glob_readable(&prefix.join(pattern)))
            .collect();
        texts.extend(level);
    }
    texts
}

/// Returns the pattern of an `include` line.
fn include_pattern(line: &str) -> Option<&str> {
    let (key, value) = line.split(';').next()?.split_once('=')?;
    if key.trim() != "include" {
        return None;
    }
    Some(value.trim().trim_matches(['"', '\'']))
}

/// Returns the value of an option, as in `--prefix DIR`, `--prefix=DIR`, `-pDIR` and `-Fp DIR`.
fn option_value(words: &[&str], short: char, long: &str) -> Option<PathBuf> {
    words.iter().enumerate().find_map(|(position, word)| {
        // Skip the flags of php-fpm that take no value. They may precede the option behind one dash, as `F` does in
        // `-Fp`.
        let after_flags = word
            .strip_prefix('-')?
            .trim_start_matches(['D', 'F', 'O', 'R', 'e', 'n']);
        let value = match word.strip_prefix(long).or(after_flags.strip_prefix(short))? {
            "" => words.get(position + 1)?,
            attached => attached.trim_start_matches('='),
        };
        Some(value.into())
    })
}

/// Returns the folder that one of PHP's constants names.
fn folder_from_constant(constant: &CStr) -> PathBuf {
    // SAFETY: the name is a C string, and the result is null or another.
    unsafe { copy_c_string(sys::cfg_string_constant(constant.as_ptr())) }.into()
}

/// Copies a C string. A null pointer gives an empty string.
///
/// # Safety
/// `pointer` must be null or a C string.
unsafe fn copy_c_string(pointer: *const c_char) -> String {
    if pointer.is_null() {
        return String::new();
    }
    // SAFETY: the caller guarantees it.
    unsafe { CStr::from_ptr(pointer) }.to_string_lossy().into()
}

/// Returns the text of a regular file, and an empty string for anything else. Reading a pipe would take its data from
/// its real reader.
fn read_regular_file(file: &Path) -> String {
    if !file.is_file() {
        return String::new();
    }
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into()
}
