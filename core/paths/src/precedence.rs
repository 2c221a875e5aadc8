//! Decides the value of a name that the [layers](Layers) spell differently: one as a key, and another as a field.
//!
//! Each layer is asked in turn. In one layer, the longest key that exists counts. The first layer that has the value
//! decides. Without merging, a key also hides the later layers' keys of the same name, even if it lacks the field.

use std::borrow::Cow;
use std::collections::HashMap;

use crate::field::{MAX_JOINED_SEGMENTS, Trail};
use crate::tree::MAX_PARTS;
use crate::{Layers, json, path};

/// A key that may hold the value of a name.
#[derive(Clone, Debug)]
pub struct Place<'a> {
    /// The key, without the prefix of a layer.
    pub key: &'a [u8],
    /// The path in its document. It is empty if the key's whole value is meant.
    segments: Vec<Cow<'a, [u8]>>,
    /// Whether only the nesting of a tree puts the name there.
    is_in_tree: bool,
}

impl<'a> Place<'a> {
    /// Returns the name as a key, and then the documents of which it may be a field, with the longest first.
    pub fn of_name(name: &'a [u8]) -> Vec<Place<'a>> {
        let place = |key, segments| Place {
            key,
            segments,
            is_in_tree: false,
        };
        let fields = path::documents(name).map(|(key, path)| place(key, path::segments(path).collect()));
        std::iter::once(place(name, Vec::new())).chain(fields).collect()
    }

    /// Returns whether the value is a part of the key's document.
    pub fn is_field(&self) -> bool {
        !self.segments.is_empty()
    }

    fn follow<'d>(&self, document: &'d [u8]) -> Option<Trail<&'d str>> {
        let max_joined = if self.is_in_tree { 1 } else { MAX_JOINED_SEGMENTS };
        Some(json::follow(json::parse(document)?, &self.segments, max_joined))
    }

    fn value_in<'d>(&self, value: &'d [u8]) -> Option<&'d [u8]> {
        if !self.is_field() {
            return Some(value);
        }
        self.follow(value)?.found().map(str::as_bytes)
    }

    /// Returns whether a merge of `patch` over `target` leaves nothing of the target's field. That is so unless both
    /// have only objects on the path, as far as the patch goes.
    fn is_replaced_by(&self, patch: &[u8], target: &[u8]) -> bool {
        let (Some(patch), Some(target)) = (self.follow(patch), self.follow(target)) else {
            return true;
        };
        let dead_end = (patch.missing > 0).then_some(&patch.last);
        let in_patch = Vec::from_iter(patch.parents.iter().chain(dead_end));
        let in_target = target.parents.iter().take(in_patch.len());
        in_target.chain(in_patch).any(|value| !value.starts_with('{'))
    }
}

/// The keys of a listing by their position in its tree.
pub struct TreePlaces<'a> {
    by_parts: HashMap<Vec<&'a [u8]>, Vec<&'a [u8]>>,
    prefix_length: usize,
    splits_dots: bool,
}

impl<'a> TreePlaces<'a> {
    /// Splits each key after `prefix_length` bytes at its slashes, and with `splits_dots` also at its dots.
    pub fn new(keys: impl IntoIterator<Item = &'a [u8]>, prefix_length: usize, splits_dots: bool) -> Self {
        let mut places = TreePlaces {
            by_parts: HashMap::new(),
            prefix_length,
            splits_dots,
        };
        for key in keys {
            let parts = places.parts(key);
            places.by_parts.entry(parts).or_default().push(key);
        }
        places
    }

