//! Reads the configuration of php-fpm. `php-fpm -tt` would print it, but also copies it, with its passwords, to the log.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::sys::host::glob;

const MAX_FILE_BYTES: u64 = 1 << 20;
const MAX_FILES: usize = 10_000;
const MAX_INCLUDE_DEPTH: usize = 5;

/// The directives of a pool by their names, such as `user` and `env[HOME]`.
pub type Directives = BTreeMap<String, String>;

/// Returns the keys and values of an array such as `env`.
pub fn entries<'a>(pool: &'a Directives, array: &'a str) -> impl Iterator<Item = (&'a str, String)> {
    pool.iter().filter_map(move |(key, value)| {
        Some((
            key.strip_prefix(array)?.strip_prefix('[')?.strip_suffix(']')?,
            value.clone(),
        ))
    })
}

pub fn has_chroot(pool: &Directives) -> bool {
    pool.get("chroot").is_some_and(|root| !root.is_empty())
}
/// Says why a file must not be read.
pub type Guard<'a> = &'a dyn Fn(&Path, &File) -> Result<(), String>;

struct Reader<'a> {
    /// The directory of relative paths.
    prefix: &'a Path,
    guard: Guard<'a>,
    files: usize,
    section: String,
    pools: BTreeMap<String, Directives>,
}

/// Returns the pools by their names.
pub fn read(file: &Path, prefix: &Path, guard: Guard<'_>) -> Result<BTreeMap<String, Directives>, String> {
    let mut reader = Reader {
        prefix,
        guard,
        files: 0,
        section: "global".to_owned(),
        pools: BTreeMap::new(),
    };
    reader.read(file, 0)?;
    reader
        .pools
        .retain(|name, _| !name.eq_ignore_ascii_case("global"));
    Ok(reader.pools)
}

impl Reader<'_> {
    fn read(&mut self, file: &Path, depth: usize) -> Result<(), String> {
        self.files += 1;
        if depth > MAX_INCLUDE_DEPTH || self.files > MAX_FILES {
            return Err(format!("{} is one of too many included files", file.display()));
        }
        for line in self.text_of(file)?.lines().map(str::trim) {
            if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                self.section = name.trim_matches(['"', '\'']).to_owned();
            } else if let Some((name, rest)) = line.split_once('=').filter(|_| !line.starts_with(';')) {
                let name = name.replace(['"', '\'', ' ', '\t'], "");
                let value = value_of(rest.trim()).replace("$pool", &self.section);
                if name == "include" {
                    let pattern: PathBuf = self.prefix.join(value);
                    for included in glob(&pattern).map_err(|error| unreadable(&pattern, &error))? {
                        self.read(&included, depth + 1)?;
                    }
                } else {
                    self.pools
                        .entry(self.section.clone())
                        .or_default()
                        .insert(name, value);
                }
            }
        }
        Ok(())
    }

    fn text_of(&self, path: &Path) -> Result<String, String> {
        let failed = |error| unreadable(path, &error);
        if !path.metadata().map_err(failed)?.is_file() {
            return Err(format!("{} is not a regular file", path.display()));
        }
        let file = File::options()
            .read(true)
            .custom_flags(libc::O_NONBLOCK)
            .open(path)
            .map_err(failed)?;
        (self.guard)(path, &file)?;
        let mut bytes = Vec::new();
        if file
            .take(MAX_FILE_BYTES + 1)
            .read_to_end(&mut bytes)
            .map_err(failed)? as u64
            > MAX_FILE_BYTES
        {
            return Err(format!(
                "{} is larger than {MAX_FILE_BYTES} bytes",
                path.display()
            ));
        }
        // PHP takes the bytes as they are, and a comment may be in any encoding.
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

fn unreadable(path: &Path, error: &io::Error) -> String {
    format!("cannot read {}: {error}", path.display())
}

/// Removes quotes and a comment, and converts PHP's words for true and false.
fn value_of(text: &str) -> String {
    let (mut value, mut quote) = (String::new(), None);
    for c in text.chars() {
        match (quote, c) {
            (None, ';') => break,
            (None, '"' | '\'') => quote = Some(c),
            (Some(open), _) if open == c => quote = None,
            _ => value.push(c),
        }
    }
    let value = value.trim_end();
    match value.to_ascii_lowercase().as_str() {
        _ if text.starts_with(['"', '\'']) => value,
        "on" | "yes" | "true" => "1",
        "off" | "no" | "false" | "none" | "null" => "",
        _ => value,
    }
    .to_owned()
}
