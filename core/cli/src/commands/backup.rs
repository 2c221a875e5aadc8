//! `cfgctl backup`: creates, lists, verifies and restores backups of the store.
//!
//! Most of this file restores a whole store. The command builds the new store in a staging folder of the data
//! directory, warns of what will be lost, and only then switches to it. It does not leave that work to the server, so
//! that a restore also works if the server cannot start.

mod choice;
mod plan;
mod prefix;
mod variables;
mod verify;
mod wording;

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::ExitCode;

use cfgstore_backup::{Backup, StoreOverview, available_master_keys, default_dir, list_backups, open_file};
use cfgstore_backup::{Restore, RevisionJump, first_member, load_local_master_keys, read_recovery_key};
use cfgstore_client::{Address, Client, cause, container, host::HostPaths};

use cfgstore_join::HOST_USER_PREFIX;
use cfgstore_link_values::disk::SavedFolder;
use cfgstore_os::Machine;
use cfgstore_os::data_dir::{self, ReplaceScope, StagingPurpose};
use cfgstore_replica::MemberConfig;
use cfgstore_store::State;
use serde_json::json;

use crate::arguments::{BackupCommand, BackupRestore, Connection};
use crate::failure::{Failure, is_outage};
use crate::output::Output;
use crate::print::restore::{
    warn_of_encryption_keys, warn_of_lost_links, warn_of_restored_users, warn_of_reverted_site_variables,
    warn_of_unreported_machines,
};
use crate::question;
use crate::steps::local::{
    LocalServer, host_paths, lock_file, lock_stopped_server, path_failure, switch_to_store_owner,
};
use crate::{clients, time};
use wording::RestoreLosses;

pub async fn run(
    connection: &Connection,
    command: BackupCommand,
    out: &mut Output,
) -> Result<ExitCode, Failure> {
    let connection = &with_shared_store(connection.clone());
    let result = match command {
        BackupCommand::Verify(arguments) => return verify::run(connection, arguments, out).await,
        BackupCommand::Restore(arguments) => match &arguments.prefix {
            Some(prefix) => return prefix::run(connection, &arguments, prefix, out).await,
            None => restore_whole_store(connection, arguments, out).await,
        },
        BackupCommand::Create => {
            clients::require_store(connection)?;
            let server = LocalServer::connect(connection).await?;
            let saved: serde_json::Value = server.call("backup", &json!({})).await?;
            if saved["confirmed"] == false {
                out.warn("warning: this member reaches no majority, so the backup may lack recent writes");
            }
            out.print(saved["file"].as_str().unwrap_or_default().to_owned(), saved)
        }
        BackupCommand::ConfirmCopy { file } => {
            clients::require_store(connection)?;
            let server = LocalServer::connect(connection).await?;
            let file = file.to_string_lossy();
            let _: serde_json::Value = server.call("backup/confirm-copy", &file).await?;
            out.print(
                format!("Noted that {file} is on another machine."),
                json!({ "file": file }),
            )
        }
        BackupCommand::List => {
            let (_, overview) = connect_as_owner(connection).await?;
            let dir = overview.backup_dir;
            let backups = list_backups(&dir).map_err(path_failure(&dir))?;
            if backups.is_empty() || out.is_json() {
                let text = format!("{} has no backups.", dir.display());
                out.print(text, json!({ "backups": backups }))?;
                return Ok(ExitCode::SUCCESS);
            }
            let row = |backup: &Backup| [time::utc(backup.time_ms), backup.file.display().to_string()];
            Ok(out.table("", backups.iter().map(row))?)
        }
    };
    result.map(|()| ExitCode::SUCCESS)
}

/// Points the connection at the shared store, if several containers share one standalone store on a volume.
///
/// Only one of these containers runs the store. In the others, the default endpoint is an agent, a local cache of the
/// store, which has no backups. An endpoint that the user has chosen is kept.
fn with_shared_store(mut connection: Connection) -> Connection {
    if let Some(store) = container::file(container::SHARED_STORE).and_then(|link| link.read_link().ok())
        && connection.endpoints.contains(container::PREFIX)
    {
        connection.endpoints = format!("unix://{}", store.display());
    }
    connection
}

/// Asks the user to confirm `effect`. Without a terminal, it fails and asks for --yes.
fn confirm_restore(effect: &str, output: &mut Output) -> Result<(), Failure> {
    if !question::is_interactive() {
        return Err(Failure::invalid(cause!("{effect}").hint("add --yes to confirm")));
    }
    output.warn(&format!("warning: {effect}"));
    Ok(question::require_confirmation("Write it?")?)
}

