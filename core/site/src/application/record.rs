//! Remembers what `cfgctl env setup` has found out about each site, in a JSON file beside the file of links. `env
//! clean`, `env unlink` and a repeated `env setup` use the record, and so need not guess again. PHP never reads it.
//!
//! A *link* is a line in the file of links, which gives an environment's variables to the PHP scripts in a directory.
//! `env setup` *moves* a site: it imports its dotenv files, and links it. A *copy* of the application is a folder with
//! its code, such as one release.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind as IoErrorKind};
use std::path::{Path, PathBuf};

use cfgstore_client::{Error, ErrorKind, cause};
use cfgstore_config_cache::MARKER_FILE;
use cfgstore_import::DotenvLibrary;
use cfgstore_links::deployment::{before_star, is_same_file_in_site, list_copies};
use cfgstore_links::frameworks::Framework;
use cfgstore_links::resolve::{ResolvedPath, real_path};
use cfgstore_links::{Link, file};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::named::DirectoryArgument;
use super::sources::DotenvSources;
use crate::access::{host_files, writer};

/// The record of one site. It lacks the site's users, tools and options, which are in its links.
#[derive(Clone, Serialize, Deserialize)]
pub struct SiteRecord {
    pub environment: String,
    /// The real path of the folder with the application or its releases.
    pub root: PathBuf,
    /// The directory of each of its links.
    pub directories: Vec<PathBuf>,
    #[serde(with = "framework_as_key")]
    pub framework: Framework,
    /// The dotenv library that reads the files, by its word for --reader.
    pub reader: Option<String>,
    /// The dotenv files, below each copy of the application.
    pub files: Vec<String>,
    /// Whether the framework chooses the files by its `APP_ENV`. Otherwise they are fixed.
    pub has_usual_files: bool,
    /// The real paths of the dotenv files when the site was moved. Later commands follow a symbolic link out of the
    /// site only to one of these.
    pub real_files: Vec<PathBuf>,
    /// The users, tools and options that the administrator has left out, spelled as in a link's line. A repeated
    /// `env setup` does not propose them again.
    pub declined: BTreeSet<String>,
    /// Whether this host has begun the import, and has not linked yet.
    pub is_importing: bool,
    /// The variables whose changes did not reach the application in the last check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hidden: Vec<String>,
}

mod framework_as_key {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::Framework;

    pub fn serialize<S: Serializer>(framework: &Framework, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(framework.key())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Framework, D::Error> {
        Ok(Framework::from_key(&String::deserialize(deserializer)?))
    }
}

/// Returns the file of all records. If their format ever changes incompatibly, the file must get another name.
fn records_path() -> PathBuf {
    let mut name = file::path().into_os_string();
    name.push(".sites");
    name.into()
}

fn read_all_records() -> Result<Vec<SiteRecord>, Error> {
    let sites = match host_files::read_trusted_file(&records_path()) {
        Err(error) if error.kind() == IoErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(io::Error::from),
    };
    sites.map_err(|error| {
        let message = cause!("cannot read {}: {error}", records_path().display())
            .hint("if it is damaged, delete it, and repeat `env setup` for each site");
        Error::new(ErrorKind::InvalidArgument, message)
    })
}

impl SiteRecord {
    /// Finds the site that a user means by a directory. A literal match outranks one through symbolic links.
    pub fn find(directory: &Path) -> Result<Option<SiteRecord>, Error> {
        let argument = DirectoryArgument::new(directory);
        let mut records = read_all_records()?;
        if let Some(position) = records.iter().position(|site| site.is_exactly(&argument)) {
            return Ok(Some(records.swap_remove(position)));
        }

        // The directory has a link of its own, so its symbolic links must not lead to the record of another site.
        if file::read_links_or_empty()
            .iter()
            .any(|link| argument.is_exactly(&link.directory))
        {
            return Ok(None);
        }
        Ok(records.into_iter().find(|site| site.is_reached_by(&argument)))
    }

    /// Like [`SiteRecord::find`], but only if the site still has one of these links.
    pub fn find_linked(directory: &Path, links: &[Link]) -> Result<Option<SiteRecord>, Error> {
        let site = SiteRecord::find(directory)?;
        Ok(site.filter(|site| links.iter().any(|link| site.has_link(link))))
    }

