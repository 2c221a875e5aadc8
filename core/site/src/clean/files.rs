//! Decides for `cfgctl env clean` which lines of a site's dotenv files can go, and what remains of each file.
//!
//! A line goes only if the store has or had its value, and nothing but the linked PHP needs it. A whole file stays if
//! git tracks it, or if it may belong to somebody else. Symfony's *dump* is `.env.local.php`, into which the other
//! files are compiled. It is cleaned too.
//!
//! The site has a *link*, which gives the stored variables to its PHP, where they outrank the files. A *copy* of the
//! application is a folder with its code, such as one release. A line is *kept*, and a whole file is *spared*.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_documents::{Dialect, Format, Value, ValuePiece, env_entries, env_without};
use cfgstore_import::{APP_ENV, DOTENV_DUMP, DotenvLibrary, MAX_FILE_BYTES, ResolvedVariable};
use cfgstore_links::deployment::before_star;
use cfgstore_links::dotenv::{self, MOVED_COMMENT};
use cfgstore_links::frameworks::{Framework, codeigniter, laravel, symfony, wordpress};
use cfgstore_links::resolve::ResolvedPath;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links};

use super::containers::ContainerNeeds;
use super::git::{GitStatus, query_git_status};
use super::known::StoredValueHistory;
use crate::access::{Account, SiteFile, SiteReader, is_in_other_site, owner_of, resolve_path};
use crate::application::containers::Container;
use crate::application::{SiteRecord, load_values_from};

/// The start of the comment that a cleaned file gets.
pub(super) const CLEANED_FILE_COMMENT: &str = "The other values are in cfgstore.";

/// Why the lines of a name stay. They are listed in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeepReason {
    /// Without `DB_CONNECTION`, a PHP that lacks the extension would silently use Laravel's default database.
    DatabaseDriver,
    /// A program without the link must still know whether it runs in production.
    AppEnv,
    /// A remaining line refers to it.
    Referred,
    /// The front end's build reads it.
    ForBuild,
    /// A Compose file takes it from the file.
    ForCompose,
    /// In Symfony's dump, it has the value of a committed file.
    Default,
    /// The store does not give the site this variable.
    Unstored,
    /// The application's settings page has given it another value than the store has.
    Edited,
    /// The store has never had the line's value.
    UnknownValue,
}

impl KeepReason {
    /// Returns whether the value of such a line is still used although the site is linked. For the other reasons, the
    /// line is only a fallback that the link outranks.
    fn has_effect(self) -> bool {
        matches!(
            self,
            KeepReason::Unstored
                | KeepReason::ForBuild
                | KeepReason::ForCompose
                | KeepReason::Referred
                | KeepReason::Edited
        )
    }
}

/// Why a whole file stays as it is.
pub enum SkipReason {
    Unreadable(io::Error),
    /// It is Symfony's file of defaults, in a deployment without `.git`.
    Committed,
    /// Git tracks it.
    Tracked,
    /// It lies in a repository whose index could not be examined.
    MayBeTracked,
    /// The site only points at it, and others may need it.
    NotOwnedBySite,
    /// This container reads it.
    ForContainer(String),
}

/// One of a site's dotenv files, and what is to become of it.
pub struct DotenvFile {
    /// Where the site has it, which may be a symlink.
    pub path: PathBuf,
    /// Its bytes are empty if it cannot be read.
    pub(super) content: SiteFile,
    /// Why the whole file stays as it is. `None` if it may be changed.
    pub spared: Option<SkipReason>,
    /// Each variable in it, with the reason why its lines stay. With `None`, they go.
    pub names: BTreeMap<String, Option<KeepReason>>,
    /// `None` for Symfony's dump.
    dialect: Option<Dialect>,
    /// The name and the parsed value of each assignment.
    lines: Vec<(String, Vec<ValuePiece>)>,
    /// The values in the committed dotenv files. Only the dump has them: Symfony reads no other file while a dump
    /// exists, so a cleaned dump must carry these defaults itself.
    pub(super) defaults: BTreeMap<String, String>,
}

/// The files of one site.
pub(super) struct SiteFiles<'a> {
    pub site: &'a SiteRecord,
    pub reader: &'a SiteReader,
    /// The users that its link names.
    pub users: BTreeSet<u32>,
    /// All links of this host.
    pub links: &'a Links,
}

