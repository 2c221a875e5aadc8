//! System calls that the standard library lacks.

use std::ffi::{CStr, CString};
use std::net::IpAddr;
use std::ptr;

/// Returns the name that DNS or the hosts file has for `address`. It blocks.
pub(crate) fn host_name(address: IpAddr) -> Option<String> {
    let text = CString::new(address.to_string()).ok()?;
    let mut found = ptr::null_mut();
    // SAFETY: `text` ends with NUL, service and hints may be null, and `found` is writable.
    if unsafe { libc::getaddrinfo(text.as_ptr(), ptr::null(), ptr::null(), &mut found) } != 0 {
        return None;
    }
    let mut name = [0_u8; libc::NI_MAXHOST as usize];
    // SAFETY: after a success, `found` points to at least one entry. `name` has the stated length.
    let status = unsafe {
        libc::getnameinfo(
            (*found).ai_addr,
            (*found).ai_addrlen,
            name.as_mut_ptr().cast(),
            libc::NI_MAXHOST,
            ptr::null_mut(),
            0,
            libc::NI_NAMEREQD,
        )
    };
    // SAFETY: the list comes from `getaddrinfo` and is not used again.
    unsafe { libc::freeaddrinfo(found) };
    let name = CStr::from_bytes_until_nul(&name).ok()?.to_str().ok()?;
    (status == 0).then(|| name.trim_end_matches('.').to_ascii_lowercase())
}

/// Returns whether this process may trust its environment. A less privileged user controls that of a program
/// that is setuid or setgid, or has file capabilities.
pub fn is_environment_trusted() -> bool {
    // SAFETY: the call has no preconditions.
    unsafe { libc::getauxval(libc::AT_SECURE) == 0 }
}
