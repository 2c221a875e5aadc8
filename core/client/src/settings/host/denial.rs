//! Finds out why this process may not use a server's socket or mirror.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use cfgstore_os::effective_user_id;

use crate::{shell_word, sys};

const GROUP_BITS: u32 = 0o070;

/// Names the cause and the remedy after the system has denied access to `path`, which is a socket, a mirror's
/// directory or the link to one. It never advises the server's group, whose members can read every site's secrets.
pub fn explain_denial(path: &Path) -> String {
    explain_for_host(path) + cfgstore_os::container::entrypoint_advice()
}

fn explain_for_host(path: &Path) -> String {
    let user = sys::user_name(effective_user_id());
    let rule = format!(
        "for a site that this user runs, add --unix-user {user} to `sudo cfgctl env link`. For other keys, create a \
         role, give cfgstored a rule such as --local-access user:{user}=ROLE (also a line of the file local-access in \
         its data directory), and restart it. An administrator uses sudo"
    );
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let is_denied = |dir: &Path| {
        let entered = dir.join(".").metadata();
        entered.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    };
    let closed = path
        .ancestors()
        .filter(|dir| is_denied(dir))
        .last()
        .unwrap_or(&path);
    let Ok(found) = closed.metadata() else {
        return format!(
            "user {user} may not search a directory that {} leads through",
            closed.display()
        );
    };
    let (name, mode) = (closed.display(), found.mode() & 0o777);
    let word = shell_word(closed);
    let (owner, group) = (sys::user_name(found.uid()), cfgstore_os::group_name(found.gid()));
    let is_in_group = sys::group_ids().contains(&found.gid());
    let store = path.parent().unwrap_or(&path);

    if !closed.starts_with(store) || found.uid() == effective_user_id() {
        format!(
            "user {user} may not use {name}, which belongs to {owner}:{group} and has mode {mode:o}: change its owner \
             or mode, or choose another directory"
        )
    } else if sys::has_access_list(store) && mode & GROUP_BITS == 0 && closed == store {
        format!(
            "the mode {mode:o} of {name} disables the --local-access rules and the unix users of this host: restart cfgstored"
        )
    } else if sys::has_access_list(store) {
        format!(
            "this host has access rules or links with unix users, and none grants access to user {user}: {rule}"
        )
    } else if closed == store && (found.uid(), found.gid()) == (0, 0) {
        format!(
            "{name} belongs to root, as it does when root uses the store first: run `cfgctl stop --data-dir {word}` \
             and `chown -R {user}: {word}` as root"
        )
    } else if mode & GROUP_BITS != 0 && !is_in_group {
        format!("{name} is accessible only to user {owner} and the group {group}: {rule}")
    } else if closed == store && is_in_group {
        format!("{name} has mode {mode:o}, which excludes the group {group}: run `chmod 750 {word}`")
    } else if closed == store {
        format!("{name} has mode {mode:o}, which grants access only to user {owner}: {rule}")
    } else {
        format!(
            "cfgstored grants access to its group {group} only while authentication is disabled and the directory of its \
             socket has mode 750; otherwise, {rule}"
        )
    }
}
