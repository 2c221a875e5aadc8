//! Looks up the host's users and groups through libc, which also knows those from sources such as LDAP.
//!
//! The crate nix gives up on an entry beyond 1 MiB, such as a group with 50,000 members, and then also on all later
//! groups in `/etc/group`.

use std::ffi::{CStr, CString, c_char, c_int};
use std::io;
use std::mem::MaybeUninit;

/// An entry of the user database.
#[derive(Debug)]
pub struct User {
    /// The user id.
    pub uid: u32,
    /// The id of the primary group.
    pub gid: u32,
    /// The login name.
    pub name: String,
    /// The home directory.
    pub home: String,
}

impl User {
    /// Finds a user by its id.
    pub fn with_id(uid: u32) -> Option<User> {
        look_up(uid, libc::getpwuid_r, User::from_passwd)
    }

    /// Finds a user by its name.
    pub fn named(name: &str) -> Option<User> {
        look_up(
            CString::new(name).ok()?.as_ptr(),
            libc::getpwnam_r,
            User::from_passwd,
        )
    }

    /// Returns the name of a user, or its id if it has none.
    pub fn name_of(uid: u32) -> String {
        User::with_id(uid).map_or_else(|| uid.to_string(), |user| user.name)
    }

    /// Finds the id of a user that is given by its name or id.
    pub fn id_of(name: &str) -> Option<u32> {
        name.parse().ok().or_else(|| Some(User::named(name)?.uid))
    }

    /// Returns the users in `/etc/passwd`. It asks no directory service such as LDAP, which may block or be too large
    /// to list.
    pub fn all_local() -> io::Result<Vec<User>> {
        let passwd = std::fs::read("/etc/passwd")?;
        Ok(Vec::from_iter(
            String::from_utf8_lossy(&passwd)
                .lines()
                .filter_map(User::from_line),
        ))
    }

    fn from_line(line: &str) -> Option<User> {
        let [name, _password, uid, gid, _comment, home, ..] = Vec::from_iter(line.split(':'))[..] else {
            return None;
        };
        Some(User {
            // The highest id is `-1`, which means "no user" in system calls.
            uid: uid.parse().ok().filter(|uid| *uid != u32::MAX)?,
            gid: gid.parse().ok()?,
            name: name.to_owned(),
            home: home.to_owned(),
        })
    }

    fn from_passwd(entry: &libc::passwd) -> User {
        User {
            uid: entry.pw_uid,
            gid: entry.pw_gid,
            name: copy_c_string(entry.pw_name),
            home: copy_c_string(entry.pw_dir),
        }
    }
}

/// Returns the effective user id of this process.
pub fn effective_user_id() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Finds a group by its name or id.
pub fn group_id(name: &str) -> Option<u32> {
    let id = name.parse().ok();
    let name = CString::new(name).ok()?;
    id.or_else(|| look_up(name.as_ptr(), libc::getgrnam_r, |group| group.gr_gid))
}

/// Returns the name of a group, or its id if it has none.
pub fn group_name(gid: u32) -> String {
    look_up(gid, libc::getgrgid_r, |group| copy_c_string(group.gr_name)).unwrap_or_else(|| gid.to_string())
}

/// Returns the users who have a group as a supplementary one.
pub fn group_members(gid: u32) -> Vec<String> {
    let members = |group: &libc::group| {
        if group.gr_mem.is_null() {
            return Vec::new();
        }
        // SAFETY: `look_up` has filled the entry, whose list ends with a null pointer.
        let names = (0..).map(|index| unsafe { group.gr_mem.add(index).read_unaligned() });
        names
            .take_while(|name| !name.is_null())
            .map(copy_c_string)
            .collect()
    };
    look_up(gid, libc::getgrgid_r, members).unwrap_or_default()
}

/// Copies a C string from an entry. A null pointer gives an empty string.
fn copy_c_string(field: *mut c_char) -> String {
    if field.is_null() {
        return String::new();
    }
    // SAFETY: the callers pass a field of the entry that `look_up` has filled, which is a C string.
    unsafe { CStr::from_ptr(field) }.to_string_lossy().into_owned()
}

/// The signature of `getpwuid_r` and its relatives: the key, the entry to fill, a buffer for its strings, the size of
/// that buffer, and the place for a pointer to the result.
type LookupFn<K, T> = unsafe extern "C" fn(K, *mut T, *mut c_char, usize, *mut *mut T) -> c_int;

/// Calls a function of the family of `getpwuid_r`, and converts its entry with `convert` while the entry's strings
/// exist.
fn look_up<K: Copy, T, R>(key: K, call: LookupFn<K, T>, convert: fn(&T) -> R) -> Option<R> {
    // `ERANGE` means that the buffer is too small, so the call is retried once with a larger one. A group's entry may
    // need that, because it lists all members.
    for size in [64 << 10, 4 << 20] {
        let mut strings: Vec<c_char> = vec![0; size];
        let mut entry = MaybeUninit::uninit();
        let mut found = std::ptr::null_mut();
        // SAFETY: the key is a number or a C string, and all pointers are valid for their sizes. Afterwards `found`
        // is null or points to the filled entry, whose strings are in `strings`.
        unsafe {
            let code = call(
                key,
                entry.as_mut_ptr(),
                strings.as_mut_ptr(),
                size,
                &raw mut found,
            );
            if code != libc::ERANGE {
                return found.as_ref().map(convert);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_needs_all_fields_and_a_real_id() {
        let user = User::from_line("www-data:x:33:34::/var/www:/usr/sbin/nologin").unwrap();
        assert_eq!((user.name.as_str(), user.uid, user.gid), ("www-data", 33, 34));
        for line in [
            "",
            "nginx",
            "nginx:x:101",
            "nginx:x:id:1::/:",
            "nginx:x:4294967295:1::/:",
        ] {
            assert!(User::from_line(line).is_none(), "{line}");
        }
    }

    #[test]
    fn accounts_are_found_by_name_and_by_id() {
        assert_eq!(User::with_id(0).unwrap().name, "root");
        assert_eq!(User::named("root").unwrap().uid, 0);
        assert!(User::named("no such user").is_none() && User::named("root\0").is_none());
        assert_eq!(
            (group_id("root"), group_id("4000000000")),
            (Some(0), Some(4_000_000_000))
        );
        assert_eq!(group_id("no such group"), None);
        assert_eq!([group_name(0), group_name(4_000_000_000)], ["root", "4000000000"]);
    }
}
