//! The built-in role of a web server's unix user, such as `www-data`.
//!
//! It may read and write every *ordinary* key: one that is neither reserved nor a variable of an environment. A host
//! closes the environments of other users' sites to it by naming them in the role, as in `cfgstore:web:shop/prod,crm`.
//! The role then covers nothing below their prefixes. The user's own sites come as [`SiteRole`](super::SiteRole)s
//! beside it.
//!
//! Like those, it is never created or granted, and applies only within the caller's own rights. A member before
//! [`FeatureLevel::Subtrees`](crate::FeatureLevel::Subtrees) would refuse what a later one applies, so a command with
//! this role needs that level.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use bytes::Bytes;
use cfgstore_common::namespace::RESERVED_PREFIX;
use cfgstore_environment::Name;

use super::access::Right;
use super::key_set::End;
use super::site::{permissions_except, site_prefixes};
use super::{KeySet, MAX_NAME_BYTES, PermissionKind, Role};

const ALL_CLOSED: &str = "cfgstore:web:*";

/// The role of a web server's user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WebRole<'a> {
    /// The environments in this comma-separated list are closed to it.
    Except(&'a str),
    /// All environments are closed to it.
    ExceptAll,
}

impl<'a> WebRole<'a> {
    /// The name of the role to which no environment is closed.
    pub const NAME: &'static str = "cfgstore:web";

    /// Returns the name of the role to which these environments are closed. Each of its commands carries that name into
    /// the log, so a list beyond [`MAX_NAME_BYTES`] closes all environments instead.
    pub fn name_with_closed<'n>(closed: impl IntoIterator<Item = &'n Name>) -> String {
        let names = Vec::from_iter(closed.into_iter().map(Name::as_str));
        if names.is_empty() {
            return WebRole::NAME.to_owned();
        }
        let name = format!("{}:{}", WebRole::NAME, names.join(","));
        if name.len() > MAX_NAME_BYTES {
            return ALL_CLOSED.to_owned();
        }
        name
    }

    /// Returns `None` for the name of any other role.
    pub fn parse(role: &'a str) -> Option<WebRole<'a>> {
        match role.strip_prefix(WebRole::NAME)? {
            "" => Some(WebRole::Except("")),
            _ if role == ALL_CLOSED => Some(WebRole::ExceptAll),
            rest => rest.strip_prefix(':').map(WebRole::Except),
        }
    }

    /// Returns the first such role of a list.
    pub fn find(roles: &'a [String]) -> Option<WebRole<'a>> {
        roles.iter().find_map(|role| WebRole::parse(role))
    }

    /// Returns the name of this role without its list. That role's keys within [`WebRole::keys_outside_list`] are this
    /// one's, so a host can follow a change of its links without asking the members.
    pub fn name_without_list(self) -> &'static str {
        match self {
            WebRole::Except(_) => WebRole::NAME,
            WebRole::ExceptAll => ALL_CLOSED,
        }
    }

    /// Returns the keys that belong to no environment of its list, as etcd's `(key, range_end)` pairs.
    pub fn keys_outside_list(self) -> Vec<(Bytes, Bytes)> {
        let environments = self.listed().filter_map(|name| name.parse::<Name>().ok());
        let role = role_without(environments.flat_map(|name| site_prefixes(&name)));
        role.readable_with_releases().to_pairs()
    }

    fn listed(self) -> impl Iterator<Item = &'a str> {
        let list = match self {
            WebRole::Except(list) => list,
            WebRole::ExceptAll => "",
        };
        list.split_terminator(',')
    }
}

/// The keys of the [`WebRole`]s, which depend on the declared environments. Each set is computed on demand.
#[derive(Default)]
pub(super) struct WebKeys {
    environments: BTreeMap<String, Environment>,
    ordinary: OnceLock<Role>,
    outside_all: OnceLock<Role>,
}

struct Environment {
    name: Name,
    outside: OnceLock<Role>,
}

impl WebKeys {
    pub fn new<'a>(environments: impl Iterator<Item = &'a Name>) -> WebKeys {
        let entry = |name: &Name| {
            let environment = Environment {
                name: name.clone(),
                outside: OnceLock::new(),
            };
            (name.to_string(), environment)
        };
        WebKeys {
            environments: environments.map(entry).collect(),
            ..WebKeys::default()
        }
    }

    /// Returns the end of a range of the role's keys that contains `key`. It allocates nothing after its first call.
    pub fn end_of(&self, role: WebRole<'_>, right: Right, key: &[u8]) -> Option<&End> {
        let mut end = right(self.without_list(role)).end_of(key)?;
        for environment in role.listed().filter_map(|name| self.environments.get(name)) {
            let outside = environment
                .outside
                .get_or_init(|| role_without(site_prefixes(&environment.name)));
            end = end.min(right(outside).end_of(key)?);
        }
        Some(end)
    }

    /// Returns all keys of the role.
    pub fn keys(&self, role: WebRole<'_>, right: Right) -> KeySet {
        let closed = role.listed().filter_map(|name| self.environments.get(name));
        let outside = role_without(closed.flat_map(|environment| site_prefixes(&environment.name)));
        right(self.without_list(role)).intersection(right(&outside))
    }

    fn without_list(&self, role: WebRole<'_>) -> &Role {
        let names = self.environments.values().map(|environment| &environment.name);
        match role {
            WebRole::Except(_) => self
                .ordinary
                .get_or_init(|| role_without(names.map(Name::folder))),
            WebRole::ExceptAll => self
                .outside_all
                .get_or_init(|| role_without(names.flat_map(site_prefixes))),
        }
    }
}

/// Returns a role for all keys but the reserved ones and those below the prefixes. The locks and candidates of its keys
/// are implied, as for every role.
fn role_without(prefixes: impl IntoIterator<Item = String>) -> Role {
    let mut excluded = Vec::from_iter(prefixes);
    excluded.push(String::from_utf8_lossy(RESERVED_PREFIX).into_owned());
    Role::new(permissions_except(PermissionKind::ReadWrite, "", excluded))
}
