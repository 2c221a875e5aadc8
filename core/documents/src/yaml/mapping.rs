//! Collects the members of a YAML mapping, including those that a merge key (`<<: *defaults`) brings in.
//!
//! As in Symfony Yaml, a member that is written in the mapping overrides a merged one, an earlier merge wins over a
//! later one, and a name keeps the position at which it first appeared.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use crate::value::Value;

#[derive(Default)]
pub(super) struct Mapping {
    members: Vec<(String, Value)>,
    origins: HashMap<String, Origin>,
}

/// The source of a member.
enum Origin {
    /// It is written in the mapping itself.
    Written,
    /// A merge key has put it at this position among the members.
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
