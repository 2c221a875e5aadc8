//! Arranges the keys below a prefix as one nested value. The rest of each key is split at its slashes, so the keys
//! `db/host` and `db/port` become `{"db": {"host": …, "port": …}}`.

use std::borrow::Cow;
use std::collections::HashMap;

use crate::json::{self, Container};
use crate::prefix::is_promotion_list;

/// Maximum number of parts of a key.
pub const MAX_PARTS: usize = 64;

/// A key has more than [`MAX_PARTS`] parts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("key {0:?} has more than {MAX_PARTS} parts between slashes; read it without a tree")]
pub struct TooManyParts(pub String);

/// Returns the parts of a key that are not empty.
fn split_key(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    key.split(|&byte| byte == b'/').filter(|part| !part.is_empty())
}

/// A node of the tree. Its name is one part of a key.
///
/// A node with children becomes a JSON object. It begins with the members of the node's own value, and a child replaces
/// the member of the same name. So `db` = `{"host":"a","port":1}` and `db/port` = `2` give `{"host":"a","port":2}`. The
/// items of a list count as members with the names `0`, `1` and so on.
pub struct Tree<'k, V> {
    /// The value of the key that ends here.
    pub value: Option<V>,
    /// In the order in which they were first met.
    pub children: Vec<(&'k [u8], Tree<'k, V>)>,
    /// The index in `children` of each name.
    positions: HashMap<&'k [u8], usize>,
}

impl<'k, V> Tree<'k, V> {
    /// Arranges keys without their prefix. A key without parts is skipped.
    pub fn of(entries: impl IntoIterator<Item = (&'k [u8], V)>) -> Result<Self, TooManyParts> {
        let mut root = Tree::empty();
        for (key, value) in entries {
            if split_key(key).nth(MAX_PARTS).is_some() {
                return Err(TooManyParts(String::from_utf8_lossy(key).into_owned()));
            }
            let node = split_key(key).fold(&mut root, Tree::child);
            node.value = Some(value);
        }
        // A key without parts has stored its value in the root.
        root.value = None;
        Ok(root)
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
    Ok(render(&Tree::of(settings)?, None).into_owned())
}

/// Returns the JSON of one node. `inherited` is the part of an ancestor's value that lies at this node: for the node
/// `db/pool`, the member `pool` in the value of `db`. It counts only if the node has no value of its own.
fn render<'a>(tree: &Tree<'a, &'a [u8]>, inherited: Option<&'a str>) -> Cow<'a, str> {
    let own = tree.value.map_or(inherited, json::parse);
    if let Some(value) = tree.value
        && tree.children.is_empty()
    {
        return match own {
            Some(json) => Cow::Borrowed(json),
            None => json::quote(&String::from_utf8_lossy(value)).into(),
        };
    }

    // The members of the node's own value come first. A member with the name of a child is left out here, and passed to
    // that child as its inherited value.
    let items = own.and_then(Container::of).map_or(Vec::new(), |own| own.items);
    let mut members = Vec::new();
    let mut replaced = HashMap::new();
    for (index, item) in items.iter().enumerate() {
        let name = item.decoded_name().unwrap_or_else(|| index.to_string().into());
        if tree.get(name.as_bytes()).is_some() {
            replaced.insert(name.into_owned().into_bytes(), item.value);
        } else {
            members.push((json::quote(&name), Cow::Borrowed(item.value)));
        }
    }

    for (name, child) in &tree.children {
        let value = render(child, replaced.get(*name).copied());
        members.push((json::quote(&String::from_utf8_lossy(name)), value));
    }
    json::build_object(members).into()
}
