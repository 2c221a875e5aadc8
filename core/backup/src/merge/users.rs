//! Merges the users and roles.
//!
//! A person or a program gets only what both states allow. A machine that has joined keeps its present rights, because
//! its sites run on them. Likewise, the role of an access rule keeps the environments that it was granted.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::Name;
use cfgstore_join::HOST_USER_PREFIX;
use cfgstore_store::{AuthItem, Grant, Permission, READ_ONLY_VARIABLES, ROOT, Role, State, User};

use super::permissions::{belongs_to, narrowed, serves_access_rule};
use super::{Kept, KeptChange, Sides};
use crate::join_records::{self, AUTHORITIES};

/// What was added since the backup and stays, and so needs its rights.
pub(super) struct Additions<'a> {
    pub environments: &'a [&'a Name],
    pub roles_of_tokens: BTreeSet<String>,
}

/// Returns the users, the roles and the status of the restored store.
pub(super) fn merge_users_and_roles(
    sides: Sides<'_>,
    additions: &Additions<'_>,
    is_cluster: bool,
    kept: &mut Kept,
) -> Vec<AuthItem> {
    let backup = sides.backup.auth();
    let present = sides.present.auth();
    // The root user of a cluster has no password, so outside of that cluster nobody could log in.
    let needs_cluster = !join_records::folder(sides.present, AUTHORITIES).is_empty();
    let was_turned_on = present.is_enabled() && !sides.base.auth().is_enabled() && !backup.is_enabled();
    let turns_on = was_turned_on && (is_cluster || !needs_cluster);
    let merger = Merger {
        sides,
        additions,
        // The programs needed no user at the time of the backup, and would be locked out without their present ones.
        keeps_all_additions: turns_on,
    };

    let mut users = merger.merge_users(kept);
    let roles = merger.merge_roles(&users, kept);
    for user in users.values_mut() {
        let was_deleted = |role: &str| backup.role(role).is_some() && !roles.contains_key(role);
        user.roles.retain(|role| role == ROOT || !was_deleted(role));
    }

    // Root can only be deleted while authentication is off, and without it nobody could manage the store.
    let has_lost_root = backup.user(ROOT).is_some_and(|root| root.has_role(ROOT))
        && !users.get(ROOT).is_some_and(|root| root.has_role(ROOT));
    let enabled = (backup.is_enabled() || turns_on) && !has_lost_root;
    if enabled != backup.is_enabled() {
        kept.add(KeptChange::Authentication, if enabled { "on" } else { "off" });
    }

    let status = AuthItem::Status {
        enabled,
        revision: backup.revision().max(present.revision()),
        token_secret: None,
    };
    let users = users.into_iter().map(|(name, user)| AuthItem::User(name, user));
    let roles = roles.into_iter().map(|(name, role)| AuthItem::Role(name, role));
    [status].into_iter().chain(users).chain(roles).collect()
}

struct Merger<'a> {
    sides: Sides<'a>,
    additions: &'a Additions<'a>,
    keeps_all_additions: bool,
}

