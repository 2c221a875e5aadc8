//! Decides which lines of a site's files can go, and rewrites those files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cfgstore_documents::{Dialect, Format, Piece, Value, env_entries, env_without};
use cfgstore_import::{APP_ENV, DUMP, MAX_FILE_BYTES, Reader, Seen};
use cfgstore_links::dotenv::MOVED;
use cfgstore_links::frameworks::{codeigniter, laravel, symfony, wordpress};
use cfgstore_os::{StagedFile, effective_user_id};

use super::known::Known;
use crate::arguments::env::Framework;
use crate::commands::env::import::values_from;
use crate::commands::env::site::Site;
use crate::sys::host::Account;
use crate::sys::pinned;

const UNSTORED: &str = "the store does not give them";
const FOR_BUILD: &str = "the front end's build reads them";
const REFERRED: &str = "a remaining line refers to them";

pub struct Dotenv {
    pub real: PathBuf,
    /// Why it stays as it is.
    pub spared: Option<String>,
    /// Each name, with the reason why its lines stay.
    pub names: BTreeMap<String, Option<&'static str>>,
    /// `None` for Symfony's dump.
    dialect: Option<Dialect>,
    bytes: Vec<u8>,
    lines: Vec<(String, Vec<Piece>)>,
}

/// Returns the files of all copies, each once.
pub fn examine(site: &Site, copies: &[PathBuf], known: &Known) -> Vec<Dotenv> {
    let mut all: Vec<Dotenv> = Vec::new();
    let dump = (site.framework == Framework::Symfony).then_some(DUMP);
    for copy in copies {
        let values = values_from(copy, known.present.get(APP_ENV), &site.sources()).unwrap_or_default();
        for name in site.files.iter().map(String::as_str).chain(dump) {
            let path = copy.join(name);
            let real = match path.canonicalize() {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                found => found.unwrap_or_else(|_| path.clone()),
            };
            if all.iter().any(|it| it.real == real) {
                continue;
            }
            let dialect = (name != DUMP).then(|| Reader::dialect(site.reader()));
            let mut file = Dotenv {
                real,
                spared: None,
                names: BTreeMap::new(),
                dialect,
                bytes: Vec::new(),
                lines: Vec::new(),
            };
            let is_committed =
                site.framework == Framework::Symfony && symfony::is_committed(name) && !path.is_symlink();
            file.spared = match site.real(copy, &file.real).and_then(|_| file.read()) {
                Ok(()) => why_tracked(&file.real, is_committed).map(String::from),
                Err(error) => Some(error.to_string()),
            };
            file.judge(known, |variable| {
                values
                    .get(variable)
                    .filter(|it| path.ends_with(&it.line.source))
                    .map(Seen::value)
            });
            all.push(file);
        }
    }
    keep_targets(&mut all);
    all
}

/// A line that still has an effect needs those that it refers to, in any of the files.
fn keep_targets(files: &mut [Dotenv]) {
    loop {
        let live = files.iter().flat_map(|file| {
            file.lines.iter().filter(|it| {
                file.names[&it.0].is_some_and(|why| {
                    file.spared.is_none() || [UNSTORED, FOR_BUILD, REFERRED].contains(&why)
                })
            })
        });
        let targets = BTreeSet::from_iter(live.flat_map(|it| &it.1).filter_map(|piece| match piece {
            Piece::Reference(name, _) => Some(name.clone()),
            _ => None,
        }));
        let names = files
            .iter_mut()
            .filter(|it| it.dialect.is_some())
            .flat_map(|it| &mut it.names);
        let found = Vec::from_iter(names.filter(|(name, reason)| {
            targets.contains(*name) && !matches!(reason, Some(UNSTORED | FOR_BUILD | REFERRED))
        }));
        if found.is_empty() {
            return;
        }
        found.into_iter().for_each(|(_, reason)| *reason = Some(REFERRED));
    }
}

/// A deployment may have left out `.git`.
fn why_tracked(file: &Path, is_usually_committed: bool) -> Option<&'static str> {
    let Some((top, repository)) = file
        .ancestors()
        .find_map(|it| Some((it, it.join(".git").symlink_metadata().ok()?)))
    else {
        return is_usually_committed.then_some("it comes with the application's code");
    };
    let mut git = Command::new("git");
    git.args([
        "-c",
        "core.fsmonitor=",
        "-c",
        "safe.directory=*",
        "ls-files",
        "--error-unmatch",
        "--",
    ])
    .arg(file);
    git.current_dir(top)
        .env_clear()
        .env("PATH", "/usr/local/bin:/usr/bin:/bin")
        .stdin(Stdio::null());
    // A repository's settings can name programs.
    if effective_user_id() == 0 {
        Account::with_id(repository.uid()).apply_with_groups(&mut git);
    }
    match git.output().ok().and_then(|it| it.status.code()) {
        Some(0) => Some("git tracks it"),
        Some(1) => None,
        _ => Some("`git ls-files` cannot tell whether git tracks it"),
    }
}

