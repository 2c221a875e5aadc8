//! Finds what the containers of this machine take from a site's dotenv files. The host's PHP gets the stored variables,
//! but a container does not, so `cfgctl env clean` must leave those files or lines.

use std::collections::BTreeSet;
use std::path::Path;

use crate::access::{SiteReader, resolve_path};
use crate::application::SiteRecord;
use crate::application::compose::{self, DotenvUsage};
use crate::application::containers::{ComposeProject, Container, HostMount};

/// The parts of one dotenv file that containers need.
#[derive(Default)]
pub(super) struct ContainerNeeds {
    /// The name of a container that reads the whole file, through a mount or as an `env_file`.
    pub reading_container: Option<String>,
    /// The words in the Compose files whose `${NAME}` is filled in from this file.
    words: BTreeSet<String>,
}

impl ContainerNeeds {
    /// Finds what the `containers` need of the dotenv file with the real path `file`.
    pub fn find(
        file: &Path,
        containers: &[Container],
        site: &SiteRecord,
        reader: &SiteReader,
    ) -> ContainerNeeds {
        let mut needs = ContainerNeeds::default();
        // First look for mounts of the file. A container that gets its variables from the store itself does not need
        // it.
        for container in containers.iter().filter(|container| !container.uses_store) {
            // A container that mounts the whole disk, or a folder around the site just to read it, does not run the
            // site. It monitors it or backs it up.
            let may_run_site = |mount: &HostMount| {
                let is_around_site = file != mount.real && !site.contains(&mount.real);
                !is_around_site || (mount.is_writable && mount.real.parent().is_some())
            };
            let has_file = |mount: &HostMount| file.starts_with(&mount.real) && may_run_site(mount);
            if container.mounts.iter().any(has_file) {
                needs.reading_container = Some(container.name.clone());
            }
        }

        // Then look at the files of each Compose project, once.
        let mut seen = BTreeSet::<&ComposeProject>::new();
        for container in containers {
            let Some(project) = &container.project else {
                continue;
            };
            if !seen.insert(project) {
                continue;
            }
            let usage = DotenvUsage::scan(reader, &project.folder, &project.compose_files);
            if usage.env_files.iter().any(|env_file| env_file.path == file) {
                needs.reading_container = Some(container.name.clone());
            }
            if project.dotenv.iter().any(|dotenv| dotenv == file) {
                needs.words.extend(usage.words);
            }
        }
        needs
    }

    /// Adds the needs of the Compose files in these `folders`, whose project has no container now. It may be down for a
    /// moment, or run in a user's own engine.
    pub fn add_compose_files(&mut self, file: &Path, folders: &[&Path], reader: &SiteReader) {
        for folder in folders {
            if resolve_path(&folder.join(".env")).is_some_and(|dotenv| dotenv == file) {
                self.words.extend(DotenvUsage::scan(reader, folder, &[]).words);
            }
        }
    }

    /// Returns whether Compose takes a variable from the file. If any project fills in from the file, that includes
    /// Compose's own settings, such as `COMPOSE_PROJECT_NAME`.
    pub fn includes_variable(&self, name: &str) -> bool {
        self.words.contains(name)
            || (!self.words.is_empty() && name.starts_with(compose::COMPOSE_VARIABLE_PREFIX))
    }
}
