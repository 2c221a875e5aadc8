//! The built-in roles of *sites*. A site is one application's directory of PHP scripts on a host. The host limits the
//! site's unix user to such a role, so that one application cannot read another's keys.
//!
//! Each declared environment, such as `shop/prod`, has two of them: one reads its variables, and one also writes them.
//!
//! These roles are never created or granted. Any caller may restrict itself to one, and may then do only what both that
//! role and its own roles allow. So a host needs no administrator to use them, and they never exceed the host's own
//! rights.
//!
//! Both roles of `shop/prod` may read and write below `/shop/prod/` and `/shop/prod.state/`, except for the parts that
//! belong to other environments. Only `cfgstore:site-writer:shop/prod` may also write the variables in
//! `/shop/prod/env/`. `cfgstore:site:shop/prod` may just read them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::OnceLock;

use bytes::Bytes;
use cfgstore_environment::Name;

use super::{Auth, Permission, PermissionKind, Role};
use crate::key::prefix_range_end;

const READER_PREFIX: &str = "cfgstore:site:";
const WRITER_PREFIX: &str = "cfgstore:site-writer:";

/// The role that reads an environment, and uses the rest of its prefixes for flags, settings, locks and cached values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SiteRole<'a> {
    /// The environment. The role covers no key while that does not exist.
    pub environment: &'a str,
    /// Whether it may also change the variables.
    pub writes_variables: bool,
}

impl SiteRole<'_> {
    /// Returns `None` for the name of any other role.
    pub fn parse(role: &str) -> Option<SiteRole<'_>> {
        let writer_environment = role.strip_prefix(WRITER_PREFIX);
        Some(SiteRole {
            environment: writer_environment.or_else(|| role.strip_prefix(READER_PREFIX))?,
            writes_variables: writer_environment.is_some(),
        })
    }

    /// Returns whether a list has such a role.
    pub fn is_among(roles: &[String]) -> bool {
        roles.iter().any(|role| SiteRole::parse(role).is_some())
    }
}

impl fmt::Display for SiteRole<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.writes_variables {
            WRITER_PREFIX
        } else {
            READER_PREFIX
        };
        write!(f, "{prefix}{}", self.environment)
    }
}

/// The roles of the declared environments. Most are never used, so each is computed on demand.
#[derive(Default)]
pub(super) struct Sites(BTreeMap<String, Site>);

struct Site {
    environment: Name,
    reader: OnceLock<Role>,
    writer: OnceLock<Role>,
}

impl Sites {
    pub fn new<'a>(environments: impl Iterator<Item = &'a Name>) -> Sites {
        let site = |environment: &Name| Site {
            environment: environment.clone(),
            reader: OnceLock::new(),
            writer: OnceLock::new(),
        };
        Sites(environments.map(|name| (name.to_string(), site(name))).collect())
    }

    /// Returns the permissions of a role, or `None` if its environment is not declared.
    pub fn role(&self, role: SiteRole<'_>) -> Option<&Role> {
        let site = self.0.get(role.environment)?;
        let cached = if role.writes_variables {
            &site.writer
        } else {
            &site.reader
        };
        Some(cached.get_or_init(|| Role::new(self.permissions(&site.environment, role.writes_variables))))
    }

    fn permissions(&self, environment: &Name, writes_variables: bool) -> Vec<Permission> {
        let mut permissions = Vec::new();
        for prefix in site_prefixes(environment) {
            // An environment may itself be named `shop/prod.state`. That prefix then belongs to it, and not to
            // `shop/prod`.
            let is_other_environment =
                prefix != environment.prefix() && self.0.contains_key(prefix.trim_matches('/'));
            if is_other_environment {
                continue;
            }

            let mut excluded = self.prefixes_inside(&prefix);
            permissions.extend(permissions_except(
                PermissionKind::Read,
                &prefix,
                excluded.clone(),
            ));
            let variables = environment.folder();
            if !writes_variables && variables.starts_with(&prefix) {
                excluded.push(variables);
            }
            permissions.extend(permissions_except(PermissionKind::Write, &prefix, excluded));
        }
        permissions
    }

    /// Returns the prefixes of other sites that lie within `prefix`. For example, `/shop/` contains `/shop/staging/`
    /// and `/shop/staging.state/`.
    fn prefixes_inside(&self, prefix: &str) -> Vec<String> {
        let start = prefix.trim_start_matches('/');
        self.0
            .range::<str, _>((Bound::Included(start), Bound::Unbounded))
            .take_while(|(name, _)| name.starts_with(start))
            .flat_map(|(_, site)| site_prefixes(&site.environment))
            .collect()
    }
}

impl Auth {
    /// Returns the ranges that belong to a declared environment now: its two prefixes, without other environments.
    pub fn keys_of_site(&self, environment: &Name) -> Vec<(Bytes, Bytes)> {
        let role = self.sites.role(SiteRole {
            environment: environment.as_str(),
            writes_variables: false,
        });
        role.into_iter()
            .flat_map(Role::permissions)
            .filter(|permission| permission.kind == PermissionKind::Read)
            .map(|permission| (permission.key.clone(), permission.range_end.clone()))
            .collect()
    }
}

/// Returns a site's two prefixes. cfgstore's PHP package keeps locks, cached values and the flag for maintenance mode
/// under the second.
pub(super) fn site_prefixes(environment: &Name) -> [String; 2] {
    [environment.prefix(), format!("/{environment}.state/")]
}

/// Returns the permissions on `prefix` without the `excluded` prefixes inside it. For example, `/a/` without `/a/env/`
/// gives two ranges: from `/a/` up to `/a/env/`, and from the end of `/a/env/` to the end of `/a/`.
pub(super) fn permissions_except(
    kind: PermissionKind,
    prefix: &str,
    mut excluded: Vec<String>,
) -> Vec<Permission> {
    excluded.sort_unstable();
    let mut key = Bytes::from(prefix.to_owned());
    let mut permissions = Vec::new();
    // `key` is the start of the next range. An excluded prefix may lie within an earlier one, so `key` never moves
    // back.
    for inner in excluded.into_iter().map(Bytes::from) {
        let after = prefix_range_end(&inner);
        if key < inner {
            permissions.push(Permission {
                kind,
                key: key.clone(),
                range_end: inner,
            });
        }
        key = key.max(after);
    }
    let range_end = prefix_range_end(prefix.as_bytes());
    permissions.push(Permission { kind, key, range_end });
    permissions
}
