//! Explains why the system has denied this process the socket or the mirror of the host's server. The mirror is its
//! copy of the keys in shared memory.
//!
//! "Permission denied" alone does not say what to do. So this file finds the directory that is closed, and concludes
//! the cause from its owner, its mode and its access list (the POSIX ACL).

use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use cfgstore_os::effective_user_id;

use super::{HostPaths, SERVICE_USER};
use crate::message::Message;
use crate::{shell_word, sys};

const GROUP_BITS: u32 = 0o070;

/// Names the cause and the remedy after the system has denied access to `path`, which is a socket, a mirror's directory
/// or the link to one. The remedy is never to join the server's unix group, because that group can read the secrets of
/// all applications on the host.
pub fn explain_denial(path: &Path) -> Message {
    explain_for_host(path).followed_by("", cfgstore_os::container::entrypoint_advice().into())
}

/// Returns whether this process is denied entry to a directory.
pub(super) fn is_entry_denied(dir: &Path) -> bool {
    // Looking up `.` in a directory needs the permission to search it.
    let entered = dir.join(".").metadata();
    entered.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
}

fn explain_for_host(path: &Path) -> Message {
    let user = sys::user_name(effective_user_id());
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());

    // The outermost directory that cannot be entered is to blame, or else the path itself.
    let denied_path = path
        .ancestors()
        .filter(|dir| is_entry_denied(dir))
        .last()
        .unwrap_or(&path);
    let Ok(metadata) = denied_path.metadata() else {
        return cause!(
            "user {user} may not search a directory that {} leads through",
            denied_path.display()
        );
    };

    let data_dir = path.parent().unwrap_or(&path);
    DenialCause::find(denied_path, &metadata, data_dir).message(&user, denied_path, &metadata)
}

/// The reason why this user is denied a directory or a socket.
#[derive(Clone, Copy)]
enum DenialCause {
    /// It lies above the data directory, or belongs to this user, so the server has not closed it.
    OrdinaryPermissions,
    /// The data directory has an access list, but a mode without rights for the group disables that list.
    AccessListDisabled,
    /// The access list has no entry for this user.
    NotInAccessList,
    /// Root has created the data directory, by using the store first.
    CreatedByRoot,
    /// It is open to a group to which this user does not belong.
    NotInGroup,
    /// This user is in the data directory's group, but the mode excludes that group.
    GroupExcluded,
    /// The data directory is open only to its owner.
    OwnerOnly,
    /// The server has closed its socket or mirror to its group.
    ClosedByServer,
}

impl DenialCause {
    /// `metadata` is that of `denied_path`, the path that is to blame.
    fn find(denied_path: &Path, metadata: &Metadata, data_dir: &Path) -> DenialCause {
        let is_in_group = sys::group_ids().contains(&metadata.gid());
        let is_open_to_group = metadata.mode() & GROUP_BITS != 0;
        let is_data_dir = denied_path == data_dir;

        if !denied_path.starts_with(data_dir) || metadata.uid() == effective_user_id() {
            DenialCause::OrdinaryPermissions
        } else if sys::has_access_list(data_dir) {
            if is_data_dir && !is_open_to_group {
                DenialCause::AccessListDisabled
            } else {
                DenialCause::NotInAccessList
            }
        } else if is_data_dir && metadata.uid() == 0 && metadata.gid() == 0 {
            DenialCause::CreatedByRoot
        } else if is_open_to_group && !is_in_group {
            DenialCause::NotInGroup
        } else if is_data_dir && is_in_group {
            DenialCause::GroupExcluded
        } else if is_data_dir {
            DenialCause::OwnerOnly
        } else {
            DenialCause::ClosedByServer
        }
    }

    fn message(self, user: &str, denied_path: &Path, metadata: &Metadata) -> Message {
        let name = denied_path.display();
        let quoted_path = shell_word(denied_path);
        let mode = metadata.mode() & 0o777;
        let owner = sys::user_name(metadata.uid());
        let group = cfgstore_os::group_name(metadata.gid());
        let how_to_grant = cause!(
            "for a site that this user runs, run `sudo cfgctl env setup ENVIRONMENT DIR`, or add \
             --unix-user {user} to `sudo cfgctl env link`"
        )
        .hint_after(
            ". ",
            format!(
                "For the user of nginx or Apache, run `sudo cfgctl env admit {user}`. For chosen keys, \
                 create a role, give cfgstored a rule such as --local-access user:{user}=ROLE (also a line \
                 of the file local-access in its data directory), and restart it. An administrator uses \
                 sudo"
            ),
        );

        match self {
            DenialCause::OrdinaryPermissions => cause!(
                "user {user} may not use {name}, which belongs to {owner}:{group} and has mode {mode:o}"
            )
            .hint_after(": ", "change its owner or mode, or choose another directory"),
            DenialCause::AccessListDisabled => cause!(
                "the mode {mode:o} of {name} disables the --local-access rules and the unix users of this \
                 host"
            )
            .hint_after(": ", "restart cfgstored"),
            DenialCause::NotInAccessList => cause!(
                "this host has access rules, links with unix users or web users, and none grants access to \
                 user {user}"
            )
            .because(how_to_grant),
            DenialCause::CreatedByRoot => {
                let is_for_service = HostPaths::new(denied_path).is_meant_for_service();
                let user = if is_for_service { SERVICE_USER } else { user };
                cause!("{name} belongs to root, as it does when root uses the store first").hint_after(
                    ": ",
                    format!(
                        "run `cfgctl stop --data-dir {quoted_path}` and `chown -R {user}: {quoted_path}` as \
                         root"
                    ),
                )
            }
            DenialCause::NotInGroup => {
                cause!("{name} is accessible only to user {owner} and the group {group}")
                    .because(how_to_grant)
            }
            DenialCause::GroupExcluded => {
                cause!("{name} has mode {mode:o}, which excludes the group {group}")
                    .hint_after(": ", format!("run `chmod 750 {quoted_path}`"))
            }
            DenialCause::OwnerOnly => {
                cause!("{name} has mode {mode:o}, which grants access only to user {owner}")
                    .because(how_to_grant)
            }
            DenialCause::ClosedByServer => cause!(
                "cfgstored grants access to its group {group} only while authentication is disabled and the \
                 directory of its socket has mode 750"
            )
            .hint(format!("otherwise, {how_to_grant}")),
        }
    }
}
