//! The roles of some processes of this host.

use std::fmt;

use cfgstore_client::host::Subject;
use cfgstore_mirror::acl::Grantee;
use cfgstore_os::{User, effective_user_id};
use tokio::sync::watch;

const MAX_ROLES_PER_RULE: usize = 16;
const MAX_SUBJECT_BYTES: usize = 100;

/// An access rule, or the rule of a [site's user](super::site_users).
pub(crate) struct Rule {
    pub subject: Subject,
    /// The subject's name in the change log and the audit log.
    pub name: String,
    /// Those of `--local-access`. A site's user has none.
    pub roles: Vec<String>,
    /// These change while connections are open.
    site_roles: watch::Sender<Vec<String>>,
}

impl Rule {
    pub fn new(subject: Subject, name: String, roles: Vec<String>) -> Rule {
        Rule {
            subject,
            name,
            roles,
            site_roles: watch::Sender::default(),
        }
    }

    pub fn site_roles(&self) -> Vec<String> {
        self.site_roles.borrow().clone()
    }

    pub fn set_site_roles(&self, roles: Vec<String>) {
        self.site_roles.send_replace(roles);
    }

    pub fn all_roles(&self) -> Vec<String> {
        [&self.roles[..], &self.site_roles.borrow()].concat()
    }

    /// Completes when the rule loses a role that it has now, or gains later.
    pub fn withdrawal(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut changes = self.site_roles.subscribe();
        let mut known = changes.borrow().clone();
        async move {
            let has_lost = |now: &Vec<String>| {
                std::mem::replace(&mut known, now.clone())
                    .iter()
                    .any(|it| !now.contains(it))
            };
            if changes.wait_for(has_lost).await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Parses `SUBJECT=ROLE,…`.
    pub fn parse(text: &str) -> Result<Rule, String> {
        let syntax = "use user:NAME=ROLES, group:NAME=ROLES or pool:NAME@USER=ROLES";
        let (subject, roles) = text.split_once('=').ok_or(syntax)?;
        let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'/';
        if subject.len() > MAX_SUBJECT_BYTES || !subject.bytes().all(is_plain) {
            return Err(format!(
                "the part before = must be at most {MAX_SUBJECT_BYTES} ASCII characters, without spaces or slashes"
            ));
        }
        let uid = |name| User::id_of(name).ok_or("the unix user does not exist");
        let (subject, name) = match subject.split_once(':').ok_or(syntax)? {
            ("user", name) => (Subject::User(uid(name)?), name),
            ("group", name) => {
                let gid = cfgstore_os::group_id(name);
                (
                    Subject::Group(gid.ok_or("the unix group does not exist")?),
                    subject,
                )
            }
            ("pool", both) => {
                let (name, user) = both.split_once('@').ok_or(syntax)?;
                (
                    Subject::Pool {
                        name: name.to_owned(),
                        uid: uid(user)?,
                    },
                    both,
                )
            }
            _ => return Err(syntax.to_owned()),
        };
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

    pub fn grantee(&self) -> Grantee {
        match self.subject {
            Subject::Pool { uid, .. } | Subject::User(uid) => Grantee::User(uid),
            Subject::Group(gid) => Grantee::Group(gid),
        }
    }
}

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