impl Merger<'_> {
    fn merge_users(&self, kept: &mut Kept) -> BTreeMap<String, User> {
        let base = self.sides.base.auth();
        let present = self.sides.present.auth();
        let identities = join_records::identities(self.sides.present);
        let machines =
            BTreeSet::from_iter(identities.filter_map(|(_, identity)| join_records::machine_user(&identity)));
        let keeps_additions = |name: &str| self.keeps_all_additions || machines.contains(name);

        let mut users = BTreeMap::new();
        for (name, old) in self.sides.backup.auth().users() {
            let merged = match (base.user(name), present.user(name)) {
                (None, None) => old.clone(),
                (Some(_), None) => {
                    match name.strip_prefix(HOST_USER_PREFIX) {
                        Some(machine) => kept.add(KeptChange::RemovedMachines, machine),
                        None => kept.add(KeptChange::DeletedUsers, name),
                    }
                    continue;
                }
                (before, Some(now)) => self.merge_user(old, before, now, keeps_additions(name)),
            };
            if merged.password_hash != old.password_hash {
                kept.add(KeptChange::ChangedPasswords, name);
            }
            if old.roles.iter().any(|role| !merged.has_role(role)) {
                kept.add(KeptChange::RevokedRoles, name);
            }
            users.insert(name.to_owned(), merged);
        }

        for (name, now) in present.users() {
            if base.user(name).is_none() && keeps_additions(name) {
                users.entry(name.to_owned()).or_insert_with(|| now.clone());
            }
        }
        users
    }

    /// Merges a user who exists in the backup (`old`), perhaps in the base (`before`), and at present (`now`).
    fn merge_user(&self, old: &User, before: Option<&User>, now: &User, keeps_additions: bool) -> User {
        let mut user = old.clone();
        let has_new_password = before.is_none_or(|before| before.password_hash != now.password_hash);
        if has_new_password && now.password_hash != old.password_hash {
            user.password_hash.clone_from(&now.password_hash);
            user.password_revision = now.password_revision;
        }

        // One role takes rights away, so granting it is a revocation, and the reverse.
        let had = |role: &str| before.is_some_and(|before| before.has_role(role));
        let was_revoked = |role: &str| had(role) && !now.has_role(role);
        user.roles
            .retain(|role| !was_revoked(role) || (role == READ_ONLY_VARIABLES && !keeps_additions));
        for role in now.roles.iter().filter(|role| !had(role)) {
            if keeps_additions || role == READ_ONLY_VARIABLES || self.is_for_added_environment(role) {
                user.roles.push(role.clone());
            }
        }
        user.roles.sort();
        user.roles.dedup();
        user
    }

    fn is_for_added_environment(&self, role: &str) -> bool {
        let Some(role) = self.sides.present.auth().role(role) else {
            return false;
        };
        let belongs = |permission: &Permission| belongs_to(permission, self.additions.environments);
        !role.permissions().is_empty() && role.permissions().iter().all(belongs)
    }

    /// Returns the backup's environments whose secrets the access rules with this role have got since.
    fn newly_offered_environments(&self, role: &str) -> Vec<&Name> {
        let is_offered =
            |state: &State, environment: &Name| Grant::Offer.is_held(state.auth(), &[role], environment);
        let environments = self.sides.backup.environments();
        environments
            .filter(|name| is_offered(self.sides.present, name) && !is_offered(self.sides.base, name))
            .collect()
    }

    fn merge_roles(
        &self,
        users: &BTreeMap<String, User>,
        kept: &mut Kept,
    ) -> BTreeMap<String, Vec<Permission>> {
        let backup = self.sides.backup.auth();
        let base = self.sides.base.auth();
        let present = self.sides.present.auth();

        let mut roles = BTreeMap::new();
        for (name, old) in backup.roles() {
            let permissions = match (base.role(name), present.role(name)) {
                (None, _) => old.permissions().to_vec(),
                (Some(_), None) => {
                    kept.add(KeptChange::DeletedRoles, name);
                    continue;
                }
                (Some(before), Some(now)) => narrowed(old, before, now),
            };
            if old.permissions().iter().any(|old| !permissions.contains(old)) {
                kept.add(KeptChange::NarrowedRoles, name);
            }
            roles.insert(name.to_owned(), permissions);
        }

        let held = BTreeSet::from_iter(users.values().flat_map(|user| &user.roles).map(String::as_str));
        for (name, now) in present.roles() {
            let is_needed = held.contains(name) || self.additions.roles_of_tokens.contains(name);
            let stays_whole = self.keeps_all_additions || (is_needed && backup.role(name).is_none());
            if stays_whole {
                roles.insert(name.to_owned(), now.permissions().to_vec());
                continue;
            }
            let offered = self.newly_offered_environments(name);
            for permission in now.permissions() {
                let is_new = |role: &Role| !role.permissions().contains(permission);
                let is_for_rule =
                    serves_access_rule(permission, &offered) && base.role(name).is_none_or(is_new);
                if is_for_rule || belongs_to(permission, self.additions.environments) {
                    let permissions = roles.entry(name.to_owned()).or_default();
                    permissions.retain(|other| other.keys() != permission.keys());
                    permissions.push(permission.clone());
                }
            }
        }
        roles
    }
}
