//! Paths into documents: if no key is named `database.host`, it means `host` in the key `database`.
//!
//! In a path, `\.` is a literal dot and `\\` is a literal backslash.

use ext_php_rs::types::Zval;

use crate::engine::zval;

/// Maximum number of keys that are tried for one name.
pub const MAX_CANDIDATES: usize = 16;

/// Returns the part of `name` before its last unescaped dot, unless that part is empty.
#[inline]
pub fn parent(mut name: &[u8]) -> Option<&[u8]> {
    loop {
        name = &name[..name.iter().rposition(|&byte| byte == b'.')?];
        if *name.last()? != b'\\' || name.iter().rev().take_while(|&&byte| byte == b'\\').count() % 2 == 0 {
            return Some(name);
        }
    }
}

/// Returns the value at `path` in a document.
#[inline]
pub fn walk<'a>(mut value: &'a Zval, mut path: &[u8]) -> Option<&'a Zval> {
    loop {
        let array = zval::as_array(value)?;
        let Some(mut end) = path.iter().position(|byte| matches!(byte, b'.' | b'\\')) else {
            return zval::find(array, path);
        };
        if path[end] == b'.' {
            value = zval::find(array, &path[..end])?;
        } else {
            let name;
            (name, end) = unescape_first(path);
            value = zval::find(array, &name)?;
        }
        match path.get(end + 1..) {
            Some(rest) => path = rest,
            None => return Some(value),
        }
    }
}

/// Returns the first segment of a path without its escapes, and the position at which it ends.
#[cold]
fn unescape_first(path: &[u8]) -> (Vec<u8>, usize) {
    let mut name = Vec::with_capacity(path.len());
    let mut rest = path;
    loop {
        match rest {
            [] | [b'.', ..] => return (name, path.len() - rest.len()),
            [b'\\', byte @ (b'.' | b'\\'), tail @ ..] | [byte, tail @ ..] => {
                name.push(*byte);
                rest = tail;
            }
        }
    }
}
