//! The rights of one caller. Every access decision, for reads and for commands, is made here.

use std::ops::Bound;

use super::error::require;
use super::key_set::{End, is_covered};
use super::{Auth, AuthError, KeySet, MAX_USER_ROLES, ROOT, Role, SiteRole, WebRole, is_built_in_role};
use crate::caller::Caller;
use crate::key::KeyRange;
use crate::lease::Lease;

/// The rights of a caller in one version of the users and roles.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    auth: &'a Auth,
    kind: Kind,
    roles: &'a [String],
    site_limit: SiteLimit<'a>,
    /// Whether the caller writes no variable, whatever its roles allow. Narrowing does not lift this.
    variables_are_read_only: bool,
}

/// The rights within which a caller's [`SiteRole`]s and [`WebRole`] apply: those that it had before it was narrowed.
#[derive(Clone, Copy, Debug)]
enum SiteLimit<'a> {
    NoSiteRole,
    AllKeys,
    Roles(&'a [String]),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Root,
    User,
    Narrowed,
    /// The name in a valid certificate, or a deleted user.
    UnknownUser,
    /// A caller that has only the [`Auth::anonymous_role`].
    Anonymous,
}

/// Selects the readable or the writable keys of a role.
pub(super) type Right = fn(&Role) -> &KeySet;

impl Auth {
    /// Returns the rights of a caller. While authentication is disabled, every caller has all rights unless
    /// it is narrowed or has the [`Auth::anonymous_role`].
    ///
    /// # Errors
    /// [`AuthError::UserEmpty`] for an anonymous caller, [`AuthError::OldRevision`] after a change of its
    /// password, and [`AuthError::PermissionDenied`] if it is narrowed to a role that it does not have or if
    /// its [author](Caller::author) is the name of another user.
    pub fn access<'a>(&'a self, caller: &'a Caller) -> Result<Access<'a>, AuthError> {
        let (kind, roles) = self.identify(caller)?;
        if caller.local_user.is_some()
            && let Some(author) = caller.author()
        {
            require(self.user(&author).is_none(), AuthError::PermissionDenied)?;
        }
        let access = Access {
            auth: self,
            kind,
            roles,
            site_limit: SiteLimit::NoSiteRole,
            variables_are_read_only: kind == Kind::User && self.are_variables_read_only_for(roles),
        };
        match &caller.roles {
            Some(roles) => access.narrowed(roles),
            None => Ok(access),
        }
    }

    fn identify(&self, caller: &Caller) -> Result<(Kind, &[String]), AuthError> {
        if caller.is_anonymous && self.anonymous_role().is_some() {
            return Ok((Kind::Anonymous, &[]));
        }
        if !self.enabled || caller.internal {
            return Ok((Kind::Root, &[]));
        }
        let name = caller.user.as_deref().unwrap_or_default();
        require(!name.is_empty(), AuthError::UserEmpty)?;
        let Some(user) = self.user(name) else {
            return Ok((Kind::UnknownUser, &[]));
        };
        let is_current = caller.auth_revision == 0 || caller.auth_revision >= user.password_revision;
        require(is_current, AuthError::OldRevision)?;
        let kind = if user.has_role(ROOT) {
            Kind::Root
        } else {
            Kind::User
        };
        Ok((kind, &user.roles))
    }
}

impl<'a> Access<'a> {
    /// Narrows the rights of a user, whose own roles are sorted.
    fn narrowed(self, roles: &'a [String]) -> Result<Access<'a>, AuthError> {
        let is_held = |role: &String| match self.kind {
            _ if is_built_in_role(role) => true,
            Kind::Root => self.auth.can_be_granted(role),
            _ => self.roles.binary_search(role).is_ok(),
        };
        let is_valid = (1..=MAX_USER_ROLES).contains(&roles.len()) && roles.iter().all(is_held);
        // The work for each key grows with a web role's list, so a caller has only one.
        let web_roles = roles.iter().filter_map(|role| WebRole::parse(role));
        require(is_valid && web_roles.count() <= 1, AuthError::PermissionDenied)?;
        let has_root = roles.iter().any(|role| role == ROOT);
        let kind = if has_root { Kind::Root } else { Kind::Narrowed };
        let site_limit = match self.kind {
            _ if !roles.iter().any(|role| is_built_in_role(role)) => SiteLimit::NoSiteRole,
            Kind::Root => SiteLimit::AllKeys,
            _ => SiteLimit::Roles(self.roles),
        };
        Ok(Access {
            kind,
            roles,
            site_limit,
            ..self
        })
    }

    /// Returns whether the caller has all rights.
    pub fn is_root(&self) -> bool {
        self.kind == Kind::Root
    }

    /// Returns the roles with which the caller acts.
    pub fn roles(&self) -> &'a [String] {
        self.roles
    }

    /// Returns whether the caller acts with this role. Everybody may name a built-in one, so that does not count.
    pub fn has_role(&self, role: &str) -> bool {
        self.is_stored(role) && self.roles.iter().any(|own| own == role)
    }

