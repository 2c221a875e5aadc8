//! What `env setup` has found out about a site, in a file beside the links. PHP never reads it.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use cfgstore_client::cause;
use cfgstore_config_cache::STAMP;
use cfgstore_import::Reader;
use cfgstore_links::deployment::{Directory, copies, fixed_part, is_same};
use cfgstore_links::{Link, file};
use cfgstore_os::StagedFile;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::framework::Sources;
use crate::arguments::env::Framework;
use crate::failure::Failure;
use crate::sys::pinned;

/// Its users, tools and options are those of its links.
#[derive(Clone, Serialize, Deserialize)]
pub struct Site {
    pub environment: String,
    /// The real path of the folder with the application or its releases.
    pub root: PathBuf,
    /// The directory of each of its links.
    pub directories: Vec<PathBuf>,
    pub framework: Framework,
    /// As for --reader.
    pub reader: Option<String>,
    /// The dotenv files, below each copy of the application.
    pub files: Vec<String>,
    /// Whether the framework chooses them by its `APP_ENV`.
    pub has_usual_files: bool,
    /// Their real paths in the plan. No other symbolic link may lead a later command out of the site.
    pub real_files: Vec<PathBuf>,
    /// The users, tools and options that somebody has left out, as the words of a link.
    pub declined: BTreeSet<String>,
    /// Whether this host has begun the import, and has not linked yet.
    pub is_importing: bool,
}

/// An incompatible format gets another name.
fn path() -> PathBuf {
    let mut name = file::path().into_os_string();
    name.push(".sites");
    name.into()
}

fn read_all() -> Result<Vec<Site>, Failure> {
    let read = || match fs::read(path()) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        bytes => Ok::<_, io::Error>(serde_json::from_slice(&bytes?)?),
    };
    read().map_err(|error| {
        Failure::invalid(
            cause!("cannot read {}: {error}", path().display())
                .hint("if it is damaged, delete it, and repeat `env setup` for each site"),
        )
    })
}

impl Site {
    /// Finds the site to which a user refers with a directory.
    pub fn find(named: &Path) -> Result<Option<Site>, Failure> {
        let place = Directory::named(named)
            .map_or_else(|_| std::path::absolute(named).unwrap_or_default(), |it| it.path);
        let is_live = |directory: &PathBuf| {
            place.is_symlink()
                && place
                    .canonicalize()
                    .is_ok_and(|it| copies(directory).contains(&it))
        };
        let is_meant = |site: &Site| {
            is_same(&site.root, named)
                || site.root == place
                || site
                    .directories
                    .iter()
                    .any(|it| is_same(it, &place) || is_live(it))
        };
        Ok(read_all()?.into_iter().find(is_meant))
    }

    /// Like [`Site::find`], if it still has one of these links.
    pub fn find_linked(named: &Path, links: &[Link]) -> Result<Option<Site>, Failure> {
        Ok(Site::find(named)?.filter(|site| links.iter().any(|it| site.has(it))))
    }

    pub fn has(&self, link: &Link) -> bool {
        self.directories.contains(&link.directory)
    }

    pub fn reader(&self) -> Option<Reader> {
        Reader::from_str(self.reader.as_ref()?, false).ok()
    }

    pub fn sources(&self) -> Sources {
        Sources {
            reader: self.reader(),
            files: if self.has_usual_files {
                Vec::new()
            } else {
                self.files.clone()
            },
        }
    }

    /// Returns the real path of one of the site's files or folders. It fails if a symbolic link leads elsewhere.
    pub fn real(&self, copy: &Path, name: impl AsRef<Path>) -> io::Result<PathBuf> {
        let real = copy.join(name).canonicalize()?;
        let is_inside = real.starts_with(&self.root)
            || self.directories.iter().any(|it| real.starts_with(fixed_part(it)));
        match is_inside || self.real_files.contains(&real) {
            true => Ok(real),
            false => Err(io::Error::other(format!(
                "it leads to {}, outside the site",
                real.display()
            ))),
        }
    }

    /// Asks for the cache of `cache-config` in one copy, unless that has been done.
    pub fn stamp(&self, copy: &Path) -> io::Result<()> {
        let (folder, name) = STAMP.rsplit_once('/').unwrap_or_default();
        pinned::change(
            &self.real(copy, folder)?.join(name),
            |path| match File::create_new(path) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
                file => {
                    // A deployment may change the modes of all files there.
                    let folder = path.with_file_name(".").metadata()?;
                    let _ = fchown(file?, Some(folder.uid()), Some(folder.gid()));
                    Ok(())
                }
            },
        )
    }

    /// The caller has locked the links.
    pub fn save(&self) -> Result<(), Failure> {
        self.replace_with(Some(self.clone()))
    }

    /// The caller has locked the links.
    pub fn forget(&self) -> Result<(), Failure> {
        self.replace_with(None)
    }

    fn replace_with(&self, new: Option<Site>) -> Result<(), Failure> {
        let mut all = read_all()?;
        all.retain(|it| {
            it.directories
                .iter()
                .all(|directory| !self.directories.contains(directory))
        });
        all.splice(..0, new);
        let write = || {
            let mut staged = StagedFile::with_suffix(&path(), ".tmp", 0o644)?;
            staged.file.set_permissions(Permissions::from_mode(0o644))?;
            writeln!(staged.file, "{}", serde_json::to_string_pretty(&all)?)?;
            staged.commit()
        };
        write().map_err(|error| Failure::invalid(cause!("cannot write {}: {error}", path().display())))
    }
}

pub fn name_of_reader(reader: Reader) -> String {
    reader
        .to_possible_value()
        .map(|it| it.get_name().to_owned())
        .unwrap_or_default()
}
