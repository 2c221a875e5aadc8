//! Registers the instances that the files of `--services-dir` define, and follows the changes of that folder.
//!
//! A file with a mistake is counted in the metric `cfgstore_services_bad_files`, and its instances stay as they were.
//! An instance that a file defines is deregistered only when it is removed from the files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_client::documents::Format;
use cfgstore_client::services::Registration;
use serde_json::Value;

use crate::entry::LocalInstance;
use crate::registry::{MAX_INSTANCES, Registry};

const SCAN_INTERVAL: Duration = Duration::from_secs(2);
const MAX_FILE_BYTES: u64 = 1 << 20;
const EXTENSIONS: [&str; 4] = ["json", "yaml", "yml", "toml"];
/// The bit of a file mode that lets every user write.
const WORLD_WRITABLE: u32 = 0o002;

/// The content of the folder: for each file name, the file's registrations or the reason why it cannot be used.
type Folder = BTreeMap<String, Result<Vec<Registration>, String>>;

/// Reads and applies the folder every [`SCAN_INTERVAL`], until the future is dropped. If `dir` is `None`, it instead
/// removes the instances that the files of an earlier start defined, and returns.
pub(crate) async fn watch_folder(registry: &Arc<Registry>, dir: Option<PathBuf>, bad_files: &AtomicUsize) {
    let Some(dir) = dir else {
        apply_folder(registry, Folder::new()).await;
        return;
    };
    let mut logged = BTreeMap::new();
    loop {
        let path = dir.clone();
        let folder = tokio::task::spawn_blocking(move || read_folder(&path)).await;
        let problems = match folder.unwrap_or_else(|error| Err(error.into())) {
            Ok(folder) => apply_folder(registry, folder).await,
            // The empty name stands for the folder itself.
            Err(error) => BTreeMap::from([(String::new(), format!("the folder cannot be read: {error}"))]),
        };

        // A problem is logged only when it is new or has changed.
        for (name, problem) in problems
            .iter()
            .filter(|(name, problem)| logged.get(*name) != Some(*problem))
        {
            tracing::error!(file = ?dir.join(name), problem, "a file of services is not applied; its instances stay as they were");
        }
        bad_files.store(problems.len(), Relaxed);
        logged = problems;
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

/// Makes the registry agree with the files. Returns the problem of each file that has one.
async fn apply_folder(registry: &Arc<Registry>, folder: Folder) -> BTreeMap<String, String> {
    let mut problems = BTreeMap::new();

    // Remove the instances that no file defines any more.
    let is_defined = |id: &str| {
        let mut valid_files = folder.values().filter_map(|content| content.as_ref().ok());
        valid_files.any(|registrations| registrations.iter().any(|new| new.id == id))
    };
    // Each instance that a file has defined yields the file's name and its id. Those of clients yield `None`.
    let defined_by_files = registry
        .map_instances(|entry| Some((entry.record.file.clone()?, entry.record.registration.id.clone())));
    for (name, id) in defined_by_files.into_iter().flatten() {
        // A mistake in a file must not take a running service out.
        let file_has_mistake = matches!(folder.get(&name), Some(Err(_)));
        if file_has_mistake || is_defined(&id) {
            continue;
        }

        let unconditionally = |_: &LocalInstance| true;
        if let Err(status) = registry.remove(&id, unconditionally).await {
            problems.insert(name, status.message().to_owned());
        }
    }

    // Register the instances of all valid files. If an id is defined twice, the first definition counts.
    let mut ids = BTreeSet::new();
    for (name, content) in folder {
        let registrations = match content {
            Ok(registrations) => registrations,
            Err(problem) => {
                problems.insert(name, problem);
                continue;
            }
        };
        for registration in registrations {
            let id = registration.id.clone();
            // `upsert` is a compare-and-swap on the store key that the id has. A file may replace any instance with
            // this id, so it passes the present key.
            let present_key = registry.key_of(&id);
            if !ids.insert(id.clone()) {
                problems.insert(
                    name.clone(),
                    format!("the id \"{id}\" is defined twice; give each instance its own"),
                );
            } else if let Err(status) = registry
                .upsert(registration, Some(name.clone()), present_key.as_deref())
                .await
            {
                problems.insert(name.clone(), status.message().to_owned());
            }
        }
    }
    problems
}

/// Reads all files of a known format. An HCL file counts as a mistake, and other files are ignored.
fn read_folder(dir: &Path) -> io::Result<Folder> {
    let mut folder = Folder::new();
    let is_folder_world_writable = fs::metadata(dir)?.mode() & WORLD_WRITABLE != 0;
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let extension = path
            .extension()
            .unwrap_or_default()
            .to_string_lossy()
            .to_ascii_lowercase();
        // Editors and Kubernetes keep their own files under names that begin with a dot.
        if name.starts_with('.') {
            continue;
        }

        if EXTENSIONS.contains(&&*extension)
            && let Some(format) = Format::of_extension(&extension)
            && path.is_file()
        {
            folder.insert(name, read_file(&path, format, is_folder_world_writable));
        } else if extension == "hcl" {
            folder.insert(
                name,
                Err("HCL is not read; rewrite it as docs/other/consul.md shows".to_owned()),
            );
        }
        if folder.len() > MAX_INSTANCES {
            return Err(io::Error::other(format!(
                "it has more than {MAX_INSTANCES} files"
            )));
        }
    }
    Ok(folder)
}

/// Returns the registrations in a file, which has one, a list of them, or none.
fn read_file(
    path: &Path,
    format: Format,
    is_folder_world_writable: bool,
) -> Result<Vec<Registration>, String> {
    let mut bytes = Vec::new();
    let mode = File::open(path).and_then(|file| {
        (&file).take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
        Ok(file.metadata()?.mode())
    });
    let mode = mode.map_err(|error| error.to_string())?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(format!("it is larger than {MAX_FILE_BYTES} bytes"));
    }

    let document = format.parse(&bytes).map_err(|error| error.to_string())?;
    let values = match serde_json::from_str(&document.to_json()).map_err(|error| error.to_string())? {
        Value::Null => Vec::new(),
        Value::Object(fields) if fields.is_empty() => Vec::new(),
        Value::Array(values) => values,
        value => vec![value],
    };
    let read = |value| Registration::from_value(value)?.completed();
    let registrations: Vec<_> = values
        .into_iter()
        .map(read)
        .collect::<Result<_, _>>()
        .map_err(|error| error.message)?;

    // The server runs the command of a check as its own user, so a file that every user can edit must not have one.
    let has_command = registrations
        .iter()
        .flat_map(|registration| &registration.checks)
        .any(|check| check.command.is_some());
    let anyone_may_edit = mode & WORLD_WRITABLE != 0 || is_folder_world_writable;
    if has_command && anyone_may_edit {
        return Err(
            "it has a command, and every user may write it or its folder; run chmod o-w on both".to_owned(),
        );
    }
    Ok(registrations)
}
