//! `cfgctl backup`: creates, lists, verifies and restores backups of the store.

mod choice;
mod plan;
mod prefix;
mod variables;
mod verify;
mod whole;
mod wording;

use std::fs::File;
use std::process::ExitCode;

use cfgstore_backup::{Backup, ConfirmCopyRequest, StoreOverview, default_dir, is_sealed, list_backups};
use cfgstore_client::{Address, Client, cause, container};
use serde_json::json;

use crate::arguments::{BackupCommand, Connection};
use crate::failure::{Failure, is_outage};
use crate::output::Output;
use crate::question;
use crate::steps::local::{LocalServer, host_paths, path_failure, switch_to_store_owner};
use crate::{clients, time};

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
            None => whole::run(connection, arguments, out).await,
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
            let file = file.to_string_lossy().into_owned();
            let request = ConfirmCopyRequest { file: file.clone() };
            let _: serde_json::Value = server.call("backup/confirm-copy", &request).await?;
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
                let to_json = |backup: &Backup| {
                    let mut json = json!(backup);
                    json["sealed"] = json!(is_sealed(&backup.file).ok());
                    json
                };
                out.print(
                    text,
                    json!({ "backups": Vec::from_iter(backups.iter().map(to_json)) }),
                )?;
                return Ok(ExitCode::SUCCESS);
            }
            let row = |backup: &Backup| {
                let mark = match is_sealed(&backup.file) {
                    Ok(true) => "",
                    Ok(false) => "not sealed",
                    Err(_) => "unreadable",
                };
                [
                    time::utc(backup.time_ms),
                    backup.file.display().to_string(),
                    mark.to_owned(),
                ]
            };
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
    Ok(question::require_considered_confirmation("Write it?")?)
}

/// Returns the overview of this host's store without starting its server. If none runs, the overview has only the
/// default backup directory.
async fn fetch_overview(connection: &Connection) -> Result<StoreOverview, Failure> {
    let autostart = false;
    let options = clients::client_options(connection, autostart)?;
    if !matches!(options.address, Address::Embedded | Address::Unix(_)) {
        return Err(Failure::invalid(
            cause!("the backups are on the members").hint("name a file, or run this on one"),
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
