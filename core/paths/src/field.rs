//! Decides which field of a document a path names.
//!
//! The *nested* reading of a path takes each segment as one member. If that finds nothing, several segments may together
//! be the name of one member. So `ini.session.name` finds the 1 in `{"ini":{"session.name":1}}`. Shorter names are
//! tried first, from the left.
//!
//! The functions work on any representation of a document. `open` turns a value into something in which members can be
//! looked up, and returns `None` for a scalar. `member` looks one name up.

use std::borrow::Cow;

use crate::json::MAX_DEPTH;
use crate::path;

/// Maximum number of segments that are joined into the name of one member. A name with more dots needs escapes.
pub const MAX_JOINED_SEGMENTS: usize = 64;

/// Returns the value at `path`.
#[inline]
pub fn find<V: Copy, C>(
    root: V,
    path: &[u8],
    open: impl Fn(V) -> Option<C>,
    member: impl Fn(&C, &[u8]) -> Option<V>,
) -> Option<V> {
    let step = |value, (depth, segment): (usize, Cow<[u8]>)| {
        member(&open(value).filter(|_| depth < MAX_DEPTH)?, &segment)
    };
    let nested = path::segments(path).enumerate().try_fold(root, step);
    if nested.is_some() || !path.contains(&b'.') {
        return nested;
    }
    let segments = Vec::from_iter(path::segments(path));
    Trail::follow(root, &segments, MAX_JOINED_SEGMENTS, open, member).found()
}

/// The values through which a path leads, as far as a document has them.
pub(crate) struct Trail<V> {
    /// The values that contain `last`, from the document itself inwards.
    pub parents: Vec<V>,
    pub last: V,
    /// The name of `last` in its parent.
    pub name: Vec<u8>,
    /// The number of segments at the end of the path that the document lacks.
    pub missing: usize,
}

/// A value whose members are being tried.
struct Level<V, C> {
    value: V,
    container: C,
    /// The segments from `start` to `end` make up `name`, which was tried last.
    start: usize,
    end: usize,
    name: Vec<u8>,
}

impl<V: Copy> Trail<V> {
    /// Returns the first trail that uses the most segments. A name consists of at most `max_joined` of them.
    ///
    /// The names that lead to a value determine how many segments are used, so no value is opened twice.
    #[cold]
    pub fn follow<C>(
        root: V,
        segments: &[Cow<[u8]>],
        max_joined: usize,
        open: impl Fn(V) -> Option<C>,
        member: impl Fn(&C, &[u8]) -> Option<V>,
    ) -> Trail<V> {
        let enter = |value, start| {
            open(value).map(|container| Level {
                value,
                container,
                start,
                end: start,
                name: Vec::new(),
            })
        };
        let mut best = Trail {
            parents: Vec::new(),
            last: root,
            name: Vec::new(),
            missing: segments.len(),
        };

        let mut levels = Vec::from_iter(enter(root, 0));
        while let Some(level) = levels.last_mut() {
            if level.end == segments.len() || level.end - level.start == max_joined {
                levels.pop();
                continue;
            }
            if level.end > level.start {
                level.name.push(b'.');
            }
            level.name.extend_from_slice(&segments[level.end]);
            level.end += 1;
            let Some(value) = member(&level.container, &level.name) else {
                continue;
            };

            let used = level.end;
            let missing = segments.len() - used;
            if missing < best.missing {
                best = Trail {
                    name: level.name.clone(),
                    parents: levels.iter().map(|level| level.value).collect(),
                    last: value,
                    missing,
                };
            }
            if missing == 0 {
                break;
            }
            if levels.len() < MAX_DEPTH {
                levels.extend(enter(value, used));
            }
        }
        best
    }

    /// Returns the value at the end of the path, if the document has it.
    pub fn found(&self) -> Option<V> {
        (self.missing == 0).then_some(self.last)
    }
}
