//! POSIX access control lists, with which the owner of a file admits other users without being root.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::io::Errno;

/// Permission to read a file or to list a directory.
pub const READ: u16 = 4;
/// Permission to write a file or to connect to a socket.
pub const WRITE: u16 = 2;
/// Permission to use the entries of a directory by name.
pub const SEARCH: u16 = 1;

// The format is that of `linux/posix_acl_xattr.h`.
const ATTRIBUTE: &str = "system.posix_acl_access";
const MAX_ATTRIBUTE_BYTES: usize = 64 << 10;
const VERSION: [u8; 4] = 2_u32.to_le_bytes();

/// The tag and the id of an entry. The kernel requires the entries in this order.
type Key = (u16, u32);

const OWNER: Key = (0x01, u32::MAX);
const USER_TAG: u16 = 0x02;
const OWNING_GROUP: Key = (0x04, u32::MAX);
const GROUP_TAG: u16 = 0x08;
const MASK: Key = (0x10, u32::MAX);
const OTHERS: Key = (0x20, u32::MAX);

/// A unix user or group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grantee {
    /// A user id.
    User(u32),
    /// A group id.
    Group(u32),
}

impl Grantee {
    fn key(self) -> Key {
        match self {
            Grantee::User(id) => (USER_TAG, id),
            Grantee::Group(id) => (GROUP_TAG, id),
        }
    }
}

/// Adds `permissions` for `grantees`. The permissions of all other users stay as they are.
///
/// # Errors
/// Fails if this process does not own the file, or if its file system has no access control lists.
pub fn grant(path: &Path, grantees: impl IntoIterator<Item = Grantee>, permissions: u16) -> io::Result<()> {
    let entries = effective_entries(path)?;
    if entries
        .values()
        .all(|granted| granted & permissions == permissions)
    {
        return Ok(());
    }
    write(path, entries, grantees, permissions)
}

/// Removes the entries of `grantees` that have exactly `permissions`. Others were not made by [`grant`] alone.
///
/// # Errors
/// See [`grant`].
pub fn revoke(path: &Path, grantees: &[Grantee], permissions: u16) -> io::Result<()> {
    let mut entries = effective_entries(path)?;
    let before = entries.len();
    entries.retain(|key, granted| {
        *granted != permissions || grantees.iter().all(|grantee| grantee.key() != *key)
    });
    if entries.len() == before {
        return Ok(());
    }
    write(path, entries, [], 0)
}

/// Replaces all permissions with those of `mode` and those of one grantee.
pub(crate) fn set(path: &Path, mode: u32, grantee: Grantee, permissions: u16) -> io::Result<()> {
    write(path, entries_of_mode(mode), [grantee], permissions)
}

fn write(
    path: &Path,
    mut entries: BTreeMap<Key, u16>,
    grantees: impl IntoIterator<Item = Grantee>,
    permissions: u16,
) -> io::Result<()> {
    for grantee in grantees {
        *entries.entry(grantee.key()).or_default() |= permissions;
    }
    let mask = masked(&mut entries).fold(0, |mask, granted| mask | *granted);
    // Without a mask, the kernel turns the list back into a mode, so that `chmod` reaches the group again.
    if entries.keys().any(|(tag, _)| [USER_TAG, GROUP_TAG].contains(tag)) {
        entries.insert(MASK, mask);
    }
    let mut bytes = VERSION.to_vec();
    for ((tag, id), granted) in entries {
        bytes.extend(tag.to_le_bytes());
        bytes.extend(granted.to_le_bytes());
        bytes.extend(id.to_le_bytes());
    }
    Ok(setxattr(path, ATTRIBUTE, &bytes, XattrFlags::empty())?)
}

/// Returns whether the group of a directory may search it. With a list, the mode does not show this.
pub fn group_may_search(path: &Path) -> bool {
    effective_entries(path).is_ok_and(|entries| entries[&OWNING_GROUP] & SEARCH != 0)
}

/// Returns whether no user but the file's owner and `user` has `permission`.
pub(crate) fn is_limited_to(path: &Path, user: u32, permission: u16) -> bool {
    effective_entries(path).is_ok_and(|entries| {
        entries
            .iter()
            .all(|(key, granted)| granted & permission == 0 || [OWNER, (USER_TAG, user)].contains(key))
    })
}

fn entries_of_mode(mode: u32) -> BTreeMap<Key, u16> {
    [(OWNER, 6), (OWNING_GROUP, 3), (OTHERS, 0)]
        .map(|(key, shift)| (key, (mode >> shift) as u16 & 7))
        .into()
}

/// Returns the entries after applying and removing the mask.
fn effective_entries(path: &Path) -> io::Result<BTreeMap<Key, u16>> {
    let mut entries = entries_of_mode(path.metadata()?.mode());
    let mut bytes = vec![0; MAX_ATTRIBUTE_BYTES];
    let size = match getxattr(path, ATTRIBUTE, &mut bytes[..]) {
        Err(Errno::NODATA | Errno::NOTSUP) => 0,
        size => size?,
    };
    for entry in bytes[..size]
        .strip_prefix(&VERSION)
        .unwrap_or_default()
        .chunks_exact(8)
    {
        let u16_at = |at: usize| u16::from_le_bytes([entry[at], entry[at + 1]]);
        let id = u32::from_le_bytes([entry[4], entry[5], entry[6], entry[7]]);
        entries.insert((u16_at(0), id), u16_at(2));
    }
    if let Some(mask) = entries.remove(&MASK) {
        masked(&mut entries).for_each(|granted| *granted &= mask);
    }
    Ok(entries)
}

/// Iterates over the permissions that the mask limits.
fn masked(entries: &mut BTreeMap<Key, u16>) -> impl Iterator<Item = &mut u16> {
    entries.range_mut((USER_TAG, 0)..MASK).map(|(_, granted)| granted)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_last_revocation_removes_the_list() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::set_permissions(&dir, PermissionsExt::from_mode(0o700)).unwrap();
        grant(dir.path(), [Grantee::User(7)], SEARCH).unwrap();
        revoke(dir.path(), &[Grantee::User(7)], SEARCH).unwrap();
        assert_eq!(
            getxattr(dir.path(), ATTRIBUTE, &mut [0_u8; 0][..]),
            Err(Errno::NODATA)
        );
    }

    #[test]
    fn a_grant_widens_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let chmod = |mode| std::fs::set_permissions(&dir, PermissionsExt::from_mode(mode)).unwrap();
        chmod(0o750);
        grant(dir.path(), [Grantee::User(7)], SEARCH).unwrap();
        assert!(group_may_search(dir.path()));
        // This clears only the mask, which the next grant sets again.
        chmod(0o700);
        grant(dir.path(), [Grantee::Group(8)], SEARCH).unwrap();
        assert!(!group_may_search(dir.path()));
        let entries = effective_entries(dir.path()).unwrap();
        assert_eq!((entries[&(USER_TAG, 7)], entries[&(GROUP_TAG, 8)]), (0, SEARCH));
    }
}
