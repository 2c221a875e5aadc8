//! Errors of access checks and of the administration of users and roles.

use thiserror::Error;

/// The reason a caller or an [`AuthCommand`](super::AuthCommand) was refused. The messages name no key, user
/// or role, because the caller may have no right to know them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum AuthError {
    /// The caller is anonymous, or a new user has an empty name.
    #[error("the user name is empty")]
    UserEmpty,
    /// The caller's roles do not allow the operation.
    #[error("permission denied")]
    PermissionDenied,
    /// The caller's permissions cover a variable, but it has the role [`READ_ONLY_VARIABLES`](super::READ_ONLY_VARIABLES).
    #[error("permission denied: this host may read variables, but not change them")]
    ReadOnlyVariables,
    /// The user's password has changed since the caller authenticated.
    #[error("the user has changed since the login; log in again")]
    OldRevision,
    /// The operation needs authentication to be enabled.
    #[error("authentication is not enabled")]
    NotEnabled,
    /// The user does not exist.
    #[error("the user does not exist")]
    UserNotFound,
    /// A user with this name exists already.
    #[error("the user exists already")]
    UserExists,
    /// A new role has an empty name.
    #[error("the role name is empty")]
    RoleEmpty,
    /// The role does not exist.
    #[error("the role does not exist")]
    RoleNotFound,
    /// A role with this name exists already.
    #[error("the role exists already")]
    RoleExists,
    /// The user does not have the role to revoke.
    #[error("the user does not have the role")]
    RoleNotGranted,
    /// The role does not have the permission to revoke.
    #[error("the role has no permission for exactly this range")]
    PermissionNotGranted,
    /// Authentication cannot be enabled without the root user.
    #[error("the user root does not exist; add it first")]
    RootUserMissing,
    /// Authentication cannot be enabled unless the root user has the root role.
    #[error("the user root does not have the role root; grant it first")]
    RootRoleMissing,
    /// The command would remove the root user or its role while authentication is enabled.
    #[error("the user root and its role are needed while authentication is enabled")]
    RootRequired,
    /// A permission has an empty key or an empty range.
    #[error("the range of the permission contains no key")]
    InvalidRange,
    /// A count or a size would exceed its limit.
    #[error("the limit of {limit} {kind} would be exceeded")]
    Limit {
        /// The quantity that is limited.
        kind: &'static str,
        /// The maximum.
        limit: usize,
    },
}

/// Fails with `error` unless the condition holds.
pub(super) fn require(condition: bool, error: AuthError) -> Result<(), AuthError> {
    if condition { Ok(()) } else { Err(error) }
}
