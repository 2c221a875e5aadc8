//! Finds the members of all objects in a JSON text in one pass, so that objects can be merged member by member.
//!
//! A parser that returns one level must still read everything below it. Descending with such a parser would read a
//! document once for each level.

use std::collections::HashMap;

use crate::json::{Item, MAX_DEPTH};

/// The members of each object of a text. It omits the objects within lists, and those beyond [`MAX_DEPTH`].
pub(crate) struct ObjectIndex<'a> {
    /// An object is identified by the address of its opening brace, so any slice of the text can be looked up.
    members_by_address: HashMap<*const u8, Vec<Item<'a>>>,
}

/// An object whose end has not been read yet.
struct OpenObject<'a> {
    /// The offset of its opening brace.
    start: usize,
    members: Vec<Item<'a>>,
    /// The name of the member that is being read, and the offset after its colon.
    current: Option<(&'a str, usize)>,
}

impl<'a> ObjectIndex<'a> {
    /// Scans `text`, which must be valid JSON.
    pub fn of(text: &'a str) -> ObjectIndex<'a> {
        let mut members_by_address = HashMap::new();
        // The objects around the present byte, with the innermost last.
        let mut open_objects = Vec::<OpenObject>::new();
        // Inside a list or a too deep object, brackets are only counted.
        let mut omitted_levels = 0_usize;
        // At a colon, the last string is the name of the member.
        let mut last_string = "";

        let mut bytes = text.bytes().enumerate();
        while let Some((offset, byte)) = bytes.next() {
            let is_deepest = open_objects.len() == MAX_DEPTH;
            match (byte, open_objects.last_mut()) {
                (b'"', _) => {
                    last_string = &text[offset..=skip_to_closing_quote(&mut bytes).unwrap_or(offset)]
                }
                (b'{', _) if omitted_levels == 0 && !is_deepest => open_objects.push(OpenObject {
                    start: offset,
                    members: Vec::new(),
                    current: None,
                }),
                (b'{' | b'[', _) => omitted_levels += 1,
                (b'}' | b']', _) if omitted_levels > 0 => omitted_levels -= 1,
                _ if omitted_levels > 0 => {}
                (b':', Some(object)) => object.current = Some((last_string, offset + 1)),
                // Both characters end a member, and a brace also ends its object.
                (b',' | b'}', Some(object)) => {
                    if let Some((name, start)) = object.current.take() {
                        object.members.push(Item {
                            name: Some(name),
                            value: text[start..offset].trim_ascii(),
                        });
                    }
                    if byte == b'}'
                        && let Some(object) = open_objects.pop()
                    {
                        members_by_address.insert(text[object.start..].as_ptr(), object.members);
                    }
                }
                _ => {}
            }
        }
        ObjectIndex { members_by_address }
    }

    /// Returns the members of a value that is a part of the text. Any other value has none.
    pub fn members(&self, value: &str) -> &[Item<'a>] {
        self.members_by_address
            .get(&value.as_ptr())
            .map_or(&[], Vec::as_slice)
    }
}

/// Consumes the rest of a string, and returns the offset of its closing quote.
fn skip_to_closing_quote(bytes: &mut impl Iterator<Item = (usize, u8)>) -> Option<usize> {
    loop {
        match bytes.next()? {
            (offset, b'"') => return Some(offset),
            (_, b'\\') => drop(bytes.next()),
            _ => {}
        }
    }
}
