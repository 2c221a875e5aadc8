//! Asks Docker and Podman for this machine's containers, running or stopped. A container may read a site's dotenv files
//! through a mount or through Compose, and would then miss the lines that `env clean` removes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::access::{Launcher, find_program, resolve_path};

/// Both engines have the same commands.
const ENGINES: [&str; 2] = ["docker", "podman"];
/// The description of a container has about 10 KiB, and the launcher limits a program's output.
const CONTAINERS_PER_CALL: usize = 100;
const PROJECT_LABEL: &str = "com.docker.compose.project";

/// A container of Docker or Podman.
pub struct Container {
    pub name: String,
    pub mounts: Vec<HostMount>,
    /// Whether it has `CFGSTORE_ENVIRONMENT`, and so gets its variables from the store itself.
    pub uses_store: bool,
    /// `None` unless Compose has created it.
    pub project: Option<ComposeProject>,
}

/// A file or folder of this host in a container.
pub struct HostMount {
    /// Its path on the host, with symbolic links resolved.
    pub real: PathBuf,
    pub is_writable: bool,
}

/// The Compose project that has created a container.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ComposeProject {
    pub folder: PathBuf,
    pub compose_files: Vec<PathBuf>,
    /// The real paths of the files from which Compose fills in `${NAME}`.
    pub dotenv: Vec<PathBuf>,
}

/// An item of `docker inspect`. Each of its members may be null.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedContainer {
    name: Option<String>,
    mounts: Option<Vec<InspectedMount>>,
    config: Option<InspectedConfig>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedMount {
    source: Option<PathBuf>,
    #[serde(rename = "RW")]
    is_writable: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedConfig {
    labels: Option<BTreeMap<String, String>>,
    env: Option<Vec<String>>,
}

/// Returns the containers of all installed engines, or `None` if no engine answers.
pub fn list_containers(launcher: &Launcher) -> Option<Vec<Container>> {
    let mut found = None;
    for engine in ENGINES.into_iter().filter_map(find_program) {
        // Inspecting fails if a container has been removed since it was listed, so there is one retry.
        let attempt = || list_and_inspect(&engine, launcher);
        if let Some(inspected) = attempt().or_else(attempt) {
            let all: &mut Vec<Container> = found.get_or_insert_default();
            all.extend(inspected.into_iter().map(Container::from_inspected));
        }
    }
    found
}

fn list_and_inspect(engine: &Path, launcher: &Launcher) -> Option<Vec<InspectedContainer>> {
    let id_list = launcher.run_installed(engine, &["ps", "-a", "-q"]).ok()?;
    let ids = Vec::from_iter(id_list.split_whitespace());

    let mut inspected = Vec::new();
    for batch in ids.chunks(CONTAINERS_PER_CALL) {
        let json = launcher
            .run_installed(engine, &[&["inspect"], batch].concat())
            .ok()?;
        inspected.extend(serde_json::from_str::<Vec<InspectedContainer>>(&json).ok()?);
    }
    Some(inspected)
}

impl Container {
    fn from_inspected(inspected: InspectedContainer) -> Container {
        let config = inspected.config.unwrap_or_default();
        let to_host_mount = |mount: InspectedMount| {
            Some(HostMount {
                real: resolve_path(&mount.source?)?,
                is_writable: mount.is_writable.unwrap_or(true),
            })
        };
        let mut variables = config.env.iter().flatten();

        Container {
            name: inspected.name.unwrap_or_default().trim_start_matches('/').into(),
            mounts: inspected
                .mounts
                .into_iter()
                .flatten()
                .filter_map(to_host_mount)
                .collect(),
            uses_store: variables.any(|variable| variable.starts_with("CFGSTORE_ENVIRONMENT=")),
            project: config.labels.as_ref().and_then(ComposeProject::from_labels),
        }
    }
}

impl ComposeProject {
    /// Reads a project from the labels that Compose gives its containers, such as
    /// `com.docker.compose.project.working_dir`.
    fn from_labels(labels: &BTreeMap<String, String>) -> Option<ComposeProject> {
        let label = |name: &str| labels.get(&format!("{PROJECT_LABEL}.{name}"));
        let folder = PathBuf::from(label("working_dir")?);
        let paths_in = |name: &str| {
            let list = label(name).into_iter().flat_map(|list| list.split(','));
            Vec::from_iter(list.filter(|path| !path.is_empty()).map(|path| folder.join(path)))
        };

        let mut dotenv = paths_in("environment_file");
        if dotenv.is_empty() {
            dotenv.push(folder.join(".env"));
        }
        Some(ComposeProject {
            compose_files: paths_in("config_files"),
            dotenv: dotenv.iter().filter_map(|file| resolve_path(file)).collect(),
            folder,
        })
    }
}
