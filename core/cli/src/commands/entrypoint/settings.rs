//! Reports a change of a variable that PHP's configuration names. PHP expands those from the values that the entrypoint
//! has given to its command, so not even a reload of php-fpm brings the new one.

use std::collections::BTreeSet;

use cfgstore_client::environment::Name;
use cfgstore_usage::container::{Notes, announce};
use cfgstore_usage::notes::Fact;

use super::environment::Variables;
use crate::stderr;

/// A note has room for this many, and a report for fewer.
const MAX_LIST_CHARS: usize = 500;
/// The page holds this many at a time, but any process may keep replacing them.
const MAX_NAMES: usize = 1_024;

#[derive(Default)]
pub struct Settings {
    given: Variables,
    /// The variables whose values differ from the given ones.
    changed: Vec<String>,
    /// The variables that PHP's configuration names. They are remembered, because any user can erase their notes.
    expanded: BTreeSet<String>,
    logged: String,
    reported: String,
}

impl Settings {
    /// Takes the variables with which the command starts.
    pub fn begin(&mut self, given: &Variables) {
        self.given = given.clone();
        self.changed.clear();
    }

    /// Returns whether PHP's configuration names any variable. A PHP that starts later may add some.
    pub fn look_for_names(&mut self) -> bool {
        if self.expanded.len() < MAX_NAMES {
            self.expanded.extend(Notes::read().expanded().map(Into::into));
        }
        !self.expanded.is_empty()
    }

    /// Takes the variables with which a command would start now.
    pub fn compare(&mut self, present: &Variables) {
        let all = self.given.keys().chain(present.keys());
        let changed = all.filter(|name| self.given.get(*name) != present.get(*name));
        self.changed = changed.cloned().collect();
    }

    /// `outranked` are the variables to which the container itself gives other values than the stored ones.
    pub fn report(&mut self, environment: &Name, outranked: &[String]) {
        let mut old = Vec::from_iter(self.expanded.iter().cloned());
        old.retain(|name| self.changed.contains(name) || outranked.contains(name));
        let names = String::from_iter(old.join(", ").chars().take(MAX_LIST_CHARS));

        if !names.is_empty() && names != self.logged {
            stderr::say(&format!(
                "warning: PHP's ini files or pools have {names} from the container's start, which differs from {environment}; restart the container"
            ));
        }
        self.logged.clone_from(&names);

        // After a failure, the next call tries again.
        let fact = Fact::OldSettings { names: names.clone() };
        if names != self.reported && announce(Some(environment), fact).is_ok() {
            self.reported = names;
        }
    }
}
