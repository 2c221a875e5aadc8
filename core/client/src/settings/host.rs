//! Where cfgstore keeps its files on a host: which data directory a client uses by default, and the paths within it.
//!
//! The host's server, `cfgstored`, keeps its socket there, and links to its mirrors. A mirror is a copy of the keys in
//! shared memory. Besides the main one, each local access rule and each site's unix user has one with only the keys
//! that it may read.
//!
//! A local access rule gives a role to a unix user, a group or a php-fpm pool. A site is a web application that is
//! linked to an environment of variables. An agent is a `cfgstored` that holds no store itself, and follows the members
//! of a cluster. Clients may start agents too, each in a data directory of its own.

mod denial;
mod process;

use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_os::data_dir::{self, RULE_MIRROR, SITE_MIRROR};
use cfgstore_os::effective_user_id;

use crate::settings::address::MemberAddress;
pub use denial::explain_denial;
pub use process::{Process, Subject};

/// The usual place of mirrors.
pub const SHARED_MEMORY: &str = "/dev/shm";
/// The remedy for a [`shared_memory_fault`].
pub const SHARED_MEMORY_REMEDY: &str = "mount a writable tmpfs at /dev/shm (in Kubernetes, an emptyDir with \
    `medium: Memory`), or name a directory on a tmpfs in --mirror-dir and cfgstore.mirror_dir";

/// Returns a warning if [`SHARED_MEMORY`] is not writable and so cannot hold a mirror, and otherwise `None`.
pub fn shared_memory_fault() -> Option<String> {
    let error = rustix::fs::access(SHARED_MEMORY, rustix::fs::Access::WRITE_OK).err()?;
    Some(format!(
        "{SHARED_MEMORY} cannot be written: {error}. The mirror is therefore kept in the data directory, where a disk \
         makes changes slower and PHP's requests are not counted"
    ))
}

/// Returns the default data directory.
///
/// In this order: `$CFGSTORE_DATA_DIR`; `/var/lib/cfgstore` if it exists or the user is root;
/// `$XDG_DATA_HOME/cfgstore`; `$HOME/.local/share/cfgstore`; `/var/lib/cfgstore`. Empty variables and
/// relative paths in the XDG variables count as unset.
pub fn default_data_dir() -> PathBuf {
    resolve_data_dir(
        path_from_env,
        Path::new(SYSTEM_DATA_DIR).exists() || effective_user_id() == 0,
    )
}

/// Like [`default_data_dir`], for an agent that serves only this user. `/var/lib/cfgstore` is skipped if another user
/// controls it, because that user could replace the agent.
pub(crate) fn default_private_data_dir() -> PathBuf {
    match crate::settings::trust::check_private(Path::new(SYSTEM_DATA_DIR)) {
        Ok(()) => default_data_dir(),
        Err(_) => {
            let use_system = false;
            resolve_data_dir(path_from_env, use_system)
        }
    }
}

/// Returns the directory below which this user starts agents, if a package has provided a place for them. The
/// package's `/var/lib/cfgstore` belongs to its service, so clients cannot use that.
pub(crate) fn packaged_agents_dir() -> Option<PathBuf> {
    if data_dir_from_env().is_some() || !Path::new(AGENTS_DIR).is_dir() {
        return None;
    }
    let user = effective_user_id();
    let own = Path::new(AGENTS_DIR).join(user.to_string());
    // Root can create its folder there. Any other user has one only if an administrator has made it.
    Some(if user == 0 || own.is_dir() {
        own
    } else {
        default_private_data_dir()
    })
}

/// Lists the directories below which clients of the store in `store` may have started agents.
pub fn agent_roots(store: &Path) -> Vec<PathBuf> {
    let mut roots = vec![store.to_owned()];
    if store == Path::new(SYSTEM_DATA_DIR) {
        // A directory or an entry that cannot be read is skipped.
        let user_dirs = Path::new(AGENTS_DIR).read_dir().into_iter().flatten().flatten();
        roots.extend(user_dirs.map(|entry| entry.path()).chain(packaged_agents_dir()));
    }
    roots.sort_unstable();
    roots.dedup();
    roots
}

/// Returns the data directory that the environment names.
pub(crate) fn data_dir_from_env() -> Option<PathBuf> {
    path_from_env(DATA_DIR_VARIABLE)
}