    fn parts(&self, key: &'a [u8]) -> Vec<&'a [u8]> {
        let is_separator = |byte: &u8| *byte == b'/' || (self.splits_dots && *byte == b'.');
        let parts = key[self.prefix_length..].split(is_separator);
        parts.filter(|part| !part.is_empty()).take(MAX_PARTS).collect()
    }

    /// Like [`Place::of_name`], and adds the listed keys whose values reach the position of `key` in the tree.
    pub fn of_key(&self, key: &'a [u8]) -> Vec<Place<'a>> {
        let mut places = Place::of_name(key);
        let parts = self.parts(key);
        // With slashes alone, a tree keeps all keys of one position. With dots too, they are spellings of one setting.
        let mut lengths = 0..parts.len();
        if self.splits_dots {
            places.truncate(1);
            lengths.end += 1;
        }
        for length in lengths.rev() {
            let others = self.by_parts.get(&parts[..length]).into_iter().flatten();
            places.extend(others.filter(|other| **other != key).map(|&other| Place {
                key: other,
                segments: parts[length..].iter().copied().map(Cow::Borrowed).collect(),
                is_in_tree: true,
            }));
        }
        places
    }
}

/// The result of [`Layers::decide`].
pub struct Decision<'a> {
    /// The index of the first layer that has the value.
    pub layer: usize,
    /// The key that has the value in that layer.
    pub key: &'a [u8],
    /// A key's bytes, or the JSON of a field.
    pub value: Vec<u8>,
    /// Whether a tree already shows this value as a part of another key.
    pub is_shown_by_other_key: bool,
}

impl Layers {
    /// Returns the value of a name, given its places in the order in which one layer tries them.
    ///
    /// `read` returns the decrypted value of a place's key in the layer with an index. It is asked only for values that
    /// matter, so it should fail for a document that it cannot decrypt.
    pub fn decide<'a, V: AsRef<[u8]>, E>(
        &self,
        places: &[Place<'a>],
        mut read: impl FnMut(usize, &Place<'a>) -> Result<Option<V>, E>,
    ) -> Result<Option<Decision<'a>>, E> {
        let mut first = None;
        let mut values = Vec::new();
        for layer in 0..self.prefixes().len() {
            let Some((place, value)) = self.value_in_layer(layer, places, &mut read)? else {
                continue;
            };
            first.get_or_insert((layer, place));
            let is_last = !self.merges() || !value.trim_ascii_start().starts_with(b"{");
            values.push(value);
            if is_last {
                break;
            }
        }
        let Some((layer, place)) = first else {
            return Ok(None);
        };
        let is_shown_by_other_key = place.is_in_tree && values.len() == 1;

        // In a document that is merged over another one, a null stands for a removed member.
        let may_have_null = values[0] == b"null" || values[0].starts_with(b"{");
        if self.merges() && place.is_field() && values.len() == 1 && may_have_null {
            for later in layer + 1..self.prefixes().len() {
                if read(later, place)?.is_some() {
                    values.push(b"{}".to_vec());
                    break;
                }
            }
            if values.len() > 1 && values[0] == b"null" {
                return Ok(None);
            }
        }
        let value = self.combine(values.iter().map(Vec::as_slice));
        Ok(value.map(|value| Decision {
            layer,
            key: place.key,
            value: value.into_owned(),
            is_shown_by_other_key,
        }))
    }

    /// Returns the value that one layer has, and its place, unless an earlier layer hides it.
    fn value_in_layer<'p, 'a, V: AsRef<[u8]>, E>(
        &self,
        layer: usize,
        places: &'p [Place<'a>],
        read: &mut impl FnMut(usize, &Place<'a>) -> Result<Option<V>, E>,
    ) -> Result<Option<(&'p Place<'a>, Vec<u8>)>, E> {
        for place in places {
            let Some(stored) = read(layer, place)? else {
                continue;
            };
            let Some(value) = place.value_in(stored.as_ref()) else {
                return Ok(None);
            };
            let hides =
                |earlier: V| !self.merges() || place.is_replaced_by(earlier.as_ref(), stored.as_ref());
            for earlier in 0..layer {
                if place.is_field() && read(earlier, place)?.is_some_and(hides) {
                    return Ok(None);
                }
            }
            return Ok(Some((place, value.to_vec())));
        }
        Ok(None)
    }
}
