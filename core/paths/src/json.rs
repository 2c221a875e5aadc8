//! Finds the parts of a JSON text without decoding them.
//!
//! Each part is returned as a slice of the document, so it keeps its layout and the digits of its numbers.

use std::borrow::Cow;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::field::{self, Trail};
use crate::path;

/// The deepest nesting that the bindings for PHP, C and Python decode.
pub const MAX_DEPTH: usize = 512;

/// Returns the JSON text of the [field] at `path`, or `None` if there is none or `document` is not JSON.
pub fn find<'a>(document: &'a [u8], path: &[u8]) -> Option<&'a [u8]> {
    field::find(parse(document)?, path, Container::of, Container::get).map(str::as_bytes)
}

/// Calls [`Trail::follow`] for a JSON text.
pub(crate) fn follow<'a>(document: &'a str, segments: &[Cow<[u8]>], max_joined: usize) -> Trail<&'a str> {
    Trail::follow(document, segments, max_joined, Container::of, Container::get)
}

/// Returns the value of a document without the white space around it, or `None` if it is not JSON.
pub fn parse(document: &[u8]) -> Option<&str> {
    serde_json::from_slice::<&RawValue>(document)
        .ok()
        .map(RawValue::get)
}

/// Returns whether two values are equal, or are JSON that differs only in white space and escapes.
pub fn is_same(left: &[u8], right: &[u8]) -> bool {
    if left == right {
        return true;
    }
    match (parse(left), parse(right)) {
        (Some(left), Some(right)) => tokens(left).map(normalized).eq(tokens(right).map(normalized)),
        _ => false,
    }
}

/// Splits valid JSON into its scalars, brackets, commas and colons, and drops the white space.
pub fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        rest = rest.trim_ascii_start();
        let length = if rest.starts_with(['[', ']', '{', '}', ',', ':']) {
            1
        } else {
            let mut values = serde_json::Deserializer::from_str(rest).into_iter::<&RawValue>();
            values.next()?.ok()?.get().len()
        };
        let token;
        (token, rest) = rest.split_at_checked(length)?;
        Some(token)
    })
}

/// Returns a token with the escapes that [`quote`] writes.
fn normalized(token: &str) -> Cow<'_, str> {
    if token.contains('\\')
        && let Some(text) = unquote(token)
    {
        return quote(&text).into();
    }
    token.into()
}

/// Returns the text of a JSON string.
pub fn unquote(string: &str) -> Option<String> {
    serde_json::from_str(string).ok()
}

/// Returns a name or a text as a JSON string.
pub(crate) fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Returns the object with these members, whose names are quoted already.
pub(crate) fn build_object<N: AsRef<str>, V: AsRef<str>>(
    members: impl IntoIterator<Item = (N, V)>,
) -> String {
    let mut text = String::from("{");
    for (name, value) in members {
        let comma = if text.len() > 1 { "," } else { "" };
        text.extend([comma, name.as_ref(), ":", value.as_ref()]);
    }
    text + "}"
}

/// Returns the nesting depth of a JSON text: 0 for `1`, and 2 for `{"a":[]}`.
pub fn depth(text: &str) -> usize {
    let mut depth = 0_usize;
    let mut deepest = 0;
    let mut is_in_string = false;
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        match (byte, is_in_string) {
            (b'"', _) => is_in_string = !is_in_string,
            // Skip the escaped character, which may be a quote.
            (b'\\', true) => drop(bytes.next()),
            (b'{' | b'[', false) => depth += 1,
            (b'}' | b']', false) => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

/// A member of an object or an item of a list. Both texts are parts of the document.
pub(crate) struct Item<'a> {
    /// The name with its quotes. An item of a list has no name.
    pub name: Option<&'a str>,
    pub value: &'a str,
}

impl<'a> Item<'a> {
    /// Returns the name without quotes and escapes.
    pub fn decoded_name(&self) -> Option<Cow<'a, str>> {
        let name = self.name?;
        if name.contains('\\') {
            return serde_json::from_str(name).map(Cow::Owned).ok();
        }
        Some(Cow::Borrowed(&name[1..name.len() - 1]))
    }
}

/// One level of an object or a list.
pub(crate) struct Container<'a> {
    pub is_object: bool,
    pub items: Vec<Item<'a>>,
}

impl<'a> Container<'a> {
    /// Parses one level of an object or a list. Returns `None` for a scalar.
    pub fn of(value: &'a str) -> Option<Container<'a>> {
        let items = serde_json::Deserializer::from_str(value).deserialize_any(ItemsVisitor);
        Some(Container {
            is_object: value.starts_with('{'),
            items: items.ok()?,
        })
    }

    /// Returns the value of the item with this name.
    fn get(&self, name: &[u8]) -> Option<&'a str> {
        self.position(name).map(|position| self.items[position].value)
    }

    /// Returns the index of the item that one segment of a path names. If an object repeats a name, the last one
    /// counts, as it does for decoders.
    pub fn position(&self, segment: &[u8]) -> Option<usize> {
        if !self.is_object {
            return path::index(segment).filter(|&index| index < self.items.len());
        }
        let has_name = |item: &Item| item.decoded_name().is_some_and(|name| name.as_bytes() == segment);
        self.items.iter().rposition(has_name)
    }
}

/// Room for this many items saves most reads of a field a second allocation.
const USUAL_ITEMS: usize = 16;

/// Collects the items of one level for serde, and leaves each as text.
struct ItemsVisitor;

impl<'a> Visitor<'a> for ItemsVisitor {
    type Value = Vec<Item<'a>>;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("an object or a list")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::with_capacity(USUAL_ITEMS);
        while let Some((name, value)) = members.next_entry::<&RawValue, &RawValue>()? {
            items.push(Item {
                name: Some(name.get()),
                value: value.get(),
            });
        }
        Ok(items)
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut values: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::with_capacity(USUAL_ITEMS);
        while let Some(value) = values.next_element::<&RawValue>()? {
            items.push(Item {
                name: None,
                value: value.get(),
            });
        }
        Ok(items)
    }
}
