//! Creates the role for a token with `--read-only-variables`. A host with that role may use its prefixes, but may only
//! read the variables of its environments. An environment is a folder with one key for each environment variable of an
//! application. The role is an ordinary one, so every server enforces it.

use std::collections::BTreeMap;

use cfgstore_client::environment::Name;
use cfgstore_client::{Access, Client, Error, Permission};
use cfgstore_store::{PermissionKind, application_permissions};

use crate::arguments::CreateToken;
use crate::failure::Failure;

/// Creates the role, and returns its name. The name has a hash of the permissions, so a token with other permissions
/// gets another role, and never widens an earlier token's.
pub async fn create_role(client: &Client, arguments: &CreateToken) -> Result<String, Failure> {
    if arguments.kind != "host" {
        return Err(Failure::invalid(
            "--read-only-variables is only for the token of a host",
        ));
    }
    if arguments
        .prefixes
        .iter()
        .any(|prefix| prefix.is_empty() || prefix.ends_with('*'))
    {
        return Err(Failure::invalid(
            "a prefix is the beginning of keys, such as /shop/, and is neither empty nor a pattern",
        ));
    }

    // The token's own environments must exist.
    let mut token_environments = Vec::new();
    for name in &arguments.environments {
        let name: Name = name.parse().map_err(Error::from)?;
        client.environment(&name).await?;
        token_environments.push(name);
    }
    // Other environments may lie below the token's prefixes, so the permissions depend on all of them.
    let all_environments = Vec::from_iter(
        client
            .environments()
            .await?
            .iter()
            .flat_map(|environment| environment.name.parse()),
    );
    let permissions = application_permissions(&token_environments, &arguments.prefixes, &all_environments);

    // The option requires at least one --env, so `token_environments` is not empty.
    let hash = cfgstore_common::fnv1a(format!("{permissions:?}").as_bytes());
    let role = format!(
        "cfgstore:read-only-variables:{}:{hash:016x}",
        token_environments[0]
    );

    // An earlier token may have created the role already.
    let added = client.add_role(&role).await;
    if let Err(error) = added
        && !client.roles().await?.contains(&role)
    {
        return Err(error.into());
    }

    // A grant replaces the role's access to its range. A read-only grant before a wider one would briefly take rights
    // from the containers that have this role already. So each range gets one grant, with the widest access that it
    // needs.
    let mut ranges = BTreeMap::new();
    for permission in permissions {
        let access = ranges
            .entry((permission.key, permission.range_end))
            .or_insert(Access::Read);
        if permission.kind != PermissionKind::Read {
            *access = Access::ReadWrite;
        }
    }
    for ((key, range_end), access) in ranges {
        let permission = Permission {
            access,
            key,
            range_end,
        };
        client.grant_permission(&role, &permission).await?;
    }
    Ok(role)
}
