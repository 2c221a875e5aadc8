//! Undoes `env clean`, for `cfgctl env unlink --restore-files`: writes the present values into a site's dotenv files.
//!
//! The link still outranks those files, so the site notices nothing yet. There are up to three [`Attempt`]s. After
//! each, the files are read as the application would read them, to see whether they give every value. Symfony's *dump*
//! is `.env.local.php`, into which the other files are compiled.
//!
//! A *link* gives the stored variables to a site's PHP, and `env clean` has removed their lines from its files. A
//! *copy* of the application is a folder with its code, such as one release, and the *live* copy serves the requests.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::environment::{Name, Text};
use cfgstore_client::{Error, Options};
use cfgstore_documents::{Dialect, env_with};
use cfgstore_import::{APP_ENV, DOTENV_DUMP, ResolvedVariable};
use cfgstore_links::Link;
use cfgstore_links::frameworks::{Framework, symfony};
use cfgstore_local::Source;
use cfgstore_local::environment::ResolvedEnvironment;

use super::files::{DotenvFile, SiteFiles, dialect_of, format_dump, is_generated_comment};
use super::site::LinkedSite;
use crate::access::{Launcher, SiteReader, writer};
use crate::application::printing::{format_dotenv_line, sort_by_dependencies};
use crate::application::{DotenvSources, load_values_from};
use crate::host_server::{missing_copy_error, with_host_copy};
use crate::link::{HostServers, linked_user_ids, with_site_edits};
use crate::php::opcache;

/// A command does not wait longer than this for opcache.
const MAX_OPCACHE_WAIT: Duration = Duration::from_secs(10);

/// A summary of the changes to one file.
#[derive(Default)]
pub struct RestoredFile {
    /// The names whose lines had other values.
    pub replaced: BTreeSet<String>,
    pub added: BTreeSet<String>,
    /// Whether it has got a secret, although every user can read it.
    pub exposes_secrets: bool,
    /// If it is new: the users that can read it besides its owner.
    pub created_for: Option<BTreeSet<u32>>,
}

/// The changed files by their real paths.
pub type RestoredFiles = BTreeMap<PathBuf, RestoredFile>;

/// Why the files cannot take the place of the link. `wording/clean.rs` turns it into an error with a hint.
pub(crate) enum RestoreError {
    Unwritable {
        file: PathBuf,
        error: String,
    },
    /// The site's dotenv library has no syntax for this variable's value.
    UnrepresentableValue {
        name: String,
    },
    /// After all attempts, the files of `copy` still give these variables another value or none.
    ValuesStillDiffer {
        copy: PathBuf,
        names: Vec<String>,
        environment: String,
    },
    /// This server's opcache may keep the cleaned dump for too long.
    StaleOpcache {
        server: String,
    },
}

/// Each attempt writes the variables for which the files still give another value.
#[derive(Clone, Copy, PartialEq)]
enum Attempt {
    /// Writes the values with their references, as the site had them before the move.
    AsStored,
    /// Writes them without references, because in the files a reference may come before its target.
    Resolved,
    /// Writes them into the file that is loaded last, because one of Symfony's committed files may outrank
    /// `.env.local`.
    InLastFile,
}

/// The restoring of one site's files.
pub struct FileRestorer<'a> {
    site: &'a LinkedSite,
    /// The decrypted variables, with their references.
    texts: BTreeMap<String, Text>,
    /// The resolved values, which the files must give in the end.
    pub variables: ResolvedEnvironment,
    dialect: Dialect,
    servers: HostServers,
    timeout: Duration,
    pub restored: RestoredFiles,
}

