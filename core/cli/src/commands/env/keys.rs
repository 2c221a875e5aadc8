//! `cfgctl env rotate`, `recovery-key` and `unlock`: the commands for the keys that encrypt secrets. The commands for
//! grants also start here.
//!
//! Each environment has its own encryption key, which the store's master key protects. The *recovery key* is a file
//! with the master keys. A store that was restored without it is *locked*: it cannot open its environments' secrets.

use std::io::{ErrorKind, Write};
use std::path::Path;

use cfgstore_backup::{StoreOverview, read_recovery_key};
use cfgstore_client::environment::Name;
use cfgstore_client::{Address, Client, cause};
use cfgstore_join::pb;
use cfgstore_os::Machine;
use cfgstore_os::StagedFile;
use cfgstore_site::access::OutputFolder;
use serde_json::json;

use super::wording::keys::{KeyMessage, recovery_key_advice, still_locked_lines};
use super::{access, reveals};
use crate::arguments::env::SecretsCommand;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::local::LocalServer;

pub async fn run(client: &Client, command: SecretsCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        SecretsCommand::Grant(grants) => access::grant(client, grants, output).await,
        SecretsCommand::Revoke(grants) => access::revoke(client, grants, output).await,
        SecretsCommand::Access {
            environment: Some(environment),
            reveals: false,
            ..
        } => access::print_access_list(client, &environment, output).await,
        SecretsCommand::Access {
            environment, person, ..
        } => reveals::run(client, environment, person, output).await,
        SecretsCommand::Rotate {
            environment: None,
            master,
            ..
        } => rotate_master_key(client, &master.unwrap_or_default(), output).await,
        SecretsCommand::Rotate {
            environment: Some(environment),
            recovery_key_lost,
            ..
        } => rotate_environment_key(client, &environment, recovery_key_lost, output).await,
        SecretsCommand::RecoveryKey { file } => save_recovery_key(client, &file, output).await,
        SecretsCommand::Unlock { file } => {
            let locked = send_recovery_key(client, &file).await?;
            output.print(
                format!("The recovery key is accepted.{}", still_locked_lines(&locked)),
                json!({ "locked": locked }),
            )
        }
    }
}

async fn rotate_environment_key(
    client: &Client,
    environment: &Name,
    recovery_key_lost: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let request = pb::RotateDataKeyRequest {
        environment: environment.to_string(),
        recovery_key_lost,
    };
    let rotated = client.rotate_data_key(&request).await?;

    let mut text = KeyMessage::EnvironmentKeyRotated { environment }.to_string();
    if recovery_key_lost {
        text.push_str(recovery_key_advice(rotated.has_new_master_key()));
    }
    output.print(
        text + &still_locked_lines(&rotated.locked),
        json!({ "rotated": environment.as_str(), "locked": rotated.locked }),
    )
}

async fn save_recovery_key(client: &Client, file: &Path, output: &mut Output) -> Result<(), Failure> {
    let key = client.recovery_key(&pb::MasterKeysRequest {}).await?;
    write_key_file(file, &key.content)?;

    // Sending the saved file to the store here only proves that the key was saved. Until then, the store's status
    // warns that the recovery key is unsaved, and its backups are not sealed.
    send_recovery_key(client, file).await?;

    let text = KeyMessage::RecoveryKeySaved { file }.to_string();
    output.print(text, json!({ "file": file.to_string_lossy() }))
}

/// Gives the members the recovery key in `file`, and returns the environments that are still locked.
async fn send_recovery_key(client: &Client, file: &Path) -> Result<Vec<String>, Failure> {
    let content = read_recovery_key(file)?.to_text().to_string();
    let response = client.unlock_secrets(&pb::MasterKeysFile { content }).await?;
    Ok(response.locked)
}

/// Writes a recovery key. It never replaces a file, which could be the only copy of another store's key.
fn write_key_file(file: &Path, content: &str) -> Result<(), Failure> {
    if file == Path::new("-") {
        return Err(Failure::invalid(
            cause!("the recovery key is never printed").hint("name a file"),
        ));
    }
    let is_saved_already =
        file.is_file() && read_recovery_key(file).is_ok_and(|key| *key.to_text() == content);
    if is_saved_already {
        return Ok(());
    }

    let written = OutputFolder::of_file(file).and_then(|folder| {
        let mut staged = StagedFile::with_unique_name(&folder.path_of(file), 0o600)?;
        if file.symlink_metadata().is_ok() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        staged.file.write_all(content.as_bytes())?;
        staged.commit_new()
    });
    written.map_err(|error| {
        Failure::invalid(match error.kind() {
            ErrorKind::AlreadyExists => {
                cause!("{} exists already", file.display()).hint("choose another name")
            }
            _ => cause!("cannot write {}: {error}", file.display())
                .hint(Machine::detect().save_elsewhere_hint(file)),
        })
    })
}

/// Saves a new master key in `file`, and then makes the members use it. If the file exists, this continues an earlier
/// attempt, and the members check that the file has their keys.
async fn rotate_master_key(client: &Client, file: &Path, output: &mut Output) -> Result<(), Failure> {
    let is_new = file.symlink_metadata().is_err();
    if is_new {
        let proposed = client.propose_master_key(&pb::MasterKeysRequest {}).await?;
        write_key_file(file, &proposed.content)?;
    }

    // The key is read back from the file, so that the members (the cluster's servers) never use a key that was not
    // saved.
    let saved = read_recovery_key(file).map_err(|error| error.with_hint("name a new file"))?;
    let request = pb::MasterKeysFile {
        content: saved.to_text().to_string(),
    };
    let response = client.rotate_master_key(&request).await.inspect_err(|_| {
        if is_new {
            output.warn(&KeyMessage::RotationUnfinished { file }.to_string());
        }
    })?;

    let backup = take_backup(client, output).await;
    let text = KeyMessage::MasterKeyRotated {
        file,
        backup: backup.as_deref(),
        locked: &response.locked,
    }
    .to_string();
    output.print(
        text,
        json!({ "file": file.to_string_lossy(), "backup": backup, "locked": response.locked }),
    )
}

/// Lets this host's member take a backup, and returns its file. Other members take theirs by their schedule. A failure
/// is only a warning, because the key has been replaced all the same.
async fn take_backup(client: &Client, output: &mut Output) -> Option<String> {
    if !matches!(client.options().address, Address::Embedded | Address::Unix(_)) {
        return None;
    }
    let server = LocalServer(client.clone());
    let overview: StoreOverview = server.call("backups", &json!({})).await.ok()?;
    // An agent has no store.
    if overview.cluster_id == 0 {
        return None;
    }
    match server.call::<serde_json::Value>("backup", &json!({})).await {
        Ok(saved) => saved["file"].as_str().map(str::to_owned),
        Err(error) => {
            output.warn(&KeyMessage::NoBackup { error: &error }.to_string());
            None
        }
    }
}
