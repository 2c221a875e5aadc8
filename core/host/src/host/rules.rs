//! The rules that give roles to the processes of this host: `--local-access SUBJECT=ROLE,…`.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cfgstore_client::host::{HostPaths, Process, Subject};
use cfgstore_mirror::acl::{self, Grantee};
use cfgstore_os::effective_user_id;
use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::start_error::StartError;

use super::rule::{Rule, confirmed_name};
use super::site_users::SiteAccess;

/// Each rule has a mirror, which every write updates.
const MAX_RULES: usize = 64;

/// Explains to a process why it is refused.
pub const NO_RULE: &str = "cfgstore: no --local-access rule applies to this process";

/// What a process on the host's socket may do without credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalAccess {
    /// It runs as root or as the server's user, and has the server's permissions.
    Owner,
    /// It has the roles of a rule.
    Rule(Arc<Rule>),
    /// The socket's mode admitted it to a host without rules. It has the permissions of an agent, and is
    /// anonymous to a member unless that has joined with a token.
    Group,
    /// The host has rules, but not for this process.
    Refused,
}

/// All rules of a host. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Rules {
    fixed: Arc<[Arc<Rule>]>,
    /// What the users of linked sites may read.
    pub sites: Arc<SiteAccess>,
}

impl Rules {
    /// Makes an agent open its stream of rights again, as it does when the users of sites change.
    pub(crate) fn ask_for_rights_again(&self) {
        self.sites.changes.send_replace(());
    }

