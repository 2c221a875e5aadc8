//! Finds out whether only root can change a path. Root must not run a program, or load its settings, if another user
//! could have replaced the file or any folder or symbolic link on the way to it.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use cfgstore_os::effective_user_id;

const MAX_SYMLINKS: u32 = 16;

/// Returns whether this process may use a program or its settings. Root uses only what no other user can change.
pub fn is_safe_to_use(path: &Path) -> bool {
    effective_user_id() != 0 || is_controlled_by_root(path)
}

/// Returns whether only root can change the file or folder at a path, and every folder and symbolic link on the way to
/// it. A relative or missing path does not count.
pub fn is_controlled_by_root(path: &Path) -> bool {
    is_controlled_within_depth(path, MAX_SYMLINKS)
}

/// Returns whether only root can make a path lead elsewhere. Unlike with [`is_controlled_by_root`], the file or folder
/// at its end may belong to anybody, or be missing.
pub fn can_only_root_redirect(path: &Path) -> bool {
    let existing_folder = path
        .ancestors()
        .skip(1)
        .find(|folder| folder.symlink_metadata().is_ok());
    is_controlled_by_root(path) || (!path.is_symlink() && existing_folder.is_some_and(is_controlled_by_root))
}

fn is_controlled_within_depth(path: &Path, symlinks_left: u32) -> bool {
    let is_safe = |part: &Path| {
        let Ok(metadata) = part.symlink_metadata() else {
            return false;
        };
        if metadata.uid() != 0 {
            return false;
        }
        if metadata.is_symlink() {
            let target = part.read_link().map(|target| part.with_file_name(target));
            return symlinks_left > 0
                && target.is_ok_and(|target| is_controlled_within_depth(&target, symlinks_left - 1));
        }

        // In a sticky directory such as `/tmp`, others can add entries but not replace those of root. That suffices for
        // a folder on the way, but not for the path itself.
        let protects_entry = part != path && metadata.mode() & libc::S_ISVTX != 0;
        protects_entry || !has_other_writers(part, &metadata)
    };
    path.is_absolute() && path.ancestors().all(is_safe)
}

/// Returns whether a user other than root can write to a file or folder of root's.
fn has_other_writers(path: &Path, metadata: &Metadata) -> bool {
    // Root's own group may write. With an access control list, however, the group's mode stands for every user and
    // group in that list. The empty buffer only asks whether the list exists.
    let has_acl = || rustix::fs::lgetxattr(path, "system.posix_acl_access", &mut [0_u8; 0][..]).is_ok();
    let all_write = metadata.mode() & 0o002 != 0;
    let group_writes = metadata.mode() & 0o020 != 0;
    all_write || (group_writes && (metadata.gid() != 0 || has_acl()))
}