impl<'a> FileRestorer<'a> {
    /// Reads the variables that the site has now, including this host's overrides and its own edits.
    pub fn new(site: &'a LinkedSite, store: &Options, timeout: Duration) -> Result<FileRestorer<'a>, Error> {
        let name: &Name = &site.environment;
        let read = |source: &mut Source| source.environment(name);
        let (encrypted, copy) =
            with_host_copy(store.clone(), read).ok_or_else(|| missing_copy_error(name))??;
        let encrypted = with_site_edits(&site.links[0], encrypted, &copy)?;

        let mut texts = BTreeMap::new();
        for (variable, stored) in &encrypted.stored {
            texts.insert(variable.clone(), encrypted.open(variable, stored.clone())?);
        }
        Ok(FileRestorer {
            site,
            texts,
            variables: encrypted.resolve(|_, _| None)?,
            dialect: dialect_of(&site.record),
            servers: HostServers::find(None, timeout),
            timeout,
            restored: RestoredFiles::new(),
        })
    }

    /// Restores the files of all copies, and deletes Laravel's unused caches. Fails unless the live copy has all values
    /// afterwards. An earlier release gets as many as it can take.
    pub fn restore_files(&mut self) -> Result<(), Error> {
        let copies = self.site.copies();
        let mut with_application = copies.iter().filter(|copy| self.site.has_application_in(copy));
        if let Some(live) = with_application.next() {
            self.restore_copy(live)?;
        }
        for older_copy in with_application {
            // An error is ignored, because `unlink` goes on to warn of the releases that lack values.
            let _ = self.restore_copy(older_copy);
        }

        let reader = self.reader();
        for cache in self
            .site_files(&reader)
            .find_unused_caches(&copies, self.link())
            .keys()
        {
            writer::remove_file(cache).map_err(|error| unwritable_error(cache, &error))?;
        }
        Ok(())
    }

    /// Waits until no server's opcache can still hold the cleaned version of Symfony's dump. It fails if that would
    /// take too long, or if only a reload of the server would help.
    pub fn wait_for_opcache(&self) -> Result<(), Error> {
        if !self.restored.keys().any(|file| file.ends_with(DOTENV_DUMP)) {
            return Ok(());
        }

        let launcher = Launcher::new(self.timeout);
        let mut longest = None;
        // Only a running server has a start time. The command line keeps no cache.
        for server in self
            .servers
            .servers_for_link(self.link())
            .programs
            .into_iter()
            .filter(|php| php.started_ms.is_some())
        {
            match opcache::revalidation_time(server, &launcher) {
                Some(time) if time <= MAX_OPCACHE_WAIT => longest = longest.max(Some(time)),
                _ => {
                    let server = server.name.clone();
                    return Err(RestoreError::StaleOpcache { server }.into());
                }
            }
        }

        // opcache counts whole seconds.
        if let Some(time) = longest {
            std::thread::sleep(time + Duration::from_secs(1));
        }
        Ok(())
    }

    fn link(&self) -> &'a Link {
        &self.site.links[0]
    }

    /// A reader remembers what it has read, so each step needs a new one.
    fn reader(&self) -> SiteReader {
        SiteReader::for_link(self.link())
    }

    fn site_files<'b>(&'b self, reader: &'b SiteReader) -> SiteFiles<'b> {
        SiteFiles {
            site: &self.site.record,
            reader,
            users: linked_user_ids(self.link()),
            links: &self.site.all,
        }
    }

    /// Makes the files of one copy of the application give all values.
    fn restore_copy(&mut self, copy: &Path) -> Result<(), Error> {
        let names = self.file_names(copy);
        let has_dump = self.site.record.framework == Framework::Symfony && copy.join(DOTENV_DUMP).is_file();
        if has_dump {
            self.restore_dump(copy)?;
            if !names.iter().any(|name| copy.join(name).is_file()) {
                return Ok(());
            }
        }

        for attempt in [Attempt::AsStored, Attempt::Resolved, Attempt::InLastFile] {
            let differing_names = self.differing_names(copy, &names);
            // The first attempt runs even if no value differs, because it also merges repeated lines and removes the
            // comments of `env clean`.
            if attempt != Attempt::AsStored && differing_names.is_empty() {
                return Ok(());
            }
            self.write_lines(copy, &names, &differing_names, attempt)?;
        }

        let differing_names = self.differing_names(copy, &names);
        if differing_names.is_empty() {
            return Ok(());
        }
        Err(Error::from(RestoreError::ValuesStillDiffer {
            copy: copy.into(),
            names: differing_names.into_iter().collect(),
            environment: self.site.environment.to_string(),
        }))
    }

