//! The commands for encryption keys.

use std::io::{ErrorKind, Write};
use std::path::Path;

use cfgstore_backup::read_recovery_key;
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
        SecretsCommand::Grant(grants) => access::change(client, grants, false, output).await,
        SecretsCommand::Revoke(grants) => access::change(client, grants, true, output).await,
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
        } => {
            let request = pb::RotateDataKeyRequest {
                environment: environment.to_string(),
                recovery_key_lost,
            };
            let pb::SecretsResponse {
                locked,
                has_new_master_key,
                ..
            } = client.rotate_data_key(&request).await?;
            let mut text = format!(
                "{environment} has a new encryption key. Each secret keeps its old one until you change it."
            );
            if recovery_key_lost {
                text.push_str(recovery_key_advice(has_new_master_key));
            }
            output.print(
                text + &still_locked(&locked),
                json!({ "rotated": environment.as_str(), "locked": locked }),
            )
        }
        SecretsCommand::RecoveryKey { file } => {
            save(
                &file,
                &way_back::watch(client, client.recovery_key(&pb::MasterKeysRequest {}))
                    .await?
                    .content,
            )?;
            // The status stops warning only when the members have seen what the file holds.
            unlock(client, &file).await?;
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
        SecretsCommand::Unlock { file } => {
            let locked = unlock(client, &file).await?;
            output.print(
                format!("The recovery key is accepted.{}", still_locked(&locked)),
                json!({ "locked": locked }),
            )
        }
    }
}

/// The next step after `--recovery-key-lost`.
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
    String::from_iter(locked.iter().map(|it| format!("\nStill locked: {it}")))
}

async fn unlock(client: &Client, file: &Path) -> Result<Vec<String>, Failure> {
    let content = read_recovery_key(file)?.to_text().to_string();
    Ok(client
        .unlock_secrets(&pb::MasterKeysFile { content })
        .await?
        .locked)
}

/// An existing file could be the only copy of another store's key.
fn save(file: &Path, content: &str) -> Result<(), Failure> {
    if file == Path::new("-") {
        return Err(Failure::invalid(
            cause!("the recovery key is never printed").hint("name a file"),
        ));
    } else if file.is_file() && read_recovery_key(file).is_ok_and(|it| *it.to_text() == content) {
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

/// A file that exists continues an earlier attempt. The members check that it has their keys.
async fn rotate_master(client: &Client, file: &Path, output: &mut Output) -> Result<(), Failure> {
    let is_new = file.symlink_metadata().is_err();
    if is_new {
        save(
            file,
            &client
                .propose_master_key(&pb::MasterKeysRequest {})
                .await?
                .content,
        )?;
    }
    // The members get what the disk has, so they never use a key that was not saved.
    let saved = read_recovery_key(file).map_err(|it| it.with_hint("name a new file"))?;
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