impl SiteFiles<'_> {
    /// Reads the dotenv files of all copies, and decides for each line whether it stays. A file that several copies
    /// share is returned once. With `is_forced`, only a Compose project that has a container keeps lines.
    pub fn plan_files(
        &self,
        copies: &[PathBuf],
        stored_values: &StoredValueHistory,
        containers: &[Container],
        is_forced: bool,
    ) -> Vec<DotenvFile> {
        let site = self.site;
        let dump = (site.framework == Framework::Symfony).then_some(DOTENV_DUMP);
        let mut files: Vec<DotenvFile> = Vec::new();

        for copy in copies {
            let values = load_values_from(
                self.reader,
                copy,
                stored_values.present.get(APP_ENV),
                &site.sources(),
            )
            .unwrap_or_default();
            for name in site.files.iter().map(String::as_str).chain(dump) {
                let path = copy.join(name);
                let real = resolve_path(&path).unwrap_or_else(|| path.clone());
                if files.iter().any(|file| file.real_path() == real) {
                    continue;
                }
                let Some(mut file) = self.open(copy, name) else {
                    continue;
                };

                let mut needs = ContainerNeeds::find(&real, containers, site, self.reader);
                if !is_forced {
                    needs.add_compose_files(&real, &compose_folders(copies, site, &real), self.reader);
                }
                // A file that a container reads is spared. The exception is a site that was imported as a Compose
                // project, where such a container stops the whole command instead.
                if file.spared.is_none() && site.reader() != Some(DotenvLibrary::Compose) {
                    file.spared = needs.reading_container.clone().map(SkipReason::ForContainer);
                }
                file.decide_lines(stored_values, &needs, |variable| {
                    let resolved_value = values
                        .get(variable)
                        .filter(|resolved_value| path.ends_with(&resolved_value.line.source));
                    resolved_value.map(ResolvedVariable::value)
                });
                files.push(file);
            }
        }

        keep_referred_lines(&mut files);
        files
    }

    /// Reads one file of a copy, unless it is missing.
    pub fn open(&self, copy: &Path, name: &str) -> Option<DotenvFile> {
        let path = copy.join(name);
        if path
            .metadata()
            .is_err_and(|error| error.kind() == ErrorKind::NotFound)
        {
            return None;
        }

        let mut file = DotenvFile::empty(&path, (name != DOTENV_DUMP).then(|| dialect_of(self.site)));
        let has_committed_name =
            self.site.framework == Framework::Symfony && symfony::is_committed(name) && !path.is_symlink();
        // A file that cannot be read or parsed is spared too.
        file.spared = self
            .read(&mut file, &path, has_committed_name)
            .unwrap_or_else(|error| Some(SkipReason::Unreadable(error)));
        if name == DOTENV_DUMP {
            let dumped = BTreeMap::from_iter(file.parse_dump().unwrap_or_default());
            file.defaults = self.read_committed_values(copy, dumped.get(APP_ENV));
        }
        Some(file)
    }

    /// Returns the defaults in those of Symfony's files that come with the application's code.
    fn read_committed_values(&self, copy: &Path, app_env: Option<&String>) -> BTreeMap<String, String> {
        let mut files = dotenv::loaded_files(self.reader, copy, app_env.map(String::as_str));
        files.retain(|file| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            symfony::is_committed(&name) && !file.is_symlink()
        });
        // A file that git leaves out is this server's own, and is cleaned itself.
        files.retain(|file| !matches!(query_git_status(self.reader, file), GitStatus::Untracked));

        let lines = dotenv::read_last_assignments(self.reader, &files, &BTreeMap::new()).into_iter();
        lines
            .filter_map(|(name, line)| Some((name, line.value?)))
            .collect()
    }

    /// Returns Laravel's caches that a link leaves unused, by their real paths, each with its copy.
    pub fn find_unused_caches(&self, copies: &[PathBuf], link: &Link) -> BTreeMap<PathBuf, PathBuf> {
        let mut caches = BTreeMap::new();
        for copy in copies {
            if !link.has_option(KEEP_CONFIG_CACHE)
                && let Ok(route) = self.site.resolve_within_site(&copy.join(laravel::CONFIG_CACHE))
                && route.real.ends_with(laravel::CONFIG_CACHE)
                && self.may_change(&route)
            {
                caches.insert(route.real, copy.clone());
            }
        }
        caches
    }

    /// Fills in a file's content and lines. Returns the reason to spare it, or `None` if it may be changed.
    ///
    /// `has_committed_name` says that Symfony projects usually commit a file of this name. Outside a git repository,
    /// that is enough to spare the file.
    fn read(
        &self,
        file: &mut DotenvFile,
        path: &Path,
        has_committed_name: bool,
    ) -> io::Result<Option<SkipReason>> {
        let route = self.site.resolve_within_site(path)?;
        let content = self.reader.read(path, MAX_FILE_BYTES)?;
        // The path was resolved twice, and the site could have switched a symbolic link in between.
        if content.real != route.real {
            return Err(io::Error::other("it was changed meanwhile"));
        }
        file.content = content;
        file.lines = file.parse()?;

        if !self.may_change(&route) {
            return Ok(Some(SkipReason::NotOwnedBySite));
        }
        Ok(match query_git_status(self.reader, &route.real) {
            GitStatus::NoRepository if has_committed_name => Some(SkipReason::Committed),
            GitStatus::NoRepository | GitStatus::Untracked => None,
            GitStatus::Tracked => Some(SkipReason::Tracked),
            GitStatus::Unknown => Some(SkipReason::MayBeTracked),
        })
    }

    /// Returns whether the file at the end of `route` is the site's own. A site may point at any file that it can read,
    /// such as the `.env` of a careless neighbour, and root must not empty that.
    fn may_change(&self, route: &ResolvedPath) -> bool {
        let real = &route.real;
        if self.site.contains(real) {
            return !self.belongs_to_nested_site(real);
        }

        // Outside the site, a file counts if the users whose symbolic links lead to it could change it themselves. A
        // user for whom the kernel gives no answer is assumed to be able to.
        let can_write = |user: u32| Account::with_id(user).can_write(real) != Some(false);
        if route.foreign_symlinks().iter().all(|exit| can_write(exit.user)) {
            return true;
        }

        // Root may keep a site's file elsewhere, as in /etc, and open it only to that site.
        let is_private = Account::nobody().can_read(real) == Some(false);
        let has_trusted_owner = owner_of(real).is_some_and(|owner| owner == 0 || self.users.contains(&owner));
        is_private && has_trusted_owner && !is_in_other_site(real, &self.site.root)
    }

    /// Returns whether the file belongs to a site inside this one, which is linked to another environment.
    fn belongs_to_nested_site(&self, real: &Path) -> bool {
        self.links.find_covering(real).is_some_and(|place| {
            place.link.environment() != self.site.environment
                && self.site.contains(&before_star(&place.link.directory))
        })
    }
}

