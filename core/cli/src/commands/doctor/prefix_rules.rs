//! The part of `cfgctl doctor` that finds the stored rules which take a prefix such as `/shop/prod` literally, and so
//! also cover `/shop/prod-eu/`.
//!
//! Earlier versions stored such rules, and etcd's clients still grant such permissions. An upgrade leaves them alone,
//! because somebody may depend on their reach.

use cfgstore_client::{Client, Permission, Result};
use cfgstore_vocabulary::Topic;

use super::report::Report;
use crate::prefixes::is_open_ended;
use crate::value::to_line;

/// Only this many roles are read, so that doctor finishes in time.
const MAX_ROLES: usize = 1_000;

/// Reports each such rule. A user who may not list some kind of rule is no fault of the host.
pub async fn examine_rules(client: &Client, report: &mut Report) {
    let mut add = |rule: String, prefix: &[u8], remedy: &str| {
        let message = format!(
            "{rule} also covers the keys beside the folder {}/",
            to_line(prefix)
        );
        report.add(Topic::Store.warning("literal_prefix", message, remedy));
    };

    for rule in client.protection().await.unwrap_or_default() {
        if !rule.is_subtree && is_open_ended(&rule.prefix) {
            let remedy =
                "unless you mean that, set a rule for that folder, and then run `cfgctl protect remove`";
            add(
                format!("the protection of {}", to_line(&rule.prefix)),
                &rule.prefix,
                remedy,
            );
        }
    }
    for rule in client.retention().await.unwrap_or_default() {
        if !rule.is_subtree && is_open_ended(&rule.prefix) {
            let remedy =
                "unless you mean that, set a rule for that folder, and then run `cfgctl retention remove`";
            add(
                format!("the retention rule of {}", to_line(&rule.prefix)),
                &rule.prefix,
                remedy,
            );
        }
    }

    let roles = client.roles().await.unwrap_or_default();
    for role in roles.iter().take(MAX_ROLES) {
        for Permission { key, .. } in literal_permissions(client, role).await.unwrap_or_default() {
            let remedy = "unless you mean that, run `cfgctl role grant-permission` and then `revoke-permission` with this --prefix";
            add(
                format!("the permission of the role {role:?} for {}", to_line(&key)),
                &key,
                remedy,
            );
        }
    }
    if roles.len() > MAX_ROLES {
        report.add(Topic::Store.unexamined(
            "roles_unexamined",
            "the store has too many roles to examine the prefixes of all",
            "`cfgctl role get ROLE` shows them",
        ));
    }
}

async fn literal_permissions(client: &Client, role: &str) -> Result<Vec<Permission>> {
    let mut permissions = client.role_permissions(role).await?;
    permissions
        .retain(|held| is_open_ended(&held.key) && *held == Permission::prefix(held.access, &held.key));
    Ok(permissions)
}
