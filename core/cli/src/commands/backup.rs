//! `cfgctl backup`. A restore prepares the new store here, so that it also works if the server cannot start.

mod choice;
mod plan;
mod prefix;
mod variables;
mod verify;

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::ExitCode;

use cfgstore_backup::{Backup, Overview, default_dir, list, open_file};
use cfgstore_backup::{Jump, Restore, first_member, own_master_keys, read_recovery_key};
use cfgstore_client::{Address, Client, cause, container, host::HostPaths};
use cfgstore_common::listed;
use cfgstore_join::HOST_USER_PREFIX;
use cfgstore_link_fallback::Folder;
use cfgstore_os::Machine;
use cfgstore_os::data_dir::{self, Replace, Stage};
use cfgstore_replica::MemberConfig;
use cfgstore_store::State;
use serde_json::json;

use crate::arguments::{BackupCommand, BackupRestore, Connection};
use crate::failure::{Failure, is_outage};
use crate::output::Output;
use crate::print::restore::{
    warn_of_keys, warn_of_lost_links, warn_of_unheard, warn_of_unseen_hosts, warn_of_users, way_back,
};
use crate::question;
use crate::steps::local::{LocalServer, become_owner, failed, host_paths, lock, lock_stopped};
use crate::{clients, time};

pub async fn run(
    connection: &Connection,
    command: BackupCommand,
    out: &mut Output,
) -> Result<ExitCode, Failure> {
    let connection = &with_shared_store(connection.clone());
    let done = match command {
        BackupCommand::Verify(wish) => return verify::run(connection, wish, out).await,
        BackupCommand::Restore(wish) => match &wish.prefix {
            Some(prefix) => return prefix::run(connection, &wish, prefix, out).await,
            None => restore(connection, wish, out).await,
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
        BackupCommand::List => {
            let dir = connect_as_owner(connection).await?.1.backup_dir;
            let backups = list(&dir).map_err(failed(&dir))?;
            if backups.is_empty() || out.is_json() {
                let text = format!("{} has no backups.", dir.display());
                out.print(text, json!({ "backups": backups }))?;
                return Ok(ExitCode::SUCCESS);
            }
            let row = |it: &Backup| [time::utc(it.time_ms), it.file.display().to_string()];
            Ok(out.table("", backups.iter().map(row))?)
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}

/// Of the containers that share a standalone store, only the first runs it. The others have an agent, which has no backups.
fn with_shared_store(mut connection: Connection) -> Connection {
    if let Some(store) = container::file(container::SHARED_STORE).and_then(|it| it.read_link().ok())
        && connection.endpoints.contains(container::PREFIX)
    {
        connection.endpoints = format!("unix://{}", store.display());
    }
    connection
}

fn confirm(effect: &str, output: &mut Output) -> Result<(), Failure> {
    if !question::is_interactive() {
        return Err(Failure::invalid(cause!("{effect}").hint("add --yes to confirm")));
    }
    output.warn(&format!("warning: {effect}"));
    Ok(question::confirm("Write it?")?)
}

/// Finds this host's backups without starting its server.
async fn look_up(connection: &Connection) -> Result<Overview, Failure> {
    let (options, mut overview) = (clients::options(connection, false)?, Overview::default());
    if !matches!(options.address, Address::Embedded | Address::Unix(_)) {
        return Err(Failure::invalid(
            "the backups are on the members; name a file, or run this on one",
        ));
    }
    overview.backup_dir = default_dir(host_paths(connection)?.data_dir());
    match LocalServer(Client::new(options)?)
        .call("backups", &json!({}))
        .await
    {
        Err(error) if is_outage(&error) => Ok(overview),
        answer => Ok(answer?),
    }
}

/// Returns no server if none runs.
async fn connect_as_owner(connection: &Connection) -> Result<(Option<LocalServer>, Overview), Failure> {
    let options = clients::options(connection, false)?;
    let server = LocalServer::connect(connection).await;
    let paths = become_owner(connection)?;
    let is_local = matches!(options.address, Address::Embedded | Address::Unix(_));
    let overview = match &server {
        Ok(server) => server.call("backups", &json!({})).await?,
        Err(_) if is_local && File::open(paths.lock()).is_ok() => Overview {
            data_dir: paths.data_dir().to_owned(),
            backup_dir: default_dir(paths.data_dir()),
            ..Overview::default()
        },
        Err(_) => return server.map(|_| Default::default()),
    };
    Ok((server.ok(), overview))
}

/// After the restore, nothing knows these names any more.
fn warn_of_missing(present: &Overview, backup: &State, output: &mut Output) {
    let (mut environments, mut hosts) = (present.environments.clone(), present.hosts.clone());
    environments.retain(|name| backup.environments().all(|it| it.as_str() != name));
    hosts.retain(|name| backup.auth().user(&format!("{HOST_USER_PREFIX}{name}")).is_none());
    let reverted = present.variables.iter().filter_map(|(key, hash)| {
        let (environment, name) = cfgstore_client::environment::Name::of_key(key.as_bytes())?;
        let differs = backup
            .get(key.as_bytes())
            .is_none_or(|it| cfgstore_common::fnv1a(it.value()) != *hash);
        (differs && backup.has_environment(&environment))
            .then(|| format!("{} of {environment}", name.escape_ascii()))
    });
    let reverted = Vec::from_iter(reverted);
    let loses_values = !reverted.is_empty() || !environments.is_empty();

    for (what, names) in [
        (
            "variables' present values, so export them first (with --host-copy if the store is down), and set them again afterwards",
            reverted,
        ),
        (
            "environments, whose linked applications fail without them",
            environments,
        ),
        ("hosts, which serve old values until they join again", hosts),
    ] {
        if !names.is_empty() {
            output.warn(&format!(
                "warning: the backup lacks these {what}: {}",
                listed(names)
            ));
        }
    }
    if loses_values {
        output.warn(&format!(
            "warning: the sites get the backup's variables within seconds. {}",
            way_back()
        ));
    }
}

/// If the store is down or lost, only the saved copies know what the sites run on.
fn add_saved_copies(present: &mut Overview) {
    for folder in Folder::all(&HostPaths::new(&present.data_dir)) {
        for name in folder.environments() {
            if !present.environments.contains(&name.to_string())
                && let Ok(Some(copy)) = folder.read(&name)
            {
                let hashed = |(key, value)| {
                    (
                        String::from_utf8_lossy(key).into_owned(),
                        cfgstore_common::fnv1a(value),
                    )
                };
                present.variables.extend(copy.entries().skip(1).map(hashed));
                present.environments.push(name.to_string());
            }
        }
    }
}

async fn restore(connection: &Connection, wish: BackupRestore, output: &mut Output) -> Result<(), Failure> {
    // Perhaps only root can read the file. A link is followed later, with the rights of the store's user.
    let mut no_link = File::options();
    no_link.read(true).custom_flags(libc::O_NOFOLLOW);
    let opened = wish.file.as_ref().and_then(|path| no_link.open(path).ok());
    let recovery_key = wish.recovery_key.as_deref().map(read_recovery_key).transpose()?;
    let (server, mut present) = connect_as_owner(connection).await?;
    add_saved_copies(&mut present);
    let path = wish
        .file
        .clone()
        .map_or_else(|| choice::for_whole_store(&present), Ok)?;
    let file = opened
        .map_or_else(|| File::open(&path), Ok)
        .map_err(|error| match error.kind() {
            std::io::ErrorKind::PermissionDenied => {
                failed(&path)(error).with_hint(Machine::this().make_readable())
            }
            _ => failed(&path)(error),
        })?;

    let parent = present.data_dir.join(data_dir::STAGED);
    cfgstore_os::create_dirs(&parent, 0o700).map_err(failed(&parent))?;
    let _turn = lock(&parent, "another restore is in progress")?;
    let staged = data_dir::stage(&present.data_dir, Stage::Restore).map_err(|it| failed(&it.0)(it.1))?;
    let _cleanup = Cleanup(&staged);
    let (manifest, snapshot) = open_file(file, &path, &parent, false)
        .map_err(|error| Failure::invalid(cause!("{error}")).with_hint("try another backup"))?;
    let loaded = snapshot.load()?;
    drop(snapshot);
    let (auth, cluster_id) = (loaded.store.state().auth().clone(), loaded.source.cluster_id);
    let mut restored = Restore::new(loaded, recovery_key, own_master_keys(&present.data_dir))?;
    restored.write(Jump::Beyond(present.revision), &MemberConfig::new(&staged))?;
    let revision = restored.loaded.store.revision();
    let placement = first_member::Placement {
        address: wish.placement.member_address(),
        ports: [wish.placement.port, wish.placement.peer_port],
        name: wish.placement.name,
    };
    let member = first_member::prepare(&manifest, cluster_id, &present, placement).await?;
    if member.is_some() && manifest.keychain.is_none() && !wish.keep_users {
        cfgstore_join::local::check_users(auth.users().map(|(name, it)| (name, it.password_hash.is_some())))?;
    }
    if let Some(hook) = &manifest.hook {
        let file = staged.join(data_dir::LOST_BACKUP_HOOK);
        cfgstore_os::replace_file(&file, format!("{hook}\n").as_bytes(), 0o600).map_err(failed(&file))?;
    }

    let backup = format!("the backup of {}", time::utc(manifest.time_ms));
    warn_of_keys(&restored, output);
    warn_of_users(&restored, output);
    warn_of_missing(&present, &restored.loaded.store.state(), output);
    if present.environments.is_empty() {
        if member.is_some() {
            warn_of_unseen_hosts(&restored, output);
        }
        warn_of_lost_links(&restored, output);
    }
    if let Ok(first) = cfgstore_join::Folder::of_host(&staged).node() {
        warn_of_unheard(&restored, &first, output);
    }
    // Only a store that nobody has written to is at revision 1.
    if !wish.yes && present.revision != 1 {
        confirm(
            &format!("this replaces all keys of this host with {backup}"),
            output,
        )?;
    }
    let dir = present.data_dir.display();
    let mut text = format!("Restored {backup}. The previous store is kept in {dir}/set-aside.");
    if let Some(server) = &server {
        server.switch("restore", &json!({})).await?;
    } else {
        let _stopped = lock_stopped(&HostPaths::new(&present.data_dir))?;
        data_dir::commit(&staged, Replace::Store).map_err(|it| failed(&it.0)(it.1))?;
        text.push_str(&format!(
            "\nThis takes effect when the server starts: {}.",
            Machine::this().start()
        ));
    }
    if let Some(member) = &member {
        text.push_str(&format!(
            "\nThis host is the cluster's only member, {member}. Add the others with `cfgctl token create member` and \
             `cfgctl join`.\nApplication hosts that joined after the backup serve old values until they join again, with a \
             new token."
        ));
    }
    let json = json!({ "file": path.to_string_lossy(), "revision": revision, "serving": server.is_some() });
    output.print(text, json)
}

/// Removes the staged store unless it was committed.
struct Cleanup<'a>(&'a Path);

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.0);
    }
}
