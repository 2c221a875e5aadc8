//! Computes the ranges of keys that a listing or a search visits: those below its prefix that the caller may read,
//! without the reserved keys in which cfgstore keeps its own records.

use bytes::Bytes;
use cfgstore_common::namespace::RESERVED_PREFIX;

use crate::data::keyspace::{after_reserved, end_of_prefix};

/// The smallest key. As the end of a range, it means the end of the key space.
const NUL_KEY: Bytes = Bytes::from_static(b"\0");

/// A range of keys that is not empty, in etcd's format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first key.
    pub start: Bytes,
    /// The exclusive end, or `\0` if there is none.
    pub end: Bytes,
}

impl Span {
    fn ends_after(&self, key: &[u8]) -> bool {
        self.end == NUL_KEY || key < &self.end[..]
    }

    /// Returns the keys that are at or after `start` and before `end`, if there are any.
    fn intersect(&self, start: &Bytes, end: &Bytes) -> Option<Span> {
        // `end` shortens this span only if it is a real bound, and lies before the span's own end.
        let is_cut = *end != NUL_KEY && self.ends_after(end);
        let part = Span {
            start: start.max(&self.start).clone(),
            end: if is_cut { end } else { &self.end }.clone(),
        };
        part.ends_after(&part.start).then_some(part)
    }

    /// Returns the keys from `start` on, if there are any.
    pub fn starting_at(&self, start: &Bytes) -> Option<Span> {
        self.intersect(start, &NUL_KEY)
    }

    /// Returns the keys after `key`, if there are any. The next possible key is `key` with a zero byte appended.
    pub(super) fn after(&self, key: &[u8]) -> Option<Span> {
        self.starting_at(&[key, b"\0"].concat().into())
    }

    /// Splits off a folder, such as `a/b/`. Returns the part of this span inside the folder, which must not be empty,
    /// and the part after the folder, if there is one.
    pub(super) fn split_at_folder(&self, folder: &Bytes) -> (Span, Option<Span>) {
        let end = end_of_prefix(folder);
        let inside = self.intersect(folder, &end);
        (
            inside.expect("the folder has a key of the span"),
            self.starting_at(&end),
        )
    }
}

/// Sorted spans that do not overlap.
#[derive(Debug)]
pub struct Spans(Vec<Span>);

impl Spans {
    /// Selects the keys with `prefix`, from `cursor` on, that are in one of the `readable` ranges. Those are etcd's
    /// `(key, range_end)` pairs in any order. Reserved keys are omitted unless the prefix names them.
    pub fn new(mut readable: Vec<(Bytes, Bytes)>, prefix: &Bytes, cursor: &Bytes) -> Spans {
        readable.sort();
        // `start` moves to the end of each span, so that overlapping ranges give no key twice.
        let mut start = prefix.max(cursor).clone().max(NUL_KEY);
        let end = end_of_prefix(prefix);

        let mut spans = Vec::new();
        for (key, range_end) in readable {
            let is_single_key = range_end.is_empty();
            let range = Span {
                end: if is_single_key {
                    [&key[..], b"\0"].concat().into()
                } else {
                    range_end
                },
                start: key,
            };
            let Some(span) = range.intersect(&start, &end) else {
                continue;
            };
            start = span.end.clone();

            if prefix.starts_with(RESERVED_PREFIX) {
                spans.push(span);
            } else {
                // Keep the parts before and after the reserved keys.
                spans.extend(span.intersect(&NUL_KEY, &Bytes::from_static(RESERVED_PREFIX)));
                spans.extend(span.starting_at(&after_reserved()));
            }

            // A span without an end leaves nothing for the later ranges.
            if start == NUL_KEY {
                break;
            }
        }
        Spans(spans)
    }
}

impl IntoIterator for Spans {
    type Item = Span;
    type IntoIter = std::vec::IntoIter<Span>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}