    fn is_exactly(&self, argument: &DirectoryArgument) -> bool {
        let mut own = self.directories.iter().chain([&self.root]);
        own.any(|directory| argument.is_exactly(directory))
    }

    /// Returns whether the directory leads to this site through symbolic links.
    fn is_reached_by(&self, argument: &DirectoryArgument) -> bool {
        let is_live_copy_of = |directory: &Path| {
            argument.resolved.is_symlink()
                && real_path(&argument.resolved).is_ok_and(|real| list_copies(directory).contains(&real))
        };
        let matches_argument =
            |directory: &PathBuf| argument.leads_to(directory) || is_live_copy_of(directory);
        is_same_file_in_site(&self.root, &argument.absolute) || self.directories.iter().any(matches_argument)
    }

    /// Returns whether the link is one of the site's.
    pub fn has_link(&self, link: &Link) -> bool {
        self.directories.contains(&link.directory)
    }

    pub fn reader(&self) -> Option<DotenvLibrary> {
        DotenvLibrary::from_str(self.reader.as_ref()?, false).ok()
    }

    /// Returns the site's reader and files. The list of files is empty if the framework chooses them.
    pub fn sources(&self) -> DotenvSources {
        DotenvSources {
            reader: self.reader(),
            files: if self.has_usual_files {
                Vec::new()
            } else {
                self.files.clone()
            },
        }
    }

    /// Returns the `stored` value of `APP_ENV` if the web server must be setting that variable itself, even without a
    /// link. That is known for a Laravel site whose file is, for example, `.env.staging`: Laravel loads such a file
    /// only if `APP_ENV` comes from outside.
    pub fn externally_set_app_env<'a>(&self, stored: Option<&'a String>) -> Option<&'a String> {
        let has_own_file = |app_env: &&String| self.files.contains(&format!(".env.{app_env}"));
        stored.filter(|app_env| self.framework == Framework::Laravel && has_own_file(app_env))
    }

    /// Returns whether a real path lies in its folders.
    pub fn contains(&self, real: &Path) -> bool {
        let mut linked = self.directories.iter().map(|directory| before_star(directory));
        real.starts_with(&self.root) || linked.any(|directory| real.starts_with(directory))
    }

    /// Resolves the path of one of the site's files or folders. It fails if that leads out of the site, except to one
    /// of the recorded `real_files`.
    pub fn resolve_within_site(&self, path: &Path) -> io::Result<ResolvedPath> {
        let route = ResolvedPath::resolve(path)?;
        if self.contains(&route.real) || self.real_files.contains(&route.real) {
            return Ok(route);
        }
        Err(io::Error::other(if route.real == path {
            "it lies outside the site".into()
        } else {
            format!("it leads to {}, outside the site", route.real.display())
        }))
    }

    /// Creates the *stamp* in one copy of a Laravel application, unless it exists. The link's option `cache-config`
    /// caches the configuration only of copies that ask for it, which this empty file does.
    pub fn create_cache_stamp(&self, copy: &Path) -> io::Result<()> {
        let (folder, name) = MARKER_FILE.rsplit_once('/').unwrap_or_default();
        writer::create_if_missing(&self.resolve_within_site(&copy.join(folder))?.real.join(name))
    }

    /// Writes this record in the place of the site's earlier one. The caller has locked the links.
    pub fn save(&self) -> Result<(), Error> {
        self.replace_with(Some(self.clone()))
    }

    /// Removes this record. The caller has locked the links.
    pub fn remove(&self) -> Result<(), Error> {
        self.replace_with(None)
    }

    /// Removes every record that shares a directory with this one, and puts the `new` one first in the file.
    fn replace_with(&self, new: Option<SiteRecord>) -> Result<(), Error> {
        let mut records = read_all_records()?;
        records.retain(|site| {
            !site
                .directories
                .iter()
                .any(|directory| self.directories.contains(directory))
        });
        // This inserts the record at the front, or nothing for `None`.
        records.splice(..0, new);

        let json = serde_json::to_string_pretty(&records).map_err(io::Error::from);
        json.and_then(|json| host_files::write_world_readable(&records_path(), &(json + "\n")))
            .map_err(|error| {
                Error::new(
                    ErrorKind::InvalidArgument,
                    cause!("cannot write {}: {error}", records_path().display()),
                )
            })
    }
}
