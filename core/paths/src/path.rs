//! The syntax of paths into documents. A name such as `database.pool.size` may be a key, or a path in the key
//! `database.pool` or `database`.
//!
//! Dots separate the segments, `\.` is a literal dot, and `\\` is a literal backslash.

use std::borrow::Cow;

/// Maximum number of shorter keys that are tried for one name.
pub const MAX_CANDIDATES: usize = 16;

/// Returns the part of `name` before its last unescaped dot, unless that part is empty.
#[inline]
pub fn parent(mut name: &[u8]) -> Option<&[u8]> {
    loop {
        name = &name[..name.iter().rposition(|&byte| byte == b'.')?];
        // The dot is escaped if an odd number of backslashes stands before it.
        if *name.last()? != b'\\' || name.iter().rev().take_while(|&&byte| byte == b'\\').count() % 2 == 0 {
            return Some(name);
        }
    }
}

/// Returns the keys in which `name` may be a path, each with that path. The longest key comes first.
///
/// For `a.b.c`, these are the key `a.b` with the path `c`, and the key `a` with the path `b.c`.
#[inline]
pub fn documents(name: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    std::iter::successors(parent(name), |key| parent(key))
        .take(MAX_CANDIDATES)
        .map(move |key| (key, &name[key.len() + 1..]))
}

/// Returns the keys that may hold the value of `name`: the name itself, and then its [`documents`].
#[inline]
pub fn keys(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::once(name).chain(documents(name).map(|(key, _)| key))
}

/// Returns the segments of a path without their escapes. There is at least one.
#[inline]
pub fn segments(path: &[u8]) -> impl Iterator<Item = Cow<'_, [u8]>> {
    let mut rest = Some(path);
    std::iter::from_fn(move || {
        let path = rest?;
        let (segment, end) = match path.iter().position(|byte| matches!(byte, b'.' | b'\\')) {
            None => (Cow::Borrowed(path), path.len()),
            Some(end) if path[end] == b'.' => (Cow::Borrowed(&path[..end]), end),
            Some(_) => unescape_first(path),
        };
        rest = path.get(end + 1..);
        Some(segment)
    })
}

/// Returns the first segment of a path without its escapes, and the position at which it ends.
#[cold]
fn unescape_first(path: &[u8]) -> (Cow<'static, [u8]>, usize) {
    let mut name = Vec::with_capacity(path.len());
    let mut rest = path;
    loop {
        match rest {
            [] | [b'.', ..] => return (name.into(), path.len() - rest.len()),
            // An escape yields its second byte. Any other byte, including a lone backslash, stands for itself.
            [b'\\', byte @ (b'.' | b'\\'), tail @ ..] | [byte, tail @ ..] => {
                name.push(*byte);
                rest = tail;
            }
        }
    }
}

/// Returns the position in a list that a segment names. As in PHP's arrays, `01` and `+1` name none.
pub fn index(segment: &[u8]) -> Option<usize> {
    match segment {
        b"0" | [b'1'..=b'9', ..] => str::from_utf8(segment).ok()?.parse().ok(),
        _ => None,
    }
}