    /// Returns the files that the application would load, whether or not they exist. A later one wins.
    fn file_names(&self, copy: &Path) -> Vec<String> {
        let record = &self.site.record;
        if record.framework == Framework::Symfony && record.has_usual_files {
            let base = symfony::base_dotenv(|name| copy.join(name).is_file());
            let app_env = self.variables.values.get(APP_ENV).map_or("prod", String::as_str);
            return [
                vec![base.into(), symfony::LOCAL_DOTENV.into()],
                symfony::app_env_dotenv_files(app_env),
            ]
            .concat();
        }

        let mut names = record.files.clone();
        names.retain(|name| name != DOTENV_DUMP);
        // Laravel gets a `.env` if it has no recorded file. Other applications get none, because their web server might
        // serve it to the public.
        if names.is_empty() && record.framework == Framework::Laravel {
            names.push(".env".into());
        }
        names
    }

    /// Returns the variables for which the files give another value or none.
    fn differing_names(&self, copy: &Path, names: &[String]) -> BTreeSet<String> {
        let sources = DotenvSources {
            reader: self.site.record.reader(),
            files: names.to_vec(),
        };
        let file_values = load_values_from(&self.reader(), copy, None, &sources).unwrap_or_default();

        let differs = |(name, value): &(&String, &String)| {
            file_values.get(*name).map(ResolvedVariable::value).as_ref() != Some(value)
        };
        let variables = self.variables.values.iter();
        variables.filter(differs).map(|(name, _)| name.clone()).collect()
    }

    /// Makes one attempt: writes the lines of the `differing_names` into those of the copy's files that may be changed.
    /// `names` are the names of all its files.
    fn write_lines(
        &mut self,
        copy: &Path,
        names: &[String],
        differing_names: &BTreeSet<String>,
        attempt: Attempt,
    ) -> Result<(), Error> {
        let mut files = self.open_changeable_files(copy, names)?;

        // Choose a file to create. Symfony's last attempt needs the file that is loaded last. Otherwise one is created
        // only if no file may be changed: `.env.local` for Symfony, and the last one for other applications.
        let is_symfony = self.site.record.framework == Framework::Symfony;
        let to_create = if is_symfony && attempt == Attempt::InLastFile {
            names.last()
        } else if files.is_empty() {
            names
                .iter()
                .rfind(|name| !is_symfony || *name == symfony::LOCAL_DOTENV)
        } else {
            None
        };
        if let Some(name) = to_create
            && !differing_names.is_empty()
            && copy.join(name).symlink_metadata().is_err()
        {
            self.create_dotenv_file(copy, name)?;
            files = self.open_changeable_files(copy, names)?;
        }

        for (position, file) in files.iter().enumerate() {
            // A variable is written into this file in three cases: it has several lines here, which become one; it
            // differs and has a line here; or it differs and this is its target file.
            let belongs_here = |name: &String| {
                let is_repeated = file.count_lines_of(name) > 1;
                let is_target = || position == self.target_file_index(name, &files, attempt);
                is_repeated
                    || (differing_names.contains(name) && (file.count_lines_of(name) > 0 || is_target()))
            };
            // Each variable is written after those that it refers to.
            let mut to_write = sort_by_dependencies(&self.texts);
            to_write.retain(|name| self.variables.values.contains_key(*name) && belongs_here(name));

            let line_of = |name: &String| Ok((name.clone(), self.format_line(name, attempt)?));
            let assignments = to_write
                .into_iter()
                .map(line_of)
                .collect::<Result<Vec<_>, Error>>()?;
            let content = env_with(
                &file.content.bytes,
                self.dialect,
                &assignments,
                is_generated_comment,
            )
            .map_err(|error| unwritable_error(file.real_path(), &io::Error::other(error.to_string())))?;
            self.replace_file(file, &content, assignments.into_iter().map(|(name, _)| name))?;
        }
        Ok(())
    }

    /// Returns the existing files that may be changed: those that git does not track, and that belong to this site.
    fn open_changeable_files(&self, copy: &Path, names: &[String]) -> Result<Vec<DotenvFile>, Error> {
        let reader = self.reader();
        let site_files = self.site_files(&reader);

        let mut files = Vec::new();
        for name in names {
            if let Some(file) = site_files.open(copy, name) {
                file.check_readable()
                    .map_err(|error| unwritable_error(file.real_path(), &error))?;
                if file.spared.is_none() {
                    files.push(file);
                }
            }
        }
        Ok(files)
    }

