//! PHP's array, which is a list and an ordered map in one. The parsers of PHP files and of INI files both build it.

use std::collections::HashMap;

use crate::scanner::shortened;
use crate::value::{Value, as_index};
use crate::wording::php::EvalError;

/// Items in the order of their insertion. An integer key is held as its digits, because PHP makes no difference
/// between `5` and `'5'`.
#[derive(Clone)]
pub(crate) struct Array<T> {
    items: Vec<T>,
    /// The position of each key. It is empty while the keys are 0, 1, 2… in order.
    positions: HashMap<String, usize>,
    /// The largest integer key, after which an item without a key is numbered.
    largest_index: Option<i64>,
}

impl<T> Default for Array<T> {
    fn default() -> Array<T> {
        Array {
            items: Vec::new(),
            positions: HashMap::new(),
            largest_index: None,
        }
    }
}

impl<T> Array<T> {
    pub fn items(&self) -> &[T] {
        &self.items
    }

    /// Returns the keys in any order. A list stores none.
    pub fn stored_keys(&self) -> impl Iterator<Item = &String> {
        self.positions.keys()
    }

    fn position(&self, key: &str) -> Option<usize> {
        if self.positions.is_empty() {
            usize::try_from(as_index(key)?)
                .ok()
                .filter(|&at| at < self.items.len())
        } else {
            self.positions.get(key).copied()
        }
    }

    pub fn get(&self, key: &str) -> Option<&T> {
        self.position(key).map(|at| &self.items[at])
    }

    /// Returns the item of a key, which is appended if it is missing.
    pub fn entry(&mut self, key: String, missing: impl FnOnce() -> T) -> &mut T {
        if let Some(at) = self.position(&key) {
            return &mut self.items[at];
        }

        let at = self.items.len();
        let index = as_index(&key);
        let is_list = self.positions.is_empty();
        let stays_list = is_list && index == Some(at as i64);
        if !stays_list {
            if is_list {
                // The list becomes a map, so the keys of its items must be stored from now on.
                self.positions
                    .extend((0..at).map(|earlier| (earlier.to_string(), earlier)));
            }
            self.positions.insert(key, at);
        }

        self.largest_index = self.largest_index.max(index);
        self.items.push(missing());
        &mut self.items[at]
    }

    /// Returns the key of an item that is given none. As in PHP, `$a[5] = 'x'; $a[] = 'y';` gives `'y'` the key 6.
    pub fn next_key(&self) -> Result<String, EvalError> {
        match self.largest_index {
            Some(..-1) => Err(EvalError::AppendAfterNegativeKey),
            Some(i64::MAX) => Err(EvalError::AppendAfterLargestKey),
            largest => Ok(largest.map_or(0, |index| index + 1).to_string()),
        }
    }

    /// Returns the keys and items in their order.
    pub fn into_pairs(self) -> impl Iterator<Item = (String, T)> {
        // A list stores no keys, so `keys` is then empty, and each item gets its position as its key.
        let mut keys = vec![None; self.positions.len()];
        for (key, at) in self.positions {
            keys[at] = Some(key);
        }
        let mut keys = keys.into_iter().flatten();
        let items = self.items.into_iter().enumerate();
        items.map(move |(at, item)| (keys.next().unwrap_or_else(|| at.to_string()), item))
    }

    /// Returns a list or an object, as `json_encode()` does. With `is_object`, the result is an object even if the keys
    /// are those of a list.
    pub fn into_value(self, is_object: bool, convert: fn(T) -> Value) -> Value {
        // This function recurses through `convert`. It uses plain loops, because iterator adapters need more stack for
        // each level in a build without optimisation.
        if self.positions.is_empty() && !is_object {
            let mut items = Vec::with_capacity(self.items.len());
            for item in self.items {
                items.push(convert(item));
            }
            return Value::Array(items);
        }

        let mut members = Vec::with_capacity(self.items.len());
        for (key, item) in self.into_pairs() {
            members.push((key, convert(item)));
        }
        Value::Object(members)
    }
}

/// Returns whether PHP takes an array with these keys for a list.
pub(crate) fn is_list(members: &[(String, Value)]) -> bool {
    members
        .iter()
        .zip(0..)
        .all(|((name, _), at)| as_index(name) == Some(at))
}

/// Returns the message for a key that is written twice, which is nearly always a mistake.
pub(crate) fn duplicate_key_message(name: &str) -> String {
    format!(
        "the name {:?} occurs twice, and PHP would drop the first; keep one",
        shortened(name)
    )
}
