//! Arranges the keys below a prefix as one nested value. The rest of each key is split at its slashes, so the keys
//! `db/host` and `db/port` become `{"db": {"host": …, "port": …}}`.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use crate::json::{self, Container};
use crate::prefix::is_promotion_list;

/// Maximum number of parts of a key.
pub const MAX_PARTS: usize = 64;

/// A key has more than [`MAX_PARTS`] parts. This has the start of the key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the key that begins with {0:?} has more than {MAX_PARTS} parts between slashes; {hint}", hint = Self::HINT)]
pub struct TooManyParts(pub String);

impl TooManyParts {
    /// The advice with which the message ends.
    pub const HINT: &str = "read it without a tree";
}

/// Returns the parts of a key that are not empty.
fn split_key(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    key.split(|&byte| byte == b'/').filter(|part| !part.is_empty())
}

/// Returns the integer that a name is. As in PHP's arrays, `01` and `+1` are none.
fn integer(name: &[u8]) -> Option<i128> {
    let number: i128 = str::from_utf8(name).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == name).then_some(number)
}

/// Sorts members by their names if those are all integers, and returns whether they are.
fn sort_if_numbers<N: AsRef<[u8]>, V>(members: &mut [(N, V)]) -> bool {
    let are_numbers = members.iter().all(|(name, _)| integer(name.as_ref()).is_some());
    if are_numbers {
        members.sort_by_cached_key(|(name, _)| integer(name.as_ref()));
    }
    are_numbers
}

/// Values with their names, in order.
pub type Members<'k, V> = Vec<(Cow<'k, [u8]>, V)>;

/// The result of [`Tree::nest`], in which nothing is both a value and a folder.
pub enum Nested<'k, V> {
    /// The value of a key, or a member of one.
    Value(V),
    /// It becomes an object.
    Folder(Members<'k, Nested<'k, V>>),
}

/// A node of the tree. Its name is one part of a key.
pub struct Tree<'k, V> {
    /// The value of the key that ends here.
    pub value: Option<V>,
    /// In the order in which they were first met.
    pub children: Vec<(&'k [u8], Tree<'k, V>)>,
    /// The index in `children` of each name.
    positions: HashMap<&'k [u8], usize>,
}

impl<'k, V> Tree<'k, V> {
    /// Arranges keys without their prefix.
    ///
    /// Empty parts are skipped, so `a//b` and `a/b/` belong where `a/b` does. If that place is taken, such a key stays
    /// unsplit at the top. No part has a slash, so nothing else can be there.
    pub fn of(entries: impl IntoIterator<Item = (&'k [u8], V)>) -> Result<Self, TooManyParts> {
        let has_empty_part =
            |key: &[u8]| !key.is_empty() && key.split(|&byte| byte == b'/').any(<[u8]>::is_empty);
        let entries = Vec::from_iter(entries);
        // The keys without an empty part get their places first. Creating all nodes before keeps the order of the keys.
        let mut root = Tree::empty();
        for (key, _) in &entries {
            if split_key(key).nth(MAX_PARTS).is_some() {
                return Err(TooManyParts(
                    String::from_utf8_lossy(key).chars().take(60).collect(),
                ));
            }
            split_key(key).fold(&mut root, Tree::child);
        }
        let (irregular, regular): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|(key, _)| has_empty_part(key));
        for (key, value) in regular.into_iter().chain(irregular) {
            let node = split_key(key).fold(&mut root, Tree::child);
            if node.value.is_none() {
                node.value = Some(value);
            } else {
                root.child(key).value = Some(value);
            }
        }
        Ok(root)
    }

