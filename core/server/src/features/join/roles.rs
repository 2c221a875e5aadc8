//! Works out the roles that a token gives, and creates those that are missing.
//!
//! Most of them may read and write one prefix, and are named after it. An application host also gets the role that
//! keeps it from changing variables, unless its token asks for that right.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_client::paths::prefix::{Subtree, with_trailing_slash};
use cfgstore_join::{Kind, pb};
use cfgstore_store::{
    AuthCommand, Caller, Permission, PermissionKind, READ_ONLY_VARIABLES, ROOT, prefix_range_end,
};
use tonic::Status;

use super::Join;
use crate::features::{ready_roles, secrets};
use crate::secrets::grants::Grant;

pub(super) const ALL_KEYS_ROLE: &str = "cfgstore:all-keys";

/// Returns whether a request is for a host that is to change no variable. The root role has all rights in any case.
pub(super) fn has_read_only_variables(request: &pb::CreateTokenRequest, kind: Kind) -> bool {
    kind == Kind::Host && !request.write_variables && !request.roles.iter().any(|role| role == ROOT)
}

impl Join {
    /// Returns the roles for the keys that the token of a login names.
    pub(super) async fn roles_for_user(
        &self,
        request: &pb::CreateTokenRequest,
        environments: &[Name],
    ) -> Result<BTreeSet<String>, Status> {
        let mut roles = self.named_roles(request).await?;
        for environment in environments {
            roles.insert(self.ensure_role_for(Some(&environment.prefix())).await?);
        }
        Ok(roles)
    }

    /// Returns the roles of a member or a host. It gets all keys unless the request names some, and may decrypt the
    /// secrets of its environments.
    pub(super) async fn roles_for_machine(
        &self,
        caller: &Caller,
        request: &pb::CreateTokenRequest,
        kind: Kind,
        environments: &[Name],
    ) -> Result<BTreeSet<String>, Status> {
        let mut roles = self.named_roles(request).await?;

        // A host that is given roles gets no keys from its environments, so that it can be read-only and have secrets.
        if kind == Kind::Host && request.roles.is_empty() {
            for environment in environments {
                roles.extend(self.ensure_roles_for_site(environment).await?);
            }
        }
        if roles.is_empty() {
            let all_keys = None;
            roles.insert(self.ensure_role_for(all_keys).await?);
        }

        for environment in environments {
            roles.insert(
                secrets::grants::ensure_grant_role(&self.ctx, caller, Grant::Decrypt, environment).await?,
            );
        }
        if has_read_only_variables(request, kind) {
            roles.insert(READ_ONLY_VARIABLES.to_owned());
        }
        Ok(roles)
    }

    /// Adds the role that keeps a host from changing variables, if a token has it and somebody has deleted it since. A
    /// missing role is skipped in a join, which would give the host more rights than its token.
    pub(super) async fn restore_limiting_role(&self, token_roles: &[String]) -> Result<(), Status> {
        if !token_roles.iter().any(|role| role == READ_ONLY_VARIABLES) {
            return Ok(());
        }
        ready_roles::add_read_only_variables(&self.ctx, Caller::internal()).await
    }

    /// Returns the roles that a request names, and those of its prefixes.
    async fn named_roles(&self, request: &pb::CreateTokenRequest) -> Result<BTreeSet<String>, Status> {
        let mut roles = BTreeSet::from_iter(request.roles.clone());
        for prefix in &request.prefixes {
            roles.insert(self.ensure_role_for(Some(&with_trailing_slash(prefix))).await?);
            if Subtree::of_prefix(prefix.as_bytes()).is_some() {
                let single_key = (prefix.clone().into(), Bytes::new());
                roles.insert(
                    self.ensure_role(format!("key:{prefix}"), vec![single_key])
                        .await?,
                );
            }
        }
        Ok(roles)
    }

    /// Returns the roles for the keys of an environment's sites, which include the Composer package's locks and cache.
    async fn ensure_roles_for_site(&self, environment: &Name) -> Result<Vec<String>, Status> {
        let mut roles = Vec::new();
        let mut partial_ranges = Vec::new();
        let ranges = self.ctx.member.state().auth().keys_of_site(environment);
        for (key, range_end) in ranges {
            if key.ends_with(b"/") && range_end == prefix_range_end(&key) {
                roles.push(self.ensure_role_for(Some(&String::from_utf8_lossy(&key))).await?);
            } else {
                partial_ranges.push((key, range_end));
            }
        }

        // The prefix of `shop` has gaps for environments such as `shop/staging`. The role's name has a hash of the
        // ranges, so that a later token with other gaps neither takes nor changes the role of an earlier one.
        if !partial_ranges.is_empty() {
            let hash = cfgstore_common::fnv1a(format!("{partial_ranges:?}").as_bytes());
            let role = format!("cfgstore:keys:{environment}:{hash:016x}");
            roles.push(self.ensure_role(role, partial_ranges).await?);
        }
        // Without a role, the token would get all keys.
        if roles.is_empty() {
            return Err(cfgstore_server_base::errors::contention(format!(
                "{environment} was deleted meanwhile"
            )));
        }
        Ok(roles)
    }

    /// Returns the name of the role that may read and write a prefix, or with `None` all keys, and creates it if
    /// necessary.
    pub(super) async fn ensure_role_for(&self, prefix: Option<&str>) -> Result<String, Status> {
        let (role, key, range_end) = match prefix {
            Some(prefix) => (
                format!("prefix:{prefix}"),
                prefix.to_owned().into(),
                prefix_range_end(prefix.as_bytes()),
            ),
            // In etcd's notation, the range from "\0" to "\0" has all keys.
            None => (
                ALL_KEYS_ROLE.to_owned(),
                Bytes::from_static(b"\0"),
                Bytes::from_static(b"\0"),
            ),
        };
        self.ensure_role(role, vec![(key, range_end)]).await
    }

    /// Creates a role that may read and write some ranges, and returns its name. If a user or a token has the role
    /// already, its permissions stay as they are.
    async fn ensure_role(&self, role: String, ranges: Vec<(Bytes, Bytes)>) -> Result<String, Status> {
        let (records, state) = self.load_records().await?;
        let is_used = state.auth().users().any(|(_, user)| user.roles.contains(&role))
            || records.tokens.values().any(|token| token.roles.contains(&role));
        if is_used && state.auth().role(&role).is_some() {
            return Ok(role);
        }

        // A role that nobody uses gets the permissions even if it exists already. `change_auth` accepts that case.
        self.change_auth(AuthCommand::RoleAdd { role: role.clone() })
            .await?;
        for (key, range_end) in ranges {
            let permission = Permission {
                kind: PermissionKind::ReadWrite,
                key,
                range_end,
            };
            self.change_auth(AuthCommand::RoleGrantPermission {
                role: role.clone(),
                permission,
            })
            .await?;
        }
        Ok(role)
    }
}