    /// Returns the index of the file that gets a variable's line. `files` is not empty.
    fn target_file_index(&self, name: &str, files: &[DotenvFile], attempt: Attempt) -> usize {
        let last = files.len() - 1;
        // APP_ENV chooses the later files, so it must be in the first.
        if name == APP_ENV {
            return 0;
        }
        if attempt != Attempt::AsStored {
            return last;
        }

        // A variable stays where it has a line. Otherwise a secret prefers a file that not everybody can read.
        let with_line = files.iter().rposition(|file| file.count_lines_of(name) > 0);
        let private = files.iter().rposition(|file| !file.is_world_readable());
        if self.variables.secrets.contains(name) {
            return with_line.or(private).unwrap_or(last);
        }
        with_line.unwrap_or(last)
    }

    /// Returns a variable's line. It keeps its references only in the first attempt, and only if the site's library can
    /// read them.
    fn format_line(&self, name: &str, attempt: Attempt) -> Result<String, Error> {
        let values = &self.variables.values;
        let stored = &self.texts[name];
        let has_all_targets = stored.uses().all(|target| values.contains_key(target));

        let mut line = None;
        if attempt == Attempt::AsStored && has_all_targets {
            line = format_dotenv_line(name, stored, values, self.dialect);
        }
        let resolved = || format_dotenv_line(name, &Text::literal(&values[name]), values, self.dialect);
        line.or_else(resolved)
            .ok_or_else(|| RestoreError::UnrepresentableValue { name: name.into() }.into())
    }

    /// Creates an empty dotenv file for the owner of its folder, and lets the site's other users read it. Symfony fails
    /// for a user who cannot read the file, even with a link.
    fn create_dotenv_file(&mut self, copy: &Path, name: &str) -> Result<(), Error> {
        let mut readers = linked_user_ids(self.link());
        if readers.is_empty() {
            let programs = self.servers.servers_for_link(self.link()).programs;
            readers.extend(programs.iter().filter_map(|php| php.user));
        }

        let path = copy.join(name);
        let create = || {
            let folder = self
                .site
                .record
                .resolve_within_site(&path.with_file_name("."))?
                .real;
            let real = folder.join(path.file_name().unwrap_or_default());
            writer::create_for_readers(&real, &readers).map(|()| real)
        };
        let real = create().map_err(|error| unwritable_error(&path, &error))?;
        self.restored.entry(real).or_default().created_for = Some(readers);
        Ok(())
    }

    /// Writes the values into Symfony's dump, unless that file must stay as it is.
    fn restore_dump(&mut self, copy: &Path) -> Result<(), Error> {
        let reader = self.reader();
        let Some(file) = self.site_files(&reader).open(copy, DOTENV_DUMP) else {
            return Ok(());
        };
        file.check_readable()
            .map_err(|error| unwritable_error(file.real_path(), &error))?;
        if file.spared.is_some() {
            return Ok(());
        }

        let mut dumped = BTreeMap::from_iter(file.parse_dump().unwrap_or_default());
        let mut changed = self.variables.values.clone();
        changed.retain(|name, value| dumped.get(name) != Some(value));
        // Symfony reads no other file beside a dump, so it must also have the committed defaults.
        for (name, default) in &file.defaults {
            if !dumped.contains_key(name) {
                changed.entry(name.clone()).or_insert_with(|| default.clone());
            }
        }
        if changed.is_empty() {
            return Ok(());
        }
        dumped.extend(changed.clone());
        self.replace_file(&file, format_dump(None, dumped).as_bytes(), changed.into_keys())
    }

    /// Writes a file's new `content`, and notes in [`FileRestorer::restored`] that the lines of these `names` were
    /// written.
    fn replace_file(
        &mut self,
        file: &DotenvFile,
        content: &[u8],
        names: impl Iterator<Item = String>,
    ) -> Result<(), Error> {
        if content == file.content.bytes {
            return Ok(());
        }
        writer::replace_if_unchanged(&file.content, content)
            .map_err(|error| unwritable_error(file.real_path(), &error))?;

        let restored = self.restored.entry(file.real_path().into()).or_default();
        for name in names {
            restored.exposes_secrets |= file.is_world_readable() && self.variables.secrets.contains(&name);
            if file.count_lines_of(&name) == 0 {
                restored.added.insert(name);
            } else if !restored.added.contains(&name) {
                restored.replaced.insert(name);
            }
        }
        Ok(())
    }
}

fn unwritable_error(file: &Path, error: &io::Error) -> Error {
    Error::from(RestoreError::Unwritable {
        file: file.into(),
        error: error.to_string(),
    })
}
