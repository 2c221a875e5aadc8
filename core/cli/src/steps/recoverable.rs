//! Finds out whether an environment would survive the loss of its store.
//!
//! That takes a backup with the present values. If there are secrets, it also takes a saved recovery key, without which
//! nobody can decrypt them from the backup.

mod wording;

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use cfgstore_backup::{StoreOverview, list_backups, load_local_master_keys, open_file};
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::environments::Variables;
use cfgstore_client::seal::master::MasterKeys;
use cfgstore_client::{Address, Client, ErrorCode, Message};
use cfgstore_etcd_snapshot::Loaded;
use cfgstore_os::Machine;
use cfgstore_vocabulary::{Finding, codes};
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::wording::RecoveryProblem;
use super::health;
use super::local::{LocalServer, path_failure};
use crate::arguments::Connection;
use crate::failure::Failure;
use crate::{clients, stderr};

const BACKUP_WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A remark for a store whose backups are not copied elsewhere. Nobody can see a copy that was made by hand, so this is
/// only advice.
pub const ONLY_LOCAL_BACKUPS: &str = "the recovery key restores secrets such as APP_KEY only from a backup of the store, and no command copies those to another machine";

/// Whether an environment could be restored after the loss of its store. `No` has the reason and its remedy.
pub enum Recoverable {
    Yes,
    No(Message),
    /// This host has no store. The sentence says what to run on a member.
    OnMemberOnly(String),
}

/// Checks that the recovery key is saved, and that a backup on this host has the present variables. It waits for an
/// automatic backup that is about to be taken.
pub async fn check_recoverable(connection: &Connection, environment: &Name) -> Result<Recoverable, Failure> {
    let autostart = false;
    let address = clients::client_options(connection, autostart)?.address;
    if !matches!(address, Address::Embedded | Address::Unix(_)) {
        return Ok(Recoverable::OnMemberOnly(wording::how_to_verify_on_member(
            environment,
        )));
    }
    let server = LocalServer::connect(connection).await?;
    let request = json!({});
    let mut overview: StoreOverview = server.call("backups", &request).await?;
    // The server is no member: it holds no replica of the store, and so takes no backups.
    if overview.cluster_id == 0 {
        return Ok(Recoverable::OnMemberOnly(wording::how_to_verify_on_member(
            environment,
        )));
    }

    let client = &server.0;
    let latest_revision = 0;
    let variables = client.variables(environment, latest_revision).await?;
    if variables.values().any(Stored::is_secret)
        && let Some(problem) = check_recovery_key(client).await?
    {
        return Ok(Recoverable::No(problem.into()));
    }

    let mut is_saved = has_current_backup(&overview, environment, &variables)?;
    if !is_saved && overview.expects_backup {
        stderr::say("note: waiting for the backup of the new values");
        let deadline = Instant::now() + BACKUP_WAIT_TIMEOUT;
        while overview.expects_backup && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            overview = server.call("backups", &request).await?;
        }
        is_saved = has_current_backup(&overview, environment, &variables)?;
    }
    if is_saved {
        return Ok(Recoverable::Yes);
    }

    let dir = &overview.backup_dir;
    Ok(Recoverable::No(
        RecoveryProblem::NoCurrentBackup { dir, environment }.into(),
    ))
}

/// Returns whether this host has a store with variables, and no member is known to copy its backups elsewhere.
pub async fn has_only_local_backups(client: &Client) -> bool {
    if !matches!(client.options().address, Address::Embedded | Address::Unix(_)) {
        return false;
    }
    let server = LocalServer(client.clone());
    let Ok(overview) = server.call::<StoreOverview>("backups", &json!({})).await else {
        return false;
    };
    if !overview.lacks_backup_command || overview.environments.is_empty() {
        return false;
    }

    // Another member may copy its backups away. The cluster's status has this advice only if no member does.
    let is_advice = |finding: &Finding| finding.code == codes::LOCAL_BACKUPS;
    overview.members.len() <= 1
        || health::best_available_status(client)
            .await
            .is_ok_and(|status| Finding::all_in(&status).iter().any(is_advice))
}

/// Says what to do about [`ONLY_LOCAL_BACKUPS`].
pub fn how_to_copy_backups() -> String {
    let machine = Machine::detect();
    let regularly = machine.copy_backups_hint();
    match machine {
        Machine::Host => format!(
            "unless you have done so, copy the file that `sudo cfgctl backup create` names. For later changes, {regularly}"
        ),
        Machine::Container => regularly.to_owned(),
    }
}

/// Returns why the recovery key might not restore the secrets.
async fn check_recovery_key(client: &Client) -> Result<Option<RecoveryProblem<'static>>, Failure> {
    // The server tells only an administrator about the recovery key.
    if !client.identity().await?.root {
        return Ok(Some(RecoveryProblem::NotAdministrator));
    }

    let warnings = client.status().await?.warnings;
    Ok(warnings.into_iter().find_map(|warning| match warning.code? {
        ErrorCode::RecoveryKeyUnsaved => Some(RecoveryProblem::RecoveryKeyUnsaved),
        ErrorCode::SecretsLocked => Some(RecoveryProblem::SecretsLocked),
        _ => None,
    }))
}

/// Returns whether the newest intact backup of this store has all of these variables, with the same values.
fn has_current_backup(
    overview: &StoreOverview,
    environment: &Name,
    variables: &Variables,
) -> Result<bool, Failure> {
    let dir = &overview.backup_dir;
    let store_id = format!("{:x}", overview.cluster_id);
    let mut backups = list_backups(dir).map_err(path_failure(dir))?;
    backups.retain(|backup| backup.store == store_id);
    let keys = load_local_master_keys(&overview.data_dir);
    let Some(newest) = backups.iter().find_map(|backup| load_backup(&backup.file, &keys)) else {
        return Ok(false);
    };

    let state = newest.store.state();
    Ok(variables.iter().all(|(name, present)| {
        let entry = state.get(environment.key(name).as_bytes());
        entry.is_some_and(|entry| Stored::parse(entry.value()).is_ok_and(|saved| saved == *present))
    }))
}

/// Loads a backup, or returns `None` if it is unusable. This may run as root in a directory that the store's user
/// controls. So it follows no symbolic link (`O_NOFOLLOW`), and does not hang on a named pipe (`O_NONBLOCK`).
fn load_backup(path: &Path, keys: &MasterKeys) -> Option<Loaded> {
    let mut options = File::options();
    options
        .read(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    let file = options.open(path).ok()?;
    let skip_hash_check = false;
    let (_manifest, snapshot) =
        open_file(file, path, &cfgstore_os::scratch_dir(), skip_hash_check, keys).ok()?;
    snapshot.load().ok()
}