/// Returns the folders in which a Compose project may use the dotenv file with the real path `file`.
pub(super) fn compose_folders<'a>(
    copies: &'a [PathBuf],
    site: &'a SiteRecord,
    file: &'a Path,
) -> Vec<&'a Path> {
    let mut folders = BTreeSet::from_iter(copies.iter().map(PathBuf::as_path));
    folders.insert(&site.root);
    folders.extend(file.parent());
    folders.into_iter().collect()
}

pub(super) fn dialect_of(site: &SiteRecord) -> Dialect {
    DotenvLibrary::dialect(site.reader())
}

/// Returns whether `clean` has written a comment.
pub(super) fn is_generated_comment(line: &str) -> bool {
    line.contains(CLEANED_FILE_COMMENT) || line.contains(MOVED_COMMENT)
}

/// Returns the content of Symfony's dump.
pub(super) fn format_dump(
    comment: Option<&str>,
    variables: impl IntoIterator<Item = (String, String)>,
) -> String {
    let quoted = |text: &str| text.replace('\\', r"\\").replace('\'', r"\'");
    let line = |(name, value): (String, String)| format!("  '{}' => '{}',\n", quoted(&name), quoted(&value));
    let lines = String::from_iter(variables.into_iter().map(line));

    let comment = comment.map(|comment| format!("// {comment}\n\n"));
    format!(
        "<?php\n\n{}return array (\n{lines});\n",
        comment.unwrap_or_default()
    )
}

