//! `cfgctl env rotate`, `recovery-key` and `unlock`: the commands for the keys that encrypt secrets. The commands for
//! grants also start here.
//!
//! Each environment has its own encryption key, which the store's master key protects. The *recovery key* is a file
//! with the master keys. A store that was restored without it is *locked*: it cannot open its environments' secrets.

use std::io::{ErrorKind, Write};
use std::path::Path;

use cfgstore_backup::read_recovery_key;
use cfgstore_client::environment::Name;
use cfgstore_client::{Client, cause};
use cfgstore_join::pb;
use cfgstore_os::Machine;
use cfgstore_os::StagedFile;
use serde_json::json;

use super::{access, reveals};
use crate::arguments::env::SecretsCommand;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::recoverable::{BACKUPS_STAY_HERE, advice_on_backups, backups_stay_here};
use crate::steps::way_back;

pub async fn run(client: &Client, command: SecretsCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        SecretsCommand::Grant(grants) => access::grant(client, grants, output).await,
        SecretsCommand::Revoke(grants) => access::revoke(client, grants, output).await,
        SecretsCommand::Access {
            environment: Some(environment),
            reveals: false,
            ..
        } => access::list(client, &environment, output).await,
        SecretsCommand::Access {
            environment, person, ..
        } => reveals::run(client, environment, person, output).await,
        SecretsCommand::Rotate {
            environment: None,
            master,
            ..
        } => rotate_master(client, &master.unwrap_or_default(), output).await,
        SecretsCommand::Rotate {
            environment: Some(environment),
            recovery_key_lost,
            ..
        } => rotate_environment_key(client, &environment, recovery_key_lost, output).await,
        SecretsCommand::RecoveryKey { file } => save_recovery_key(client, &file, output).await,
        SecretsCommand::Unlock { file } => {
            let locked = unlock(client, &file).await?;
            output.print(
                format!("The recovery key is accepted.{}", still_locked(&locked)),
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

    let mut text =
        format!("{environment} has a new encryption key. Each secret keeps its old one until you change it.");
    if recovery_key_lost {
        text.push_str(recovery_key_advice(rotated.has_new_master_key));
    }
    output.print(
        text + &still_locked(&rotated.locked),
        json!({ "rotated": environment.as_str(), "locked": rotated.locked }),
    )
}

async fn save_recovery_key(client: &Client, file: &Path, output: &mut Output) -> Result<(), Failure> {
    // `way_back::watch` runs the call, and warns if the store can then no longer be downgraded to an older cfgstore.
    let key = way_back::watch(client, client.recovery_key(&pb::MasterKeysRequest {})).await?;
    save(file, &key.content)?;

    // `unlock` sends the saved file to the store, which here only proves that the key was saved. Until then, the
    // store's status warns that the recovery key is unsaved.
    unlock(client, file).await?;

    let text = format!(
        "Saved the recovery key in {}. Move it off this machine, and keep it apart from the backups.",
        file.display()
    );
    output.print(text, json!({ "file": file.to_string_lossy() }))?;
    if backups_stay_here(client).await {
        output.warn(&format!("note: {BACKUPS_STAY_HERE}; {}", advice_on_backups()));
    }
    Ok(())
}

/// Returns the next step after `--recovery-key-lost`. `has_new_master_key` is `None` if the server is too old to say.
fn recovery_key_advice(has_new_master_key: Option<bool>) -> &'static str {
    match has_new_master_key {
        Some(true) => "\nSave the new recovery key with `cfgctl env recovery-key FILE`.",
        Some(false) => {
            "\nThe members have the recovery key, so it has not changed. `cfgctl env recovery-key FILE` saves it again.\n\
            If somebody may have found it, replace it with `cfgctl env rotate --master FILE`."
        }
        None => {
            "\nSave the recovery key with `cfgctl env recovery-key FILE`. It has changed only if no member had it."
        }
    }
}

fn still_locked(locked: &[String]) -> String {
    String::from_iter(locked.iter().map(|name| format!("\nStill locked: {name}")))
}

/// Gives the members the recovery key in `file`, and returns the environments that are still locked.
async fn unlock(client: &Client, file: &Path) -> Result<Vec<String>, Failure> {
    let content = read_recovery_key(file)?.to_text().to_string();
    let response = client.unlock_secrets(&pb::MasterKeysFile { content }).await?;
    Ok(response.locked)
}

/// Writes a recovery key. It never replaces a file, which could be the only copy of another store's key.
fn save(file: &Path, content: &str) -> Result<(), Failure> {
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

    let written = StagedFile::fresh(file, 0o600).and_then(|mut staged| {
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
            _ => {
                cause!("cannot write {}: {error}", file.display()).hint(Machine::this().save_elsewhere(file))
            }
        })
    })
}

/// Saves a new master key in `file`, and then makes the members use it. If the file exists, this continues an earlier
/// attempt, and the members check that the file has their keys.
async fn rotate_master(client: &Client, file: &Path, output: &mut Output) -> Result<(), Failure> {
    let is_new = file.symlink_metadata().is_err();
    if is_new {
        let proposed = client.propose_master_key(&pb::MasterKeysRequest {}).await?;
        save(file, &proposed.content)?;
    }

    // The key is read back from the file, so that the members (the cluster's servers) never use a key that was not
    // saved.
    let saved = read_recovery_key(file).map_err(|error| error.with_hint("name a new file"))?;
    let request = pb::MasterKeysFile {
        content: saved.to_text().to_string(),
    };
    let done = client.rotate_master_key(&request).await.inspect_err(|_| {
        if is_new {
            output.warn(&format!(
                "keep {}, whose key may be in use already, and repeat this command to finish the rotation",
                file.display()
            ));
        }
    })?;

    let text = format!(
        "The store has a new master key, and every environment a new encryption key.\n\
         {} is the recovery key, also for earlier backups. Keep it off this machine, and apart from the backups.\n\
         The old key still opens each secret until you give that a new value.{}",
        file.display(),
        still_locked(&done.locked)
    );
    output.print(
        text,
        json!({ "file": file.to_string_lossy(), "locked": done.locked }),
    )
}
