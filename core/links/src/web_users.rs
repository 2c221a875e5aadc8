//! The unix users of the host's web servers, such as `www-data`.
//!
//! The members of the group [`GROUP`] administer the host's store. A *web user* is admitted in place of that
//! membership, with less: it gets the ordinary keys, and the variables of the links that name it or nobody.
//!
//! The file [`PATH`] has one name on each line. The packages write it at their first installation, and may list a user
//! that does not exist yet. It lies outside the data directory, so that it outlasts the loss of that.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use cfgstore_client::environment::Name;
use cfgstore_os::User;

use crate::Link;
use crate::site_users::{SiteUser, check_name};

/// The list of names.
pub const PATH: &str = "/etc/cfgstore/web-users";
/// The unix group of the store's administrators.
pub const GROUP: &str = "cfgstore";
/// The users that the packages list, and that earlier ones put into the group.
pub const USUAL_NAMES: [&str; 3] = ["www-data", "apache", "nginx"];
/// Each user has its own copy of the store's data in shared memory, which every write must update.
pub const MAX_USERS: usize = 16;
const MAX_FILE_BYTES: u64 = 64 << 10;

/// An existing user of the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebUser {
    /// The user id.
    pub uid: u32,
    /// The login name.
    pub name: String,
}

impl WebUser {
    /// Returns whether a link gives this user its variables, because it names the user or nobody.
    pub fn gets_variables_of(&self, link: &Link) -> bool {
        let is_this_user = |(name, _): (&str, bool)| name == self.name || name.parse() == Ok(self.uid);
        link.users().next().is_none() || link.users().any(is_this_user)
    }

    /// Returns the entry of the server's list that a link stands for, if it gives this user its variables.
    pub fn entry_for(&self, link: &Link) -> Option<SiteUser> {
        if !self.gets_variables_of(link) {
            return None;
        }
        Some(SiteUser {
            uid: self.uid,
            name: self.name.clone(),
            environment: link.environment().parse().ok()?,
            writes_variables: false,
        })
    }

    /// Returns the environments whose variables the links give to this user.
    pub fn own_environments(&self, links: &[Link]) -> BTreeSet<Name> {
        let entries = links.iter().filter_map(|link| self.entry_for(link));
        entries.map(|entry| entry.environment).collect()
    }

    /// Returns the environments whose links name only other users. This user gets none of their keys.
    pub fn closed_environments(&self, links: &[Link]) -> BTreeSet<Name> {
        let linked = BTreeSet::from_iter(links.iter().filter_map(|link| link.environment().parse().ok()));
        &linked - &self.own_environments(links)
    }
}

/// Returns the text of the file. A missing file counts as empty.
pub fn read_text() -> io::Result<String> {
    let mut bytes = Vec::new();
    match cfgstore_os::open_nonblocking(Path::new(PATH)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(String::new()),
        opened => opened?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?,
    };
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the names in the text of the file, up to the limit.
pub fn parse(text: &str) -> Vec<&str> {
    let lines = text.lines().map(str::trim);
    let names = lines.filter(|line| !line.starts_with('#') && check_name(line).is_ok());
    names.take(MAX_USERS).collect()
}

/// Returns whether a data directory is open to [`GROUP`]. The list applies only to such a server, and so to none that a
/// client has started, or that a user runs for itself.
pub fn applies_to(data_dir: &Path) -> bool {
    cfgstore_mirror::acl::group_may_search(data_dir)
        && data_dir
            .metadata()
            .is_ok_and(|folder| cfgstore_os::group_id(GROUP) == Some(folder.gid()))
}

/// Returns the web users of the server in a data directory. Root and the server's own user need no admission.
pub fn of_server(data_dir: &Path) -> io::Result<Vec<WebUser>> {
    let text = match read_text() {
        // Another store on this host must not report a file that does not concern it.
        Err(_) if !applies_to(data_dir) => return Ok(Vec::new()),
        text => text?,
    };
    let names = parse(&text);
    if names.is_empty() || !applies_to(data_dir) {
        return Ok(Vec::new());
    }

    let owner = data_dir.metadata()?.uid();
    let mut users = find_local(&names)?;
    users.retain(|user| user.uid != 0 && user.uid != owner);
    Ok(users)
}

/// Returns those of the named users that `/etc/passwd` has. The server asks once a second, also for names that do not
/// exist, so this leaves out a directory service such as LDAP, which could block it.
pub fn find_local(names: &[&str]) -> io::Result<Vec<WebUser>> {
    Ok(select(User::all_local()?, names))
}

/// Returns the first entry for each of the names, and for each id.
fn select(all: Vec<User>, names: &[&str]) -> Vec<WebUser> {
    let mut users: Vec<WebUser> = Vec::new();
    for User { uid, name, .. } in all {
        if names.contains(&name.as_str()) && users.iter().all(|user| user.uid != uid && user.name != name) {
            users.push(WebUser { uid, name });
        }
    }
    users
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_existing_users_count_and_their_number_is_limited() {
        let entries = [("www-data", 33), ("alias", 33), ("shop", 7)].map(|(name, uid)| User {
            uid,
            gid: uid,
            name: name.to_owned(),
            home: "/".to_owned(),
        });
        let names = parse("# shop\n www-data \n\napache\nalias\ntwo words");
        let users = select(entries.into(), &names);
        assert_eq!(Vec::from_iter(users.iter().map(|user| user.uid)), [33]);
        assert_eq!(parse(&"name\n".repeat(MAX_USERS + 1)).len(), MAX_USERS);
    }

    #[test]
    fn an_environment_is_closed_if_all_of_its_links_name_only_others() {
        let links = crate::file::parse(
            "/a = unnamed\n/b = own user:shop user:www-data\n/c = by-id writer:33\n/d = other user:shop\n\
             /e = mixed user:shop\n/f = /mixed/",
        );
        let user = WebUser {
            uid: 33,
            name: "www-data".to_owned(),
        };
        let closed = user.closed_environments(&links);
        assert_eq!(Vec::from_iter(closed.iter().map(Name::as_str)), ["other"]);
    }
}
