//! Describes who may use this host's socket and mirrors, for `cfgctl env access`.

use std::collections::BTreeMap;
use std::sync::Mutex;

use cfgstore_client::host::Subject;
use cfgstore_common::IgnorePoison;
use cfgstore_os::{User, effective_user_id, group_members, group_name};
use cfgstore_proto::cfgstore::v1::local_reader::Kind;
use cfgstore_proto::cfgstore::v1::{LocalReader, LocalReaders};

use super::rules::Rules;

/// What the user database said at the last look, which may block.
#[derive(Default)]
pub(crate) struct Accounts(Mutex<Known>);

#[derive(Default, PartialEq)]
struct Known {
    owner: String,
    without_rule: Option<Kind>,
    groups: BTreeMap<u32, (String, Vec<String>)>,
    /// The present names of the sites' users. A new user may have the id of a deleted one.
    users: BTreeMap<u32, String>,
}

impl Accounts {
    /// `without_rule` are those whom the socket's mode admits. Returns whether anything has changed.
    pub fn look_up(&self, rules: &Rules, without_rule: Option<Kind>) -> bool {
        let of_rules = rules.iter().filter_map(|rule| match rule.subject {
            Subject::Group(gid) => Some(gid),
            Subject::Pool { .. } | Subject::User(_) => None,
        });
        let ids = of_rules.chain(rules.sites.socket_group());
        let users = rules
            .sites
            .rules()
            .into_iter()
            .filter_map(|rule| match rule.subject {
                Subject::User(uid) => Some((uid, User::with_id(uid)?.name)),
                Subject::Pool { .. } | Subject::Group(_) => None,
            });
        let found = Known {
            users: users.collect(),
            without_rule,
            owner: User::name_of(effective_user_id()),
            groups: ids
                .map(|gid| (gid, (group_name(gid), all_members(gid))))
                .collect(),
        };
        let mut known = self.0.lock().ignore_poison();
        let has_changed = *known != found;
        *known = found;
        has_changed
    }

    /// Returns `None` before the first look.
    pub fn readers(&self, rules: &Rules) -> Option<LocalReaders> {
        let known = self.0.lock().ignore_poison();
        if known.owner.is_empty() {
            return None;
        }
        let reader = |kind: Kind, name: &str| LocalReader {
            kind: kind.into(),
            name: name.to_owned(),
            ..LocalReader::default()
        };
        let group = |gid| {
            let (name, users) = known.groups.get(&gid).cloned().unwrap_or_default();
            LocalReader {
                users,
                ..reader(Kind::Group, &name)
            }
        };
        let mut readers = vec![reader(Kind::Owner, "root"), reader(Kind::Owner, &known.owner)];
        readers.dedup();
        readers.extend(match known.without_rule {
            Some(Kind::Group) => rules.sites.socket_group().map(group),
            other => other.map(|kind| reader(kind, "")),
        });
        for rule in rules.with_sites() {
            let subject = match rule.subject {
                Subject::Group(gid) => group(gid),
                Subject::Pool { .. } => reader(Kind::Pool, &rule.name),
                Subject::User(uid) => reader(Kind::User, known.users.get(&uid).unwrap_or(&rule.name)),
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

/// A group's entry omits the users who have it as their primary group. A directory service may be too large to search
/// for those, so this adds the local ones.
fn all_members(gid: u32) -> Vec<String> {
    let mut names = group_members(gid);
    for line in String::from_utf8_lossy(&std::fs::read("/etc/passwd").unwrap_or_default()).lines() {
        if let [name, _, uid, primary, ..] = Vec::from_iter(line.split(':'))[..]
            && primary.parse() == Ok(gid)
            && uid.parse() != Ok(effective_user_id())
            && names.iter().all(|it| it != name)
        {
            names.push(name.to_owned());
        }
    }
    names
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_primary_group_counts() {
        let daemon = super::User::with_id(1).unwrap();
        assert!(super::all_members(daemon.gid).contains(&daemon.name));
    }
}
