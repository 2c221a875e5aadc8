//! The identity that accompanies each command and each read.

use std::borrow::Cow;

/// The identity, origin and reason of a call. The default is an anonymous client.
///
/// The caller travels with every command into the replicated log, so every member checks its permissions at
/// the same point in the order of commands. The store trusts these fields: the server authenticates them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Caller {
    /// The authenticated user.
    pub user: Option<String>,
    /// The name that the client reported. It is not verified.
    pub client: Option<String>,
    /// The client's network address, or for example `unix:uid=33` for a local process.
    pub address: Option<String>,
    /// The reason that the caller gave.
    pub comment: Option<String>,
    /// The [`Auth::revision`](crate::Auth::revision) at which the user's password was verified, or 0 if the
    /// identity does not depend on a password. A later change of the password invalidates the caller.
    pub auth_revision: u64,
    /// Narrows the caller to these roles. Each must exist, and the user must have it or have the root role, unless it
    /// is a [`SiteRole`](crate::SiteRole).
    pub roles: Option<Vec<String>>,
    /// The local process for which an agent or a member makes the call, or the name of a person from single
    /// sign-on. It affects only the author.
    pub local_user: Option<String>,
    /// Whether the call has the member's own authority, which needs no user and includes every role.
    pub internal: bool,
    /// Whether the caller has reached a port without a certificate, so that the
    /// [`Auth::anonymous_role`](crate::Auth::anonymous_role) applies. That depends on the member's settings. So the log
    /// omits it, and the member checks a command before it proposes it.
    pub is_anonymous: bool,
}

impl Caller {
    /// Returns the member itself, which has all rights.
    pub fn internal() -> Caller {
        Caller {
            internal: true,
            ..Caller::default()
        }
    }

    /// Returns the author name that history queries match: the user, or else the client name.
    pub fn name(&self) -> Option<&str> {
        self.user.as_deref().or(self.client.as_deref())
    }

    /// Returns the verified author: `USER`, `USER/LOCAL` for a process behind an agent, or `unix:LOCAL` for a
    /// process that a member identified itself.
    pub fn author(&self) -> Option<Cow<'_, str>> {
        match (&self.user, &self.local_user) {
            (Some(user), None) => Some(user.into()),
            (Some(user), Some(local)) => Some(format!("{user}/{local}").into()),
            (None, Some(local)) if self.internal => Some(format!("unix:{local}").into()),
            (None, _) => None,
        }
    }

    /// Returns the part of the caller that the change log keeps, with the author as its user.
    pub(crate) fn logged(&self) -> Caller {
        Caller {
            user: self.author().map(Cow::into_owned),
            client: self.client.clone(),
            address: self.address.clone(),
            comment: self.comment.clone(),
            ..Caller::default()
        }
    }

    /// Compares `logged` with [`Caller::logged`] without copying the caller.
    pub(crate) fn is_logged_as(&self, logged: &Caller) -> bool {
        self.author().as_deref() == logged.user.as_deref()
            && self.client == logged.client
            && self.address == logged.address
            && self.comment == logged.comment
    }
}