    /// Merges each value that is also a folder with that folder. The result is always a [`Nested::Folder`].
    ///
    /// `members` returns the members of a document, or `None` for a scalar. The items of a list count as members with
    /// the names `0`, `1` and so on.
    ///
    /// - A folder begins with the members of its document, and a key replaces the member of its name. So `db` =
    ///   `{"host":"a","port":1}` and `db/port` = `2` give `{"host":"a","port":2}`.
    /// - A scalar goes under the empty name.
    /// - Names that are all integers come in numeric order.
    pub fn nest(self, members: &impl Fn(&V) -> Option<Members<'k, V>>) -> Nested<'k, V> {
        let mut children = Vec::from_iter(self.children.into_iter().map(Some));
        let nest_child = |mut child: Tree<'k, V>, inherited: Option<V>| match child.value.take().or(inherited)
        {
            Some(value) if child.children.is_empty() => Nested::Value(value),
            value => Tree { value, ..child }.nest(members),
        };

        let mut folder = Vec::new();
        let mut scalar = None;
        if let Some(value) = self.value {
            let own = members(&value);
            if own.is_none() {
                scalar = Some((Cow::default(), Nested::Value(value)));
            }
            // If an object repeats a name, the last member counts, as it does for decoders.
            let mut seen = HashSet::new();
            for (name, member) in own.into_iter().flatten().rev() {
                if !seen.insert(name.clone()) {
                    continue;
                }
                let child = self
                    .positions
                    .get(&*name)
                    .and_then(|&position| children[position].take());
                folder.push(match child {
                    Some((_, child)) => (name, nest_child(child, Some(member))),
                    None => (name, Nested::Value(member)),
                });
            }
            folder.reverse();
        }
        let others = children.into_iter().flatten();
        folder.extend(others.map(|(name, child)| (Cow::Borrowed(name), nest_child(child, None))));

        sort_if_numbers(&mut folder);
        folder.splice(..0, scalar);
        Nested::Folder(folder)
    }

    /// Puts children whose names are all integers into numeric order, at every level.
    pub fn sort_numbers(&mut self) {
        if sort_if_numbers(&mut self.children) {
            let names = self.children.iter().map(|(name, _)| *name);
            self.positions = names.zip(0..).collect();
        }
        for (_, child) in &mut self.children {
            child.sort_numbers();
        }
    }

    /// Returns the child with this name.
    pub fn get(&self, name: &[u8]) -> Option<&Tree<'k, V>> {
        self.positions
            .get(name)
            .map(|&position| &self.children[position].1)
    }

    /// Returns a tree without keys.
    pub fn empty() -> Self {
        Tree {
            value: None,
            children: Vec::new(),
            positions: HashMap::new(),
        }
    }

    /// Returns the child with this name, which is added if it is missing.
    pub fn child(&mut self, name: &'k [u8]) -> &mut Self {
        let position = *self.positions.entry(name).or_insert(self.children.len());
        if position == self.children.len() {
            self.children.push((name, Tree::empty()));
        }
        &mut self.children[position].1
    }
}

/// Returns the tree of keys without their prefix as a JSON object. A value that is not JSON becomes a string, in which
/// bytes that are not UTF-8 are replaced, as they are in names. [Promotion lists](crate::prefix) are left out, because
/// they are no settings.
pub fn to_json<'a>(entries: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> Result<String, TooManyParts> {
    let settings = entries
        .into_iter()
        .filter(|(key, value)| !is_promotion_list(key, value));
    Ok(render(&Tree::of(settings)?.nest(&members_of)).into_owned())
}

fn members_of<'a>(value: &&'a [u8]) -> Option<Members<'a, &'a [u8]>> {
    let items = Container::of(json::parse(value)?)?.items;
    let members = items.iter().enumerate().map(|(index, item)| {
        let name = item
            .decoded_name()
            .map_or_else(|| index.to_string(), Cow::into_owned);
        (name.into_bytes().into(), item.value.as_bytes())
    });
    Some(members.collect())
}

fn render<'a>(nested: &Nested<'a, &'a [u8]>) -> Cow<'a, str> {
    let quote = |bytes: &[u8]| json::quote(&String::from_utf8_lossy(bytes));
    match nested {
        Nested::Value(value) => json::parse(value).map_or_else(|| quote(value).into(), Cow::Borrowed),
        Nested::Folder(members) => {
            json::build_object(members.iter().map(|(name, member)| (quote(name), render(member)))).into()
        }
    }
}