pub(crate) fn path_from_env(name: &str) -> Option<PathBuf> {
    crate::settings::environment::variable(name)
        .filter(|value| !value.is_empty())
        .map(PathBuf::from)
}

const DATA_DIR_VARIABLE: &str = "CFGSTORE_DATA_DIR";
const SYSTEM_DATA_DIR: &str = "/var/lib/cfgstore";
/// The directory that a package provides for the agents that clients start, with a folder for each user id.
const AGENTS_DIR: &str = "/var/lib/cfgstore-agents";
/// The runtime directory of `cfgstored.service`, which systemd keeps while the service restarts or is stopped.
pub const SERVICE_DIR: &str = "/run/cfgstored";
/// The link that enables the service. Early in a boot, only this shows that the service is going to start.
const ENABLED_UNIT_LINK: &str = "/etc/systemd/system/multi-user.target.wants/cfgstored.service";
const SERVICE_USER: &str = "cfgstore";
/// The remedy for a missing server in a directory that [is meant for the service](HostPaths::is_meant_for_service).
pub const START_SERVICE_REMEDY: &str = "run `systemctl start cfgstored` as root";

/// Returns whether systemd starts the packaged service at each boot.
pub fn is_service_enabled() -> bool {
    Path::new(ENABLED_UNIT_LINK).exists() && cfgstore_os::container::runs_systemd()
}

/// Applies the order of [`default_data_dir`]. `use_system` says whether `/var/lib/cfgstore` comes before the user's own
/// directories.
fn resolve_data_dir(variable: impl Fn(&str) -> Option<PathBuf>, use_system: bool) -> PathBuf {
    if let Some(dir) = variable(DATA_DIR_VARIABLE) {
        return dir;
    }
    if use_system {
        return SYSTEM_DATA_DIR.into();
    }
    let absolute = |name| variable(name).filter(|path| path.is_absolute());
    if let Some(dir) = absolute("XDG_DATA_HOME") {
        return dir.join("cfgstore");
    }
    if let Some(home) = absolute("HOME") {
        return home.join(".local/share/cfgstore");
    }
    SYSTEM_DATA_DIR.into()
}

/// Returns the data directory of the agent for `members`: `data_dir/agents/` followed by 16 hexadecimal
/// digits. The digits are a hash of the sorted addresses, so programs that use the same members share one
/// agent.
pub fn agent_dir(data_dir: &Path, members: &[MemberAddress]) -> PathBuf {
    let name_of = |member: &MemberAddress| {
        let name = if member.tls {
            member.url()
        } else {
            member.authority()
        };
        name.to_ascii_lowercase()
    };
    let mut names: Vec<String> = members.iter().map(name_of).collect();
    names.sort_unstable();
    names.dedup();
    // The name must be the same in every version and language.
    let hash = cfgstore_common::fnv1a(names.join(",").as_bytes());
    data_dir.join(data_dir::AGENTS).join(format!("{hash:016x}"))
}

/// Names the command that gives `user` a place for agents, on a host with a package.
pub(crate) fn packaged_agent_advice(user: u32) -> Option<String> {
    Path::new(AGENTS_DIR).is_dir().then(|| {
        format!("run `install -d -m 700 -o {user} {AGENTS_DIR}/{user}` as root, and set no data directory")
    })
}

/// Returns advice for a failure in `dir`, if that lies in the user's home only because `/var/lib/cfgstore` does not
/// exist. The advice is the command that creates it, for the service or else for this user. The user of a web server can
/// rarely write to its home directory.
pub(crate) fn host_store_advice(dir: &Path) -> Option<String> {
    let is_default = data_dir_from_env().is_none() && dir.starts_with(default_data_dir());
    if !is_default || Path::new(SYSTEM_DATA_DIR).exists() || effective_user_id() == 0 {
        return None;
    }
    if HostPaths::new(SYSTEM_DATA_DIR).is_meant_for_service() {
        return Some(START_SERVICE_REMEDY.to_owned());
    }
    let user = cfgstore_os::User::name_of(effective_user_id());
    let group = cfgstore_os::group_name(rustix::process::getegid().as_raw());
    Some(format!(
        "run `install -d -m 700 -o {user} -g {group} {SYSTEM_DATA_DIR}` as root, and restart this program or php-fpm"
    ))
}

/// Paths within a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPaths {
    data_dir: PathBuf,
}

