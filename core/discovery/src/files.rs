//! Registers the instances that the files of `--services-dir` define, and follows the changes of that folder.
//!
//! A file with a mistake is counted in the metric `cfgstore_services_bad_files`, and its instances stay as they were. An
//! instance that a file defines is deregistered only when it is removed from the files.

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

use crate::registry::{MAX_INSTANCES, Registry};

const INTERVAL: Duration = Duration::from_secs(2);
const MAX_FILE_BYTES: u64 = 1 << 20;
const EXTENSIONS: [&str; 4] = ["json", "yaml", "yml", "toml"];

/// For the name of each file, its registrations or what is wrong with it.
type Folder = BTreeMap<String, Result<Vec<Registration>, String>>;

/// Applies the folder again and again, and never returns. Without a folder, it only removes the instances that the files
/// of an earlier start defined.
pub(crate) async fn follow(registry: &Arc<Registry>, dir: Option<PathBuf>, bad_files: &AtomicUsize) {
    let Some(dir) = dir else {
        apply(registry, Folder::new()).await;
        return;
    };
    let mut logged = BTreeMap::new();
    loop {
        let path = dir.clone();
        let folder = tokio::task::spawn_blocking(move || read_folder(&path)).await;
        let problems = match folder.unwrap_or_else(|error| Err(error.into())) {
            Ok(folder) => apply(registry, folder).await,
            Err(error) => BTreeMap::from([(String::new(), format!("the folder cannot be read: {error}"))]),
        };

        for (name, problem) in problems
            .iter()
            .filter(|(name, problem)| logged.get(*name) != Some(*problem))
        {
            tracing::error!(file = ?dir.join(name), problem, "a file of services is not applied; its instances stay as they were");
        }
        bad_files.store(problems.len(), Relaxed);
        logged = problems;
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Makes the registry agree with the files. Returns the problem of each file that has one.
async fn apply(registry: &Arc<Registry>, folder: Folder) -> BTreeMap<String, String> {
    let mut problems = BTreeMap::new();

    // Remove the instances that no file defines any more.
    let is_defined = |id: &str| folder.values().flatten().flatten().any(|new| new.id == id);
    let of_files =
        registry.each(|entry| Some((entry.record.file.clone()?, entry.record.registration.id.clone())));
    for (name, id) in of_files.into_iter().flatten() {
        // A mistake in a file must not take a running service out.
        if !matches!(folder.get(&name), Some(Err(_)))
            && !is_defined(&id)
            && let Err(status) = registry.remove(&id, |_| true).await
        {
            problems.insert(name, status.message().to_owned());
        }
    }

    // Register the others.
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
            let key = registry.key_of(&id);
            if !ids.insert(id.clone()) {
                problems.insert(
                    name.clone(),
                    format!("the id \"{id}\" is defined twice; give each instance its own"),
                );
            } else if let Err(status) = registry
                .set(registration, Some(name.clone()), key.as_deref())
                .await
            {
                problems.insert(name.clone(), status.message().to_owned());
            }
        }
    }
    problems
}

fn read_folder(dir: &Path) -> io::Result<Folder> {
    let mut folder = Folder::new();
    let is_open_to_all = fs::metadata(dir)?.mode() & 0o002 != 0;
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
            folder.insert(name, read_file(&path, format, is_open_to_all));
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
fn read_file(path: &Path, format: Format, is_in_open_folder: bool) -> Result<Vec<Registration>, String> {
    let mut bytes = Vec::new();
    let mode = File::open(path).and_then(|file| {
        (&file).take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
        Ok(file.metadata()?.mode())
    });
    let is_open_to_all = mode.map_err(|error| error.to_string())? & 0o002 != 0 || is_in_open_folder;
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

    // The server runs such a command as its own user.
    let has_command = registrations
        .iter()
        .flat_map(|registration| &registration.checks)
        .any(|check| check.command.is_some());
    if has_command && is_open_to_all {
        return Err(
            "it has a command, and every user may write it or its folder; run chmod o-w on both".to_owned(),
        );
    }
    Ok(registrations)
}
