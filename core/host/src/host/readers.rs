//! Describes which unix users and groups may use this host's socket and mirrors.
//!
//! The host's report carries that list to the members, and `cfgctl env access` shows from it who can read a secret.

use std::collections::BTreeMap;

use cfgstore_client::host::Subject;
use cfgstore_os::{User, effective_user_id, group_members, group_name};
use cfgstore_proto::cfgstore::v1::local_reader::Kind as ReaderKind;
use cfgstore_proto::cfgstore::v1::{LocalReader, LocalReaders};

use super::rules::Rules;

/// The names of users and groups as of the last look-up. They are cached, because the user database may block.
#[derive(Default, PartialEq)]
pub(crate) struct Accounts {
    /// The server's own user. It is empty before the first look-up.
    owner: String,
    /// Who may use the socket without an access rule: the server's group, everybody, or nobody (`None`).
    without_rule: Option<ReaderKind>,
    groups: BTreeMap<u32, UnixGroup>,
    /// The present names of the sites' users, by user id. They can differ from the names in the rules, because a new
    /// user may have taken over the id of a deleted one.
    site_users: BTreeMap<u32, String>,
}

#[derive(Clone, Default, PartialEq)]
struct UnixGroup {
    name: String,
    members: Vec<String>,
}

impl Accounts {
    /// Asks the user database. `without_rule` says whom the socket's mode admits.
    pub fn look_up(rules: &Rules, without_rule: Option<ReaderKind>) -> Accounts {
        let groups_of_rules = rules.iter().filter_map(|rule| match rule.subject {
            Subject::Group(gid) => Some(gid),
            Subject::Pool { .. } | Subject::User(_) => None,
        });
        let group_ids = groups_of_rules.chain(rules.sites.socket_group());
        let look_up_group = |gid| UnixGroup {
            name: group_name(gid),
            members: list_group_members(gid),
        };

        let site_rules = rules.sites.rules().into_iter();
        let site_users = site_rules.filter_map(|rule| match rule.subject {
            Subject::User(uid) => Some((uid, User::with_id(uid)?.name)),
            Subject::Pool { .. } | Subject::Group(_) => None,
        });

        Accounts {
            site_users: site_users.collect(),
            without_rule,
            owner: User::name_of(effective_user_id()),
            groups: group_ids.map(|gid| (gid, look_up_group(gid))).collect(),
        }
    }

    /// Returns the list for the host's report, or `None` before the first look-up.
    pub fn readers(&self, rules: &Rules) -> Option<LocalReaders> {
        if self.owner.is_empty() {
            return None;
        }
        let reader = |kind: ReaderKind, name: &str| LocalReader {
            kind: kind.into(),
            name: name.to_owned(),
            ..LocalReader::default()
        };
        let group_reader = |gid| {
            let group = self.groups.get(&gid).cloned().unwrap_or_default();
            LocalReader {
                users: group.members,
                ..reader(ReaderKind::Group, &group.name)
            }
        };

        // Root and the server's user, who may be the same, can read all its files.
        let mut readers = vec![
            reader(ReaderKind::Owner, "root"),
            reader(ReaderKind::Owner, &self.owner),
        ];
        readers.dedup();

        // Next come those who need no rule. `Everybody` has no name.
        match self.without_rule {
            Some(ReaderKind::Group) => readers.extend(rules.sites.socket_group().map(group_reader)),
            Some(kind) => readers.push(reader(kind, "")),
            None => {}
        }

        for rule in rules.with_sites() {
            let subject = match rule.subject {
                Subject::Group(gid) => group_reader(gid),
                Subject::Pool { .. } => reader(ReaderKind::Pool, &rule.name),
                Subject::User(uid) => {
                    reader(ReaderKind::User, self.site_users.get(&uid).unwrap_or(&rule.name))
                }
            };
            readers.push(LocalReader {
                roles: rule.all_roles(),
                ..subject
            });
        }
        Some(LocalReaders {
            readers,
            has_rules: !rules.is_empty(),
            ..LocalReaders::default()
        })
    }
}

/// Returns the users in a group.
///
/// A group's entry omits the users who have it as their primary group. Those are added from `/etc/passwd` only, because
/// a directory service such as LDAP may be too large to search.
fn list_group_members(gid: u32) -> Vec<String> {
    let mut members = group_members(gid);
    for user in User::all_local().unwrap_or_default() {
        // The server's own user is left out, because it is listed as the owner.
        if user.gid == gid && user.uid != effective_user_id() && !members.contains(&user.name) {
            members.push(user.name);
        }
    }
    members
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_primary_group_counts() {
        let daemon = super::User::with_id(1).unwrap();
        assert!(super::list_group_members(daemon.gid).contains(&daemon.name));
    }
}
