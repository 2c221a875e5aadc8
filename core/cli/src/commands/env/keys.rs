//! The commands for encryption keys and their grants.

use std::io::{ErrorKind, Write};
use std::path::Path;

use cfgstore_backup::read_recovery_key;
use cfgstore_client::environment::Name;
use cfgstore_client::{Client, cause};
use cfgstore_join::{HOST_USER_PREFIX, pb};
use cfgstore_os::StagedFile;
use serde_json::json;

use crate::arguments::env::{Grants, SecretsCommand};
use crate::failure::Failure;
use crate::joined::Joined;
use crate::output::Output;

pub async fn run(client: &Client, command: SecretsCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        SecretsCommand::Grant(grants) => change(client, grants, false, output).await,
        SecretsCommand::Revoke(grants) => change(client, grants, true, output).await,
        SecretsCommand::Access { environment } => access(client, &environment, None, false, output).await,
        SecretsCommand::Rotate {
            environment,
            recovery_key_lost,
        } => {
            let request = pb::RotateDataKeyRequest {
                environment: environment.to_string(),
                recovery_key_lost,
            };
            let locked = client.rotate_data_key(&request).await?.locked;
            let mut text = format!(
                "{environment} has a new encryption key. Each secret keeps its old one until you change it."
            );
            if recovery_key_lost {
                text.push_str("\nSave the new recovery key with `cfgctl env recovery-key FILE`.");
            }
            output.print(
                text + &still_locked(&locked),
                json!({ "rotated": environment.as_str(), "locked": locked }),
            )
        }
        SecretsCommand::RecoveryKey { file } => {
            save(
                &file,
                &client.recovery_key(&pb::MasterKeysRequest {}).await?.content,
            )?;
            // The status stops warning only when the members have seen what the file holds.
            unlock(client, &file).await?;
            let text = format!(
                "Saved the recovery key in {}. Move it off this machine, and keep it apart from the backups.",
                file.display()
            );
            output.print(text, json!({ "file": file.to_string_lossy() }))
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
    let written = StagedFile::new(file, 0o600).and_then(|mut staged| {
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
            _ => cause!("cannot write {}: {error}", file.display()),
        })
    })
}

async fn change(client: &Client, asked: Grants, revoke: bool, output: &mut Output) -> Result<(), Failure> {
    let hosts = asked.host.iter().map(|it| format!("{HOST_USER_PREFIX}{it}"));
    let mut grants = pb::SecretGrants {
        agents: hosts.chain(asked.agent).collect(),
        rule_roles: asked.role,
        reveal_users: asked.reveal,
        reveal_roles: asked.reveal_role,
    };
    if grants == pb::SecretGrants::default() {
        let node = Joined::of(client)
            .await
            .filter(Joined::is_member)
            .and_then(|it| it.folder.node().ok());
        let nobody = || {
            let hint = "add --host, --role or --reveal; a single host's programs need no grant unless they have an access rule";
            Failure::invalid(cause!("the grant names nobody").hint(hint))
        };
        grants.agents.push(node.ok_or_else(nobody)?.host_user());
    }
    let (environment, had_keys) = (
        &asked.environment,
        grants.agents.len() + grants.rule_roles.len() > 0,
    );
    access(client, environment, Some(grants), revoke, output).await?;
    if revoke && had_keys {
        output.warn(&format!(
            "warning: a program may have kept the keys. Run `cfgctl env rotate {environment}`, change the passwords, and \
             check `cfgctl token list` for tokens that still grant them"
        ));
    }
    Ok(())
}

/// Makes a change, if there is one, and prints all grants.
async fn access(
    client: &Client,
    environment: &Name,
    grants: Option<pb::SecretGrants>,
    revoke: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let request = pb::GrantSecretsRequest {
        environment: environment.to_string(),
        grants,
        revoke,
    };
    let all = client.grant_secrets(&request).await?.grants.unwrap_or_default();
    let hosts = Vec::from_iter(
        all.agents
            .iter()
            .filter_map(|it| Some(it.strip_prefix(HOST_USER_PREFIX)?.to_owned())),
    );
    let agents = Vec::from_iter(
        all.agents
            .into_iter()
            .filter(|it| !it.starts_with(HOST_USER_PREFIX)),
    );
    let kinds = [
        ("hosts", "decrypt", "host", hosts),
        ("agents", "decrypt", "agents of the user", agents),
        ("roles", "decrypt", "access rules with the role", all.rule_roles),
        ("reveal_users", "reveal", "user", all.reveal_users),
        ("reveal_roles", "reveal", "role", all.reveal_roles),
    ];
    if output.is_json() {
        return Ok(output.json(&serde_json::Value::from_iter(kinds.map(|it| (it.0, it.3))))?);
    }
    let mut rows = vec![["MAY", "WHO"].map(str::to_owned)];
    for (_, right, kind, names) in kinds {
        rows.extend(
            names
                .iter()
                .map(|name| [right.to_owned(), format!("{kind} {name}")]),
        );
    }
    rows.push(["reveal", "role root"].map(str::to_owned));
    output.table("", rows)?;
    if !client.identity().await?.auth_enabled {
        output.warn("warning: authentication is disabled, so users of a member's socket need no grant, and others get no key");
    }
    Ok(())
}
