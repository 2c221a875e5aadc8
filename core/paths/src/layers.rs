//! Layers: several prefixes that a program reads as one, such as `/shop/prod/` over `/shop/base/`.
//!
//! A key has the value of the first layer that has it. If the layers are *merged*, a JSON object there overrides only
//! the members that it names: `{"port":2}` over `{"host":"db","port":1}` gives `{"host":"db","port":2}`.
//! [`Layers::decide`] has the rule for a name that is a key in one layer and a field in another.

use std::borrow::Cow;
use std::collections::HashMap;

use crate::json::{self, Item, MAX_DEPTH};
use crate::outline::ObjectIndex;
use crate::prefix::{PrefixError, check_client_prefix};
use crate::sealed;

/// Maximum number of layers.
pub const MAX_LAYERS: usize = 8;

/// Why a list of prefixes cannot be used as layers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LayersError {
    /// There are none, or too many.
    #[error("there are {0} layers; {hint}", hint = self.hint())]
    Count(usize),
    /// One of them is no folder.
    #[error(transparent)]
    Prefix(#[from] PrefixError),
    /// The keys of one layer would also appear in another.
    #[error("the layer {inner:?} lies inside the layer {outer:?}; {hint}", hint = self.hint())]
    Nested {
        /// The longer prefix.
        inner: String,
        /// The prefix with which it begins.
        outer: String,
    },
}

impl LayersError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> String {
        let hint: &str = match self {
            Self::Count(_) => &format!("name 1 to {MAX_LAYERS} prefixes"),
            Self::Nested { .. } => "use prefixes side by side, such as \"/shop/prod/\" and \"/shop/base/\"",
            Self::Prefix(error) => error.hint(),
        };
        hint.to_owned()
    }
}

/// The prefixes that a reader tries in order. Writes go to the first.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Layers {
    prefixes: Vec<Vec<u8>>,
    merges: bool,
}

impl Layers {
    /// Checks the prefixes, and creates their layers. With `merge`, a document is a JSON merge patch (RFC 7396) for
    /// those of the later layers.
    pub fn new(prefixes: Vec<Vec<u8>>, merge: bool) -> Result<Layers, LayersError> {
        if !(1..=MAX_LAYERS).contains(&prefixes.len()) {
            return Err(LayersError::Count(prefixes.len()));
        }
        for prefix in &prefixes {
            check_client_prefix(prefix)?;
        }
        for (index, inner) in prefixes.iter().enumerate() {
            let mut others = prefixes.iter().enumerate().filter(|(other, _)| *other != index);
            if let Some((_, outer)) = others.find(|(_, outer)| inner.starts_with(outer)) {
                let [inner, outer] =
                    [inner, outer].map(|prefix| String::from_utf8_lossy(prefix).into_owned());
                return Err(LayersError::Nested { inner, outer });
            }
        }
        let merges = merge && prefixes.len() > 1;
        Ok(Layers { prefixes, merges })
    }

    /// Returns the only layer of a reader with a plain prefix.
    pub fn single(prefix: Vec<u8>) -> Layers {
        Layers {
            prefixes: vec![prefix],
            merges: false,
        }
    }

    /// Returns the layers of the keys that begin with `prefix`.
    pub fn below(&self, prefix: &[u8]) -> Layers {
        Layers {
            prefixes: self
                .prefixes
                .iter()
                .map(|layer| [layer, prefix].concat())
                .collect(),
            merges: self.merges,
        }
    }

    /// Returns the same layers, of which the first that has a key hides the others.
    pub fn unmerged(self) -> Layers {
        Layers {
            merges: false,
            ..self
        }
    }

    /// Returns the prefixes. There is at least one.
    #[inline]
    pub fn prefixes(&self) -> &[Vec<u8>] {
        &self.prefixes
    }

    /// Returns whether the value of a key may depend on more than the first layer that has it.
    #[inline]
    pub fn merges(&self) -> bool {
        self.merges
    }

    /// Returns the value of a key, given its values in the layers that have it, in the order of the layers.
    pub fn combine<'a>(&self, values: impl IntoIterator<Item = &'a [u8]>) -> Option<Cow<'a, [u8]>> {
        let mut values = values.into_iter();
        let first = values.next()?;
        if !self.merges {
            return Some(Cow::Borrowed(first));
        }

        // Collect the values from the first layer down. Two kinds of value are the last to be collected:
        //
        // - A value that is no object hides all later ones. It counts as `null`, so the earlier objects patch nothing.
        // - An encrypted (*sealed*) value cannot be read here, and may override any member of the later ones.
        let mut documents = Vec::new();
        for value in std::iter::once(first).chain(values) {
            let object = json::parse(value).filter(|text| text.starts_with('{'));
            documents.push(object.unwrap_or("null"));
            if object.is_none() || sealed::content(value).is_some() {
                break;
            }
        }
        if documents.len() == 1 {
            return Some(Cow::Borrowed(first));
        }

        // The last document is the base, and each earlier one is a patch for the result so far.
        let base = Cow::Borrowed(documents.pop()?);
        let merged = documents
            .iter()
            .rfold(base, |target, patch| apply_merge_patch(&target, patch).into());
        Some(Cow::Owned(merged.into_owned().into_bytes()))
    }
}

