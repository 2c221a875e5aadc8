//! Names of users and groups, and access control lists, for error messages.

use std::ffi::{CStr, CString, c_char, c_int};
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr;

/// Returns the name of a user, or its id if it has none.
pub(crate) fn user_name(id: u32) -> String {
    name_of(id, libc::getpwuid_r, |user| user.pw_name)
}

/// Returns the name of a group, or its id if it has none.
pub(crate) fn group_name(id: u32) -> String {
    name_of(id, libc::getgrgid_r, |group| group.gr_name)
}

type LookUp<T> = unsafe extern "C" fn(u32, *mut T, *mut c_char, usize, *mut *mut T) -> c_int;

fn name_of<T>(id: u32, look_up: LookUp<T>, name: fn(&T) -> *mut c_char) -> String {
    let mut strings: Vec<c_char> = vec![0; 64 << 10];
    let (mut entry, mut found) = (MaybeUninit::uninit(), ptr::null_mut());
    // SAFETY: all pointers are valid for their sizes. Afterwards `found` is null or points to the filled entry,
    // whose name is a C string in `strings`.
    let name = unsafe {
        look_up(
            id,
            entry.as_mut_ptr(),
            strings.as_mut_ptr(),
            strings.len(),
            &raw mut found,
        );
        found.as_ref().map(|found| CStr::from_ptr(name(found)))
    };
    name.map_or_else(|| id.to_string(), |name| name.to_string_lossy().into_owned())
}

/// Returns whether a file has an access control list. This needs no permission for the file itself.
pub(crate) fn has_access_list(path: &Path) -> bool {
    CString::new(path.as_os_str().as_bytes()).is_ok_and(|path| {
        // SAFETY: both strings end with NUL, and a size of 0 makes the call write nothing.
        unsafe {
            libc::getxattr(
                path.as_ptr(),
                c"system.posix_acl_access".as_ptr(),
                ptr::null_mut(),
                0,
            ) > 0
        }
    })
}
