//! Finds the paths that only root can change.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use cfgstore_os::effective_user_id;

const MAX_SYMLINKS: u32 = 16;

/// Returns whether this process may use a program or its settings. Root uses only what no other user can change.
pub fn is_safe_to_use(path: &Path) -> bool {
    effective_user_id() != 0 || is_controlled_by_root(path)
}

/// Returns whether no user but root can change what a path leads to.
pub fn is_controlled_by_root(path: &Path) -> bool {
    is_controlled(path, MAX_SYMLINKS)
}

/// Returns whether no user but root can make a path lead elsewhere. What it names may belong to anybody, or be missing.
pub fn is_fixed_by_root(path: &Path) -> bool {
    let existing_folder = path
        .ancestors()
        .skip(1)
        .find(|folder| folder.symlink_metadata().is_ok());
    is_controlled_by_root(path) || (!path.is_symlink() && existing_folder.is_some_and(is_controlled_by_root))
}

fn is_controlled(path: &Path, symlinks_left: u32) -> bool {
    let is_safe = |part: &Path| {
        let Ok(found) = part.symlink_metadata() else {
            return false;
        };
        if found.uid() != 0 {
            return false;
        }
        if found.is_symlink() {
            let target = part.read_link().map(|target| part.with_file_name(target));
            return symlinks_left > 0 && target.is_ok_and(|target| is_controlled(&target, symlinks_left - 1));
        }

        // In a sticky directory, others can add entries but not replace those of root.
        let protects_entry = part != path && found.mode() & libc::S_ISVTX != 0;
        protects_entry || !has_other_writers(part, &found)
    };
    path.is_absolute() && path.ancestors().all(is_safe)
}

/// With an access control list, the group's mode stands for every user and group in that list.
fn has_other_writers(path: &Path, found: &Metadata) -> bool {
    let has_list = || rustix::fs::lgetxattr(path, "system.posix_acl_access", &mut [0_u8; 0][..]).is_ok();
    let group_writes = found.mode() & 0o020 != 0;
    found.mode() & 0o002 != 0 || (group_writes && (found.gid() != 0 || has_list()))
}
