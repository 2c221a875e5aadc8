//! Sets or removes the value at a path, such as `pool.size`, in a JSON document.
//!
//! The document is edited as text, and every other byte stays. So its layout, its order and the digits of its numbers
//! survive.
//!
//! A path consists of *segments*, which dots separate. The parser returns each part of the document as a slice of it,
//! so the address of a slice gives the range of bytes to replace.

use std::ops::Range;

use crate::field::{MAX_JOINED_SEGMENTS, Trail};
use crate::json::{self, Container, Item, MAX_DEPTH};
use crate::path;

/// Why a document was not changed. No message quotes a value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    /// The stored value is not JSON.
    #[error("its value is not JSON; {hint}", hint = self.hint())]
    NotJson,
    /// The new value is not JSON.
    #[error("the new value is not JSON; {hint}", hint = self.hint())]
    ValueNotJson,
    /// A segment is empty or not UTF-8.
    #[error("a part of the path is empty or not UTF-8; {hint}", hint = self.hint())]
    BadSegment,
    /// The path leads through a string, number, boolean or null. The field is the segment that it lacks.
    #[error(
        "the value that should contain {0:?} is neither an object nor a list; {hint}",
        hint = self.hint()
    )]
    Scalar(String),
    /// A segment is not a position in a list, nor the one after its end.
    #[error("{segment:?} is not a position in a list of {length} items; {hint}", hint = self.hint())]
    OutsideList {
        /// The segment.
        segment: String,
        /// The number of items.
        length: usize,
    },
    /// The path has the segment `0` below a value that does not exist, as `hosts.0` has in `{}`. The edit would
    /// create `{"hosts":{"0":…}}`, although the user probably means a list. If the document is merged over another one,
    /// that object would also replace the other's list.
    #[error("there is no list or object that could contain {0:?}; {hint}", hint = self.hint())]
    NoList(String),
    /// The result could not be decoded.
    #[error("the result would be nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    /// There is nothing to remove.
    #[error("there is nothing at that path")]
    Missing,
}

impl EditError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> String {
        let hint: &str = match self {
            Self::NotJson => "put the whole key instead",
            Self::ValueNotJson => "encode it first",
            Self::BadSegment => "write a dot in a name as \\.",
            Self::Scalar(_) => "set that value instead",
            Self::OutsideList { length, .. } => &format!("use 0 to {length}"),
            Self::NoList(_) => "set the whole list or object instead",
            _ => "",
        };
        hint.to_owned()
    }
}

/// Returns the document with `value` at `path`, which names a [field](crate::field) as it does for a read.
///
/// A new field goes into the innermost value that exists on its path. Missing objects are created, and the position
/// after the end of a list appends.
pub fn set(document: &[u8], path: &[u8], value: &[u8]) -> Result<Vec<u8>, EditError> {
    let names = decode_segments(path)?;
    let value = json::parse(value).ok_or(EditError::ValueNotJson)?;
    if names.len() + json::depth(value) > MAX_DEPTH {
        return Err(EditError::TooDeep);
    }

    let trail = follow(document, path)?;
    let Some((name, remaining)) = names[names.len() - trail.missing..].split_first() else {
        return Ok(splice(document, byte_range(document, trail.last), value));
    };
    let container = Container::of(trail.last).ok_or_else(|| EditError::Scalar(name.clone()))?;

    // The document lacks `name`. The remaining segments become new objects around the value: setting `a.b.c` to 1 in
    // `{}` appends `a` with `{"b":{"c":1}}`.
    if let Some(zero) = remaining.iter().find(|name| *name == "0") {
        return Err(EditError::NoList(zero.clone()));
    }
    let wrap = |value, name: &String| json::build_object([(json::quote(name), value)]);
    let value = remaining.iter().rfold(value.to_owned(), wrap);
    let (range, text) = append_item(document, trail.last, &container, name, value)?;
    Ok(splice(document, range, &text))
}

