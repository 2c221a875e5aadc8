//! Parses what a `GET kv/…` of Consul's API asks for, and renders the body of its answer.

use bytes::Bytes;

use super::entry::{KvEntry, render_array, render_string};
use crate::request::Query;
use crate::response::ApiError;

/// The form of the answer.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ResponseFormat {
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
pub(super) struct KvQuery<'a> {
    /// A name, or for a list the beginning of the names.
    pub name: &'a [u8],
    pub format: ResponseFormat,
}

impl ResponseFormat {
    pub fn is_list(&self) -> bool {
        matches!(self, ResponseFormat::Entries | ResponseFormat::Names(_))
    }

    pub fn separator(&self) -> &[u8] {
        match self {
            ResponseFormat::Names(separator) => separator.as_bytes(),
            _ => b"",
        }
    }
}

impl<'a> KvQuery<'a> {
    pub fn parse(name: &'a str, query: &Query) -> Result<KvQuery<'a>, ApiError> {
        // Consul also accepts the misspelling of its first releases.
        query.check_parameters(&["recurse", "keys", "raw", "separator", "seperator"])?;
        let format = if query.has("keys") {
            let separator = query.get("separator").or(query.get("seperator"));
            ResponseFormat::Names(separator.unwrap_or_default().to_owned())
        } else if query.has("recurse") {
            ResponseFormat::Entries
        } else if name.is_empty() {
            return Err(missing_name_error());
        } else if query.has("raw") {
            ResponseFormat::Raw
        } else {
            ResponseFormat::Entry
        };
        let name = name.as_bytes();
        Ok(KvQuery { name, format })
    }

    /// Renders the body of the answer, or returns `None` if there are no entries.
    pub fn render_body(&self, entries: &[KvEntry]) -> Option<Bytes> {
        let first = entries.first()?;
        let mut json = String::new();
        match &self.format {
            // The value is a part of a larger buffer, which the cache must not keep.
            ResponseFormat::Raw => return Some(Bytes::copy_from_slice(&first.value)),
            ResponseFormat::Entry | ResponseFormat::Entries => {
                render_array(entries, &mut json, KvEntry::render)
            }
            ResponseFormat::Names(separator) => {
                let mut names = Vec::from_iter(
                    entries
                        .iter()
                        .map(|entry| self.cut_at_separator(&entry.name, separator)),
                );
                names.dedup();
                render_array(&names, &mut json, |name, json| render_string(name, json));
            }
        }
        Some(json.into_bytes().into_boxed_slice().into())
    }

    /// Cuts a name after the first separator that follows the query's prefix. With the prefix `a/` and the separator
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

pub(super) fn missing_name_error() -> ApiError {
    ApiError::bad_request("Missing key name")
}