/// Returns the overview of this host's store without starting its server. If none runs, the overview has only the
/// default backup directory.
async fn fetch_overview(connection: &Connection) -> Result<StoreOverview, Failure> {
    let autostart = false;
    let options = clients::client_options(connection, autostart)?;
    if !matches!(options.address, Address::Embedded | Address::Unix(_)) {
        return Err(Failure::invalid(
            "the backups are on the members; name a file, or run this on one",
        ));
    }
    let backup_dir = default_dir(host_paths(connection)?.data_dir());
    let server = LocalServer(Client::new(options)?);
    match server.call("backups", &json!({})).await {
        Err(error) if is_outage(&error) => Ok(StoreOverview {
            backup_dir,
            ..StoreOverview::default()
        }),
        answer => Ok(answer?),
    }
}

/// Connects to this host's server, and makes this process the user who owns the store. Returns the server if it runs,
/// and an overview of the present store, which without a server has only the directories.
async fn connect_as_owner(connection: &Connection) -> Result<(Option<LocalServer>, StoreOverview), Failure> {
    let autostart = false;
    let options = clients::client_options(connection, autostart)?;
    let server = LocalServer::connect(connection).await;
    let paths = switch_to_store_owner(connection)?;

    let is_local = matches!(options.address, Address::Embedded | Address::Unix(_));
    let overview = match &server {
        Ok(server) => server.call("backups", &json!({})).await?,
        // No server answers, but the lock file shows that this user can reach the data directory.
        Err(_) if is_local && File::open(paths.lock()).is_ok() => StoreOverview {
            data_dir: paths.data_dir().to_owned(),
            backup_dir: default_dir(paths.data_dir()),
            ..StoreOverview::default()
        },
        // `server` is an error here, and `map` only converts its type.
        Err(_) => return server.map(|_| Default::default()),
    };
    Ok((server.ok(), overview))
}

/// Warns of the variables, environments and hosts that the restore loses. This is the last chance to name them, because
/// the restored store has no trace of them.
fn warn_of_lost_data(current_store: &StoreOverview, backup: &State, output: &mut Output) {
    let mut environments = current_store.environments.clone();
    environments.retain(|name| backup.environments().all(|saved| saved.as_str() != name));
    let mut hosts = current_store.hosts.clone();
    hosts.retain(|name| backup.auth().user(&format!("{HOST_USER_PREFIX}{name}")).is_none());
    let variables = reverted_variables(current_store, backup);

    RestoreLosses {
        variables,
        environments,
        hosts,
    }
    .warn(output);
}

/// Names the variables that the backup lacks or has with another value, in the environments that it does have.
fn reverted_variables(current_store: &StoreOverview, backup: &State) -> Vec<String> {
    let mut reverted = Vec::new();
    for (key, present_hash) in &current_store.variables {
        let Some((environment, name)) = cfgstore_client::environment::Name::of_key(key.as_bytes()) else {
            continue;
        };
        let saved_hash = backup
            .get(key.as_bytes())
            .map(|record| cfgstore_common::fnv1a(record.value()));
        if saved_hash != Some(*present_hash) && backup.has_environment(&environment) {
            reverted.push(format!("{} of {environment}", name.escape_ascii()));
        }
    }
    reverted
}

/// Adds the environments that only this host's saved copies have. A saved copy is the file from which a site gets its
/// variables during an outage. If the store is down or lost, only those files tell which values the sites use.
fn add_saved_copies(current_store: &mut StoreOverview) {
    for folder in SavedFolder::list_all(&HostPaths::new(&current_store.data_dir)) {
        for name in folder.environments() {
            if !current_store.environments.contains(&name.to_string())
                && let Ok(Some(copy)) = folder.read(&name)
            {
                let hash_entry = |(key, value)| {
                    (
                        String::from_utf8_lossy(key).into_owned(),
                        cfgstore_common::fnv1a(value),
                    )
                };

                // The first entry declares the environment, and is no variable.
                current_store
                    .variables
                    .extend(copy.entries().skip(1).map(hash_entry));
                current_store.environments.push(name.to_string());
            }
        }
    }
}

