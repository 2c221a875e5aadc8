//! The records that end a host's hold on its variables after a restore.
//!
//! After a restore, a host keeps serving its newer variables until they are written, *released* or revoked. A record
//! counts for a host if it was written after the backup. Its access rules keep the variables in the same way, until their
//! roles have a [`RoleRevocation`].

use bytes::Bytes;

use crate::auth::{Auth, AuthCommand, PermissionKind};
use crate::command::Put;
use crate::key::{KeyRange, prefix_range_end};
use crate::record::Record;
use crate::state::State;

/// Followed by what is released.
const RELEASED_PREFIX: &str = "/_cfgstore/env/released";
/// Followed by a user, a space and an environment.
const REVOKED_PREFIX: &str = "/_cfgstore/env/revoked/";
/// Followed by the fields of a [`RoleRevocation`], each as its length, a colon and its bytes.
const REVOKED_ROLES_PREFIX: &str = "/_cfgstore/env/revoked-roles/";
/// The value of each record, which is the version of its format.
const FORMAT_VERSION: &[u8] = b"1";

/// Returns the write that releases `scope`: a variable's key, an environment's folder, or all variables if it is empty.
pub fn release_variables(scope: &str) -> Put {
    put_record(format!("{RELEASED_PREFIX}{scope}"))
}

/// Returns the write which records that a user has lost its grant of an environment.
pub fn record_revocation(user: &str, environment: &str) -> Put {
    put_record(format!("{REVOKED_PREFIX}{user} {environment}"))
}

fn put_record(key: impl Into<Bytes>) -> Put {
    Put::new(key.into(), Bytes::from_static(FORMAT_VERSION))
}

/// A range of keys that the access rules with a role may no longer read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleRevocation {
    /// The role.
    pub role: String,
    /// The user of the only host that this concerns, or empty for all hosts.
    pub user: String,
    /// The key or the start of the range.
    pub key: Bytes,
    /// The end of the range.
    pub range_end: Bytes,
}

impl RoleRevocation {
    /// Revokes one permission.
    pub fn of_range(role: &str, key: &Bytes, range_end: &Bytes) -> RoleRevocation {
        RoleRevocation {
            role: role.to_owned(),
            user: String::new(),
            key: key.clone(),
            range_end: range_end.clone(),
        }
    }

    /// Revokes all keys of a role, from one user or from everybody.
    pub fn of_role(role: &str, user: Option<&str>) -> RoleRevocation {
        let zero = Bytes::from_static(b"\0");
        RoleRevocation {
            user: user.unwrap_or_default().to_owned(),
            ..RoleRevocation::of_range(role, &zero, &zero)
        }
    }

    /// Returns what a command revokes, even if `auth` lacks it: a host may have it from before the restore.
    pub fn of_command(auth: &Auth, command: &AuthCommand) -> Option<RoleRevocation> {
        let only_writes = |role: &str, key: &Bytes, range_end: &Bytes| {
            let mut permissions = auth.role(role)?.permissions().iter();
            let stored = permissions.find(|it| it.key == *key && it.range_end == *range_end)?;
            Some(stored.kind == PermissionKind::Write)
        };
        match command {
            AuthCommand::RoleDelete { role } => Some(RoleRevocation::of_role(role, None)),
            AuthCommand::UserRevokeRole { name, role } => Some(RoleRevocation::of_role(role, Some(name))),
            AuthCommand::RoleRevokePermission { role, key, range_end }
                if only_writes(role, key, range_end) != Some(true) =>
            {
                Some(RoleRevocation::of_range(role, key, range_end))
            }
            // A grant replaces the permission for the same range.
            AuthCommand::RoleGrantPermission {
                role,
                permission: new,
            } if new.kind == PermissionKind::Write
                && only_writes(role, &new.key, &new.range_end) == Some(false) =>
            {
                Some(RoleRevocation::of_range(role, &new.key, &new.range_end))
            }
            _ => None,
        }
    }

    /// Returns the write that records it.
    pub fn record(&self) -> Put {
        let mut key = Vec::from(REVOKED_ROLES_PREFIX);
        for field in [
            self.role.as_bytes(),
            self.user.as_bytes(),
            &self.key[..],
            &self.range_end[..],
        ] {
            key.extend_from_slice(format!("{}:", field.len()).as_bytes());
            key.extend_from_slice(field);
        }
        put_record(key)
    }

    fn from_key(key: &[u8]) -> Option<RoleRevocation> {
        let mut rest = key.strip_prefix(REVOKED_ROLES_PREFIX.as_bytes())?;
        let mut next_field = || {
            let colon = rest.iter().position(|byte| *byte == b':')?;
            let length = str::from_utf8(&rest[..colon]).ok()?.parse().ok()?;
            let (field, after) = rest[colon + 1..].split_at_checked(length)?;
            rest = after;
            Some(field.to_vec())
        };
        Some(RoleRevocation {
            role: String::from_utf8(next_field()?).ok()?,
            user: String::from_utf8(next_field()?).ok()?,
            key: next_field()?.into(),
            range_end: next_field()?.into(),
        })
    }
}

impl State {
    /// Returns each recorded revocation from a role, with the revision that last made it.
    pub fn role_revocations(&self) -> Vec<(RoleRevocation, i64)> {
        let prefix = REVOKED_ROLES_PREFIX.as_bytes();
        let end = prefix_range_end(prefix);
        let records = self.live.records(KeyRange::new(prefix, &end));
        let with_revision =
            |record: &Record| Some((RoleRevocation::from_key(record.key())?, record.mod_revision()));
        records.filter_map(with_revision).collect()
    }

    /// Returns each scope of [`release_variables`], with the revision that last released it.
    pub fn released_variables(&self) -> Vec<(String, i64)> {
        self.records_below(RELEASED_PREFIX)
    }

    /// Returns each environment of [`record_revocation`] for this user, with the revision that last revoked it.
    pub fn revoked_environments(&self, user: &str) -> Vec<(String, i64)> {
        self.records_below(&format!("{REVOKED_PREFIX}{user} "))
    }

    fn records_below(&self, prefix: &str) -> Vec<(String, i64)> {
        let end = prefix_range_end(prefix.as_bytes());
        let records = self.live.records(KeyRange::new(prefix.as_bytes(), &end));
        let with_revision = |record: &Record| {
            let rest = String::from_utf8_lossy(&record.key()[prefix.len()..]);
            (rest.into_owned(), record.mod_revision())
        };
        records.map(with_revision).collect()
    }
}
