//! An access rule, which limits some processes of this host to the rights of some roles.
//!
//! An administrator writes one as `--local-access user:NAME=ROLE,…`, and may name a unix group or a PHP pool instead of
//! a user. The unix user of a linked site gets a rule too, whose roles change while the server runs.

use std::fmt;
use std::sync::Arc;

use cfgstore_client::host::Subject;
use cfgstore_mirror::acl::Grantee;
use cfgstore_os::{User, effective_user_id};
use cfgstore_store::WebRole;

use super::sync::Watched;

const MAX_ROLES_PER_RULE: usize = 16;
const MAX_SUBJECT_BYTES: usize = 100;
const SYNTAX_HINT: &str = "use user:NAME=ROLES, group:NAME=ROLES or pool:NAME@USER=ROLES";

/// An access rule, or the rule of a [site's user](super::site_users).
pub struct Rule {
    /// The unix user, group or PHP pool to which the rule applies.
    pub subject: Subject,
    /// The subject's name in the change log and the audit log.
    pub name: String,
    /// The roles from `--local-access`. The rule of a site's user has none.
    pub roles: Vec<String>,
    /// The roles for the sites of this user. They can change while connections are open.
    site_roles: Watched<Arc<[String]>>,
}

impl Rule {
    pub(crate) fn new(subject: Subject, name: String, roles: Vec<String>) -> Rule {
        Rule {
            subject,
            name,
            roles,
            site_roles: Watched::default(),
        }
    }

    pub(crate) fn site_roles(&self) -> Vec<String> {
        self.site_roles.get().to_vec()
    }

    pub(crate) fn set_site_roles(&self, roles: Vec<String>) {
        self.site_roles.set(roles.into());
    }

    /// Returns the rule's own roles, followed by those of its sites.
    pub fn all_roles(&self) -> Vec<String> {
        [&self.roles[..], &self.site_roles.get()].concat()
    }

    /// Returns a future that completes when the rule loses one of its site roles. A role that the rule gains after this
    /// call and then loses again also counts.
    pub(crate) fn wait_for_role_loss(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut changes = self.site_roles.watch();
        let mut known = changes.get();
        async move {
            // `wait_until` calls this for each new list, which is compared with the one before it.
            let has_lost = |present: &Arc<[String]>| {
                let former = std::mem::replace(&mut known, present.clone());
                former.iter().any(|role| !present.contains(role))
            };
            // `None` means that the rule was dropped, which withdraws no role.
            if changes.wait_until(has_lost).await.is_none() {
                std::future::pending().await
            }
        }
    }

    /// Parses `SUBJECT=ROLE,…`.
    pub(crate) fn parse(text: &str) -> Result<Rule, String> {
        let (subject, roles) = text.split_once('=').ok_or(SYNTAX_HINT)?;
        let (subject, name) = parse_subject(subject)?;
        // Refuse root (user id 0) and the server's own user, who can read all files despite any rule.
        if [0, effective_user_id()].map(Subject::User).contains(&subject) {
            return Err(
                "root and the user of cfgstored can read all its files; run the program as another user"
                    .to_owned(),
            );
        }

        let roles: Vec<String> = roles.split(',').map(|role| role.trim().to_owned()).collect();
        if roles.len() > MAX_ROLES_PER_RULE || roles.iter().any(String::is_empty) {
            return Err(format!(
                "name 1 to {MAX_ROLES_PER_RULE} roles, separated by commas"
            ));
        }
        Ok(Rule::new(subject, name.to_owned(), roles))
    }

    /// Returns the unix user or group that gets access to the rule's files.
    pub(crate) fn grantee(&self) -> Grantee {
        match self.subject {
            Subject::Pool { uid, .. } | Subject::User(uid) => Grantee::User(uid),
            Subject::Group(gid) => Grantee::Group(gid),
        }
    }
}

/// Returns the name under which the members confirm a role. That of a web server's user leaves out its list of closed
/// environments, so a new link costs the user no keys while the host waits for the members.
pub(crate) fn confirmed_name(role: &str) -> &str {
    match WebRole::parse(role) {
        Some(web_role) => web_role.name_without_list(),
        None => role,
    }
}

/// Parses the part of a rule before `=`. Returns the subject, and its name in the logs: `user:alice` is named `alice`,
/// `group:dev` is named `group:dev`, and `pool:www@alice` is named `www@alice`.
fn parse_subject(text: &str) -> Result<(Subject, &str), String> {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'/';
    if text.len() > MAX_SUBJECT_BYTES || !text.bytes().all(is_plain) {
        return Err(format!(
            "the part before = must be at most {MAX_SUBJECT_BYTES} ASCII characters, without spaces or slashes"
        ));
    }

    let uid_of = |user| User::id_of(user).ok_or("the unix user does not exist");
    match text.split_once(':').ok_or(SYNTAX_HINT)? {
        ("user", user) => Ok((Subject::User(uid_of(user)?), user)),
        ("group", group) => {
            let gid = cfgstore_os::group_id(group).ok_or("the unix group does not exist")?;
            Ok((Subject::Group(gid), text))
        }
        ("pool", pool_at_user) => {
            let (pool, user) = pool_at_user.split_once('@').ok_or(SYNTAX_HINT)?;
            let subject = Subject::Pool {
                name: pool.to_owned(),
                uid: uid_of(user)?,
            };
            Ok((subject, pool_at_user))
        }
        _ => Err(SYNTAX_HINT.to_owned()),
    }
}

/// Rules are equal if they apply to the same subject under the same name. Their roles do not count.
impl PartialEq for Rule {
    fn eq(&self, other: &Rule) -> bool {
        self.subject == other.subject && self.name == other.name
    }
}

impl Eq for Rule {}

impl fmt::Debug for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?} {:?}", self.subject, self.name, self.all_roles())
    }
}
