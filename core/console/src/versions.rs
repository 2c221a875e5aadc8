//! Compares versions of a value field by field, for two views of the console: the table that shows environments side by
//! side, and the *blame*, which names the change that has set each field.
//!
//! The values come from users, and the work happens in a server. So a document whose paths would take too much memory
//! is treated like plain text.

use std::collections::HashMap;

use cfgstore_client::blame_versions;
use cfgstore_client::documents::{Difference, Value as Document, diff};
use serde_json::{Value, json};

/// The limit on the total size of a document's paths, such as `db.host`, as a multiple of its own size. Each path
/// repeats the names above it, so the paths can be far longer than their document.
const MAX_PATH_BYTES_PER_BYTE: usize = 32;
/// Once this many different documents are known, further values are compared only by their bytes.
const MAX_COMPARED_DOCUMENTS: usize = 16;

/// Parses a value. Returns `None` if it is no document, or if its paths are too long.
fn parse_document(text: &str) -> Option<Document> {
    let document = Document::of_stored(text.as_bytes()).ok()?;
    if total_path_bytes(&document, 0) > MAX_PATH_BYTES_PER_BYTE * text.len() {
        return None;
    }
    Some(document)
}

/// Estimates the total size of the paths of a value and all its parts. `own_bytes` is the length of the value's own
/// path. A member adds a dot and its name to that, and an array's item is counted as two more bytes.
fn total_path_bytes(value: &Document, own_bytes: usize) -> usize {
    let child_bytes: usize = match value {
        Document::Array(items) => items
            .iter()
            .map(|item| total_path_bytes(item, own_bytes + 2))
            .sum(),
        Document::Object(members) => members
            .iter()
            .map(|(name, member)| total_path_bytes(member, own_bytes + name.len() + 1))
            .sum(),
        _ => 0,
    };
    own_bytes + child_bytes
}

/// Returns for each value the index of the first equal value: `a, b, a` gives `0, 1, 0`. Documents that differ only in
/// the order of their fields are equal.
pub(crate) fn first_equal_indexes(values: &[&[u8]]) -> Vec<usize> {
    let mut first_by_bytes = HashMap::new();
    let mut distinct = DistinctDocuments::default();
    let mut firsts = Vec::with_capacity(values.len());
    for (index, &value) in values.iter().enumerate() {
        let first = first_by_bytes
            .entry(value)
            .or_insert_with(|| distinct.find_or_add(index, value));
        firsts.push(*first);
    }
    firsts
}

/// The different documents so far, each with the index of its first occurrence.
#[derive(Default)]
struct DistinctDocuments(Vec<(usize, Document)>);

impl DistinctDocuments {
    /// Returns the index of an equal document, or the value's own `index` if none is found.
    fn find_or_add(&mut self, index: usize, value: &[u8]) -> usize {
        if self.0.len() >= MAX_COMPARED_DOCUMENTS {
            return index;
        }
        let Some(new) = std::str::from_utf8(value).ok().and_then(parse_document) else {
            return index;
        };

        for (known_index, known) in &self.0 {
            if diff(known, &new).iter().all(Difference::is_order) {
                return *known_index;
            }
        }
        self.0.push((index, new));
        index
    }
}

/// Returns each field's path and value, and the index of the change that has set it, or `None` if there are no fields.
/// `changes` has the newest change first, each with the key's version and, if that is still kept, the value before it.
pub(crate) fn blame_fields(value: &str, changes: &[(i64, Option<String>)]) -> Option<Value> {
    let current = parse_document(value)?;
    if !current.is_nested() || current.is_sealed() {
        return None;
    }

    // The value before a change is `None` if it is no longer kept, and `Some(None)` if `parse_document` refuses it.
    let versions = changes
        .iter()
        .map(|(version, before)| (*version, before.as_deref().map(parse_document)));
    let fields = blame_versions(&current, versions).into_iter();
    Some(
        fields
            .map(|field| json!([field.path, field.value.to_json(), field.change]))
            .collect(),
    )
}