    /// Members of all versions must agree on permissions, so those on releases begin with their feature level.
    fn read_right(&self) -> Right {
        match self.auth.has_releases {
            true => Role::readable_with_releases,
            false => Role::readable,
        }
    }

    /// Returns whether the caller may read every key of a range.
    pub fn may_read(&self, keys: KeyRange<'_>) -> bool {
        self.covers(self.read_right(), keys)
    }

    /// Returns all keys that the caller may read. The call copies and sorts the ranges of all its roles.
    pub fn readable(&self) -> KeySet {
        self.keys(self.read_right())
    }

    /// Like [`Access::readable`], for the keys that the caller may write.
    pub fn writable(&self) -> KeySet {
        let keys = self.keys(Role::writable);
        if self.variables_are_read_only {
            return keys.without(&self.auth.variables);
        }
        keys
    }

    /// Returns whether the caller may write a variable of any declared environment.
    pub fn may_write_variables(&self) -> bool {
        let has_variables = |keys| self.auth.variables.intersects(keys);
        !self.variables_are_read_only && self.writable().ranges().any(has_variables)
    }

    fn keys(&self, right: Right) -> KeySet {
        if self.is_root() {
            return KeySet::all();
        }
        let of_sites = self.site_keys(right);
        self.key_sets(right)
            .flat_map(KeySet::ranges)
            .chain(of_sites.ranges())
            .collect()
    }

    /// Checks that the caller may administer the cluster.
    ///
    /// # Errors
    /// [`AuthError::PermissionDenied`], or as in etcd [`AuthError::UserNotFound`] for an unknown user.
    pub fn check_root(&self) -> Result<(), AuthError> {
        require(self.kind != Kind::UnknownUser, AuthError::UserNotFound)?;
        require(self.is_root(), AuthError::PermissionDenied)
    }

    /// Checks that the caller may read every key of a range.
    ///
    /// # Errors
    /// [`AuthError::PermissionDenied`].
    pub fn check_read(&self, keys: KeyRange<'_>) -> Result<(), AuthError> {
        require(self.may_read(keys), AuthError::PermissionDenied)
    }

    /// Returns the keys that a listing or a watch of a range shows, or `None` if it shows them all. A site's user and a
    /// web server's user do not see the other environments inside the range, so a new one breaks none of their programs.
    ///
    /// # Errors
    /// [`AuthError::PermissionDenied`].
    pub fn listable(&self, keys: KeyRange<'_>) -> Result<Option<KeySet>, AuthError> {
        if self.may_read(keys) {
            return Ok(None);
        }
        require(self.has_site_role(), AuthError::PermissionDenied)?;
        let part = self.readable().spanning(keys);
        part.map(Some).ok_or(AuthError::PermissionDenied)
    }

    /// Checks that the caller may put and delete every key of a range.
    ///
    /// # Errors
    /// [`AuthError::PermissionDenied`], or else [`AuthError::ReadOnlyVariables`].
    pub fn check_write(&self, keys: KeyRange<'_>) -> Result<(), AuthError> {
        self.check_write_permission(keys)?;
        self.check_not_read_only(keys)
    }

    /// Like [`Access::check_write`], but also passes for variables that are read-only. It guards what the writers of a
    /// range may learn, such as whether a change has arrived, and never a write.
    ///
    /// # Errors
    /// [`AuthError::PermissionDenied`].
    pub fn check_write_permission(&self, keys: KeyRange<'_>) -> Result<(), AuthError> {
        require(self.covers(Role::writable, keys), AuthError::PermissionDenied)
    }

    pub(super) fn check_not_read_only(&self, keys: KeyRange<'_>) -> Result<(), AuthError> {
        let is_read_only = self.variables_are_read_only && self.auth.variables.intersects(keys);
        require(!is_read_only, AuthError::ReadOnlyVariables)
    }

    /// Checks that the caller may see a lease and its keys.
    ///
    /// # Errors
    /// [`AuthError::PermissionDenied`].
    pub fn check_lease_read(&self, lease: &Lease) -> Result<(), AuthError> {
        self.check_lease(Role::readable, lease)
    }

    /// Checks that the caller may renew a lease, revoke it, and attach keys to it.
    ///
    /// # Errors
    /// [`AuthError::PermissionDenied`].
    pub fn check_lease_write(&self, lease: &Lease) -> Result<(), AuthError> {
        require(
            self.is_root() || lease.session().is_none(),
            AuthError::PermissionDenied,
        )?;
        self.check_lease(Role::writable, lease)
    }

    /// Returns the [`Lease::owner`] of the leases that this caller grants.
    pub(crate) fn lease_owner(&self) -> Option<Vec<String>> {
        (self.kind == Kind::Narrowed).then(|| {
            let mut roles = self.roles.to_vec();
            roles.sort_unstable();
            roles.dedup();
            roles
        })
    }

