//! Finds the values for `cfgctl env export --before-restore`: the copy that a restore has displaced on this host.

use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Error, Options, Result};
use cfgstore_link_values::disk::{DiskCopy, Purpose, SavedFolder};
use cfgstore_local::environment::Variables;
use cfgstore_site::host_server::{HostServer, with_host_copy};

use crate::commands::env::wording::Warning;
use crate::commands::env::wording::before_restore::DisplacedError;

/// Returns the displaced values of an environment, and the names that only the backup has. Fails if this host has none.
pub async fn read_displaced(options: &Options, environment: &Name) -> Result<(Variables, Vec<String>)> {
    let displaced = find_displaced(options, environment).await?;
    let displaced = displaced.ok_or_else(|| Error::from(DisplacedError::NothingKept { environment }))?;
    let variables = Variables::from_saved_copy(environment, &displaced)?;
    let mut deleted = Vec::from_iter(displaced.missing);
    deleted.retain(|name| !variables.stored.contains_key(name));
    Ok((variables, deleted))
}

/// Warns if `--host-copy` gives the values of a restored backup. The user might mistake them for the newer values from
/// before the restore.
pub async fn warn_if_displaced(options: &Options, environment: &Name) {
    if let Ok(Some(displaced)) = find_displaced(options, environment).await
        && !displaced.is_held()
        && !displaced.missing.is_empty()
    {
        Warning::HostCopyIsRestored {
            names: displaced.missing,
        }
        .print();
    }
}

/// Returns the most recently displaced values among the host's folders of saved copies.
async fn find_displaced(options: &Options, environment: &Name) -> Result<Option<DiskCopy>> {
    let (paths, current_cluster_id) = find_host(options).await;

    let mut found = Vec::new();
    for folder in paths.iter().flat_map(SavedFolder::list_all) {
        found.extend(read_displaced_in(&folder, environment, current_cluster_id)?);
    }

    Ok(found.into_iter().max_by_key(|displaced| displaced.until_unix_ms))
}

/// Returns the host's paths, and the id of the store that its server follows, if that is confirmed. The running server
/// is asked first, because in a container the data directory is not beside the socket.
async fn find_host(options: &Options) -> (Option<HostPaths>, Option<u64>) {
    match HostServer::discover(options).await {
        Some(HostServer {
            paths,
            status: Some(_),
        }) => {
            let newest = with_host_copy(options.clone(), |source| source.newest().ok()).flatten();
            // `is_restored` does not refer to a backup here. It means that the server has loaded its copy of the store
            // from disk, and that no member of the cluster has confirmed the copy yet. Its store id may be outdated.
            let confirmed = newest.filter(|snapshot| !snapshot.is_restored());
            (Some(paths), confirmed.map(|snapshot| snapshot.cluster_id()))
        }
        _ => (
            with_host_copy(options.clone(), |source| source.host_paths()),
            None,
        ),
    }
}

/// Returns the displaced values in one folder of saved copies. `current_cluster_id` is the id from [`find_host`].
fn read_displaced_in(
    folder: &SavedFolder,
    environment: &Name,
    current_cluster_id: Option<u64>,
) -> Result<Option<DiskCopy>> {
    let kept = folder
        .read_file(Purpose::Displaced, environment)
        .map_err(|error| {
            Error::from(DisplacedError::Unreadable {
                environment,
                reason: error.to_string(),
            })
        })?;

    // On a full disk, the server cannot write the displaced values to their own file, and leaves them in the saved copy.
    // A restored store has a new id, so that case shows as a saved copy whose id is not `current_cluster_id`.
    if let Ok(Some(saved)) = folder.read(environment)
        && current_cluster_id.is_some_and(|cluster_id| cluster_id != saved.cluster_id)
        && saved.is_usable()
    {
        return saved.to_displaced(0).map(Some);
    }
    Ok(kept)
}