/// Marks the lines that remaining lines refer to as kept, across all files. A newly kept line may refer to further
/// ones, so this repeats until nothing changes. The dump has no references, and is left out.
fn keep_referred_lines(files: &mut [DotenvFile]) {
    loop {
        let targets = BTreeSet::from_iter(files.iter().flat_map(DotenvFile::referenced_names));

        let mut has_kept_more = false;
        let with_references = files.iter_mut().filter(|file| file.dialect.is_some());
        for (name, kept) in with_references.flat_map(|file| &mut file.names) {
            if targets.contains(name) && !kept.is_some_and(KeepReason::has_effect) {
                *kept = Some(KeepReason::Referred);
                has_kept_more = true;
            }
        }
        if !has_kept_more {
            return;
        }
    }
}

impl DotenvFile {
    fn empty(path: &Path, dialect: Option<Dialect>) -> DotenvFile {
        DotenvFile {
            path: path.to_owned(),
            content: SiteFile {
                real: resolve_path(path).unwrap_or_else(|| path.to_owned()),
                bytes: Vec::new(),
            },
            spared: None,
            names: BTreeMap::new(),
            dialect,
            defaults: BTreeMap::new(),
            lines: Vec::new(),
        }
    }

    pub fn real_path(&self) -> &Path {
        &self.content.real
    }

    pub(super) fn check_readable(&self) -> io::Result<()> {
        match &self.spared {
            Some(SkipReason::Unreadable(error)) => Err(io::Error::other(error.to_string())),
            _ => Ok(()),
        }
    }

    /// Returns whether every user can read it.
    pub(super) fn is_world_readable(&self) -> bool {
        Account::nobody().can_read(self.real_path()).unwrap_or_else(|| {
            self.real_path()
                .metadata()
                .is_ok_and(|metadata| metadata.mode() & 0o004 != 0)
        })
    }

    pub(super) fn count_lines_of(&self, wanted: &str) -> usize {
        self.lines.iter().filter(|(name, _)| name == wanted).count()
    }

    /// Returns the names whose lines go.
    pub fn removed_names(&self) -> Vec<&str> {
        if self.spared.is_some() {
            return Vec::new();
        }
        let unneeded = self.names.iter().filter(|(_, kept)| kept.is_none());
        unneeded.map(|(name, _)| name.as_str()).collect()
    }

    fn parse(&self) -> io::Result<Vec<(String, Vec<ValuePiece>)>> {
        let Some(dialect) = self.dialect else {
            let dumped = self
                .parse_dump()
                .ok_or_else(|| io::Error::other("it is not an array of names and strings"))?;
            return Ok(dumped
                .into_iter()
                .map(|(name, text)| (name, vec![ValuePiece::Text(text)]))
                .collect());
        };

        let entries =
            env_entries(&self.content.bytes, dialect).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(entries
            .into_iter()
            .map(|entry| (entry.name, entry.pieces.unwrap_or_default()))
            .collect())
    }

    /// Parses the file as Symfony's dump. Returns `None` unless it is an array of names and strings.
    pub(super) fn parse_dump(&self) -> Option<Vec<(String, String)>> {
        let Value::Object(members) = Format::Php.parse(&self.content.bytes).ok()? else {
            return None;
        };
        let text = |(name, value)| match value {
            Value::String(text) => Some((name, text)),
            _ => None,
        };
        members.into_iter().map(text).collect()
    }

