//! Creates the role of a token with `--read-only-variables`. It is an ordinary one, so every member enforces it.

use std::collections::BTreeMap;

use cfgstore_client::environment::Name;
use cfgstore_client::{Access, Client, Error, Permission};
use cfgstore_store::{PermissionKind, application_permissions};

use crate::arguments::CreateToken;
use crate::failure::Failure;

/// Returns its name, which differs for other permissions. So no token widens an earlier one.
pub async fn create_role(client: &Client, asked: &CreateToken) -> Result<String, Failure> {
    if asked.kind != "host" {
        return Err(Failure::invalid(
            "--read-only-variables is only for the token of a host",
        ));
    } else if asked.prefixes.iter().any(|it| it.is_empty() || it.ends_with('*')) {
        return Err(Failure::invalid(
            "a prefix is the beginning of keys, such as /shop/, and is neither empty nor a pattern",
        ));
    }
    let mut own = Vec::new();
    for name in &asked.environments {
        let name: Name = name.parse().map_err(Error::from)?;
        client.environment(&name).await?;
        own.push(name);
    }
    let all = Vec::from_iter(client.environments().await?.iter().flat_map(|it| it.name.parse()));
    let permissions = application_permissions(&own, &asked.prefixes, &all);
    let hash = cfgstore_common::fnv1a(format!("{permissions:?}").as_bytes());
    let role = format!("cfgstore:read-only-variables:{}:{hash:016x}", own[0]);
    if let Err(error) = client.add_role(&role).await
        && !client.roles().await?.contains(&role)
    {
        return Err(error.into());
    }
    // Running containers may have this role, and a grant replaces the access to its range. So each range gets only one.
    let mut ranges = BTreeMap::new();
    for it in permissions {
        let access = ranges.entry((it.key, it.range_end)).or_insert(Access::Read);
        if it.kind != PermissionKind::Read {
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
