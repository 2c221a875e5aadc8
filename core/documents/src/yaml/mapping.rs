//! Collects the members of a mapping, with the precedence and the order that Symfony Yaml gives merge keys.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use crate::value::Value;

#[derive(Default)]
pub(super) struct Mapping {
    members: Vec<(String, Value)>,
    origins: HashMap<String, Origin>,
}

enum Origin {
    Written,
    /// The position among the members.
    Merged(usize),
}

impl Mapping {
    pub fn is_written(&self, name: &str) -> bool {
        matches!(self.origins.get(name), Some(Origin::Written))
    }

    /// Adds a member that is written in the mapping itself. It takes the place of a merged one.
    pub fn insert(&mut self, name: String, value: Value) {
        match self.origins.insert(name.clone(), Origin::Written) {
            Some(Origin::Merged(position)) => self.members[position].1 = value,
            _ => self.members.push((name, value)),
        }
    }

    /// Adds the members whose names are new.
    pub fn merge(&mut self, members: Vec<(String, Value)>) {
        for (name, value) in members {
            if let Entry::Vacant(origin) = self.origins.entry(name.clone()) {
                origin.insert(Origin::Merged(self.members.len()));
                self.members.push((name, value));
            }
        }
    }

    pub fn finish(mut self) -> Value {
        self.members.shrink_to_fit();
        Value::Object(self.members)
    }
}