    /// Parses the rules of the flags and those in the data directory, which also apply after an autostart.
    pub fn load(config: &HostConfig) -> Result<Rules, StartError> {
        let (flags, paths) = (&config.local_access, config.paths());
        let file = match std::fs::read(paths.rules()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // A client that starts the server passes no rules. The server's group could then read all keys.
                if flags.is_empty() && !paths.rule_links().is_empty() {
                    return Err(StartError::config(
                        "--local-access",
                        format!(
                            "this host had rules at its last start; pass them again or write them to {}, or \
                             create that file empty to remove all rules",
                            paths.rules().display()
                        ),
                    ));
                }
                Vec::new()
            }
            read => read.map_err(|error| StartError::io("read", &paths.rules(), error))?,
        };
        let file = cfgstore_common::text::decode(&file).map_err(|error| {
            StartError::config("--local-access", format!("{}: {error}", paths.rules().display()))
        })?;
        let lines = flags
            .iter()
            .map(String::as_str)
            .chain(file.lines())
            .map(str::trim);
        let mut rules: Vec<Arc<Rule>> = Vec::new();
        for text in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let refuse = |reason| StartError::config("--local-access", format!("{text:?}: {reason}"));
            let rule = Rule::parse(text).map_err(refuse)?;
            if rules.iter().any(|earlier| earlier.subject == rule.subject) {
                return Err(refuse(
                    "these processes already have a rule; list all their roles there".to_owned(),
                ));
            }
            if rules.len() == MAX_RULES {
                return Err(refuse(format!(
                    "a host has at most {MAX_RULES} rules; combine users in groups"
                )));
            }
            rules.push(Arc::new(rule));
        }
        let fixed: Arc<[_]> = rules.into();
        let sites = Arc::new(SiteAccess::load(config, fixed.clone()));
        Ok(Rules { fixed, sites })
    }

    /// Returns whether the host has no access rules. The users of sites do not count, here and in the next two methods.
    pub fn is_empty(&self) -> bool {
        self.fixed.is_empty()
    }

    /// Returns the configured rules, without those for the users of sites.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Rule>> {
        self.fixed.iter()
    }

    /// Returns the distinct roles of all rules.
    pub fn roles(&self) -> Vec<String> {
        let mut roles: Vec<String> = self.iter().flat_map(|rule| rule.roles.clone()).collect();
        roles.sort_unstable();
        roles.dedup();
        roles
    }

    /// Returns the access rules, and then those of the sites' users.
    pub fn with_sites(&self) -> Vec<Arc<Rule>> {
        self.iter().cloned().chain(self.sites.rules()).collect()
    }

    /// Returns their distinct roles, under the names by which the members confirm them.
    pub fn roles_with_sites(&self) -> Vec<String> {
        let roles = self.with_sites().into_iter().flat_map(|rule| rule.all_roles());
        let names = BTreeSet::from_iter(roles.map(|role| confirmed_name(&role).to_owned()));
        names.into_iter().collect()
    }

    /// Lets the subjects of all rules connect to `socket` and follow the links to their mirrors. The subjects
    /// of removed rules lose that access.
    pub(crate) fn open_paths(&self, data_dir: &Path, socket: &Path) -> Result<(), StartError> {
        let socket_dir = socket.with_file_name(".");
        let failed = |path: &Path, error| StartError::io("set the access control list of", path, error);
        let former = self.former_grantees(&HostPaths::new(data_dir));
        if !former.is_empty() {
            for dir in [data_dir, &socket_dir] {
                acl::revoke(dir, &former, acl::SEARCH).map_err(|error| failed(dir, error))?;
            }
        }
        self.sites.update_acls(socket);
        if self.is_empty() {
            return Ok(());
        }
        for (path, permissions) in [
            (data_dir, acl::SEARCH),
            (&socket_dir, acl::SEARCH),
            (socket, acl::READ | acl::WRITE),
        ] {
            acl::grant(path, self.iter().map(|rule| rule.grantee()), permissions)
                .map_err(|error| failed(path, error))?;
        }
        Ok(())
    }

    /// Returns the users and groups that had a rule at the last start, and no longer have one.
    fn former_grantees(&self, paths: &HostPaths) -> Vec<Grantee> {
        let grantee_of = |link: PathBuf| {
            let id = link.file_name()?.to_str()?.rsplit_once('-')?.1.parse().ok()?;
            let is_group = link == paths.rule_link(&Subject::Group(id));
            Some(if is_group {
                Grantee::Group(id)
            } else {
                Grantee::User(id)
            })
        };
        let earlier = paths.rule_links().into_iter().filter_map(grantee_of);
        earlier
            .filter(|grantee| self.iter().all(|rule| rule.grantee() != *grantee))
            .collect()
    }

    /// Returns the access of a socket's peer, given as a process and its id.
    pub(crate) async fn access_of(&self, peer: Option<(Process, i32)>) -> LocalAccess {
        let Some((mut process, pid)) = peer else {
            return LocalAccess::Refused;
        };
        if self
            .iter()
            .any(|rule| matches!(rule.subject, Subject::Pool { uid, .. } if uid == process.uid))
        {
            process.pool = tokio::task::spawn_blocking(move || Process::pool_of(pid))
                .await
                .unwrap_or_default();
        }
        self.decide(&process)
    }

    fn decide(&self, process: &Process) -> LocalAccess {
        let rule_of = |subject| self.iter().find(|rule| rule.subject == subject);
        match process
            .subjects(effective_user_id())
            .into_iter()
            .find_map(rule_of)
        {
            Some(rule) => LocalAccess::Rule(rule.clone()),
            None if process.is_owner(effective_user_id()) => LocalAccess::Owner,
            None => match self.sites.rule_for_process(process) {
                Some(rule) => LocalAccess::Rule(rule),
                None if self.is_empty() => LocalAccess::Group,
                None => LocalAccess::Refused,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str) -> Result<Rules, StartError> {
        let dir = tempfile::tempdir().unwrap();
        let paths = HostPaths::new(dir.path());
        std::fs::write(paths.rules(), text).unwrap();
        Rules::load(&HostConfig::new(dir.path()))
    }

    #[test]
    fn the_most_specific_rule_applies() {
        let rules = load("# web\ngroup:root=a\nuser:7001=b, c\n\npool:shop@7001=d").unwrap();
        let decide = |uid, groups: &[u32], pool: &str| match rules.decide(&Process {
            uid,
            groups: groups.to_vec(),
            pool: Some(pool.to_owned()),
        }) {
            LocalAccess::Rule(rule) => rule.roles.concat(),
            other => format!("{other:?}"),
        };
        assert_eq!(decide(7001, &[0], "shop"), "d");
        assert_eq!(decide(7001, &[0], "blog"), "bc");
        assert_eq!(decide(7002, &[5, 0], "shop"), "a");
        assert_eq!(decide(7002, &[5], "shop"), "Refused");
        assert_eq!(decide(0, &[0], "shop"), "Owner");
    }

    #[test]
    fn invalid_rules_are_refused() {
        let many = Vec::from_iter((0..=MAX_RULES).map(|gid| format!("group:{gid}=a"))).join("\n");
        for (text, reason) in [
            ("pool:shop=a", "NAME@USER"),
            ("pool:../x@7001=a", "slashes"),
            ("user:no-such-user=a", "does not exist"),
            ("user:root=a", "another user"),
            ("user:7001=", "1 to 16 roles"),
            ("user:7001=a\nuser:7001=b", "already have a rule"),
            (&many, "at most 64 rules"),
        ] {
            let error = load(text).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
