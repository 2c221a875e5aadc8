//! The role that keeps a user from changing variables, which application hosts get by default.
//!
//! Permissions only add keys, so they cannot leave out an environment that is created later. This role instead takes
//! the folders of all declared environments away from whatever its user may write.

use std::sync::Arc;

use super::{Auth, AuthCommand};
use crate::command::AuthTxn;
use crate::feature::FeatureLevel;
use crate::state::State;

/// A user with this role writes no variable and no declaration, unless it also has the root role. The role has no
/// permissions, and has this effect from [`FeatureLevel::Subtrees`] on.
pub const READ_ONLY_VARIABLES: &str = "cfgstore:read-only-variables";

impl Auth {
    /// Returns whether [`READ_ONLY_VARIABLES`] exists and is enforced.
    pub fn has_read_only_variables(&self) -> bool {
        self.enforces_read_only_variables && self.role(READ_ONLY_VARIABLES).is_some()
    }

    /// Returns whether a user with these sorted roles is kept from changing variables.
    pub(super) fn are_variables_read_only_for(&self, roles: &[String]) -> bool {
        self.enforces_read_only_variables
            && roles
                .binary_search_by(|role| role.as_str().cmp(READ_ONLY_VARIABLES))
                .is_ok()
    }
}

impl AuthTxn {
    /// Returns the command that adds [`READ_ONLY_VARIABLES`], and raises the store to its level.
    ///
    /// A plain [`AuthCommand::RoleAdd`] must not do the latter. Anybody could send that through an older member, which
    /// would then disagree with the others about the level.
    pub fn add_read_only_variables() -> AuthTxn {
        let role = READ_ONLY_VARIABLES.to_owned();
        AuthTxn {
            changes: vec![AuthCommand::RoleAdd { role }],
            ..AuthTxn::default()
        }
    }

    pub(crate) fn adds_read_only_variables(&self) -> bool {
        matches!(&self.changes[..], [AuthCommand::RoleAdd { role }] if role == READ_ONLY_VARIABLES)
    }
}

impl State {
    /// Tells the permission checks once the store has reached the level of [`READ_ONLY_VARIABLES`].
    pub(crate) fn load_read_only_variables(&mut self) {
        if self.feature_level >= FeatureLevel::Subtrees && !self.auth.enforces_read_only_variables {
            self.auth = Arc::new(Auth {
                enforces_read_only_variables: true,
                ..Auth::clone(&self.auth)
            });
        }
    }
}