impl HostPaths {
    /// Creates the paths for `data_dir`.
    pub fn new(data_dir: impl Into<PathBuf>) -> HostPaths {
        HostPaths {
            data_dir: data_dir.into(),
        }
    }

    /// The data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Returns whether systemd runs the server of this directory. A client must then wait for it: a server that
    /// the client started during a restart would keep the service from starting.
    pub fn belongs_to_service(&self) -> bool {
        self.data_dir == Path::new(SYSTEM_DATA_DIR)
            && (Path::new(SERVICE_DIR).is_dir() || self.is_service_about_to_start())
    }

    /// Returns whether this is the directory of the packaged service, even if that is stopped or the directory is gone.
    /// It holds the master keys, so no advice may give it to another user.
    pub fn is_meant_for_service(&self) -> bool {
        self.data_dir == Path::new(SYSTEM_DATA_DIR) && cfgstore_os::User::named(SERVICE_USER).is_some()
    }

    /// Returns whether the service is about to start, as early in a boot: it is enabled, and its user owns the
    /// directory. Being enabled is not enough, because Debian's policy-rc.d can forbid the service's first start. Until
    /// the service has taken the directory over, clients therefore keep starting the server themselves.
    fn is_service_about_to_start(&self) -> bool {
        let is_service_user =
            |owner| cfgstore_os::User::named(SERVICE_USER).is_some_and(|user| user.uid == owner);
        is_service_enabled()
            && self
                .data_dir
                .metadata()
                .is_ok_and(|dir| is_service_user(dir.uid()))
    }

    /// Returns whether the host has created or joined a cluster.
    pub fn has_joined(&self) -> bool {
        data_dir::read_host_role(&self.data_dir).has_joined
    }

    /// Returns whether the host has joined, or its last server was an agent or had client URLs.
    pub fn is_networked(&self) -> bool {
        self.has_joined() || self.data_dir.join(data_dir::NETWORKED).exists()
    }

    /// Unix socket on which `cfgstored` serves this host.
    pub fn socket(&self) -> PathBuf {
        self.data_dir.join(data_dir::SOCKET)
    }

    /// File that `cfgstored` keeps locked while it runs.
    pub fn lock(&self) -> PathBuf {
        self.data_dir.join(data_dir::LOCK)
    }

    /// File that a client locks while it starts `cfgstored`.
    pub fn autostart_lock(&self) -> PathBuf {
        self.data_dir.join(data_dir::AUTOSTART_LOCK)
    }

    /// Symbolic link to the directory of the shared-memory mirror.
    pub fn mirror_link(&self) -> PathBuf {
        self.data_dir.join(data_dir::MIRROR)
    }

    /// Symbolic link to the mirror of the access rule for `subject`.
    pub fn rule_link(&self, subject: &Subject) -> PathBuf {
        self.data_dir.join(match subject {
            Subject::Pool { name, uid } => format!("{RULE_MIRROR}pool-{name}-{uid}"),
            Subject::User(uid) => format!("{RULE_MIRROR}user-{uid}"),
            Subject::Group(gid) => format!("{RULE_MIRROR}group-{gid}"),
        })
    }

    /// Lists the links of all access rules, if this process may list the directory.
    pub fn rule_links(&self) -> Vec<PathBuf> {
        let entries = self.data_dir.read_dir().into_iter().flatten().flatten();
        entries
            .map(|entry| entry.path())
            .filter(|link| Self::is_rule_link(link) && link.is_symlink())
            .collect()
    }

    fn is_rule_link(path: &Path) -> bool {
        (path.file_name()).is_some_and(|name| name.as_bytes().starts_with(RULE_MIRROR.as_bytes()))
    }

    /// Searches for the link to the mirror that this process should read in place of the `main` one.
    ///
    /// An access rule that applies to the process comes first. The mirror of a site's unix user only adds rights, so
    /// the process takes that one only if it may not enter the main mirror. `None` means that the process should read
    /// the main mirror.
    pub fn own_link(&self, main: Option<&Path>) -> Option<PathBuf> {
        let process = Process::current();
        if let Some(link) = self.rule_link_of(&process) {
            return Some(link);
        }

        let site_link = self.site_link(process.uid);
        if !site_link.exists() {
            return None;
        }
        let main = main.map_or_else(|| self.mirror_link(), Path::to_owned);
        denial::is_entry_denied(&main).then_some(site_link)
    }