/// Replaces this host's whole store with a backup.
async fn restore_whole_store(
    connection: &Connection,
    arguments: BackupRestore,
    output: &mut Output,
) -> Result<(), Failure> {
    // The backup and the recovery key may be readable only by root, so both are opened before `connect_as_owner` drops
    // root's rights. If that fails for the backup, as it does for a symlink, the backup is opened again below with the
    // rights of the store's user.
    let mut open_options = File::options();
    open_options.read(true).custom_flags(libc::O_NOFOLLOW);
    let opened_file = arguments
        .file
        .as_ref()
        .and_then(|path| open_options.open(path).ok());
    let recovery_key = arguments
        .recovery_key
        .as_deref()
        .map(read_recovery_key)
        .transpose()?;

    let (server, mut current_store) = connect_as_owner(connection).await?;
    add_saved_copies(&mut current_store);
    let path = match &arguments.file {
        Some(path) => path.clone(),
        None => choice::choose_for_full_restore(&current_store)?,
    };
    let file = match opened_file {
        Some(file) => file,
        None => open_backup(&path)?,
    };

    // Build the new store in a staging folder.
    let staging_root = current_store.data_dir.join(data_dir::STAGED);
    cfgstore_os::create_dirs(&staging_root, 0o700).map_err(path_failure(&staging_root))?;
    let _restore_lock = lock_file(&staging_root, "another restore is in progress")?;
    let staged = data_dir::create_staging_dir(&current_store.data_dir, StagingPurpose::Restore)
        .map_err(data_dir_failure)?;
    let _staging_guard = StagingGuard(&staged);
    let skip_hash_check = false;
    let keys = available_master_keys(&current_store.data_dir, recovery_key.as_ref());
    let (manifest, snapshot) = open_file(file, &path, &staging_root, skip_hash_check, &keys)
        .map_err(|error| Failure::invalid(error.message()))?;
    let loaded = snapshot.load()?;
    drop(snapshot);
    let auth = loaded.store.state().auth().clone();
    let cluster_id = loaded.source.cluster_id;
    let mut restored = Restore::new(
        loaded,
        recovery_key,
        load_local_master_keys(&current_store.data_dir),
    )?;
    restored.write(
        RevisionJump::Beyond(current_store.revision),
        &MemberConfig::new(&staged),
    )?;
    let revision = restored.loaded.store.revision();

    // If the result is a cluster, this host becomes its first member.
    let placement = first_member::Placement {
        address: arguments.placement.member_address(),
        ports: [arguments.placement.port, arguments.placement.peer_port],
        name: arguments.placement.name,
    };
    let member = first_member::create_identity(&manifest, cluster_id, &current_store, placement).await?;
    // If a single host's backup is restored into a cluster, that host's users would gain access to the cluster. So they
    // are checked, unless the operator has passed --keep-users.
    if member.is_some() && manifest.keychain.is_none() && !arguments.keep_users {
        let users = auth
            .users()
            .map(|(name, user)| (name, user.password_hash.is_some()));
        cfgstore_join::local::check_users(users)?;
    }
    // The backup's --on-backup command is only saved in a file. A restore never runs it.
    if let Some(hook) = &manifest.hook {
        let file = staged.join(data_dir::LOST_BACKUP_HOOK);
        cfgstore_os::replace_file(&file, format!("{hook}\n").as_bytes(), 0o600)
            .map_err(path_failure(&file))?;
    }

    // Warn and ask. Only a store that nobody has written to is at revision 1, and nothing is lost with that.
    let backup = format!("the backup of {}", time::utc(manifest.time_ms));
    print_restore_warnings(&restored, &current_store, &staged, member.is_some(), output);
    if !arguments.intent.caution.yes && current_store.revision != 1 {
        confirm_restore(
            &format!("this replaces all keys of this host with {backup}"),
            output,
        )?;
    }

    // Switch to the new store. A running server does that itself. Otherwise the lock keeps one from starting meanwhile.
    if let Some(server) = &server {
        server.change_role("restore", &json!({})).await?;
    } else {
        let _stopped = lock_stopped_server(&HostPaths::new(&current_store.data_dir))?;
        data_dir::commit_staged(&staged, ReplaceScope::Store).map_err(data_dir_failure)?;
    }

    let text = wording::restore_summary(&backup, &current_store.data_dir, server.is_some(), member);
    let json = json!({ "file": path.to_string_lossy(), "revision": revision, "serving": server.is_some() });
    output.print(text, json)
}

fn data_dir_failure(data_dir::Error(path, error): data_dir::Error) -> Failure {
    path_failure(&path)(error)
}

fn open_backup(path: &Path) -> Result<File, Failure> {
    File::open(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::PermissionDenied => {
            path_failure(path)(error).with_hint(Machine::detect().make_readable_hint())
        }
        _ => path_failure(path)(error),
    })
}

/// Prints all warnings about replacing the current store with the one in the folder `staged`.
fn print_restore_warnings(
    restored: &Restore,
    current_store: &StoreOverview,
    staged: &Path,
    is_cluster: bool,
    output: &mut Output,
) {
    warn_of_encryption_keys(restored, output);
    warn_of_restored_users(restored, output);
    warn_of_lost_data(current_store, &restored.loaded.store.state(), output);

    // A machine without environments is probably a new one, and has nothing to compare the backup with.
    if current_store.environments.is_empty() {
        if is_cluster {
            warn_of_reverted_site_variables(restored, output);
        }
        warn_of_lost_links(restored, output);
    }
    if let Ok(first_member) = cfgstore_join::IdentityFolder::of_host(staged).node() {
        warn_of_unreported_machines(restored, &first_member, output);
    }
}

/// Removes the staged store unless it was committed.
struct StagingGuard<'a>(&'a Path);

impl Drop for StagingGuard<'_> {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.0);
    }
}