    fn check_lease(&self, right: Right, lease: &Lease) -> Result<(), AuthError> {
        let may_use = match self.kind {
            Kind::Root => return Ok(()),
            Kind::Narrowed if self.shares_site_with(lease) => true,
            Kind::Narrowed => self.lease_owner().as_deref() == lease.owner(),
            Kind::User | Kind::UnknownUser | Kind::Anonymous => {
                let owner = lease.owner().unwrap_or_default();
                owner.iter().all(|role| self.roles.binary_search(role).is_ok())
            }
        };
        require(may_use, AuthError::PermissionDenied)?;
        // Each step skips a whole permitted range, so the work does not grow with the number of keys.
        let mut from: Bound<&[u8]> = Bound::Unbounded;
        while let Some((key, ())) = lease.attached.range::<[u8], _>((from, Bound::Unbounded)).next() {
            match self
                .end_of(right, key.as_bytes())
                .ok_or(AuthError::PermissionDenied)?
            {
                End::Before(end) => from = Bound::Included(end),
                End::Unbounded => break,
            }
        }
        Ok(())
    }

    /// Returns whether the caller has a right to at least one key of a range that is not empty.
    pub(crate) fn reaches(&self, right: Right, keys: KeyRange<'_>) -> bool {
        self.is_root()
            || self.key_sets(right).any(|set| set.intersects(keys))
            || self.site_keys(right).intersects(keys)
    }

    /// Returns whether the caller may read or write at least one key of a range that is not empty.
    pub fn reaches_any(&self, keys: KeyRange<'_>) -> bool {
        self.reaches(Role::readable, keys) || self.reaches(Role::writable, keys)
    }

    fn covers(&self, right: Right, keys: KeyRange<'_>) -> bool {
        self.is_root() || is_covered(keys, |key| self.end_of(right, key))
    }

    fn end_of(&self, right: Right, key: &[u8]) -> Option<&'a End> {
        self.key_sets(right)
            .find_map(|keys| keys.end_of(key))
            .or_else(|| self.site_end_of(right, key))
    }

    fn key_sets(self, right: Right) -> impl Iterator<Item = &'a KeySet> {
        let of_anonymous = match self.kind {
            Kind::Anonymous => self.auth.anonymous_role(),
            _ => None,
        };
        self.roles
            .iter()
            .filter(move |name| self.is_stored(name))
            .filter_map(move |name| self.auth.role(name))
            .chain(of_anonymous)
            .map(right)
    }
}

/// The rights from [`SiteRole`]s and the [`WebRole`].
impl<'a> Access<'a> {
    fn has_site_role(&self) -> bool {
        !matches!(self.site_limit, SiteLimit::NoSiteRole)
    }

    fn is_stored(&self, role: &str) -> bool {
        !self.has_site_role() || !is_built_in_role(role)
    }

    /// Returns `None` if nothing limits them.
    fn before_narrowing(self) -> Option<Access<'a>> {
        let SiteLimit::Roles(roles) = self.site_limit else {
            return None;
        };
        Some(Access {
            kind: Kind::User,
            roles,
            site_limit: SiteLimit::NoSiteRole,
            ..self
        })
    }

    fn site_key_sets(self, right: Right) -> impl Iterator<Item = &'a KeySet> {
        let roles = if self.has_site_role() { self.roles } else { &[] };
        roles
            .iter()
            .filter_map(move |name| self.auth.sites.role(SiteRole::parse(name)?))
            .map(right)
    }

    fn web_role(&self) -> Option<WebRole<'a>> {
        if !self.has_site_role() {
            return None;
        }
        WebRole::find(self.roles)
    }

    fn site_keys(&self, right: Right) -> KeySet {
        let of_web_role = self.web_role().map(|role| self.auth.web.keys(role, right));
        let of_sites: KeySet = self.site_key_sets(right).flat_map(KeySet::ranges).collect();
        let keys: KeySet = of_web_role
            .iter()
            .chain([&of_sites])
            .flat_map(KeySet::ranges)
            .collect();
        match self.before_narrowing() {
            Some(user) => keys.intersection(&user.keys(right)),
            None => keys,
        }
    }

    fn site_end_of(&self, right: Right, key: &[u8]) -> Option<&'a End> {
        let of_sites = self.site_key_sets(right).find_map(|keys| keys.end_of(key));
        let end = of_sites.or_else(|| self.auth.web.end_of(self.web_role()?, right, key))?;
        match self.before_narrowing() {
            Some(user) => Some(end.min(user.end_of(right, key)?)),
            None => Some(end),
        }
    }

    /// The users of one site have different roles, which also change with each link. So the keys of a lease decide.
    fn shares_site_with(&self, lease: &Lease) -> bool {
        let has_roles = |owner: &[String]| owner.iter().all(|role| self.roles.contains(role));
        self.has_site_role() && (lease.keys().next().is_some() || lease.owner().is_some_and(has_roles))
    }
}