    /// Searches for the link of the access rule that applies to a process.
    pub fn rule_link_of(&self, process: &Process) -> Option<PathBuf> {
        // The server's user owns the lock file.
        let server_user = self.lock().metadata().ok()?.uid();
        let subjects = process.subjects(server_user);
        subjects
            .iter()
            .map(|subject| self.rule_link(subject))
            .find(|link| link.is_symlink())
    }

    /// Symbolic link to the mirror of a site's unix user.
    pub fn site_link(&self, uid: u32) -> PathBuf {
        self.data_dir.join(format!("{SITE_MIRROR}{uid}"))
    }

    /// Lists the links of all sites' unix users, with those users, if this process may list the directory.
    pub fn site_links(&self) -> Vec<(u32, PathBuf)> {
        let entries = self.data_dir.read_dir().into_iter().flatten().flatten();
        entries
            .map(|entry| entry.path())
            .filter_map(|link| Some((user_of_site_link(&link)?, link)))
            .collect()
    }

    /// Lists the links to all mirrors but the main one.
    pub fn filtered_links(&self) -> Vec<PathBuf> {
        let mut links = self.rule_links();
        links.extend(self.site_links().into_iter().map(|(_, link)| link));
        links
    }

    /// Returns whether a path has the name of one of the [`HostPaths::filtered_links`]. It need not exist.
    pub fn is_filtered_link(path: &Path) -> bool {
        Self::is_rule_link(path) || user_of_site_link(path).is_some()
    }

    /// The list of the unix users of linked sites.
    pub fn site_users(&self) -> PathBuf {
        self.data_dir.join(data_dir::SITE_USERS)
    }

    /// Optional file with access rules, one on each line.
    pub fn rules(&self) -> PathBuf {
        self.data_dir.join(data_dir::RULES)
    }

    /// File with the permissions that an agent last received from the members.
    pub fn last_rights(&self) -> PathBuf {
        self.data_dir.join(data_dir::LAST_RIGHTS)
    }

    /// File with the addresses of the members that an agent last received.
    pub fn last_members(&self) -> PathBuf {
        self.data_dir.join(data_dir::LAST_MEMBERS)
    }

    /// Log file that receives the stderr of an autostarted `cfgstored`.
    pub fn log(&self) -> PathBuf {
        self.data_dir.join(data_dir::LOG)
    }

    /// The last copy of the mirror saved to disk.
    pub fn last_copy(&self) -> PathBuf {
        self.data_dir.join(data_dir::LAST_COPY)
    }
}

/// Returns the user id at the end of a link's name, if that is the name of a site's link.
fn user_of_site_link(link: &Path) -> Option<u32> {
    let name = link.file_name()?.to_str()?;
    name.strip_prefix(SITE_MIRROR)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_agent_directory_does_not_depend_on_member_order() {
        let directory = |text: &str| match crate::settings::address::Address::parse(text).unwrap() {
            crate::settings::address::Address::Agent(members) => agent_dir(Path::new("/d"), &members),
            other => panic!("{other:?}"),
        };
        assert_eq!(directory("agent:a:1"), Path::new("/d/agents/e661e41904a09e69"));
        assert_eq!(directory("agent:http://a:1,b"), directory("agent:B:2379, A:1/,b"));
        assert_ne!(directory("agent:a:1"), directory("agent:a:1,b"));
    }

    fn resolve(variables: &[(&str, &str)], use_system: bool) -> PathBuf {
        let lookup = |name: &str| {
            variables
                .iter()
                .find(|(key, _)| *key == name)
                .map(|(_, value)| PathBuf::from(value))
        };
        resolve_data_dir(lookup, use_system)
    }

    #[test]
    fn the_data_directory_is_found_in_the_documented_order() {
        let all = [
            ("CFGSTORE_DATA_DIR", "/d"),
            ("XDG_DATA_HOME", "/x"),
            ("HOME", "/h"),
        ];
        assert_eq!(resolve(&all, true), Path::new("/d"));
        assert_eq!(resolve(&all[1..], true), Path::new("/var/lib/cfgstore"));
        assert_eq!(resolve(&all[1..], false), Path::new("/x/cfgstore"));
        assert_eq!(resolve(&all[2..], false), Path::new("/h/.local/share/cfgstore"));
        assert_eq!(
            resolve(&[("XDG_DATA_HOME", "relative")], false),
            Path::new("/var/lib/cfgstore")
        );
    }
}
