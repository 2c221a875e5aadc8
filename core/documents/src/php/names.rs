//! Resolves the names of classes and constants in a PHP file, as its `namespace` and `use` statements demand.

use std::collections::HashMap;

/// The current namespace, and the names that have been imported into it.
#[derive(Default)]
pub(super) struct NameResolver<'a> {
    pub namespace: &'a str,
    /// The full names of classes and namespaces, by their alias in lower case.
    pub classes: HashMap<String, String>,
    /// The full names of constants, by their alias.
    pub constants: HashMap<String, String>,
}

impl NameResolver<'_> {
    /// Puts the current namespace before a name.
    pub fn in_namespace(&self, name: &str) -> String {
        match self.namespace {
            "" => name.to_owned(),
            namespace => format!("{namespace}\\{name}"),
        }
    }

    /// Returns the full name of a class, or of a constant whose name has a backslash.
    pub fn resolve(&self, name: &str) -> String {
        let (first, rest) = name.split_at(name.find('\\').unwrap_or(name.len()));
        let first = first.to_ascii_lowercase();
        match (&first[..], rest.strip_prefix('\\')) {
            // A name that begins with a backslash is already complete.
            ("", Some(full)) => full.to_owned(),
            ("namespace", Some(relative)) => self.in_namespace(relative),
            _ => match self.classes.get(&first) {
                Some(imported) => format!("{imported}{rest}"),
                None => self.in_namespace(name),
            },
        }
    }

    /// Returns the names under which PHP looks for a constant, in order.
    pub fn constant_candidates(&self, name: &str) -> Vec<String> {
        match self.constants.get(name) {
            Some(imported) => vec![constant_key(imported)],
            None if name.contains('\\') => vec![constant_key(&self.resolve(name))],
            None => vec![constant_key(&self.in_namespace(name)), name.to_owned()],
        }
    }
}

/// Returns the key under which a constant is stored. Case matters in a constant's name, but not in its namespace.
pub(super) fn constant_key(full_name: &str) -> String {
    let (namespace, name) = full_name.split_at(full_name.rfind('\\').unwrap_or(0));
    namespace.to_ascii_lowercase() + name
}
