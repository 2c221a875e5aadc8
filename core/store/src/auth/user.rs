//! Users and their secrets.

use std::fmt;
use std::sync::Arc;

use super::names_cost_bytes;

/// A password hash or a key, which `Debug` does not print. Comparisons do not take constant time.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<[u8]>);

impl Secret {
    /// Copies `bytes`.
    pub fn new(bytes: &[u8]) -> Secret {
        Secret(bytes.into())
    }

    /// Returns the bytes.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The bcrypt hash of the password, or `None` if the user can authenticate only with a certificate.
    pub password_hash: Option<Secret>,
    /// The [`Auth::revision`](super::Auth::revision) that added the user or last changed its password. Tokens
    /// from earlier revisions are invalid.
    pub password_revision: u64,
    /// The names of the granted roles, sorted.
    pub roles: Vec<String>,
}

impl User {
    /// Returns whether the role is granted to the user.
    pub fn has_role(&self, role: &str) -> bool {
        self.find_role(role).is_ok()
    }

    pub(super) fn find_role(&self, role: &str) -> Result<usize, usize> {
        self.roles.binary_search_by(|granted| granted.as_str().cmp(role))
    }

    /// Returns the user without a role, or `None` if the role is not granted.
    pub(super) fn without_role(&self, role: &str) -> Option<User> {
        let index = self.find_role(role).ok()?;
        let mut user = self.clone();
        user.roles.remove(index);
        Some(user)
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.password_hash.as_ref().map_or(0, |hash| hash.0.len()) + names_cost_bytes(&self.roles)
    }
}
