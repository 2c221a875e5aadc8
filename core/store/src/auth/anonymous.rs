//! The rights of a port's anonymous clients while authentication is off.
//!
//! Every unix user of a host can reach its ports. So once a store has an environment, such a client keeps only the
//! ordinary keys. It administers nothing, because an administrator can get at the secrets in many ways.

use bytes::Bytes;
use cfgstore_common::namespace::RESERVED_PREFIX;
use cfgstore_environment::Name;

use super::site::{permissions_except, site_prefixes};
use super::{Auth, PermissionKind, Role};

impl Auth {
    /// Returns the role that limits an [anonymous caller](crate::Caller::is_anonymous). There is none while such a
    /// caller has all rights because the store has no environment, or no rights because authentication is enabled.
    pub fn anonymous_role(&self) -> Option<&Role> {
        if self.enabled {
            return None;
        }
        self.anonymous.as_deref()
    }
}

/// Returns a role for all keys except those of the environments and cfgstore's own.
pub(super) fn role_outside(environments: &[&Name]) -> Option<Role> {
    if environments.is_empty() {
        return None;
    }
    let mut excluded = Vec::from_iter(environments.iter().copied().flat_map(site_prefixes));
    excluded.push(String::from_utf8_lossy(RESERVED_PREFIX).into_owned());
    let mut permissions = permissions_except(PermissionKind::ReadWrite, "", excluded);
    // A range cannot begin at the empty key.
    permissions[0].key = Bytes::from_static(b"\0");
    Some(Role::new(permissions))
}