fn bytes_of(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = File::options()
        .read(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path)?;
    if file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes)? > MAX_FILE_BYTES {
        return Err(ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}

impl Dotenv {
    fn read(&mut self) -> io::Result<()> {
        self.bytes = pinned::change(&self.real, bytes_of)?;
        self.lines = match self.dialect {
            Some(dialect) => {
                let entries =
                    env_entries(&self.bytes, dialect).map_err(|it| io::Error::other(it.to_string()))?;
                entries
                    .into_iter()
                    .map(|it| (it.name, it.pieces.unwrap_or_default()))
                    .collect()
            }
            None => self
                .dumped()
                .ok_or_else(|| io::Error::other("it is not an array of names and strings"))?
                .into_iter()
                .map(|(name, it)| (name, vec![Piece::Text(it)]))
                .collect(),
        };
        Ok(())
    }

    fn dumped(&self) -> Option<Vec<(String, String)>> {
        let Value::Object(members) = Format::Php.parse(&self.bytes).ok()? else {
            return None;
        };
        let text = |(name, value)| match value {
            Value::String(text) => Some((name, text)),
            _ => None,
        };
        members.into_iter().map(text).collect()
    }

    fn judge(&mut self, known: &Known, seen: impl Fn(&str) -> Option<String>) {
        for (name, pieces) in &self.lines {
            let has_references = pieces.iter().any(|it| matches!(it, Piece::Reference(..)));
            let reason = if !known.present.contains_key(name) {
                Some(UNSTORED)
            } else if laravel::is_for_build(name) {
                Some(FOR_BUILD)
            } else if [APP_ENV, codeigniter::APP_ENV, wordpress::APP_ENV].contains(&&**name) {
                Some("a program without the link must know where it runs")
            } else if name == "DB_CONNECTION" {
                Some(
                    "a PHP without the extension would otherwise migrate Laravel's default SQLite file, and report success",
                )
            } else if !known.has(name, pieces, seen(name).filter(|_| has_references)) {
                Some("the store never had these values; it outranks them, so store or delete them yourself")
            } else {
                None
            };
            let known = self.names.entry(name.clone()).or_default();
            *known = known.or(reason);
        }
    }

    pub fn removed(&self) -> Vec<&str> {
        self.names
            .iter()
            .filter(|it| it.1.is_none() && self.spared.is_none())
            .map(|it| &**it.0)
            .collect()
    }

    /// Returns the new content. `defaults` are the names that also have a line in a file from git.
    pub fn cleaned(&self, comment: &str, defaults: &BTreeSet<&str>) -> io::Result<Vec<u8>> {
        let is_removed = |name: &str| self.names.get(name) == Some(&None);
        if let Some(dialect) = self.dialect {
            let moved = Vec::from_iter(defaults.iter().copied().filter(|it| is_removed(it))).join(" ");
            let second = if moved.is_empty() {
                comment
            } else {
                &format!("{MOVED} {moved}")
            };
            return env_without(&self.bytes, dialect, is_removed, second)
                .and_then(|it| env_without(&it, dialect, |_| false, comment))
                .map_err(|it| io::Error::other(it.to_string()));
        }
        let quoted = |text: &str| text.replace('\\', r"\\").replace('\'', r"\'");
        let kept = self
            .dumped()
            .into_iter()
            .flatten()
            .filter(|it| !is_removed(&it.0));
        let lines = Vec::from_iter(
            kept.map(|(name, value)| format!("  '{}' => '{}',\n", quoted(&name), quoted(&value))),
        );
        Ok(format!("<?php\n\n// {comment}\n\nreturn array (\n{});\n", lines.concat()).into())
    }

    /// The file keeps its owner and its modes.
    pub fn replace(&self, content: &[u8]) -> io::Result<()> {
        pinned::change(&self.real, |path| {
            let mut staged = StagedFile::new(path, 0o644)?;
            let (old, new) = (fs::symlink_metadata(path)?, staged.file.metadata()?);
            if (old.uid(), old.gid()) != (new.uid(), new.gid()) {
                return Err(io::Error::other("it would lose its owner; use sudo"));
            } else if bytes_of(path)? != self.bytes {
                return Err(io::Error::other("it was changed meanwhile"));
            }
            staged.file.write_all(content)?;
            staged.commit()
        })
    }
}
