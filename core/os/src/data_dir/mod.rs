//! Names every file in the data directory of a host's server. [`commit_staged`] replaces some of them in a crash-safe
//! way.
//!
//! Each file belongs to the store (such as its log) or to the host (such as its socket). A restore or a move to another
//! cluster sets the store's files aside, and keeps the host's. So every file needs a line in the table below, which
//! `tests/operations/join/test_data_directory.py` compares with real data directories.
//!
//! A *member* is a server that holds a replica of the store. An *agent* is the server of an application host, which has
//! joined a cluster but holds no replica. Both publish a *mirror*, a copy of the store in shared memory that local
//! programs read.

mod switch;

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

pub use switch::{
    Error, ReplaceScope, StagingPurpose, commit_staged, complete_switch, create_staging_dir,
    is_switch_pending,
};

/// Declares a constant for each file, and the table `FILES` of their owners. A line has the owner, the constant, the
/// file's name and its description.
macro_rules! files {
    ($($owner:ident $constant:ident $name:literal $content:literal;)*) => {
        $(#[doc = $content] pub const $constant: &str = $name;)*
        const FILES: &[(Owner, &str)] = &[$((Owner::$owner, $name)),*];
    };
}

// A name that ends with a hyphen is a prefix.
files! {
    Store IDENTITY "identity" "The ids of a member. It exists from the member's first start.";
    Store WAL "wal" "The write-ahead log, or the file that [`remove_wal_marker`] removes.";
    Store SNAPSHOT "snapshot" "The snapshots up to which the log is purged.";
    Store CHECKPOINT "checkpoint" "A copy of a small state, which speeds up a restart.";
    Store PROGRESS "progress" "How far the member has applied its log.";
    Store DEADLINES "deadlines" "The deadlines of leases.";
    Store SCRUBBED "scrubbed" "The last redaction that has left the files.";
    Store REPAIR "repair-" "Restricts the vote of a member whose log was damaged.";
    Store HOSTS "hosts" "The hosts that have reported to the members.";
    Store MASTER_KEYS "master-keys" "The keys that protect the secrets of environments.";
    Store SAVED_MASTER_KEYS "recovery-key-saved" "Has an empty file for each file of master keys that a saved recovery key covers.";
    Store COPIED_BACKUP "copied-backup" "The newest revision that a backup on another machine has.";
    Store UNRECORDED_REVEALS "unrecorded-reveals" "Marks a member that still has to report a gap in the record of reveals.";
    Store CLUSTER "cluster" "The role, key and certificates of a host that has joined.";
    Store LAST_COPY "last.snap" "The last copy of the mirror.";
    Store LAST_KEYS "last.keys" "The data keys that an agent was granted.";
    Store LAST_MEMBERS "last.members" "The members that the cluster last listed to an agent.";
    Store LAST_RIGHTS "last.rights" "The permissions that apply to an agent's last copy and to a seed.";
    Store LEFT "left" "Marks a host that has left its cluster, until its new store exists.";
    Store FRESH_START "fresh-start" "Marks a host after `cfgctl start-fresh`, until its new store exists.";
    Store LOST_BACKUP_HOOK "lost-backup-hook" "Marks a store that was restored from a member with `--on-backup`.";
    Store STARTED_EMPTY "started-empty" "Marks a store that serves no data, because it was created in place of an earlier one.";
    Store AWAITS_CLUSTER "awaits-cluster" "Marks a store that serves no data, because it was created with `--require-membership`.";
    Host SOCKET "cfgstore.sock" "The socket for local programs.";
    Host LOCK "lock" "Locked by the running server.";
    Host AUTOSTART_LOCK "autostart.lock" "Locked by a client that starts the server.";
    Host LOCK_HOLDERS "lock-holders" "Each holder of a lock locks a part of this file, to show that it lives.";
    Host HELD_LOCKS "held-locks" "The locks that a stopping server hands over.";
    Host NETWORKED "networked" "Marks a server that has client URLs or is an agent, so that its store is not private.";
    Host KNOWN_CLUSTERS "known-clusters" "The CAs, members and token ids with which a program compares its join token.";
    Host RESTORE_TOKEN "restore-token" "The token with which a member joins the cluster that another one is restoring.";
    Host CONSOLE "console" "The settings of `cfgctl ui enable`.";
    Host MIRROR "mirror" "The link to the mirror.";
    Host RULE_MIRROR "mirror-for-" "The link to the mirror of an access rule.";
    Host RULES "local-access" "The access rules.";
    Host LAST_RULES "last.rules" "The roles of the access rules at the last start.";
    Host SITE_MIRROR "mirror-of-user-" "The link to the mirror of a site's unix user.";
    Host SITE_USERS "site-users" "The unix users of linked sites.";
    Host SAVED "saved" "The last values and the keys of the linked environments, for a start without the server, and those that a restore has displaced.";
    Host PRIVATE_COPIES "private-copies" "The same for the server of a container. No program reads them.";
    Host OVERRIDES "overrides" "The values of `cfgctl env override`.";
    Host LINKED_PROCESSES "linked-processes" "Beside the socket. The locks on it say which variables each process has.";
    Host EARLIER_PROCESSES "earlier-processes" "Beside the socket. The commands that `cfgctl env link` has found running.";
    Host FLAGS "cfgstored.yaml" "The flags of a server that a client starts.";
    Host LOG "cfgstored.log" "The log of such a server.";
    Host OLD_LOG "cfgstored.log.old" "Its previous log.";
    Host HOOKS "hooks" "The last change that each hook has handled.";
    Host HOOK_TMP "hook-tmp" "The temporary files of hooks and health checks, where `/tmp` is read-only.";
    Host REGISTRATIONS "registrations-1" "The host's instances of services.";
    Host SELF_SIGNED "fixtures" "Self-signed certificates, where etcd puts them.";
    Host AGENTS "agents" "The data directories of the agents that clients start.";
    Host AGENTS_OF_USER "agents-" "The same for another user.";
    Host CONTAINER "container-" "The data directory of the agent of `cfgctl entrypoint`.";
    Host STAGED "staged" "The folders of [`create_staging_dir`].";
    Host SET_ASIDE "set-aside" "Earlier stores, in numbered folders.";
}

/// The file in [`CLUSTER`] that is written last, and so shows that the folder is complete.
pub const NODE: &str = "node.json";

/// Decides whether a file is set aside when the store is replaced (`Store`), or stays (`Host`).
#[derive(Clone, Copy, PartialEq)]
enum Owner {
    Store,
    Host,
}

/// Returns the owner of a file in the data directory, or `None` for an unknown name. A temporary file that a crash has
/// left, such as `identity.new`, has the owner of its target.
fn file_owner(name: &str) -> Option<Owner> {
    let name = name.trim_end_matches(".tmp").trim_end_matches(".new");
    let matches = |known: &str| name == known || (known.ends_with('-') && name.starts_with(known));
    FILES
        .iter()
        .find(|(_, known)| matches(known))
        .map(|(owner, _)| *owner)
}

/// The role of a host, as its data directory shows it. A member that has joined has both properties.
#[derive(Clone, Copy, Debug)]
pub struct HostRole {
    /// Whether a member or a single host has started here.
    pub has_store: bool,
    /// Whether the host has created a cluster, or joined one with a token.
    pub has_joined: bool,
}

/// Reads the host's role from its data directory. This works for every user who may enter the directory, although only
/// the server's user can look inside [`CLUSTER`].
pub fn read_host_role(data_dir: &Path) -> HostRole {
    let cluster = data_dir.join(CLUSTER);
    HostRole {
        has_store: data_dir.join(IDENTITY).exists(),
        // The test for the file fails if this user may not enter the folder. The folder alone counts then.
        has_joined: cluster.is_dir() && cluster.join(NODE).try_exists().unwrap_or(true),
    }
}

/// Returns whether the directory has a write-ahead log. Without one, a member that starts there begins empty.
pub fn has_log(data_dir: &Path) -> bool {
    let mut files = data_dir.join(WAL).read_dir().into_iter().flatten().flatten();
    files.any(|file| {
        file.path()
            .extension()
            .is_some_and(|extension| extension == "wal")
    })
}

/// Returns the default directory for the backups of a data directory.
pub fn default_backup_dir(data_dir: &Path) -> PathBuf {
    let data_dir = std::path::absolute(data_dir).unwrap_or_default();
    let name = data_dir.file_name().unwrap_or_default().display();
    if data_dir == Path::new("/var/lib/cfgstore") {
        return "/var/backups/cfgstore".into();
    }
    data_dir.with_file_name(format!("{name}-backups"))
}

/// Removes the empty file at [`WAL`] that releases before 0.7.0 left on an application host. A store needs a folder there.
pub fn remove_wal_marker(data_dir: &Path) {
    let is_set = false;
    set_marker_file(&data_dir.join(WAL), is_set);
}

/// Creates or removes a marker file: an empty file whose existence is a flag.
pub fn set_marker_file(file: &Path, is_set: bool) {
    // Errors are ignored, because a full disk must not stop the server. Only a regular file is removed, so
    // `remove_wal_marker` never deletes a real write-ahead log, which is a folder.
    if is_set {
        let _ = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(file);
    } else if file.is_file() {
        let _ = fs::remove_file(file);
    }
}

/// Fails unless the disk has room for the small files, such as those of an identity.
pub fn check_free_space(data_dir: &Path) -> Result<(), Error> {
    const MIN_BYTES: u64 = 64 << 10;
    let Ok(mut file_system) = rustix::fs::statvfs(data_dir) else {
        return Ok(());
    };
    // root may also use the reserved blocks.
    if crate::effective_user_id() == 0 {
        file_system.f_bavail = file_system.f_bfree;
    }

    let lacks_bytes = crate::free_bytes(&file_system).is_some_and(|free| free < MIN_BYTES);
    // A file system without a limit on inodes reports a total of 0.
    let lacks_inodes = file_system.f_files > 0 && file_system.f_ffree == 0;
    if lacks_bytes || lacks_inodes {
        return Err(Error(data_dir.to_owned(), rustix::io::Errno::NOSPC.into()));
    }
    Ok(())
}

/// Deletes the files of a store that [`commit_staged`] would set aside, except for its master keys. Errors are ignored,
/// because the switch still sets aside any file that remains.
pub fn discard_store(data_dir: &Path) {
    for entry in data_dir.read_dir().into_iter().flatten().flatten() {
        let name = entry.file_name();
        if name != MASTER_KEYS && name.to_str().and_then(file_owner) == Some(Owner::Store) {
            let _ = fs::remove_file(entry.path()).or_else(|_| fs::remove_dir_all(entry.path()));
        }
    }
}