    /// Decides for each variable whether its lines stay. `resolved_value` returns a variable's resolved value, if the
    /// application has it from this file.
    fn decide_lines(
        &mut self,
        stored_values: &StoredValueHistory,
        needs: &ContainerNeeds,
        resolved_value: impl Fn(&str) -> Option<String>,
    ) {
        let text = String::from_utf8_lossy(&self.content.bytes);
        for (name, pieces) in &self.lines {
            let has_references = pieces
                .iter()
                .any(|piece| matches!(piece, ValuePiece::Reference(..)));
            let resolved = if has_references {
                resolved_value(name)
            } else {
                None
            };

            let reason = if !stored_values.present.contains_key(name) {
                Some(KeepReason::Unstored)
            } else if laravel::is_frontend_variable(name) {
                Some(KeepReason::ForBuild)
            } else if needs.includes_variable(name) {
                Some(KeepReason::ForCompose)
            } else if [APP_ENV, codeigniter::APP_ENV, wordpress::APP_ENV].contains(&name.as_str()) {
                Some(KeepReason::AppEnv)
            } else if name == "DB_CONNECTION" {
                Some(KeepReason::DatabaseDriver)
            } else if dotenv::has_edit_record(&text, name)
                && resolved_value(name).as_ref() != stored_values.present.get(name)
            {
                Some(KeepReason::Edited)
            } else if self.is_default(name, pieces) {
                Some(KeepReason::Default)
            } else if !stored_values.contains_value(name, pieces, resolved) {
                Some(KeepReason::UnknownValue)
            } else {
                None
            };

            // A name may have several lines, which stay or go together. The first reason to keep one of them wins.
            let kept = self.names.entry(name.clone()).or_default();
            *kept = kept.or(reason);
        }
    }

    fn is_default(&self, name: &str, pieces: &[ValuePiece]) -> bool {
        let text = match pieces {
            [] => "",
            [ValuePiece::Text(text)] => text,
            _ => return false,
        };
        self.defaults.get(name).is_some_and(|default| default == text)
    }

    /// Returns the names to which its remaining lines refer. In a spared file, only the lines that still have an effect
    /// count.
    fn referenced_names(&self) -> Vec<String> {
        let remains =
            |name: &String| self.names[name].is_some_and(|kept| self.spared.is_none() || kept.has_effect());
        let pieces = self
            .lines
            .iter()
            .filter(|(name, _)| remains(name))
            .flat_map(|(_, pieces)| pieces);
        let target = |piece: &ValuePiece| match piece {
            ValuePiece::Reference(name, _) => Some(name.clone()),
            _ => None,
        };
        pieces.filter_map(target).collect()
    }

    /// Returns the new content. `defaults` are the names that also have a line in a file from git.
    pub(super) fn cleaned_content(&self, comment: &str, defaults: &BTreeSet<&str>) -> io::Result<Vec<u8>> {
        // A name goes if it is in the file, and has no reason to stay.
        let is_removed = |name: &str| self.names.get(name) == Some(&None);
        let Some(dialect) = self.dialect else {
            return Ok(self.cleaned_dump(comment, is_removed).into());
        };

        // A removed name may still have a default in a committed file, which differs from the stored value. `cfgctl env
        // status` warns of such differences, except for the names that a `MOVED_COMMENT` comment lists.
        let moved = Vec::from_iter(defaults.iter().copied().filter(|name| is_removed(name)));
        let first_pass_comment = if moved.is_empty() {
            comment.to_owned()
        } else {
            format!("{MOVED_COMMENT} {}", moved.join(" "))
        };

        // The first pass removes the lines. The second only adds the general comment.
        env_without(&self.content.bytes, dialect, is_removed, &first_pass_comment)
            .and_then(|rest| env_without(&rest, dialect, |_| false, comment))
            .map_err(|error| io::Error::other(error.to_string()))
    }

    /// Returns the new content of the dump. A removed variable returns to its committed default there, if it has one.
    fn cleaned_dump(&self, comment: &str, is_removed: impl Fn(&str) -> bool) -> String {
        let mut remaining = Vec::new();
        for (name, value) in self.parse_dump().into_iter().flatten() {
            if !is_removed(&name) {
                remaining.push((name, value));
            } else if let Some(default) = self.defaults.get(&name) {
                remaining.push((name, default.clone()));
            }
        }

        let has_default = |(name, value): &&(String, String)| self.defaults.get(name) == Some(value);
        let defaulted = remaining
            .iter()
            .filter(has_default)
            .map(|(name, _)| name.as_str());
        let comment = match Vec::from_iter(defaulted).join(" ") {
            names if names.is_empty() => comment.to_owned(),
            names => format!("{comment}\n// {MOVED_COMMENT} {names}"),
        };
        format_dump(Some(&comment), remaining)
    }
}
