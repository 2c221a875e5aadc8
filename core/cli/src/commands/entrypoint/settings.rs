//! Reports when a container must restart, because a variable has changed that PHP's ini files or pools name as
//! `${NAME}`.
//!
//! For example, a pool has `env[DB_HOST] = ${DB_HOST}`. PHP takes that value from the process environment that the
//! entrypoint gave to its command, so not even a reload of php-fpm brings a new value. PHP's extension writes the names
//! of such variables as *notes* to a page of shared memory, where this module reads them.
//!
//! The container's agent passes the findings on to `cfgctl env status`.

use std::collections::BTreeSet;

use cfgstore_client::environment::Name;
use cfgstore_link_values::notes::{ContainerFact, Notes, save_facts};

use super::environment::Variables;
use super::reader::CommandValues;
use super::wording::Notice;

/// The longest list of names. A line of the log has room for this much, and the agent's report for less.
const MAX_LIST_CHARS: usize = 500;
/// The limit of remembered names. The page of notes holds this many at a time, but any process could keep replacing
/// them, and so make the set grow without end.
const MAX_NAMES: usize = 1_024;

/// Tracks which of the variables in PHP's configuration have changed since the command started.
#[derive(Default)]
pub struct PhpSettings {
    /// The variables with which the command was started.
    started_with: Variables,
    /// The variables to which a restart would give other values.
    changed: Vec<String>,
    /// The variables that PHP's configuration names. They are remembered, because any user can erase their notes.
    referenced: BTreeSet<String>,
    /// The list that was last written to the log.
    logged: String,
    /// The list that the agent was last told.
    reported: String,
}

impl PhpSettings {
    /// Remembers the variables with which the command starts.
    pub fn record_start(&mut self, values: &CommandValues) {
        self.started_with = values.variables.clone();
        self.compare_with(values);
    }

    /// Adds the names from PHP's notes to `referenced`, and returns whether there are any. A PHP that starts later may
    /// add more.
    pub fn collect_names(&mut self) -> bool {
        if self.referenced.len() < MAX_NAMES {
            self.referenced
                .extend(Notes::of_container().expanded_variables().map(Into::into));
        }
        !self.referenced.is_empty()
    }

    /// Updates `changed`. `values` are those with which a command would start now.
    pub fn compare_with(&mut self, values: &CommandValues) {
        let present = &values.variables;
        let all = self.started_with.keys().chain(present.keys());
        // Without a stored value, the command has the container's own.
        let value_in = |variables: &Variables, name: &str| {
            variables.get(name).cloned().or_else(|| std::env::var(name).ok())
        };
        let changed = all.filter(|name| value_in(&self.started_with, name) != value_in(present, name));
        self.changed = changed.cloned().collect();
    }

    /// Tells the log and the agent which of the variables in PHP's configuration are outdated, if that has changed.
    pub fn report(&mut self, environment: &Name) {
        let names = self.list_referenced(&self.changed);

        if !names.is_empty() && names != self.logged {
            Notice::OldPhpSettings {
                environment,
                names: &names,
            }
            .log();
        }
        self.logged.clone_from(&names);

        // After a failure, the next call tries again.
        let fact = ContainerFact::OldSettings { names: names.clone() };
        if names != self.reported && save_facts(Some(environment), [fact]).is_ok() {
            self.reported = names;
        }
    }

    /// Lists those of `names` that PHP's configuration names.
    fn list_referenced(&self, names: &[String]) -> String {
        let referenced = self.referenced.iter().filter(|name| names.contains(name));
        let list = Vec::from_iter(referenced.cloned()).join(", ");
        list.chars().take(MAX_LIST_CHARS).collect()
    }
}
