//! Reads the configuration files of php-fpm, with their includes, and returns the directives of each pool.
//!
//! `php-fpm -tt` would print the directives too, but it also copies them to the log, including their passwords.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use cfgstore_os::effective_user_id;

use crate::access::{Account, SiteReader, glob, is_safe_to_use};

pub(crate) const MAX_FILE_BYTES: usize = 1 << 20;
const MAX_FILES: usize = 10_000;
const MAX_INCLUDE_DEPTH: usize = 5;
/// The arrays with which a pool changes PHP's settings. A later one takes precedence.
const SETTING_ARRAYS: [&str; 4] = ["php_value", "php_flag", "php_admin_value", "php_admin_flag"];

/// The directives of a pool by their names, such as `user` and `env[HOME]`.
pub type Directives = BTreeMap<String, String>;

/// Why the pools of a master process are unknown.
pub enum PoolsError {
    RelativePath(PathBuf),
    TooManyFiles(PathBuf),
    NotRegular(PathBuf),
    TooLarge(PathBuf),
    /// The master is root's, but another user can change this file.
    Untrusted(PathBuf),
    /// The master's user cannot read this file.
    UnreadableByMaster {
        file: PathBuf,
        user: String,
    },
    Unreadable(PathBuf, io::Error),
}

/// Returns the keys and values of an array such as `env`: `env[HOME] = /srv` gives `("HOME", "/srv")`.
pub(super) fn array_entries<'a>(
    pool: &'a Directives,
    array: &'a str,
) -> impl Iterator<Item = (&'a str, String)> {
    pool.iter().filter_map(move |(directive, value)| {
        let key = directive
            .strip_prefix(array)?
            .strip_prefix('[')?
            .strip_suffix(']')?;
        Some((key, value.clone()))
    })
}

/// Returns each setting of PHP in a pool as its array, name and value: `php_value[memory_limit] = 1G` gives
/// `("php_value", "memory_limit", "1G")`. A later one takes precedence.
pub(super) fn php_settings(pool: &Directives) -> impl Iterator<Item = (&'static str, &str, String)> {
    let entries_of_array = |array| array_entries(pool, array).map(move |(name, value)| (array, name, value));
    SETTING_ARRAYS.into_iter().flat_map(entries_of_array)
}

pub(super) fn has_chroot(pool: &Directives) -> bool {
    pool.get("chroot").is_some_and(|root| !root.is_empty())
}

/// Reads a master's configuration, and returns the pools by their names. `prefix` is the directory of relative paths.
///
/// Any process can pose as a master, and name any file as its configuration. So root reads it with the rights of the
/// `master`'s user, and within a time limit.
pub(super) fn read_pools(
    file: &Path,
    prefix: &Path,
    master: &Account,
) -> Result<BTreeMap<String, Directives>, PoolsError> {
    if file.is_relative() {
        return Err(PoolsError::RelativePath(file.into()));
    }

    let is_root = effective_user_id() == 0;
    let mut parser = Parser {
        prefix: prefix.into(),
        files: 0,
        section: "global".to_owned(),
        pools: BTreeMap::new(),
    };
    let path = file.to_owned();
    let parse = move || parser.add_file(&path, 0).map(|()| parser.pools);
    let reading_account = if is_root {
        master.clone()
    } else {
        Account::with_id(effective_user_id())
    };

    // The outer error comes from the change of user or the time limit, and the inner one from the parser.
    match reading_account.run_as_user(parse) {
        Ok(Ok(mut pools)) => {
            pools.retain(|name, _| !name.eq_ignore_ascii_case("global"));
            Ok(pools)
        }
        Ok(Err(PoolsError::Unreadable(file, error)))
            if is_root && error.kind() == io::ErrorKind::PermissionDenied =>
        {
            let user = master.name.clone();
            Err(PoolsError::UnreadableByMaster { file, user })
        }
        Ok(Err(error)) => Err(error),
        Err(error) => Err(PoolsError::Unreadable(file.into(), error)),
    }
}

struct Parser {
    prefix: PathBuf,
    /// The number of files so far.
    files: usize,
    /// The name of the current section, which lasts across includes.
    section: String,
    pools: BTreeMap<String, Directives>,
}

impl Parser {
    fn add_file(&mut self, file: &Path, depth: usize) -> Result<(), PoolsError> {
        self.files += 1;
        if depth > MAX_INCLUDE_DEPTH || self.files > MAX_FILES {
            return Err(PoolsError::TooManyFiles(file.into()));
        }

        for line in read_config_file(file)?.lines().map(str::trim) {
            if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                self.section = name.trim_matches(['"', '\'']).to_owned();
            } else if !line.starts_with(';')
                && let Some((name, value)) = line.split_once('=')
            {
                self.add_directive(name, value, depth)?;
            }
        }
        Ok(())
    }

    fn add_directive(&mut self, name: &str, value: &str, depth: usize) -> Result<(), PoolsError> {
        let name = name.replace(['"', '\'', ' ', '\t'], "");
        // php-fpm replaces `$pool` with the name of the pool.
        let value = parse_ini_value(value.trim()).replace("$pool", &self.section);
        if name != "include" {
            self.pools
                .entry(self.section.clone())
                .or_default()
                .insert(name, value);
            return Ok(());
        }

        let pattern = self.prefix.join(value);
        let included = glob(&pattern).map_err(|error| PoolsError::Unreadable(pattern, error))?;
        included
            .iter()
            .try_for_each(|file| self.add_file(file, depth + 1))
    }
}

fn read_config_file(path: &Path) -> Result<String, PoolsError> {
    let unreadable = |error| PoolsError::Unreadable(path.into(), error);
    if !path.metadata().map_err(unreadable)?.is_file() {
        return Err(PoolsError::NotRegular(path.into()));
    }
    if !is_safe_to_use(path) {
        return Err(PoolsError::Untrusted(path.into()));
    }

    match SiteReader::default().read(path, MAX_FILE_BYTES) {
        // PHP takes the bytes as they are, and a comment may be in any encoding.
        Ok(file) => Ok(String::from_utf8_lossy(&file.bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Err(PoolsError::TooLarge(path.into())),
        Err(error) => Err(unreadable(error)),
    }
}

/// Removes quotes and a comment, and converts PHP's words for true and false.
fn parse_ini_value(text: &str) -> String {
    let mut value = String::new();
    let mut open_quote = None;
    for character in text.chars() {
        match (open_quote, character) {
            (None, ';') => break,
            (None, '"' | '\'') => open_quote = Some(character),
            (Some(quote), _) if quote == character => open_quote = None,
            _ => value.push(character),
        }
    }

    let value = value.trim_end();
    if text.starts_with(['"', '\'']) {
        return value.to_owned();
    }
    let converted = match value.to_ascii_lowercase().as_str() {
        "on" | "yes" | "true" => "1",
        "off" | "no" | "false" | "none" | "null" => "",
        _ => value,
    };
    converted.to_owned()
}
