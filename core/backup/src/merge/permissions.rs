//! Narrows a role of the backup to what it may still do, and finds the permissions that belong to an environment.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_store::{Auth, Grant, KeyRange, Permission, PermissionKind, Role, RoleRevocation, User};

/// Returns the permissions of the backup's role, each limited to what the present role allows. One that the base lacks
/// cannot have been revoked, and stays whole.
pub(super) fn narrowed(backup: &Role, base: &Role, present: &Role) -> Vec<Permission> {
    let mut remaining = Vec::new();
    for old in backup.permissions() {
        let was_known = base.permissions().contains(old);
        let parts = Vec::from_iter(present.permissions().iter().filter_map(|new| overlap(old, new)));
        if !was_known || parts.contains(old) {
            remaining.push(old.clone());
            continue;
        }
        for part in parts {
            if !remaining.contains(&part) {
                remaining.push(part);
            }
        }
    }
    remaining
}

/// Returns what both permissions allow.
fn overlap(old: &Permission, new: &Permission) -> Option<Permission> {
    let kind = match (old.kind, new.kind) {
        (PermissionKind::ReadWrite, kind) | (kind, PermissionKind::ReadWrite) => kind,
        (first, second) if first == second => first,
        _ => return None,
    };
    // A range that contains the key of a grant does not have that grant.
    if granted_environment(old) != granted_environment(new) {
        return None;
    }

    let key = (&old.key).max(&new.key).clone();
    if !old.keys().contains(&key) || !new.keys().contains(&key) {
        return None;
    }
    let range_end = match (old.keys(), new.keys()) {
        (KeyRange::Single(_), _) | (_, KeyRange::Single(_)) => Bytes::new(),
        (KeyRange::From(_), _) => new.range_end.clone(),
        (_, KeyRange::From(_)) => old.range_end.clone(),
        _ => (&old.range_end).min(&new.range_end).clone(),
    };
    Some(Permission { kind, key, range_end })
}

/// Returns the environment to whose secrets a permission is the grant.
fn granted_environment(permission: &Permission) -> Option<&str> {
    Grant::of(permission).map(|(_, environment)| environment)
}

/// Returns the environments whose secrets a user may decrypt on its host.
pub(super) fn decrypted_environments(auth: &Auth, user: &User) -> BTreeSet<String> {
    let environments = Grant::Decrypt.environments(auth, &user.roles);
    environments.iter().map(Name::to_string).collect()
}

/// Returns what the roles may read in the `backup` and not after the merge, and the roles that users have lost.
pub(super) fn revoked_from_roles(backup: &Auth, merged: &Auth) -> Vec<RoleRevocation> {
    let reads = |permission: &&Permission| permission.kind != PermissionKind::Write;
    let mut revoked = Vec::new();
    for (name, old) in backup.roles() {
        let Some(role) = merged.role(name) else {
            revoked.push(RoleRevocation::of_role(name, None));
            continue;
        };
        for permission in old.permissions().iter().filter(reads) {
            let mut remaining = role.permissions().iter().filter(reads);
            if !remaining.any(|kept| kept.key == permission.key && kept.range_end == permission.range_end) {
                revoked.push(RoleRevocation::of_range(
                    name,
                    &permission.key,
                    &permission.range_end,
                ));
            }
        }
    }
    for (name, user) in merged.users() {
        let former = backup.user(name).into_iter().flat_map(|old| &old.roles);
        let lost = former.filter(|role| !user.has_role(role));
        revoked.extend(lost.map(|role| RoleRevocation::of_role(role, Some(name))));
    }
    revoked
}

/// Returns whether a permission is one with which the programs under an access rule get one of these environments.
pub(super) fn serves_access_rule(permission: &Permission, environments: &[&Name]) -> bool {
    let only_reads = match Grant::of(permission) {
        Some((grant, _)) => grant == Grant::Offer,
        None => permission.kind == PermissionKind::Read,
    };
    only_reads && belongs_to(permission, environments)
}

/// Returns whether a permission is a grant of one of these environments, or covers only keys of one.
pub(super) fn belongs_to(permission: &Permission, environments: &[&Name]) -> bool {
    environments.iter().any(|environment| {
        let prefix = environment.prefix().into_bytes();
        let ends_inside = match permission.keys() {
            KeyRange::Single(_) => true,
            KeyRange::From(_) => false,
            KeyRange::Between(_, end) => *end <= *cfgstore_store::prefix_range_end(&prefix),
        };
        let is_inside = permission.key.starts_with(&prefix) && ends_inside;
        is_inside || granted_environment(permission) == Some(environment.as_str())
    })
}
