//! Parses what a `GET kv/…` of Consul's API asks for, and renders the body of its answer.

use bytes::Bytes;

use super::entry::{KvEntry, render_all, render_text};
use crate::request::Query;
use crate::response::Refusal;

/// The form of the answer.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Shape {
    /// One entry as JSON.
    Entry,
    /// Only the bytes of one value, with `?raw`.
    Raw,
    /// All entries below a prefix, with `?recurse`.
    Entries,
    /// Only their names, with `?keys`. They are cut after this separator unless it is empty.
    Names(String),
}

/// A parsed read. A *name* is a key as Consul's clients see it.
#[derive(Debug)]
pub(super) struct Question<'a> {
    /// A name, or for a list the beginning of the names.
    pub name: &'a [u8],
    pub shape: Shape,
}

impl Shape {
    pub fn is_list(&self) -> bool {
        matches!(self, Shape::Entries | Shape::Names(_))
    }

    pub fn separator(&self) -> &[u8] {
        match self {
            Shape::Names(separator) => separator.as_bytes(),
            _ => b"",
        }
    }
}

impl<'a> Question<'a> {
    pub fn parse(name: &'a str, query: &Query) -> Result<Question<'a>, Refusal> {
        // Consul also accepts the misspelling of its first releases.
        query.allow(&["recurse", "keys", "raw", "separator", "seperator"])?;
        let shape = if query.has("keys") {
            let separator = query.get("separator").or(query.get("seperator"));
            Shape::Names(separator.unwrap_or_default().to_owned())
        } else if query.has("recurse") {
            Shape::Entries
        } else if name.is_empty() {
            return Err(missing_name());
        } else if query.has("raw") {
            Shape::Raw
        } else {
            Shape::Entry
        };
        let name = name.as_bytes();
        Ok(Question { name, shape })
    }

    /// Renders the body of the answer, or returns `None` if there are no entries.
    pub fn body(&self, entries: &[KvEntry]) -> Option<Bytes> {
        let first = entries.first()?;
        let mut json = String::new();
        match &self.shape {
            // The value is a part of a larger buffer, which the cache must not keep.
            Shape::Raw => return Some(Bytes::copy_from_slice(&first.value)),
            Shape::Entry | Shape::Entries => render_all(entries, &mut json, KvEntry::render),
            Shape::Names(separator) => {
                let mut names = Vec::from_iter(
                    entries
                        .iter()
                        .map(|entry| self.cut_at_separator(&entry.name, separator)),
                );
                names.dedup();
                render_all(&names, &mut json, |name, json| render_text(name, json));
            }
        }
        Some(json.into_bytes().into_boxed_slice().into())
    }

    /// Cuts a name after the first separator that follows the question's prefix. With the prefix `a/` and the separator
    /// `/`, the name `a/b/c` becomes `a/b/`.
    fn cut_at_separator<'n>(&self, name: &'n [u8], separator: &str) -> &'n [u8] {
        if separator.is_empty() {
            return name;
        }
        let mut start = self.name.len();
        // A name need not be UTF-8. Its valid parts are searched as `str`, because that takes linear time, which a
        // plain search in bytes would not.
        for chunk in name[start..].utf8_chunks() {
            if let Some(found) = chunk.valid().find(separator) {
                return &name[..start + found + separator.len()];
            }
            start += chunk.valid().len() + chunk.invalid().len();
        }
        name
    }
}

pub(super) fn missing_name() -> Refusal {
    Refusal::bad("Missing key name")
}