/// Says that the caller may not read some layer of a key. It holds the refusal of the first such layer.
pub enum Unreadable<R> {
    /// No readable layer has the key. A reader that looks for a dotted path such as `db.host` may go on to the next
    /// shorter key.
    Skippable(R),
    /// Another layer has the key. The refused layer might hide or change that value, so the read fails.
    Final(R),
}

/// Reads a key in every layer, and adds the entries that make up its value to `found`, in the order of the layers.
///
/// `read(layer, is_needed)` has four results:
///
/// - `Ok(Ok(Some(entry)))`: the layer has the key.
/// - `Ok(Ok(None))`: the layer lacks the key.
/// - `Ok(Err(refusal))`: the caller may not read the layer. The search goes on.
/// - `Err(error)`: the read has failed. The search ends with that error.
///
/// `is_needed` is false if an earlier layer hides this one. The entry is then not used, but the layer must be readable
/// all the same. The search returns `None` if no layer has refused.
#[inline(always)]
pub fn search<L, T, R, E>(
    layers: impl Iterator<Item = L>,
    merges: bool,
    found: &mut impl Extend<T>,
    mut read: impl FnMut(L, bool) -> Result<Result<Option<T>, R>, E>,
) -> Result<Option<Unreadable<R>>, E> {
    let mut exists = false;
    let mut refusal = None;
    for layer in layers {
        let is_needed = merges || !exists;
        match read(layer, is_needed)? {
            Ok(Some(entry)) if is_needed => {
                exists = true;
                found.extend([entry]);
            }
            Ok(_) => {}
            Err(refused) => refusal = refusal.or(Some(refused)),
        }
    }
    Ok(refusal.map(if exists {
        Unreadable::Final
    } else {
        Unreadable::Skippable
    }))
}

/// One name of two objects that are merged, with its last value in each.
struct PairedMember<'a> {
    /// The name with its quotes.
    name: &'a str,
    in_target: Option<&'a str>,
    in_patch: Option<&'a str>,
}

/// Applies a JSON merge patch to an object. It uses an explicit stack, because deep recursion would overflow the 128
/// KiB that a thread has under musl.
fn apply_merge_patch(target: &str, patch: &str) -> String {
    // An `ObjectIndex` looks up the members of each object in a document.
    let targets = ObjectIndex::of(target);
    let patches = ObjectIndex::of(patch);
    let members = |target: &str, patch: &str| pair_members(targets.members(target), patches.members(patch));

    let mut text = String::from("{");
    // For each object that is being written, this has the members that are still to come.
    let mut stack = vec![members(target, patch).into_iter()];
    while let Some(innermost) = stack.last_mut() {
        let Some(member) = innermost.next() else {
            stack.pop();
            text.push('}');
            continue;
        };
        // A null in the patch removes the member.
        let value = match (member.in_patch, member.in_target) {
            (Some("null"), _) | (None, None) => continue,
            (Some(value), _) | (None, Some(value)) => value,
        };

        text.extend([if text.ends_with('{') { "" } else { "," }, member.name, ":"]);
        let is_nested_patch = member.in_patch.is_some() && value.starts_with('{');
        if is_nested_patch && stack.len() < MAX_DEPTH {
            text.push('{');
            stack.push(members(member.in_target.unwrap_or("null"), value).into_iter());
        } else {
            text.push_str(value);
        }
    }
    text
}

/// Pairs the members of two objects by name, in the order in which the names first occur.
fn pair_members<'a>(target: &[Item<'a>], patch: &[Item<'a>]) -> Vec<PairedMember<'a>> {
    let mut members = Vec::<PairedMember>::new();
    let mut positions = HashMap::new();
    for (items, is_patch) in [(target, false), (patch, true)] {
        for item in items {
            // Names are compared without their escapes, so `"\u0061"` equals `"a"`. A name that cannot be decoded
            // becomes `Err` with its raw text, and so equals only the same spelling.
            let name = item.name.unwrap_or_default();
            let identity = item.decoded_name().ok_or(name);
            let position = *positions.entry(identity).or_insert(members.len());
            if position == members.len() {
                members.push(PairedMember {
                    name,
                    in_target: None,
                    in_patch: None,
                });
            }

            if is_patch {
                members[position].in_patch = Some(item.value);
            } else {
                members[position].in_target = Some(item.value);
            }
        }
    }
    members
}
