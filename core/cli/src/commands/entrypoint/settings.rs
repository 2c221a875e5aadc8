//! Reports a change of a variable that PHP's configuration names. PHP expands those from the values that the entrypoint
//! has given to its command, so not even a reload of php-fpm brings the new one.

use std::collections::BTreeSet;

use cfgstore_client::environment::Name;
use cfgstore_link_usage::container::{Notes, announce};
use cfgstore_link_usage::notes::Fact;

use super::environment::Variables;
use super::reader::Found;
use crate::stderr;

/// A line of the log has room for this many, and a report for fewer.
const MAX_LIST_CHARS: usize = 500;
/// The page holds this many at a time, but any process may keep replacing them.
const MAX_NAMES: usize = 1_024;

#[derive(Default)]
pub struct Settings {
    given: Variables,
    /// The stored values at the container's start. A restart of its command does not renew its own variables.
    first_stored: Option<Variables>,
    /// The variables to which a restart would give other values.
    changed: Vec<String>,
    /// The variables whose stored values have changed, but to which the container itself gives others.
    outranked: Vec<String>,
    /// The variables that PHP's configuration names. They are remembered, because any user can erase their notes.
    expanded: BTreeSet<String>,
    logged: String,
    reported: (String, String),
}

impl Settings {
    /// Takes the variables with which the command starts.
    pub fn begin(&mut self, found: &Found) {
        self.given = found.variables.clone();
        self.first_stored
            .get_or_insert_with(|| found.stored_values.clone());
        self.compare(found);
    }

    /// Returns whether PHP's configuration names any variable. A PHP that starts later may add some.
    pub fn look_for_names(&mut self) -> bool {
        if self.expanded.len() < MAX_NAMES {
            self.expanded.extend(Notes::read().expanded().map(Into::into));
        }
        !self.expanded.is_empty()
    }

    /// Takes the variables with which a command would start now.
    pub fn compare(&mut self, found: &Found) {
        let present = &found.variables;
        let all = self.given.keys().chain(present.keys());
        let passed_on = all.filter(|name| std::env::var_os(name).is_none());
        let changed = passed_on.filter(|name| self.given.get(*name) != present.get(*name));
        self.changed = changed.cloned().collect();

        let first = |name: &String| self.first_stored.as_ref()?.get(name);
        let outranked = found
            .outranked
            .iter()
            .filter(|name| first(name) != found.stored_values.get(*name));
        self.outranked = outranked.cloned().collect();
    }

    pub fn report(&mut self, environment: &Name) {
        let lists = (
            self.list_expanded(&self.changed),
            self.list_expanded(&self.outranked),
        );
        let (names, own_names) = lists.clone();

        if !names.is_empty() && names != self.logged {
            stderr::say(&format!(
                "warning: PHP's ini files or pools have {names} from the container's start, which differs from {environment}; restart the container"
            ));
        }
        self.logged.clone_from(&names);

        // After a failure, the next call tries again.
        let fact = Fact::OldSettings { names, own_names };
        if lists != self.reported && announce(Some(environment), fact).is_ok() {
            self.reported = lists;
        }
    }

    fn list_expanded(&self, names: &[String]) -> String {
        let expanded = self.expanded.iter().filter(|name| names.contains(name));
        let list = Vec::from_iter(expanded.cloned()).join(", ");
        list.chars().take(MAX_LIST_CHARS).collect()
    }
}