/// Returns the document without the member or item at `path`.
pub fn remove(document: &[u8], path: &[u8]) -> Result<Vec<u8>, EditError> {
    decode_segments(path)?;
    let trail = follow(document, path)?;
    let parent = trail.parents.last().filter(|_| trail.missing == 0);
    let container = parent
        .copied()
        .and_then(Container::of)
        .ok_or(EditError::Missing)?;
    let position = container.position(&trail.name).ok_or(EditError::Missing)?;

    // An object may repeat a name, and decoders use the last member. So the earlier ones are removed too, or one of
    // them would become visible.
    let items = &container.items;
    let has_name = |item: &Item| {
        item.decoded_name()
            .is_some_and(|name| name.as_bytes() == trail.name)
    };
    let is_kept = |&index: &usize| index != position && !has_name(&items[index]);

    // Copy the text before the first item, the items that stay, and the text after the last item. Each kept item brings
    // the comma and white space before it, except for the first one that is kept.
    let spans: Vec<_> = items.iter().map(|item| item_span(document, item)).collect();
    let mut result = document[..spans[0].start].to_vec();
    for (count, index) in (0..items.len()).filter(is_kept).enumerate() {
        let start = if count == 0 {
            spans[index].start
        } else {
            spans[index - 1].end
        };
        result.extend_from_slice(&document[start..spans[index].end]);
    }
    result.extend_from_slice(&document[spans[items.len() - 1].end..]);
    Ok(result)
}

fn follow<'a>(document: &'a [u8], path: &[u8]) -> Result<Trail<&'a str>, EditError> {
    let root = json::parse(document).ok_or(EditError::NotJson)?;
    let segments = Vec::from_iter(path::segments(path));
    Ok(json::follow(root, &segments, MAX_JOINED_SEGMENTS))
}

/// Returns the segments of a path without their escapes.
fn decode_segments(path: &[u8]) -> Result<Vec<String>, EditError> {
    let name = |segment: std::borrow::Cow<[u8]>| {
        let name = String::from_utf8(segment.into_owned()).ok();
        name.filter(|name| !name.is_empty()).ok_or(EditError::BadSegment)
    };
    let names = path::segments(path).map(name).collect::<Result<Vec<_>, _>>()?;
    if names.len() > MAX_DEPTH {
        return Err(EditError::TooDeep);
    }
    Ok(names)
}

/// Adds an item to a container, whose JSON is `text`. Returns the bytes of the document to replace, and their
/// replacement.
fn append_item(
    document: &[u8],
    text: &str,
    container: &Container,
    name: &str,
    value: String,
) -> Result<(Range<usize>, String), EditError> {
    let length = container.items.len();
    let is_next_index = !container.is_object && path::index(name.as_bytes()) == Some(length);
    let whole = byte_range(document, text);

    // An empty container has no layout to imitate.
    let Some(last) = container.items.last() else {
        let after_bracket = whole.start + 1..whole.start + 1;
        return if container.is_object {
            Ok((after_bracket, format!("{}:{value}", json::quote(name))))
        } else if is_next_index {
            Ok((after_bracket, value))
        } else {
            // PHP writes an empty array as a list, so an empty list must be able to become an object.
            Ok((whole, json::build_object([(json::quote(name), value)])))
        };
    };

    // The new item gets the indentation of the last one, and the same spaces around its colon.
    let last_span = item_span(document, last);
    // Ranges count from the start of the document, whereas `text` is only the container.
    let between = |range: Range<usize>| &text[range.start - whole.start..range.end - whole.start];
    let before = between(whole.start..last_span.start);
    let indent = &before[before.trim_ascii_end().len()..];
    let item = match last.name {
        Some(last_name) => {
            let colon = between(byte_range(document, last_name).end..byte_range(document, last.value).start);
            format!(",{indent}{}{colon}{value}", json::quote(name))
        }
        None if is_next_index => format!(",{indent}{value}"),
        None => return Err(outside_list_error(name, length)),
    };
    Ok((last_span.end..last_span.end, item))
}

fn outside_list_error(segment: &str, length: usize) -> EditError {
    let segment = segment.to_owned();
    EditError::OutsideList { segment, length }
}

/// Returns the position of `part`, which was borrowed from `document`.
fn byte_range(document: &[u8], part: &str) -> Range<usize> {
    let start = part.as_ptr().addr() - document.as_ptr().addr();
    start..start + part.len()
}

/// Returns the position of an item in `document`, including its name if it has one.
fn item_span(document: &[u8], item: &Item) -> Range<usize> {
    byte_range(document, item.name.unwrap_or(item.value)).start..byte_range(document, item.value).end
}

/// Returns the document with `text` in place of the bytes in `range`.
fn splice(document: &[u8], range: Range<usize>, text: &str) -> Vec<u8> {
    [&document[..range.start], text.as_bytes(), &document[range.end..]].concat()
}
