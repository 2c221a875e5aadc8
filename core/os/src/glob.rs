//! Expands shell patterns with glob(3), as php-fpm and nginx do for their `include` lines.

use std::ffi::{CStr, CString, OsStr, c_int};
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Returns the sorted paths that match a pattern. It fails if a directory cannot be read.
pub fn glob(pattern: &Path) -> io::Result<Vec<PathBuf>> {
    expand(pattern, libc::GLOB_ERR)
}

/// Like [`glob`], but skips the directories that cannot be read.
pub fn glob_readable(pattern: &Path) -> Vec<PathBuf> {
    expand(pattern, 0).unwrap_or_default()
}

fn expand(pattern: &Path, flags: c_int) -> io::Result<Vec<PathBuf>> {
    let pattern = CString::new(pattern.as_os_str().as_bytes())?;
    let mut found = MaybeUninit::<libc::glob_t>::zeroed();
    // SAFETY: the pattern is a C string, and a zeroed struct is a valid empty result. The call stores `gl_pathc` C
    // strings, which are copied before they are freed.
    unsafe {
        let status = libc::glob(pattern.as_ptr(), flags, None, found.as_mut_ptr());
        let error = io::Error::last_os_error();
        let found = found.assume_init_mut();
        let path = |index| OsStr::from_bytes(CStr::from_ptr(*found.gl_pathv.add(index)).to_bytes()).into();
        let paths = (0..found.gl_pathc).map(path).collect();
        libc::globfree(found);
        match status {
            0 | libc::GLOB_NOMATCH => Ok(paths),
            _ => Err(error),
        }
    }
}
