//! Finds what the containers of this machine take from a site's dotenv files. No link reaches them.

use std::collections::BTreeSet;
use std::path::Path;

use crate::access::{SiteReader, target_of};
use crate::application::Site;
use crate::application::compose::{self, Use};
use crate::application::containers::{Container, HostMount, Project};

/// What needs one dotenv file.
#[derive(Default)]
pub(super) struct Needs {
    /// A container that reads the whole file.
    pub reader: Option<String>,
    /// The words in the Compose files that are filled in from it.
    words: BTreeSet<String>,
}

impl Needs {
    /// `file` is a real path.
    pub fn of(file: &Path, containers: &[Container], site: &Site, reader: &SiteReader) -> Needs {
        let mut needs = Needs::default();
        for container in containers.iter().filter(|container| !container.has_environment) {
            // One that mounts the whole disk, or more than the site just to read it, monitors it or backs it up.
            let may_run_site = |mount: &HostMount| {
                let is_around_site = file != mount.real && !site.contains(&mount.real);
                !is_around_site || (mount.is_writable && mount.real.parent().is_some())
            };
            let has_file = |mount: &HostMount| file.starts_with(&mount.real) && may_run_site(mount);
            if container.mounts.iter().any(has_file) {
                needs.reader = Some(container.name.clone());
            }
        }

        let mut seen = BTreeSet::<&Project>::new();
        for container in containers {
            let Some(project) = container.project.as_ref().filter(|project| seen.insert(project)) else {
                continue;
            };
            let used = Use::of(reader, &project.folder, &project.compose_files);
            if used.env_files.iter().any(|env_file| env_file.path == file) {
                needs.reader = Some(container.name.clone());
            }
            if project.dotenv.iter().any(|dotenv| dotenv == file) {
                needs.words.extend(used.words);
            }
        }
        needs
    }

    /// Guesses from the Compose files in a copy of the site, if no container belongs to them.
    pub fn guessed(file: &Path, copy: &Path, reader: &SiteReader) -> Needs {
        let mut needs = Needs::default();
        if target_of(&copy.join(".env")).is_some_and(|dotenv| dotenv == file) {
            needs.words = Use::of(reader, copy, &[]).words;
        }
        needs
    }

    /// Returns whether Compose takes a variable from the file.
    pub fn has(&self, name: &str) -> bool {
        self.words.contains(name) || (!self.words.is_empty() && name.starts_with(compose::OWN_PREFIX))
    }
}
